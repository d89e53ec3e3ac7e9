// Helpers shared by all parts of the task supervisor ("shim").
#pragma once

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>

namespace shoal {

/// An error message of one line.
struct Failure {
  char text[512] = "";
  /// @returns `false`, for the caller to return.
  bool set(const char* format, ...) __attribute__((format(printf, 2, 3))) {
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    return false;
  }
  /// Names `what` and the cause in `errno`.
  bool set_errno(const char* what) { return set("%s: %s", what, strerror(errno)); }
};

inline bool write_all(int fd, const void* data, size_t size) {
  const char* at = static_cast<const char*>(data);
  while (size > 0) {
    ssize_t done = write(fd, at, size);
    if (done < 0 && errno == EINTR) continue;
    if (done <= 0) return false;
    at += done;
    size -= static_cast<size_t>(done);
  }
  return true;
}

inline bool write_text(int fd, const char* text) { return write_all(fd, text, strlen(text)); }

/// Writes to an existing file. The cause of a failure stays in `errno`.
inline bool write_value(const char* path, const char* value) {
  int fd = open(path, O_WRONLY | O_CLOEXEC);
  if (fd < 0) return false;
  bool done = write_text(fd, value);
  int code = errno;
  close(fd);
  errno = code;
  return done;
}

/// Closes the descriptor if it is open, and marks it as closed.
inline void release(int& fd) {
  if (fd >= 0) close(fd);
  fd = -1;
}

/// Copies a file between two folders, if it exists. A full disk cuts the copy short.
inline void copy_file(int from, int to, const char* name) {
  int source = openat(from, name, O_RDONLY | O_CLOEXEC);
  if (source < 0) return;
  int target = openat(to, name, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
  while (target >= 0 && sendfile(target, source, nullptr, 1 << 20) > 0) continue;
  if (target >= 0) close(target);
  close(source);
}

/// Splits what the agent writes into commands, one a line. A line longer than the buffer is dropped.
struct CommandReader {
  char buffer[256];
  size_t size = 0;

  /// Reads once, and handles all complete lines. @returns `false` at the end of the stream.
  bool pump(int fd, void (*handle)(const char* command)) {
    ssize_t got = read(fd, buffer + size, sizeof(buffer) - size);
    if (got <= 0) return got < 0 && (errno == EINTR || errno == EAGAIN);
    size += static_cast<size_t>(got);
    size_t start = 0;
    while (char* end = static_cast<char*>(memchr(buffer + start, '\n', size - start))) {
      *end = 0;
      handle(buffer + start);
      start = static_cast<size_t>(end - buffer) + 1;
    }
    size = (size - start) % sizeof(buffer);
    memmove(buffer, buffer + start, size);
    return true;
  }
};

}  // namespace shoal
