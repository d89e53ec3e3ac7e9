#include "poller.h"

#include <sched.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>

#include "../clock.h"

namespace shoal {
namespace {

constexpr int EVENTS_MAX = 64;
/** Tags in epoll's data, above the port indexes. */
constexpr uint32_t WAKE_TAG = 0xffffffff;
constexpr uint32_t RECEIVER_TAG = 0xfffffff0;
/** While polling, epoll is checked once in this many calls of `wait`. */
constexpr uint32_t WAITS_PER_EPOLL = 32;
/** Idle time after which a descriptor returns to epoll while others are still busy. */
constexpr int64_t IDLE_MICROS = 2000;
/** Upper limit of the poll time, as a multiple of `busy_poll_micros`. */
constexpr int64_t POLL_TIME_FACTOR_MAX = 5;
/** Most reads between two sleeps that still look like request and response, not like a stream. */
constexpr int REQUEST_READS_MAX = 8;

}  // namespace

Poller::~Poller() {
  if (wake_fd_ >= 0) close(wake_fd_);
  if (epoll_ >= 0) close(epoll_);
}

const char* Poller::open() {
  epoll_ = epoll_create1(EPOLL_CLOEXEC);
  if (epoll_ < 0) return "epoll_create1";
  wake_fd_ = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  if (wake_fd_ < 0) return "eventfd";
  return watch(wake_fd_, WAKE_TAG) ? nullptr : "epoll_ctl";
}

bool Poller::watch(int fd, uint32_t tag) {
  epoll_event event{};
  event.events = EPOLLIN;
  event.data.u32 = tag;
  return epoll_ctl(epoll_, EPOLL_CTL_ADD, fd, &event) == 0;
}

void Poller::remove_port(int index) {
  Port& port = (*ports_)[index];
  if (!port.is_polled) epoll_ctl(epoll_, EPOLL_CTL_DEL, port.fd, nullptr);
  port.is_polled = false;
  polled_ports_.erase(std::remove(polled_ports_.begin(), polled_ports_.end(), index),
                      polled_ports_.end());
}

bool Poller::watch_receiver(int which, int fd) {
  receivers_[which].fd = fd;
  return watch(fd, RECEIVER_TAG + static_cast<uint32_t>(which));
}

void Poller::poll_port(int index) {
  epoll_ctl(epoll_, EPOLL_CTL_DEL, (*ports_)[index].fd, nullptr);
  (*ports_)[index].is_polled = true;
  polled_ports_.push_back(index);
}

void Poller::poll_receiver(int which) {
  epoll_ctl(epoll_, EPOLL_CTL_DEL, receivers_[which].fd, nullptr);
  receivers_[which].is_polled = true;
}

/**
 * Called on the first packet after a sleep. The response to a request takes as long as the peer needs to wake up,
 * which differs a lot between machines; a thread that falls asleep just before it pays for a wake-up with every
 * request. So the poll time grows while packets arrive shortly after it ended, and shrinks otherwise. After a
 * stream it does not grow: there, polling only takes CPU time from the applications.
 */
void Poller::adapt_poll_time() {
  const int64_t longest = POLL_TIME_FACTOR_MAX * busy_poll_micros_;
  const bool was_request = reads_since_sleep_ <= REQUEST_READS_MAX;
  const bool slept_too_early = was_request && now_micros_ - last_packet_micros_ <= longest;
  reads_since_sleep_ = 0;
  poll_micros_ = slept_too_early ? std::min(longest, 2 * poll_micros_)
                                 : std::max(busy_poll_micros_, poll_micros_ / 2);
}

/** Returns idle descriptors to epoll, which reports at once what has arrived in the meantime. */
void Poller::watch_idle() {
  // Traffic flows both ways, so while one descriptor is busy the others are polled a little longer.
  const bool is_idle = now_micros_ - last_packet_micros_ > poll_micros_;
  const int64_t idle_since = is_idle ? INT64_MAX : now_micros_ - IDLE_MICROS;
  for (size_t i = 0; i < polled_ports_.size();) {
    const int index = polled_ports_[i];
    Port& port = (*ports_)[index];
    if (port.last_read_micros >= idle_since) {
      ++i;
      continue;
    }
    port.is_polled = false;
    watch_port(index);
    polled_ports_[i] = polled_ports_.back();
    polled_ports_.pop_back();
  }
  for (int which = 0; which < 2; ++which) {
    Receiver& receiver = receivers_[which];
    if (!receiver.is_polled || receiver.last_read_micros >= idle_since) continue;
    receiver.is_polled = false;
    watch_receiver(which, receiver.fd);
  }
}

int Poller::wait(int timeout_millis, bool has_backlog) {
  now_micros_ = monotonic_micros();
  if (is_polling()) watch_idle();
  const bool polling = is_polling();
  int found = has_backlog ? UNDERLAY_READY : 0;
  ready_ports_.assign(polled_ports_.begin(), polled_ports_.end());
  if (!ready_ports_.empty()) found |= PORTS_READY;
  for (int which = 0; which < 2; ++which) {
    if (!receivers_[which].is_polled) continue;
    receiver_ready_[which] = true;
    found |= UNDERLAY_READY;
  }
  // Without yielding, polling would starve the application whose packets it is waiting for.
  if (polling && !found_packets_) sched_yield();
  if (!polling || waits_++ % WAITS_PER_EPOLL == 0)
    found |= wait_for_events(found != 0 || polling ? 0 : timeout_millis);
  found_packets_ = false;
  // Control messages are handled at this interval even under full load.
  if (now_micros_ - last_woken_micros_ >= int64_t{timeout_millis} * 1000) found |= WOKEN;
  if ((found & WOKEN) != 0) last_woken_micros_ = now_micros_;
  return found;
}

int Poller::wait_for_events(int timeout_millis) {
  epoll_event events[EVENTS_MAX];
  const int count = epoll_wait(epoll_, events, EVENTS_MAX, timeout_millis);
  if (timeout_millis != 0) now_micros_ = monotonic_micros();
  int found = 0;
  for (int i = 0; i < count; ++i) {
    const uint32_t tag = events[i].data.u32;
    if (tag == WAKE_TAG) {
      uint64_t value;
      if (::read(wake_fd_, &value, sizeof value) > 0) found |= WOKEN;
    } else if (tag >= RECEIVER_TAG) {
      receiver_ready_[tag - RECEIVER_TAG] = true;
      found |= UNDERLAY_READY;
    } else {
      ready_ports_.push_back(static_cast<int>(tag));
      found |= PORTS_READY;
    }
  }
  return found;
}

}  // namespace shoal
