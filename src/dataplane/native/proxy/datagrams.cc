// The UDP relay's event loop, and the life cycle of its flows.
#include "datagrams.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "proxy.h"

namespace shoal {
namespace {

constexpr int kEventsMax = 128;
/** epoll's data. Upper half: generation or a port's descriptor; lower half: a flow's slot or a port's number. */
constexpr uint64_t kNumberMask = (1u << 29) - 1;
constexpr uint64_t kSecondPortBit = 1u << 29;
constexpr uint64_t kPortBit = 1u << 30;
constexpr uint64_t kWakeBit = 1u << 31;
/** Minimum interval of idle checks. */
constexpr int64_t kExpireNanos = 20'000'000;
/**
 * When the table is full, flows may be evicted after this fraction of the idle timeout: a request and its response are
 * over by then.
 */
constexpr int64_t kFullIdleDivisor = 4;
/** Minimum interval of searches for idle flows of one client. */
constexpr int64_t kEvictionIntervalNanos = 100'000'000;

bool watch(int epoll, int fd, uint64_t tag) {
  epoll_event event;
  event.events = EPOLLIN;
  event.data.u64 = tag;
  return epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event) == 0;
}

/** epoll would go on reporting a socket that another process has inherited. */
void closeWatched(int epoll, int fd) {
  epoll_ctl(epoll, EPOLL_CTL_DEL, fd, nullptr);
  close(fd);
}

/** Hashes the object's bytes. */
template <typename Key>
size_t hashOf(const Key& key, uint64_t seed) {
  uint64_t words[sizeof(Key) / sizeof(uint64_t)];
  memcpy(words, static_cast<const void*>(&key), sizeof words);
  uint64_t hash = seed;
  for (uint64_t word : words) {
    hash = (hash ^ word) * 0x9e3779b97f4a7c15ull;
    hash ^= hash >> 29;
  }
  return hash ^ seed >> 32;
}

}  // namespace

size_t DatagramKeyHash::operator()(const DatagramKey& key) const { return hashOf(key, seed); }

size_t UpstreamTupleHash::operator()(const UpstreamTuple& tuple) const {
  return hashOf(tuple, seed);
}

DatagramRelay::DatagramRelay(Proxy* proxy, int index, int flowsMax, int64_t idleNanos)
    : proxy_(proxy),
      flowsMax_(flowsMax),
      shares_(randomSeed(), flowsMax),
      idleNanos_(idleNanos),
      flows_(16, DatagramKeyHash{randomSeed()}),
      tuples_(16, UpstreamTupleHash{randomSeed()}),
      events_(index) {}

DatagramRelay::~DatagramRelay() {
  for (int fd : {epoll_, wakeFd_})
    if (fd >= 0) close(fd);
}

// --- Called by the main thread ---

bool DatagramRelay::open() {
  epoll_ = epoll_create1(EPOLL_CLOEXEC);
  wakeFd_ = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  if (epoll_ < 0 || wakeFd_ < 0 || !watch(epoll_, wakeFd_, kWakeBit)) return false;
  up_ = std::make_unique<Batch>();
  down_ = std::make_unique<Batch>();
  down_->arm(0, false);
  thread_ = std::thread([this] { run(); });
  return true;
}

std::vector<int32_t> DatagramRelay::listen(int number, uint16_t port,
                                           const std::vector<ListenAddress>& addresses) {
  if (!thread_.joinable() && (isStopping_ || !open()))
    return std::vector<int32_t>(addresses.size(), -errno);
  OpenPort& opened = openPorts_[number];
  if (opened.port == nullptr) {
    opened.port = std::make_shared<DatagramPort>();
    opened.port->number = number;
    opened.port->port = port;
  }
  // Old sockets are closed first: a wildcard address conflicts with specific ones.
  std::vector<ListenSocket> others = removeOthers(&opened.sockets, addresses);
  if (!others.empty()) {
    Command command{Command::kClose, number};
    command.sockets = std::move(others);
    postAndWait(std::move(command));
  }
  Command command{Command::kListen, number};
  command.port = opened.port;
  std::vector<int32_t> results;
  for (const ListenAddress& address : addresses) {
    const int fd = contains(opened.sockets, address) ? 0 : bindAt(address, port);
    if (fd > 0) {
      opened.sockets.push_back({address, fd});
      command.sockets.push_back({address, fd});
    }
    results.push_back(std::min(fd, 0));
  }
  post(std::move(command));
  notify();
  return results;
}

std::vector<int32_t> DatagramRelay::unlisten(int number) {
  const auto found = openPorts_.find(number);
  if (found == openPorts_.end()) return {};
  postAndWait({Command::kUnlisten, number});
  std::vector<int32_t> unused = found->second.port->backends.clear();
  openPorts_.erase(found);
  return unused;
}

void DatagramRelay::postAndWait(Command command) {
  std::promise<void> done;
  command.done = &done;
  post(std::move(command));
  notify();
  done.get_future().wait();
}

BackendQueue* DatagramRelay::backendQueueOf(int number) {
  const auto found = openPorts_.find(number);
  return found == openPorts_.end() ? nullptr : &found->second.port->backends;
}

void DatagramRelay::assignBackend(int32_t slot, uint32_t generation, int32_t backend) {
  post({Command::kAssign, slot, generation, backend});
}

void DatagramRelay::moveFlows(int32_t backend) { post({Command::kMove, 0, 0, backend}); }

void DatagramRelay::post(Command command) {
  std::lock_guard<std::mutex> lock(commandsMutex_);
  commands_.push_back(std::move(command));
}

void DatagramRelay::notify() {
  if (wakeFd_ < 0 || isNotified_.exchange(true)) return;
  const uint64_t one = 1;
  if (write(wakeFd_, &one, sizeof one) < 0) isNotified_.store(false);
}

void DatagramRelay::stop() {
  if (!thread_.joinable()) return;
  while (!openPorts_.empty()) unlisten(openPorts_.begin()->first);
  post({Command::kStop});
  notify();
  thread_.join();
}

// --- Event loop ---

void DatagramRelay::run() {
  epoll_event events[kEventsMax];
  while (!isStopping_) {
    nowNanos_ = monotonicNanos();
    const int count = epoll_wait(epoll_, events, kEventsMax, timeoutMillis());
    nowNanos_ = monotonicNanos();
    for (int i = 0; i < count; ++i) {
      const uint64_t tag = events[i].data.u64;
      const int32_t number = static_cast<int32_t>(tag & kNumberMask);
      if (tag & kWakeBit) {
        uint64_t ignored;
        while (read(wakeFd_, &ignored, sizeof ignored) > 0) {
        }
      } else if (tag & kPortBit) {
        const auto port = ports_.find(number);
        if (port != ports_.end()) receive(port->second.get(), static_cast<int>(tag >> 32));
      } else {
        DatagramFlow* flow = flowAt(number, static_cast<uint32_t>(tag >> 32));
        if (flow == nullptr || flow->state != DatagramState::kOpen) continue;
        if (!(tag & kSecondPortBit))
          receiveReplies(flow);
        else if (flow->secondPort.relay(clientOf(*flow), up_->bytes.get(), kDatagramBytesMax))
          touch(flow);
      }
    }
    sendReplies();
    if (isNotified_.load(std::memory_order_acquire)) runCommands();
    expire();
    confirmDue();
    if (events_.publish(nowNanos_)) proxy_->wake();
  }
}

int DatagramRelay::timeoutMillis() const {
  int64_t due = proxy_->isWaking() ? INT64_MAX : events_.dueNanos();
  if (lru_.first() >= 0) {
    due = std::min(
        due, std::max(at(lru_.first())->lastActiveNanos + idleNanos_, nowNanos_ + kExpireNanos));
  }
  if (!unconfirmed_.empty()) due = std::min(due, unconfirmed_.front().byNanos);
  if (due == INT64_MAX) return -1;
  return static_cast<int>(std::clamp<int64_t>((due - nowNanos_ + 999'999) / 1'000'000, 0, 60'000));
}

void DatagramRelay::runCommands() {
  isNotified_.store(false);
  std::vector<Command> commands;
  {
    std::lock_guard<std::mutex> lock(commandsMutex_);
    commands.swap(commands_);
  }
  for (Command& command : commands) execute(command);
}

void DatagramRelay::execute(Command& command) {
  switch (command.kind) {
    case Command::kListen:
      ports_[command.number] = command.port;
      addSockets(command.port.get(), command.sockets);
      return;
    case Command::kClose:
      closeSockets(command.number, command.sockets);
      command.done->set_value();
      return;
    case Command::kUnlisten:
      removePort(command.number);
      // Delivers the final events of the port's flows without delay.
      if (events_.publish(nowNanos_)) proxy_->wake();
      command.done->set_value();
      return;
    case Command::kAssign: {
      DatagramFlow* flow = flowAt(command.number, command.generation);
      if (flow == nullptr || flow->state != DatagramState::kNeedsBackend) {
        if (command.backend != 0) events_.add(EventKind::kReleased, 0, command.backend, 0, 0);
        return;
      }
      if (command.backend != 0)
        connectTo(flow, command.backend);
      else
        finish(flow, flow->hasFailed ? FlowEnd::kUnreachable : FlowEnd::kNoBackend);
      return;
    }
    case Command::kMove:
      for (int32_t slot = lru_.first(); slot >= 0; slot = at(slot)->after)
        if (at(slot)->backend == command.backend) leaveBackend(at(slot));
      return;
    case Command::kStop:
      isStopping_ = true;
      return;
  }
}

void DatagramRelay::addSockets(DatagramPort* port, const std::vector<ListenSocket>& sockets) {
  for (const ListenSocket& socket : sockets) {
    port->sockets.push_back(socket);
    watch(epoll_, socket.fd,
          static_cast<uint64_t>(socket.fd) << 32 | kPortBit | static_cast<uint32_t>(port->number));
  }
  // Flows whose socket was closed continue on another one with their address, or end.
  for (int32_t slot = lru_.first(); slot >= 0;) {
    DatagramFlow* flow = at(slot);
    slot = flow->after;
    if (flow->key.port != port->number || flow->portFd >= 0) continue;
    for (const ListenSocket& socket : port->sockets) {
      const ListenAddress& address = socket.address;
      const bool isHere = memcmp(&address.ip, flow->key.local, sizeof flow->key.local) == 0;
      if (isHere || address.isAny()) flow->portFd = socket.fd;
    }
    if (flow->portFd < 0) finish(flow, FlowEnd::kClosed);
  }
}

void DatagramRelay::closeSockets(int number, const std::vector<ListenSocket>& sockets) {
  const auto found = ports_.find(number);
  if (found == ports_.end()) return;
  std::vector<ListenSocket>& all = found->second->sockets;
  for (const ListenSocket& socket : sockets) {
    all.erase(std::remove_if(all.begin(), all.end(),
                             [&](const ListenSocket& other) { return other.fd == socket.fd; }),
              all.end());
    for (int32_t slot = lru_.first(); slot >= 0; slot = at(slot)->after)
      if (at(slot)->portFd == socket.fd) at(slot)->portFd = -1;
    closeWatched(epoll_, socket.fd);
  }
}

void DatagramRelay::removePort(int number) {
  const auto found = ports_.find(number);
  if (found == ports_.end()) return;
  for (int32_t slot = lru_.first(); slot >= 0;) {
    DatagramFlow* flow = at(slot);
    slot = flow->after;
    if (flow->key.port == number) finish(flow, FlowEnd::kClosed);
  }
  for (const ListenSocket& socket : found->second->sockets) closeWatched(epoll_, socket.fd);
  ports_.erase(found);
}

// --- Start of a flow ---

DatagramFlow* DatagramRelay::find(DatagramPort* port, const DatagramKey& key) {
  const auto found = flows_.find(key);
  if (found != flows_.end()) return at(found->second);
  DatagramFlow* flow = newFlow(key);
  if (flow != nullptr) {
    Event* event = report(EventKind::kAccepted, *flow);
    const Endpoint client = clientOf(*flow);
    event->clientPort = client.port();
    client.writeAddress(event->client);
    return flow;
  }
  if (events_.isFull()) return nullptr;
  events_.add(EventKind::kAccepted, port->number, 0, 0, 0);
  events_.add(EventKind::kEnded, port->number, 0, 0, 0)->detail =
      static_cast<int32_t>(FlowEnd::kLimit);
  return nullptr;
}

DatagramFlow* DatagramRelay::newFlow(const DatagramKey& key) {
  if (!shares_.acquire(key.peer)) {
    evictIdleOf(key.peer);
    if (!shares_.acquire(key.peer)) return nullptr;
  }
  if (flowCount_.load(std::memory_order_relaxed) >= flowsMax_ && !evictIdle()) {
    shares_.release(key.peer);
    return nullptr;
  }
  if (freeSlots_.empty()) {
    const int32_t first = static_cast<int32_t>(chunks_.size()) * kChunk;
    chunks_.push_back(std::make_unique<std::array<DatagramFlow, kChunk>>());
    for (int i = kChunk - 1; i >= 0; --i) freeSlots_.push_back(first + i);
  }
  const int32_t slot = freeSlots_.back();
  freeSlots_.pop_back();
  DatagramFlow* flow = at(slot);
  const uint32_t generation = flow->generation + 1;
  *flow = DatagramFlow();
  flow->slot = slot;
  flow->generation = generation;
  flow->state = DatagramState::kIdle;
  flow->key = key;
  flows_[key] = slot;
  flowCount_.fetch_add(1, std::memory_order_relaxed);
  touch(flow);
  return flow;
}

/** Whether the flow may be evicted when the table is full. */
bool DatagramRelay::isLongIdle(const DatagramFlow& flow) const {
  return nowNanos_ - flow.lastActiveNanos >= idleNanos_ / kFullIdleDivisor;
}

/** Ends the least recently active flow if it is idle. @returns Whether it did. */
bool DatagramRelay::evictIdle() {
  if (lru_.first() < 0) return false;
  DatagramFlow* flow = at(lru_.first());
  if (flow->state == DatagramState::kNeedsBackend || !isLongIdle(*flow)) return false;
  finish(flow, FlowEnd::kClosed);
  return true;
}

/** Ends idle flows of a client that is at its limit, so it does not evict those of others. */
void DatagramRelay::evictIdleOf(const Endpoint& client) {
  if (nowNanos_ < nextEvictionNanos_) return;
  nextEvictionNanos_ = nowNanos_ + kEvictionIntervalNanos;
  for (int32_t slot = lru_.first(); slot >= 0 && isLongIdle(*at(slot));) {
    DatagramFlow* flow = at(slot);
    slot = flow->after;
    if (flow->state != DatagramState::kNeedsBackend && shares_.isSameClient(flow->key.peer, client))
      finish(flow, FlowEnd::kClosed);
  }
}

DatagramFlow* DatagramRelay::flowAt(int32_t slot, uint32_t generation) {
  if (slot < 0 || static_cast<size_t>(slot) >= chunks_.size() * kChunk) return nullptr;
  DatagramFlow* flow = at(slot);
  return flow->state != DatagramState::kFree && flow->generation == generation ? flow : nullptr;
}

void DatagramRelay::selectBackend(DatagramFlow* flow, DatagramPort* port) {
  bool isLow = false;
  int32_t ignored = 0;
  const int32_t backend = port->backends.pop(&isLow, &ignored);
  if (isLow) {
    report(EventKind::kQueueLow, *flow);
    events_.requestDelivery();
  }
  if (backend == 0)
    requestBackend(flow);
  else
    connectTo(flow, backend);
}

void DatagramRelay::requestBackend(DatagramFlow* flow) {
  flow->state = DatagramState::kNeedsBackend;
  Event* event = report(EventKind::kNeedsBackend, *flow);
  const Endpoint client = clientOf(*flow);
  event->clientPort = client.port();
  event->detail = flow->hasFailed ? 1 : 0;
  client.writeAddress(event->client);
  events_.requestDelivery();
}

void DatagramRelay::connectTo(DatagramFlow* flow, int32_t id) {
  flow->backend = id;
  const Backend* backend = proxy_->backendAt(id);
  const int fd = backend == nullptr ? -ENETUNREACH : connectUpstream(flow, *backend);
  if (fd < 0) {
    if (isLocalError(-fd))
      finish(flow, FlowEnd::kLimit);
    else
      onRefused(flow, -fd);
    return;
  }
  flow->fd = fd;
  flow->state = DatagramState::kOpen;
  flow->hasResponse = false;
  if (flow->asClient) {
    flow->confirmAtNanos = nowNanos_ + kConfirmNanos;
    unconfirmed_.push_back({flow->slot, flow->generation, flow->confirmAtNanos});
  }
  makeProxyHeader(flow, *backend);
  const uint64_t generation = flow->generation;
  const uint64_t tag = generation << 32 | static_cast<uint32_t>(flow->slot);
  if (flow->asClient) openSecondPort(flow, tag);
  if (!watch(epoll_, fd, tag))
    finish(flow, FlowEnd::kLimit);
  else
    sendQueued(flow);
}

/** Connects from the client's address and port; from another port if a flow to this backend already uses them. */
int DatagramRelay::connectUpstream(DatagramFlow* flow, const Backend& backend) {
  Endpoint client = clientOf(*flow);
  const Endpoint* target =
      flow->isSnatOnly ? nullptr : transparentTarget(backend, client, nowNanos_);
  if (target != nullptr) {
    flow->tuple.client = client;
    flow->tuple.backend = *target;
    flow->hasTuple = tuples_.insert(flow->tuple).second;
    if (!flow->hasTuple) client.setPort(0);
  }
  const int fd = connectDatagrams(backend, client, &target);
  flow->asClient = target != nullptr;
  if (fd < 0 || !flow->asClient) closeUpstream(flow);
  return fd;
}

void DatagramRelay::openSecondPort(DatagramFlow* flow, uint64_t tag) {
  const Endpoint client = clientOf(*flow);
  const bool isOnThisHost = client == Endpoint(flow->key.local, client.port());
  const int fd = isOnThisHost ? flow->secondPort.open(flow->fd, client) : -1;
  if (fd >= 0 && !watch(epoll_, fd, tag | kSecondPortBit)) flow->secondPort.close();
}

void DatagramRelay::closeUpstream(DatagramFlow* flow) {
  flow->secondPort.close();
  if (flow->hasTuple) tuples_.erase(flow->tuple);
  flow->hasTuple = false;
  if (flow->fd >= 0) close(flow->fd);
  flow->fd = -1;
}

void DatagramRelay::makeProxyHeader(DatagramFlow* flow, const Backend& backend) {
  flow->headerBytes = 0;
  if (backend.proxyProtocol == 0) return;
  const Endpoint target(flow->key.local, ports_.at(flow->key.port)->port);
  flow->headerBytes =
      writeProxyHeader(flow->header, backend.proxyProtocol, SOCK_DGRAM, clientOf(*flow), target);
}

// --- Change of backend ---

/** The backend is unreachable (ICMP error or no route). Queued and future datagrams go to another one. */
bool DatagramRelay::onRefused(DatagramFlow* flow, int error) {
  // ICMP errors from the task's VTEP: another node now uses this client's address and port.
  const bool isForeign = error == EACCES || error == EHOSTUNREACH;
  const bool mustReconnect = flow->fd >= 0 && flow->asClient && (!flow->hasResponse || isForeign);
  const Backend* backend = proxy_->backendAt(flow->backend);
  flow->wasIpv6Refused = mustReconnect && error == ECONNREFUSED && backend != nullptr &&
                         hasSeparateIpv6(*backend, clientOf(*flow));
  fallBackToSnat(flow);
  flow->isSnatOnly = mustReconnect;
  if (mustReconnect) return true;
  report(EventKind::kFailed, *flow)->detail = 1;
  flow->backend = 0;
  flow->hasFailed = true;
  requestBackend(flow);
  return false;
}

void DatagramRelay::fallBackToSnat(DatagramFlow* flow) {
  closeUpstream(flow);
  // Queued copies were not delivered.
  flow->confirmAtNanos = 0;
  flow->isSnatOnly = true;
  flow->state = DatagramState::kNeedsBackend;
}

bool DatagramRelay::shouldUseIpv4(const DatagramFlow& flow) const {
  if (!flow.asClient || flow.hasResponse || flow.state != DatagramState::kOpen) return false;
  const Backend* backend = proxy_->backendAt(flow.backend);
  return backend != nullptr && backend->ipv4Only.isKnown() &&
         hasSeparateIpv6(*backend, clientOf(flow));
}

void DatagramRelay::reconnect(DatagramFlow* flow) { connectTo(flow, flow->backend); }

void DatagramRelay::confirm(DatagramFlow* flow) {
  if (flow->confirmAtNanos == 0) return;
  flow->confirmAtNanos = 0;
  for (const std::vector<uint8_t>& bytes : flow->queued) queuedBytes_ -= bytes.size();
  flow->queued.clear();
}

void DatagramRelay::confirmDue() {
  while (!unconfirmed_.empty() && unconfirmed_.front().byNanos <= nowNanos_) {
    const Unconfirmed due = unconfirmed_.front();
    unconfirmed_.pop_front();
    DatagramFlow* flow = flowAt(due.slot, due.generation);
    if (flow == nullptr || flow->confirmAtNanos != due.byNanos) continue;
    // Some kernels do not report a port as unreachable.
    if (shouldUseIpv4(*flow)) {
      fallBackToSnat(flow);
      reconnect(flow);
    } else {
      confirm(flow);
    }
  }
}

void DatagramRelay::leaveBackend(DatagramFlow* flow) {
  report(EventKind::kReleased, *flow);
  closeUpstream(flow);
  confirm(flow);
  flow->isSnatOnly = false;
  flow->wasIpv6Refused = false;
  flow->backend = 0;
  flow->hasFailed = false;
  flow->state = DatagramState::kIdle;
}

void DatagramRelay::finish(DatagramFlow* flow, FlowEnd end) {
  Event* event = report(EventKind::kEnded, *flow);
  event->detail = static_cast<int32_t>(end);
  event->numbers[0] = static_cast<double>(flow->bytesUp);
  event->numbers[1] = static_cast<double>(flow->bytesDown);
  confirm(flow);
  dropQueued(flow, end == FlowEnd::kLimit ? DatagramDrop::kFlows : DatagramDrop::kNoBackend);
  closeUpstream(flow);
  flow->backend = 0;
  flow->state = DatagramState::kFree;
  lru_.remove(flow, slots());
  flows_.erase(flow->key);
  shares_.release(flow->key.peer);
  freeSlots_.push_back(flow->slot);
  flowCount_.fetch_sub(1, std::memory_order_relaxed);
}

void DatagramRelay::expire() {
  while (lru_.first() >= 0) {
    DatagramFlow* flow = at(lru_.first());
    if (flow->lastActiveNanos + idleNanos_ > nowNanos_) return;
    // The flow waits for JavaScript to assign a backend.
    if (flow->state == DatagramState::kNeedsBackend)
      touch(flow);
    else
      finish(flow, FlowEnd::kClosed);
  }
}

void DatagramRelay::touch(DatagramFlow* flow) {
  flow->lastActiveNanos = nowNanos_;
  if (lru_.last() == flow->slot) return;
  lru_.remove(flow, slots());
  lru_.append(flow, slots());
}

Event* DatagramRelay::report(EventKind kind, const DatagramFlow& flow) {
  return events_.add(kind, flow.key.port, flow.backend, flow.slot, flow.generation);
}

}  // namespace shoal
