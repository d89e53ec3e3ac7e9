// Finds the descriptors to read: by sleeping until one is ready, or by busy polling where that has paid.
#pragma once

#include <poll.h>

#include <cstdint>
#include <vector>

#include "busy-poll.h"

namespace shoal {

/** Bits of the result of `Poller::wait`; native-binding.ts has the same. */
constexpr int PORTS_READY = 1;
constexpr int UNDERLAY_READY = 2;
constexpr int WOKEN = 4;

/** A descriptor that delivers packets. */
struct Source {
  int fd = -1;
  /** Watched by poll(2) instead of epoll. */
  bool is_active = false;
  int64_t last_read_micros = 0;
  /** The number of reads since the descriptor was last idle, counted while it is in epoll. */
  int recent_reads = 0;
};

/** A TAP. */
struct Port : Source {
  bool accepts_udp_gso = true;
};

/**
 * The kernel runs epoll's callback for every packet of a watched descriptor. So a descriptor with steady traffic is
 * moved from epoll to poll(2) until it has been idle for a while. Isolated packets do not pay for that move.
 */
class Poller {
 public:
  /** @param busy_poll_micros 0: no busy polling. */
  Poller(std::vector<Port>* ports, int64_t busy_poll_micros)
      : ports_(ports), after_port_(busy_poll_micros), after_receiver_(busy_poll_micros) {}
  ~Poller();
  Poller(const Poller&) = delete;

  /** @returns The failed call, with `errno` set; null on success. */
  const char* open();
  bool watch_port(int index) { return watch((*ports_)[index].fd, static_cast<uint32_t>(index)); }
  /** Must be called before the port's descriptor is closed. */
  void remove_port(int index);
  /** @param which 0: IPv4, 1: IPv6. */
  bool watch_receiver(int which, int fd);

  /**
   * Waits until a descriptor is ready or `timeout_millis` have passed.
   *
   * @param backlog The result bits for which the caller has packets left over. If any is set, the call does not block.
   */
  int wait(int timeout_millis, int backlog);
  /** The time at which the last `wait` ended. */
  int64_t now_micros() const { return now_micros_; }

  /** An eventfd that ends `wait` with `WOKEN`. */
  int wake_fd() const { return wake_fd_; }
  std::vector<int>& ready_ports() { return ready_ports_; }
  bool* receiver_ready() { return receiver_ready_; }

  /**
   * Whether the last `wait` ended by busy polling or after a long sleep. The packet is then probably alone, and trying
   * to read a second one would only delay it.
   */
  bool is_fresh() const { return is_fresh_; }

  /** Records that a port delivered a frame. */
  void on_port_read(int index, uint32_t bytes) {
    on_read(static_cast<uint32_t>(index), bytes, &after_port_);
  }

  /** Records that a receiver delivered datagrams or GRO batches of this average size. */
  void on_receiver_read(int which, uint32_t bytes) {
    on_read(RECEIVER_TAG + static_cast<uint32_t>(which), bytes, &after_receiver_);
  }

 private:
  /** Tags of descriptors, above the port indexes. */
  static constexpr uint32_t WAKE_TAG = 0xffffffff;
  static constexpr uint32_t RECEIVER_TAG = 0xfffffff0;

  Source& source(uint32_t tag) {
    return tag >= RECEIVER_TAG ? receivers_[tag - RECEIVER_TAG] : (*ports_)[tag];
  }
  void on_read(uint32_t tag, uint32_t bytes, BusyPoll* next);
  bool watch(int fd, uint32_t tag);
  void watch_idle();
  int spin(BusyPoll* busy_poll);
  int find_ready(int timeout_millis);
  int find_ready_in_epoll(int timeout_millis);
  int mark_ready(uint32_t tag);

  std::vector<Port>* ports_;
  /** The answer to a port's frame comes from another node, and the answer to a datagram from a local application. */
  BusyPoll after_port_, after_receiver_;
  /** One of the two, by the last read since the last `wait`; null without a read. */
  BusyPoll* next_ = nullptr;
  int epoll_ = -1;
  int wake_fd_ = -1;
  Source receivers_[2];
  std::vector<uint32_t> active_tags_;
  std::vector<pollfd> polled_;
  std::vector<int> ready_ports_;
  bool receiver_ready_[2] = {false, false};
  bool is_fresh_ = false;
  /** The end of the last `wait`. */
  int64_t now_micros_ = 0;
  int64_t last_bulk_micros_ = 0;
  int64_t last_woken_micros_ = 0;
};

}  // namespace shoal
