#include "log-writer.h"

namespace shoal {

/// Space for "2026-11-27T01:59:00.123456789Z stdout F " and the newline.
constexpr size_t FRAME_BYTES_MAX = 64;

bool LogWriter::open(int folder, uint64_t bytes_max, unsigned files_max) {
  folder_ = folder;
  bytes_max_ = bytes_max;
  files_max_ = files_max == 0 ? 1 : files_max;
  next_file();
  return fd_ >= 0;
}

/// The name is valid until the next call.
static const char* file_name(unsigned number) {
  static char name[32];
  snprintf(name, sizeof(name), "log.%u", number);
  return name;
}

void LogWriter::open_file() {
  release(fd_);
  fd_ = openat(folder_, file_name(number_), O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0600);
  // The first file may be from before a reboot.
  off_t end = lseek(fd_, 0, SEEK_END);
  size_ = end < 0 ? 0 : static_cast<uint64_t>(end);
}

void LogWriter::next_file() {
  number_++;
  open_file();
  if (number_ > files_max_) unlinkat(folder_, file_name(number_ - files_max_), 0);
}

void LogWriter::copy_to(int folder) {
  if (number_ == 0) return;
  for (unsigned number = 1; number <= number_; number++)
    copy_file(folder_, folder, file_name(number));
  folder_ = folder;
  open_file();
}

void LogWriter::flush() {
  // On a full disk lines are lost, but the task continues. Partly written records are removed.
  if (used_ > 0 && fd_ >= 0 && !is_full) {
    written += used_;
    if (write_all(fd_, pending_, used_)) size_ += used_;
    else if (ftruncate(fd_, static_cast<off_t>(size_)) != 0) next_file();
  }
  used_ = 0;
}

void LogWriter::line(const char* stream, const char* data, size_t size, bool is_whole) {
  timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (now.tv_sec != second_) {
    tm parts;
    gmtime_r(&now.tv_sec, &parts);
    strftime(stamp_, sizeof(stamp_), "%Y-%m-%dT%H:%M:%S", &parts);
    second_ = now.tv_sec;
  }
  size_t most = size + FRAME_BYTES_MAX;
  if (used_ + most > sizeof(pending_)) flush();
  if (!is_full && bytes_max_ > 0 && size_ + used_ > 0 && size_ + used_ + most > bytes_max_) {
    flush();
    next_file();
  }
  used_ += static_cast<size_t>(snprintf(pending_ + used_, FRAME_BYTES_MAX, "%s.%09ldZ %s %c ",
                                        stamp_, now.tv_nsec, stream, is_whole ? 'F' : 'P'));
  memcpy(pending_ + used_, data, size);
  used_ += size;
  pending_[used_++] = '\n';
}

bool OutputStream::pump(LogWriter& log) {
  ssize_t got = read(fd, buffer + size, sizeof(buffer) - size);
  if (got < 0 && (errno == EINTR || errno == EAGAIN)) return true;
  if (got <= 0) return false;
  size += static_cast<size_t>(got);
  size_t start = 0;
  while (const void* end = memchr(buffer + start, '\n', size - start)) {
    size_t length = static_cast<size_t>(static_cast<const char*>(end) - buffer) - start;
    log.line(name, buffer + start, length, true);
    start += length + 1;
  }
  if (start == 0 && size == sizeof(buffer)) {
    log.line(name, buffer, size, false);
    start = size;
  }
  memmove(buffer, buffer + start, size - start);
  size -= start;
  log.flush();
  return true;
}

void OutputStream::finish(LogWriter& log) {
  if (size > 0) log.line(name, buffer, size, false);
  size = 0;
  log.flush();
}

}  // namespace shoal
