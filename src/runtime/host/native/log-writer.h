// Writes the output of a task to log files, in the format of the Kubernetes CRI:
//
//   2026-11-27T01:59:00.123456789Z stdout F the line
//
// `F` is a full line, `P` part of one. Files are `log.1`, `log.2`, …: when one is full, the next number is created and the
// oldest file deleted. Numbers are never reused, so a reader cannot confuse files.
#pragma once

#include <time.h>

#include "common.h"

namespace shoal {

/// Longer lines are split, as in Docker.
constexpr size_t LINE_BYTES_MAX = 16384;

class LogWriter {
 public:
  /// @param folder Descriptor of the task's folder, which must stay open.
  bool open(int folder, uint64_t bytes_max, unsigned files_max);
  void line(const char* stream, const char* data, size_t size, bool is_whole);
  void flush();
  /// Copies the files to another folder, and goes on there.
  void copy_to(int folder);

  /// Counts the bytes of all files, including deleted ones.
  uint64_t written = 0;
  /// Lines are dropped while there is no room for them.
  bool is_full = false;

 private:
  void open_file();
  void next_file();

  int folder_ = -1;
  int fd_ = -1;
  unsigned number_ = 0;
  uint64_t size_ = 0;
  uint64_t bytes_max_ = 0;
  unsigned files_max_ = 1;
  time_t second_ = -1;
  char stamp_[24];
  char pending_[65536];
  size_t used_ = 0;
};

/// An output stream of the task.
struct OutputStream {
  int fd = -1;
  const char* name = "";
  char buffer[LINE_BYTES_MAX];
  size_t size = 0;

  /// Reads once and logs all complete lines. @returns `false` at the end of the stream.
  bool pump(LogWriter& log);
  /// Logs a last line without a newline.
  void finish(LogWriter& log);
};

}  // namespace shoal
