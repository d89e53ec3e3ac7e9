// Parts of the event loops of the TCP threads, the UDP relay and the lanes.
#pragma once

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <mutex>
#include <utility>
#include <vector>

namespace shoal {

inline bool watch(int epoll, int fd, uint64_t tag, uint32_t events = EPOLLIN,
                  int operation = EPOLL_CTL_ADD) {
  epoll_event event;
  event.events = events;
  event.data.u64 = tag;
  return epoll_ctl(epoll, operation, fd, &event) == 0;
}

/** The timeout for epoll_wait. @param due_nanos INT64_MAX: nothing is due. */
inline int millis_until(int64_t due_nanos, int64_t now_nanos) {
  if (due_nanos == INT64_MAX) return -1;
  const int64_t millis = (due_nanos - now_nanos + 999'999) / 1'000'000;
  return static_cast<int>(std::clamp<int64_t>(millis, 0, 60'000));
}

/** Commands of other threads for one event loop, which executes them after `notify`. */
template <typename Command>
class Mailbox {
 public:
  ~Mailbox() {
    if (fd_ >= 0 && !is_shared_) close(fd_);
  }

  /** @returns False with `errno` set. */
  bool open(int epoll, uint64_t tag, uint32_t events) {
    fd_ = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    return fd_ >= 0 && watch(epoll, fd_, tag, events);
  }

  /** Replaces `open` for a loop that watches and reads an eventfd already. That must outlive the mailbox. */
  void share(int wake_fd) {
    fd_ = wake_fd;
    is_shared_ = true;
  }

  void post(Command command) {
    std::lock_guard<std::mutex> lock(mutex_);
    commands_.push_back(std::move(command));
  }

  void notify() {
    if (fd_ < 0 || is_notified_.exchange(true)) return;
    if (eventfd_write(fd_, 1) < 0) is_notified_.store(false);
  }

  // Called by the loop.
  void on_readable() {
    eventfd_t ignored;
    eventfd_read(fd_, &ignored);
  }

  bool is_notified() const { return is_notified_.load(std::memory_order_acquire); }

  std::vector<Command> take() {
    is_notified_.store(false);
    std::lock_guard<std::mutex> lock(mutex_);
    return std::exchange(commands_, {});
  }

 private:
  int fd_ = -1;
  bool is_shared_ = false;
  std::mutex mutex_;
  std::vector<Command> commands_;
  std::atomic<bool> is_notified_{false};
};

}  // namespace shoal
