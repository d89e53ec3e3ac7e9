#include "poller.h"

#include <sched.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "../clock.h"

namespace shoal {
namespace {

constexpr int EVENTS_MAX = 64;
/** Idle time after which a descriptor returns to epoll, and a bulk transfer counts as ended. */
constexpr int64_t IDLE_MICROS = 2000;
/** This many reads without an idle period count as steady traffic. */
constexpr int STEADY_READS = 16;
/** Larger frames and GRO batches belong to a bulk transfer, from which polling only takes processor time. */
constexpr uint32_t BULK_BYTES = 16 * 1024;
/** An iteration of the polling loop that takes longer than this may have run another thread. */
constexpr int64_t SLOW_POLL_MICROS = 10;

/** Counts how often this thread has lost its CPU while runnable, which includes `sched_yield`. */
long count_preemptions() {
  rusage usage{};
  getrusage(RUSAGE_THREAD, &usage);
  return usage.ru_nivcsw;
}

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
  const uint32_t tag = static_cast<uint32_t>(index);
  if (!source(tag).is_active) epoll_ctl(epoll_, EPOLL_CTL_DEL, source(tag).fd, nullptr);
  source(tag).is_active = false;
  active_tags_.erase(std::remove(active_tags_.begin(), active_tags_.end(), tag),
                     active_tags_.end());
}

bool Poller::watch_receiver(int which, int fd) {
  receivers_[which].fd = fd;
  return watch(fd, RECEIVER_TAG + static_cast<uint32_t>(which));
}

void Poller::on_read(uint32_t tag, uint32_t bytes, BusyPoll* next) {
  next_ = next;
  if (bytes > BULK_BYTES) last_bulk_micros_ = now_micros_;
  Source& read = source(tag);
  if (now_micros_ - read.last_read_micros > IDLE_MICROS) read.recent_reads = 0;
  read.last_read_micros = now_micros_;
  if (read.is_active || ++read.recent_reads < STEADY_READS) return;
  epoll_ctl(epoll_, EPOLL_CTL_DEL, read.fd, nullptr);
  read.is_active = true;
  active_tags_.push_back(tag);
}

/** Returns idle descriptors to epoll, which reports at once what has arrived in the meantime. */
void Poller::watch_idle() {
  for (size_t i = active_tags_.size(); i-- > 0;) {
    Source& idle = source(active_tags_[i]);
    if (now_micros_ - idle.last_read_micros <= IDLE_MICROS) continue;
    idle.is_active = false;
    watch(idle.fd, active_tags_[i]);
    active_tags_[i] = active_tags_.back();
    active_tags_.pop_back();
  }
}

int Poller::wait(int timeout_millis, int backlog) {
  const bool has_backlog = backlog != 0;
  watch_idle();
  ready_ports_.clear();
  is_fresh_ = false;
  BusyPoll* busy_poll = std::exchange(next_, nullptr);
  if (has_backlog || now_micros_ - last_bulk_micros_ <= IDLE_MICROS) busy_poll = nullptr;
  const int64_t start_micros = monotonic_micros();
  int found = busy_poll == nullptr ? 0 : spin(busy_poll);
  if (found == 0) found = find_ready(has_backlog ? 0 : timeout_millis);
  now_micros_ = monotonic_micros();
  if (busy_poll != nullptr) busy_poll->end_pause(now_micros_ - start_micros);
  if (!has_backlog && now_micros_ - start_micros > IDLE_MICROS) is_fresh_ = true;
  found |= backlog;
  // Control messages are handled at this interval even under full load.
  if (now_micros_ - last_woken_micros_ >= int64_t{timeout_millis} * 1000) found |= WOKEN;
  if ((found & WOKEN) != 0) last_woken_micros_ = now_micros_;
  return found;
}

/**
 * Polls for as long as `busy_poll` allows, and tells it the outcome. @returns 0 if nothing is ready.
 *
 * A poll that shared its core counts as a failure, even if a packet arrived. This thread outweighs the applications
 * (ADR 92), and `sched_yield` does not give up that weight, so polling may delay the very reply that it is waiting for.
 */
int Poller::spin(BusyPoll* busy_poll) {
  const int64_t poll_micros = busy_poll->begin_pause();
  if (poll_micros == 0) return 0;
  int found = find_ready(0);
  if (found != 0) return found;
  const long preemptions = count_preemptions();
  bool was_slow = false;
  int64_t now = monotonic_micros();
  const int64_t end_micros = now + poll_micros;
  while (found == 0 && now < end_micros) {
    sched_yield();
    found = find_ready(0);
    const int64_t previous = std::exchange(now, monotonic_micros());
    was_slow |= now - previous > SLOW_POLL_MICROS;
  }
  // A packet after the end means that `sched_yield` gave a busy thread a time slice, which a wake-up would have cut short.
  is_fresh_ = found != 0 && now < end_micros;
  if (is_fresh_ && !(was_slow && count_preemptions() != preemptions)) {
    busy_poll->on_success();
  } else {
    busy_poll->on_failure();
  }
  return found;
}

int Poller::find_ready(int timeout_millis) {
  if (active_tags_.empty()) return find_ready_in_epoll(timeout_millis);
  polled_.clear();
  for (const uint32_t tag : active_tags_) polled_.push_back({source(tag).fd, POLLIN, 0});
  polled_.push_back({epoll_, POLLIN, 0});
  if (poll(polled_.data(), polled_.size(), timeout_millis) <= 0) return 0;
  int found = polled_.back().revents == 0 ? 0 : find_ready_in_epoll(0);
  for (size_t i = 0; i < active_tags_.size(); ++i)
    if (polled_[i].revents != 0) found |= mark_ready(active_tags_[i]);
  return found;
}

int Poller::find_ready_in_epoll(int timeout_millis) {
  epoll_event events[EVENTS_MAX];
  const int count = epoll_wait(epoll_, events, EVENTS_MAX, timeout_millis);
  int found = 0;
  for (int i = 0; i < count; ++i) found |= mark_ready(events[i].data.u32);
  return found;
}

/** @returns The descriptor's bit in the result of `wait`. */
int Poller::mark_ready(uint32_t tag) {
  if (tag == WAKE_TAG) {
    uint64_t value;
    return ::read(wake_fd_, &value, sizeof value) > 0 ? WOKEN : 0;
  }
  if (tag >= RECEIVER_TAG) {
    receiver_ready_[tag - RECEIVER_TAG] = true;
    return UNDERLAY_READY;
  }
  ready_ports_.push_back(static_cast<int>(tag));
  return PORTS_READY;
}

}  // namespace shoal
