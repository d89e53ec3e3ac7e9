#include "events.h"

#include <algorithm>
#include <cstring>

namespace shoal {
namespace {

/** Events that are not urgent are delivered in batches: after this time or this many. */
constexpr int64_t DELIVERY_NANOS = 10'000'000;
constexpr uint32_t DELIVERY_EVENTS = 2048;
/** A queue that has grown beyond this is shrunk when it is empty. */
constexpr size_t CAPACITY_KEPT = 8192;

}  // namespace

Event* EventQueue::add(EventKind kind, int32_t listener, int32_t backend, int32_t slot,
                       uint32_t generation) {
  events_.emplace_back();
  Event* event = &events_.back();
  memset(static_cast<void*>(event), 0, sizeof *event);
  event->kind = kind;
  event->listener = listener;
  event->backend = backend;
  event->flow =
      static_cast<int32_t>(static_cast<uint32_t>(thread_) << 26 | static_cast<uint32_t>(slot));
  event->generation = static_cast<int32_t>(generation);
  return event;
}

bool EventQueue::publish(int64_t now_nanos) {
  if (!events_.empty()) {
    std::lock_guard<std::mutex> lock(mutex_);
    if (read_count_ == published_.size()) published_since_nanos_ = now_nanos;
    published_.insert(published_.end(), events_.begin(), events_.end());
    count_.store(static_cast<uint32_t>(published_.size() - read_count_), std::memory_order_release);
    events_.clear();
  }
  const uint32_t count = count_.load(std::memory_order_relaxed);
  if (count == 0) return false;
  const bool is_due = is_urgent_ || count >= DELIVERY_EVENTS ||
                      now_nanos - published_since_nanos_ >= DELIVERY_NANOS;
  is_urgent_ = false;
  return is_due;
}

int64_t EventQueue::due_nanos() const {
  return count_.load(std::memory_order_relaxed) > 0 ? published_since_nanos_ + DELIVERY_NANOS
                                                    : INT64_MAX;
}

uint32_t EventQueue::read(Event* to, uint32_t count_max) {
  if (count_.load(std::memory_order_acquire) == 0) return 0;
  std::lock_guard<std::mutex> lock(mutex_);
  const uint32_t count =
      static_cast<uint32_t>(std::min<size_t>(published_.size() - read_count_, count_max));
  memcpy(to, published_.data() + read_count_, count * sizeof(Event));
  read_count_ += count;
  if (read_count_ == published_.size()) {
    published_.clear();
    read_count_ = 0;
    if (published_.capacity() > CAPACITY_KEPT) published_.shrink_to_fit();
  }
  count_.store(static_cast<uint32_t>(published_.size() - read_count_), std::memory_order_release);
  return count;
}

int32_t BackendQueue::pop(bool* is_low, int32_t* connect_millis) {
  std::lock_guard<std::mutex> lock(mutex_);
  if (next_ == backends_.size()) return 0;
  const int32_t backend = backends_[next_++];
  *connect_millis = connect_millis_;
  *is_low = !is_low_ && next_ >= low_at_;
  is_low_ = is_low_ || *is_low;
  return backend;
}

void BackendQueue::add(const int32_t* backends, uint32_t count, int32_t connect_millis) {
  std::lock_guard<std::mutex> lock(mutex_);
  backends_.erase(backends_.begin(), backends_.begin() + static_cast<ptrdiff_t>(next_));
  next_ = 0;
  backends_.insert(backends_.end(), backends, backends + count);
  low_at_ = (backends_.size() + 1) / 2;
  is_low_ = backends_.empty();
  connect_millis_ = connect_millis;
}

std::vector<int32_t> BackendQueue::clear() {
  std::lock_guard<std::mutex> lock(mutex_);
  std::vector<int32_t> unused(backends_.begin() + static_cast<ptrdiff_t>(next_), backends_.end());
  backends_.clear();
  next_ = 0;
  is_low_ = true;
  return unused;
}

}  // namespace shoal
