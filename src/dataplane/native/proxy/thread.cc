// A thread of the proxy: event loop, commands, start and end of flows.
#include <fcntl.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "proxy.h"

namespace shoal {
namespace {

constexpr int EVENTS_MAX = 256;
/** Connections accepted from one listener before other events are handled. */
constexpr int ACCEPTS_PER_EVENT = 32;
/**
 * epoll's data. Upper half: generation or a listener's descriptor; lower half: two bits for the kind, one for the side,
 * 29 for the flow's slot or the listener's number.
 */
constexpr uint64_t SLOT_MASK = (1u << 29) - 1;
constexpr uint64_t SIDE_BIT = 1u << 29;
constexpr uint64_t LISTENER_BIT = 1u << 30;
constexpr uint64_t WAKE_BIT = 1u << 31;

int open_spare() { return open("/dev/null", O_RDONLY | O_CLOEXEC); }

}  // namespace

ProxyThread::ProxyThread(Proxy* proxy, int index) : proxy_(proxy), events_(index) {}

ProxyThread::~ProxyThread() {
  for (const auto& pipe : pipes_) {
    close(pipe.first);
    close(pipe.second);
  }
  for (int fd : {epoll_, spare_fd_})
    if (fd >= 0) close(fd);
}

bool ProxyThread::open() {
  epoll_ = epoll_create1(EPOLL_CLOEXEC);
  spare_fd_ = open_spare();
  buffer_ = std::make_unique<uint8_t[]>(COPY_BYTES);
  return epoll_ >= 0 && mailbox_.open(epoll_, WAKE_BIT, EPOLLIN | EPOLLET);
}

void ProxyThread::start() {
  thread_ = std::thread([this] { run(); });
}

void ProxyThread::stop() {
  if (!thread_.joinable()) return;
  mailbox_.post({Command::STOP, 0, 0, 0, 0, -1, Endpoint()});
  notify();
  thread_.join();
}

uint64_t ProxyThread::tag_of(const Flow& flow, int side) const {
  return static_cast<uint64_t>(flow.generation) << 32 | (side == BACKEND ? SIDE_BIT : 0) |
         static_cast<uint32_t>(flow.slot);
}

// --- Called by other threads ---

bool ProxyThread::watch_listener(int number, int fd) {
  const uint64_t tag =
      static_cast<uint64_t>(fd) << 32 | LISTENER_BIT | static_cast<uint32_t>(number);
  return watch(epoll_, fd, tag, EPOLLIN | EPOLLEXCLUSIVE);
}

void ProxyThread::unwatch_listener(int fd) { epoll_ctl(epoll_, EPOLL_CTL_DEL, fd, nullptr); }

void ProxyThread::assign_backend(int32_t slot, uint32_t generation, int32_t backend,
                                 int32_t connect_millis) {
  mailbox_.post({Command::ASSIGN, slot, generation, backend, connect_millis, -1, Endpoint()});
}

void ProxyThread::reset_flows(int32_t backend) {
  mailbox_.post({Command::RESET, 0, 0, backend, 0, -1, Endpoint()});
}

void ProxyThread::accept_queued(int number, int fd) {
  mailbox_.post({Command::ACCEPT, number, 0, 0, 0, fd, Endpoint()});
}

void ProxyThread::adopt(int fd, int32_t listener, const Endpoint& client) {
  mailbox_.post({Command::ADOPT, listener, 0, 0, 0, fd, client});
}

// --- Event loop ---

void ProxyThread::run() {
  epoll_event events[EVENTS_MAX];
  int64_t busy_until_nanos = 0;
  while (!is_stopping_) {
    now_nanos_ = monotonic_nanos();
    const bool is_busy = !unfinished_.empty() || now_nanos_ < busy_until_nanos;
    const int count =
        epoll_wait(epoll_, events, EVENTS_MAX, is_busy ? 0 : timeout_millis(now_nanos_));
    now_nanos_ = monotonic_nanos();
    if (count > 0 && proxy_->config().busy_poll_nanos > 0)
      busy_until_nanos = now_nanos_ + proxy_->config().busy_poll_nanos;
    for (int i = 0; i < count; ++i) on_event(events[i].data.u64, events[i].events);
    resume_flows();
    if (mailbox_.is_notified())
      for (const Command& command : mailbox_.take()) execute(command);
    expire_connecting(now_nanos_);
    expire_responses();
    if (events_.publish(now_nanos_)) proxy_->wake();
  }
  // Connections accepted by another thread may still be waiting in the commands.
  for (const Command& command : mailbox_.take()) execute(command);
  for (int32_t slot = 0; slot < pool_.slot_count(); ++slot)
    if (at(slot)->state != FlowState::FREE) reset(at(slot), FlowEnd::BACKEND_GONE);
  if (events_.publish(now_nanos_)) proxy_->wake();
}

/** Continues flows that used up their share of the last iteration. */
void ProxyThread::resume_flows() {
  if (unfinished_.empty()) return;
  std::vector<std::pair<int32_t, uint32_t>> unfinished;
  unfinished.swap(unfinished_);
  for (const auto& [slot, generation] : unfinished) {
    Flow* flow = pool_.find(slot, generation);
    if (flow != nullptr) on_relaying(flow, CLIENT, 0);
  }
}

int ProxyThread::timeout_millis(int64_t now_nanos) const {
  int64_t due = proxy_->is_waking() ? INT64_MAX : events_.due_nanos();
  due = std::min(due, expire_nanos_);
  if (awaiting_response_.first() >= 0)
    due = std::min(due, at(awaiting_response_.first())->request_nanos +
                            proxy_->config().response_timeout_nanos);
  return millis_until(due, now_nanos);
}

void ProxyThread::on_event(uint64_t tag, uint32_t events) {
  if (tag & WAKE_BIT) return mailbox_.on_readable();
  const int32_t number = static_cast<int32_t>(tag & SLOT_MASK);
  if (tag & LISTENER_BIT)
    return accept_from(number, static_cast<int>(tag >> 32), ACCEPTS_PER_EVENT);
  Flow* flow = pool_.find(number, static_cast<uint32_t>(tag >> 32));
  if (flow == nullptr) return;
  const int side = tag & SIDE_BIT ? BACKEND : CLIENT;
  if (flow->state == FlowState::RELAYING) on_relaying(flow, side, events);
  else if (flow->state == FlowState::CONNECTING && side == BACKEND) on_connecting(flow, events);
}

void ProxyThread::execute(const Command& command) {
  switch (command.kind) {
    case Command::ASSIGN: {
      Flow* flow = pool_.find(command.slot, command.generation);
      if (flow == nullptr || flow->state != FlowState::NEEDS_BACKEND) return;
      if (command.backend != 0)
        connect_to(flow, command.backend, command.connect_millis, first_source(*flow));
      else reset(flow, flow->has_failed ? FlowEnd::UNREACHABLE : FlowEnd::NO_BACKEND);
      return;
    }
    case Command::RESET:
      for (int32_t slot = 0; slot < pool_.slot_count(); ++slot) {
        Flow* flow = at(slot);
        if (flow->backend != command.backend) continue;
        if (flow->state == FlowState::RELAYING) reset(flow, FlowEnd::BACKEND_GONE);
        if (flow->state == FlowState::CONNECTING) on_refused(flow);
      }
      return;
    case Command::ACCEPT:
      // Linux queues one connection more than the backlog.
      return accept_from(command.slot, command.fd, proxy_->config().backlog + 1);
    case Command::ADOPT: {
      std::shared_lock<std::shared_mutex> lock(proxy_->listeners_mutex());
      start_flow(command.fd, command.slot, command.client, proxy_->listener_at(command.slot));
      return;
    }
    case Command::STOP:
      is_stopping_ = true;
      return;
  }
}

Event* ProxyThread::report(EventKind kind, const Flow& flow) {
  return events_.add(kind, flow.listener, flow.backend, flow.slot, flow.generation);
}

// --- Start of a flow ---

void ProxyThread::accept_from(int number, int listener_fd, int count_max) {
  // Keeps the listener from being closed meanwhile.
  std::shared_lock<std::shared_mutex> lock(proxy_->listeners_mutex());
  Listener* listener = proxy_->listener_at(number);
  if (listener == nullptr) return;
  // The descriptor may have been closed and reused by another listener since epoll reported it.
  const bool is_listening =
      std::any_of(listener->sockets.begin(), listener->sockets.end(),
                  [=](const ListenSocket& socket) { return socket.fd == listener_fd; });
  if (!is_listening) return;
  for (int i = 0; i < count_max; ++i) {
    sockaddr_storage peer;
    socklen_t length = sizeof peer;
    const int fd = accept4(listener_fd, reinterpret_cast<sockaddr*>(&peer), &length,
                           SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
      if (errno == ECONNABORTED || errno == EINTR) continue;
      if (errno == EMFILE || errno == ENFILE) reject_one(listener_fd, number);
      return;
    }
    const Endpoint client = Endpoint::of(peer);
    ProxyThread* thread = proxy_->thread_for(this);
    if (thread == this) {
      start_flow(fd, number, client, listener);
    } else {
      thread->adopt(fd, number, client);
      thread->notify();
    }
  }
}

/** Accepts a connection when no descriptor is left: otherwise epoll would report the listener forever. */
void ProxyThread::reject_one(int listener_fd, int number) {
  if (spare_fd_ >= 0) close(spare_fd_);
  const int fd = accept4(listener_fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd >= 0) close_with_reset(fd);
  spare_fd_ = open_spare();
  events_.add_rejected(number);
}

void ProxyThread::start_flow(int fd, int32_t number, const Endpoint& client, Listener* listener) {
  if (!proxy_->admit(client)) {
    close_with_reset(fd);
    events_.add_rejected(number);
    return;
  }
  Flow* flow = pool_.add();
  flow->state = FlowState::NEEDS_BACKEND;
  flow->listener = number;
  flow->client = client;
  flow->sides[CLIENT].fd = fd;
  report(EventKind::ACCEPTED, *flow)->set_client(client);
  bool is_low = false;
  int32_t connect_millis = 0;
  const int32_t backend =
      listener == nullptr ? 0 : listener->backends.pop(&is_low, &connect_millis);
  if (is_low) {
    report(EventKind::QUEUE_LOW, *flow);
    events_.request_delivery();
  }
  if (backend == 0) request_backend(flow);
  else connect_to(flow, backend, connect_millis, first_source(*flow));
}

void ProxyThread::request_backend(Flow* flow) {
  flow->state = FlowState::NEEDS_BACKEND;
  flow->backend = 0;
  Event* event = report(EventKind::NEEDS_BACKEND, *flow);
  event->set_client(flow->client);
  event->detail = flow->has_failed ? 1 : 0;
  events_.request_delivery();
}

// --- End of a flow ---

/** Ends the flow and resets both connections. */
void ProxyThread::reset(Flow* flow, FlowEnd end) {
  if (end == FlowEnd::BACKEND_RESET && !flow->has_response && !flow->has_timed_out)
    report(EventKind::FAILED, *flow);
  if (flow->state == FlowState::CONNECTING) {
    unqueue_connecting(flow);
    if (flow->sides[BACKEND].fd >= 0) close(flow->sides[BACKEND].fd);
    flow->sides[BACKEND].fd = -1;
  }
  for (Side& side : flow->sides) {
    if (side.fd >= 0) close_with_reset(side.fd);
    side.fd = -1;
  }
  finish(flow, end);
}

bool ProxyThread::finish_if_done(Flow* flow) {
  const Direction* directions = flow->directions;
  if (!directions[UP].is_source_closed || !directions[DOWN].is_source_closed) return false;
  if (directions[UP].is_blocked() || directions[DOWN].is_blocked()) return false;
  on_response(flow);
  for (Side& side : flow->sides) {
    close(side.fd);
    side.fd = -1;
  }
  finish(flow, FlowEnd::CLOSED);
  return true;
}

void ProxyThread::finish(Flow* flow, FlowEnd end) {
  awaiting_response_.remove(flow, pool_);
  // Released before the event is sent, so its reader can start another flow at once.
  proxy_->release(flow->client);
  Event* event = report(EventKind::ENDED, *flow);
  event->detail = static_cast<int32_t>(end);
  event->numbers[0] = static_cast<double>(flow->directions[UP].bytes);
  event->numbers[1] = static_cast<double>(flow->directions[DOWN].bytes);
  for (Direction& direction : flow->directions) {
    free(direction.pending);
    direction.pending = nullptr;
    release_pipe(&direction);
  }
  pool_.remove(flow);
}

}  // namespace shoal
