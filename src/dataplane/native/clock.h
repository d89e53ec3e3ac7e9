#pragma once

#include <time.h>

#include <cstdint>

namespace shoal {

inline int64_t monotonic_nanos() {
  timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return static_cast<int64_t>(now.tv_sec) * 1'000'000'000 + now.tv_nsec;
}

inline int64_t monotonic_micros() { return monotonic_nanos() / 1000; }

}  // namespace shoal
