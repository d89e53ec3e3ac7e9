#include "proxy.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace shoal {
namespace {

/** Difference in flows between two threads above which new flows go to the other one. */
constexpr int IMBALANCE_MAX = 16;

/** A quarter of the descriptors, up to this many, is left for listeners, resolvers and pipes. */
constexpr int64_t DESCRIPTORS_RESERVED_MAX = 1024;

/** Encoding of `Event::flow`. */
constexpr int SLOT_BITS = 26;

}  // namespace

Proxy::Proxy(ProxyConfig config) : config_(std::move(config)) {
  backends_.resize(static_cast<size_t>(config_.backends_max) + 1);
}

Proxy::~Proxy() { stop(); }

bool Proxy::open() {
  rlimit descriptors;
  if (getrlimit(RLIMIT_NOFILE, &descriptors) == 0 && descriptors.rlim_cur != RLIM_INFINITY) {
    // A UDP flow needs one descriptor, a TCP flow two.
    const int64_t limit = static_cast<int64_t>(descriptors.rlim_cur);
    const int64_t available = limit - std::min(limit / 4, DESCRIPTORS_RESERVED_MAX);
    config_.datagram_flows_max =
        static_cast<int>(std::clamp<int64_t>(available / 4, 1, config_.datagram_flows_max));
    const int64_t rest = available - config_.datagram_flows_max;
    config_.flows_max = static_cast<int>(std::clamp<int64_t>(rest / 2, 1, config_.flows_max));
  }
  shares_ = std::make_unique<ClientShares>(random_seed(), config_.flows_max);
  datagrams_ = std::make_unique<DatagramRelay>(this, config_.threads, config_.datagram_flows_max,
                                               config_.datagram_idle_nanos);
  for (int i = 0; i < config_.threads; ++i) {
    threads_.push_back(std::make_unique<ProxyThread>(this, i));
    if (!threads_.back()->open()) return false;
  }
  for (auto& thread : threads_) thread->start();
  return true;
}

void Proxy::stop() {
  if (is_stopped_) return;
  is_stopped_ = true;
  while (!listeners_.empty()) unlisten(listeners_.begin()->first);
  for (auto& thread : threads_) thread->stop();
  if (datagrams_ != nullptr) datagrams_->stop();
}

std::vector<int32_t> Proxy::listen(int number, uint16_t port,
                                   const std::vector<ListenAddress>& addresses) {
  std::unique_lock<std::shared_mutex> lock(listeners_mutex_);
  std::unique_ptr<Listener>& listener = listeners_[number];
  if (listener == nullptr) {
    listener = std::make_unique<Listener>();
    listener->number = number;
  }
  // Old sockets are closed first: a wildcard address conflicts with specific ones.
  for (const ListenSocket& socket : remove_others(&listener->sockets, addresses))
    close_socket(socket);
  std::vector<int32_t> results;
  for (const ListenAddress& address : addresses)
    results.push_back(
        contains(listener->sockets, address) ? 0 : add_socket(listener.get(), address, port));
  return results;
}

int Proxy::add_socket(Listener* listener, const ListenAddress& address, uint16_t port) {
  const int fd = listen_at(address, port, config_.backlog);
  if (fd < 0) return fd;
  for (auto& thread : threads_)
    if (!thread->watch_listener(listener->number, fd)) {
      const int error = errno;
      close(fd);
      return -error;
    }
  listener->sockets.push_back({address, fd});
  return 0;
}

void Proxy::close_socket(const ListenSocket& socket) {
  for (auto& thread : threads_) thread->unwatch_listener(socket.fd);
  close(socket.fd);
}

void Proxy::accept_queued() {
  std::shared_lock<std::shared_mutex> lock(listeners_mutex_);
  for (const auto& [number, listener] : listeners_)
    for (const ListenSocket& socket : listener->sockets)
      threads_.front()->accept_queued(number, socket.fd);
  threads_.front()->notify();
}

std::vector<int32_t> Proxy::unlisten(int number) {
  std::unique_lock<std::shared_mutex> lock(listeners_mutex_);
  const auto found = listeners_.find(number);
  if (found == listeners_.end()) {
    lock.unlock();
    return datagrams_->unlisten(number);
  }
  for (const ListenSocket& socket : found->second->sockets) close_socket(socket);
  std::vector<int32_t> unused = found->second->backends.clear();
  listeners_.erase(found);
  return unused;
}

Listener* Proxy::listener_at(int number) {
  const auto found = listeners_.find(number);
  return found == listeners_.end() ? nullptr : found->second.get();
}

void Proxy::queue_backends(int number, const int32_t* backends, uint32_t count,
                           int32_t connect_millis) {
  std::shared_lock<std::shared_mutex> lock(listeners_mutex_);
  BackendQueue* queue = backend_queue_of(number);
  if (queue != nullptr) queue->add(backends, count, connect_millis);
}

std::vector<int32_t> Proxy::unqueue_backends(int number) {
  std::shared_lock<std::shared_mutex> lock(listeners_mutex_);
  BackendQueue* queue = backend_queue_of(number);
  return queue == nullptr ? std::vector<int32_t>() : queue->clear();
}

BackendQueue* Proxy::backend_queue_of(int number) {
  Listener* listener = listener_at(number);
  return listener == nullptr ? datagrams_->backend_queue_of(number) : &listener->backends;
}

bool Proxy::set_backend(int32_t id, Backend backend) {
  if (id < 1 || static_cast<size_t>(id) >= backends_.size()) return false;
  backends_[static_cast<size_t>(id)] = std::make_unique<Backend>(std::move(backend));
  return true;
}

void Proxy::remove_backend(int32_t id) {
  if (id >= 1 && static_cast<size_t>(id) < backends_.size())
    backends_[static_cast<size_t>(id)].reset();
}

const Backend* Proxy::backend_at(int32_t id) const {
  return id >= 1 && static_cast<size_t>(id) < backends_.size()
             ? backends_[static_cast<size_t>(id)].get()
             : nullptr;
}

void Proxy::assign_backends(const int32_t* rows, uint32_t count) {
  uint64_t to_notify = 0;
  for (uint32_t i = 0; i < count; ++i, rows += 4) {
    const uint32_t flow = static_cast<uint32_t>(rows[0]);
    const size_t thread = flow >> SLOT_BITS;
    const int32_t slot = static_cast<int32_t>(flow & ((1u << SLOT_BITS) - 1));
    const uint32_t generation = static_cast<uint32_t>(rows[1]);
    // The UDP relay has the index after the last TCP thread.
    if (thread > threads_.size()) continue;
    if (thread == threads_.size()) datagrams_->assign_backend(slot, generation, rows[2]);
    else threads_[thread]->assign_backend(slot, generation, rows[2], rows[3]);
    to_notify |= 1ull << thread;
  }
  for (size_t i = 0; i < threads_.size(); ++i)
    if (to_notify & 1ull << i) threads_[i]->notify();
  if (to_notify & 1ull << threads_.size()) datagrams_->notify();
}

void Proxy::reset_flows(int32_t id) {
  for (auto& thread : threads_) {
    thread->reset_flows(id);
    thread->notify();
  }
}

void Proxy::move_flows(int32_t id) {
  datagrams_->move_flows(id);
  datagrams_->notify();
}

uint32_t Proxy::read_events(Event* to, uint32_t count_max) {
  uint32_t count = 0;
  for (auto& thread : threads_)
    if (count < count_max) count += thread->read_events(to + count, count_max - count);
  if (count < count_max) count += datagrams_->read_events(to + count, count_max - count);
  return count;
}

bool Proxy::admit(const Endpoint& client) {
  if (!shares_->acquire(client)) return false;
  if (flow_count_.fetch_add(1, std::memory_order_relaxed) < config_.flows_max) return true;
  release(client);
  return false;
}

void Proxy::release(const Endpoint& client) {
  flow_count_.fetch_sub(1, std::memory_order_relaxed);
  shares_->release(client);
}

ProxyThread* Proxy::thread_for(ProxyThread* own) {
  ProxyThread* least = own;
  for (auto& thread : threads_)
    if (thread->flow_count() < least->flow_count()) least = thread.get();
  return own->flow_count() - least->flow_count() > IMBALANCE_MAX ? least : own;
}

void Proxy::wake() {
  if (!is_waking_.exchange(true)) config_.wake();
}

}  // namespace shoal
