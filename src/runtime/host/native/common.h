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
  void set(const char* format, ...) __attribute__((format(printf, 2, 3))) {
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
  }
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

/// Copies a file between two folders, if it exists. A full disk cuts the copy short.
inline void copy_file(int from, int to, const char* name) {
  int source = openat(from, name, O_RDONLY | O_CLOEXEC);
  if (source < 0) return;
  int target = openat(to, name, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
  while (target >= 0 && sendfile(target, source, nullptr, 1 << 20) > 0) continue;
  if (target >= 0) close(target);
  close(source);
}

}  // namespace shoal
