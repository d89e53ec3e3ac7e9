// Finds the descriptors to read: by epoll while traffic is light, by busy polling while it is heavy.
#pragma once

#include <cstdint>
#include <vector>

namespace shoal {

/** Bits of the result of `Poller::wait`; native-binding.ts has the same. */
constexpr int PORTS_READY = 1;
constexpr int UNDERLAY_READY = 2;
constexpr int WOKEN = 4;

/** A TAP. */
struct Port {
  int fd = -1;
  bool accepts_udp_gso = true;
  /** Read without being reported by epoll. */
  bool is_polled = false;
  int64_t last_read_micros = 0;
};

/**
 * A descriptor that delivered a packet is taken out of epoll and polled until it has been idle for a while: the
 * kernel runs epoll's callback for every single packet of a watched descriptor.
 */
class Poller {
 public:
  /** @param busy_poll_micros 0: epoll only. */
  Poller(std::vector<Port>* ports, int64_t busy_poll_micros)
      : ports_(ports), busy_poll_micros_(busy_poll_micros), poll_micros_(busy_poll_micros) {}
  ~Poller();
  Poller(const Poller&) = delete;

  /** @returns The failed call, with `errno` set; null on success. */
  const char* open();
  bool watch_port(int index) { return watch((*ports_)[index].fd, static_cast<uint32_t>(index)); }
  /** Must be called before the port's descriptor is closed. */
  void remove_port(int index);
  /** @param which 0: IPv4, 1: IPv6. */
  bool watch_receiver(int which, int fd);

  /** Sleeps until a descriptor is ready or `timeout_millis` have passed; does not sleep while polling. */
  int wait(int timeout_millis, bool has_backlog);

  /** An eventfd that ends `wait` with `WOKEN`. */
  int wake_fd() const { return wake_fd_; }
  std::vector<int>& ready_ports() { return ready_ports_; }
  bool* receiver_ready() { return receiver_ready_; }

  /** Records that a port delivered a frame. */
  void on_port_read(int index) {
    Port& port = (*ports_)[index];
    on_packet();
    port.last_read_micros = now_micros_;
    if (!port.is_polled && busy_poll_micros_ != 0) poll_port(index);
  }

  /** Records that a receiver delivered datagrams. */
  void on_receiver_read(int which) {
    on_packet();
    receivers_[which].last_read_micros = now_micros_;
    if (!receivers_[which].is_polled && busy_poll_micros_ != 0) poll_receiver(which);
  }

 private:
  struct Receiver {
    int fd = -1;
    bool is_polled = false;
    int64_t last_read_micros = 0;
  };

  void on_packet() {
    ++reads_since_sleep_;
    if (busy_poll_micros_ != 0 && !is_polling()) adapt_poll_time();
    last_packet_micros_ = now_micros_;
    found_packets_ = true;
  }

  bool is_polling() const {
    return !polled_ports_.empty() || receivers_[0].is_polled || receivers_[1].is_polled;
  }
  bool watch(int fd, uint32_t tag);
  void poll_port(int index);
  void poll_receiver(int which);
  void adapt_poll_time();
  void watch_idle();
  int wait_for_events(int timeout_millis);

  std::vector<Port>* ports_;
  const int64_t busy_poll_micros_;
  /** Time to keep polling after the last packet: `busy_poll_micros_`, extended by `adapt_poll_time`. */
  int64_t poll_micros_;
  int epoll_ = -1;
  int wake_fd_ = -1;
  Receiver receivers_[2];
  std::vector<int> polled_ports_;
  std::vector<int> ready_ports_;
  bool receiver_ready_[2] = {false, false};
  /** Read once per `wait`. */
  int64_t now_micros_ = 0;
  int64_t last_packet_micros_ = 0;
  int64_t last_woken_micros_ = 0;
  int reads_since_sleep_ = 0;
  /** Packets were read since the last `wait`. */
  bool found_packets_ = false;
  uint32_t waits_ = 0;
};

}  // namespace shoal
