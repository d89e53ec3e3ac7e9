// Decides how long to poll for the next packet before sleeping.
#pragma once

#include <algorithm>
#include <cstdint>

namespace shoal {

/**
 * Polling saves a wake-up. But it wastes time if no packet follows, and beside a busy thread it reads a packet only after
 * that thread's time slice. So after a poll that did not pay, a growing number of pauses is spent asleep.
 */
class BusyPoll {
 public:
  explicit BusyPoll(int64_t micros) : micros_(micros) {}

  /** Begins a pause between packets. @returns The time to poll; 0: sleep at once. */
  int64_t begin_pause() {
    if (skips_left_ == 0) return was_short_ ? FACTOR_MAX * micros_ : micros_;
    skips_left_ -= 1;
    return 0;
  }

  /** The time until an answer differs a lot between machines, so a short pause extends the next poll. */
  void end_pause(int64_t pause_micros) { was_short_ = pause_micros <= FACTOR_MAX * micros_; }

  /** A failure costs several times what a success saves, and weighs as much as five of them. */
  void on_success() { skips_ *= 7.0 / 8; }
  void on_failure() {
    skips_ = std::min(2 * skips_ + 1, SKIPS_MAX);
    skips_left_ = static_cast<int>(skips_);
  }

 private:
  static constexpr int64_t FACTOR_MAX = 5;
  /** Polls that keep failing stay far below the 99th percentile of the latency. */
  static constexpr double SKIPS_MAX = 1023;

  const int64_t micros_;
  bool was_short_ = false;
  double skips_ = 0;
  int skips_left_ = 0;
};

}  // namespace shoal
