// Connects TCP flows to their backends.
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "proxy.h"

namespace shoal {
namespace {

constexpr uint32_t ALL_EVENTS = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET;
/** Minimum interval of timeout checks. */
constexpr int64_t EXPIRE_INTERVAL_NANOS = 50'000'000;

}  // namespace

void ProxyThread::connect_to(Flow* flow, int32_t id, int32_t connect_millis, SourceKind source) {
  flow->backend = id;
  const Backend* backend = proxy_->backend_at(id);
  flow->source = source;
  const int fd = backend == nullptr
                     ? -ENETUNREACH
                     : start_connect(*backend, flow->client, now_nanos_, &flow->source);
  if (fd < 0) {
    if (is_local_error(-fd)) reset(flow, FlowEnd::LIMIT);
    else on_refused(flow);
    return;
  }
  flow->sides[BACKEND].fd = fd;
  flow->state = FlowState::CONNECTING;
  flow->started_nanos = now_nanos_;
  flow->connect_by_nanos = now_nanos_ + connect_millis * 1'000'000LL;
  queue_connecting(flow);
  if (!watch(epoll_, fd, tag_of(*flow, BACKEND), ALL_EVENTS)) reset(flow, FlowEnd::LIMIT);
}

void ProxyThread::on_connecting(Flow* flow, uint32_t events) {
  if (events & (EPOLLERR | EPOLLHUP)) {
    int error = 0;
    socklen_t length = sizeof error;
    getsockopt(flow->sides[BACKEND].fd, SOL_SOCKET, SO_ERROR, &error, &length);
    if (flow->source != SourceKind::NODE) retry_from_next_source(flow, error);
    else if (is_local_error(error)) reset(flow, FlowEnd::LIMIT);
    else on_refused(flow);
    return;
  }
  if (!(events & EPOLLOUT)) return;
  const uint32_t generation = flow->generation;
  on_connected(flow);
  // The backend may have sent data already.
  if (pool_.find(flow->slot, generation) != nullptr && (events & EPOLLIN))
    on_relaying(flow, BACKEND, events);
}

/**
 * Retries after the connection failed from the client's address: another node may use the same address and port, or
 * nothing listens at the backend's IPv6 address. The latter is verified from this node's own address.
 */
void ProxyThread::retry_from_next_source(Flow* flow, int error) {
  const Backend* backend = proxy_->backend_at(flow->backend);
  const bool has_ipv6 = backend != nullptr && has_separate_ipv6(*backend, flow->client);
  SourceKind next = SourceKind::NODE;
  if (error == ECONNREFUSED && flow->source == SourceKind::CLIENT)
    next = SourceKind::CLIENT_ANY_PORT;
  if (error == ECONNREFUSED && flow->source == SourceKind::CLIENT_ANY_PORT && has_ipv6)
    next = SourceKind::NODE_IPV6;
  flow->was_ipv6_refused = flow->source == SourceKind::NODE_IPV6 && error == ECONNREFUSED;
  const int32_t left_millis =
      static_cast<int32_t>((flow->connect_by_nanos - now_nanos_) / 1'000'000LL);
  unqueue_connecting(flow);
  close(flow->sides[BACKEND].fd);
  flow->sides[BACKEND] = Side();
  flow->state = FlowState::NEEDS_BACKEND;
  connect_to(flow, flow->backend, left_millis > 1 ? left_millis : 1, next);
}

/** Selects another backend; no data of the client is lost, since none was sent yet. */
void ProxyThread::on_refused(Flow* flow) {
  // After a timeout, responses to the client's address may be misrouted; the next backend is not tried that way.
  flow->is_snat_only |=
      flow->source == SourceKind::CLIENT || flow->source == SourceKind::CLIENT_ANY_PORT;
  flow->was_ipv6_refused = false;
  if (flow->state == FlowState::CONNECTING) unqueue_connecting(flow);
  if (flow->sides[BACKEND].fd >= 0) close(flow->sides[BACKEND].fd);
  flow->sides[BACKEND] = Side();
  report(EventKind::FAILED, *flow)->detail = 1;
  flow->has_failed = true;
  request_backend(flow);
}

void ProxyThread::on_connected(Flow* flow) {
  unqueue_connecting(flow);
  report(EventKind::CONNECTED, *flow)->numbers[0] =
      static_cast<double>(now_nanos_ - flow->started_nanos) / 1e6;
  flow->state = FlowState::RELAYING;
  note_ipv6_support(*flow);
  // Reads before watching: most clients have sent their request by now. Data that arrives in between is reported
  // when the watch starts.
  flow->sides[CLIENT].is_readable = true;
  flow->sides[BACKEND].is_watching_writable = true;
  queue_proxy_header(flow);
  if (!relay(flow, UP)) return;
  if (flow->directions[UP].bytes == 0 && !flow->directions[UP].is_target_closed)
    send_ack(flow->sides[BACKEND].fd);
  if (!watch(epoll_, flow->sides[CLIENT].fd, tag_of(*flow, CLIENT),
             flow->sides[CLIENT].is_watching_writable ? ALL_EVENTS : ALL_EVENTS & ~EPOLLOUT,
             EPOLL_CTL_ADD))
    reset(flow, FlowEnd::LIMIT);
}

void ProxyThread::note_ipv6_support(const Flow& flow) {
  const Backend* backend = proxy_->backend_at(flow.backend);
  if (backend == nullptr || !has_separate_ipv6(*backend, flow.client)) return;
  if (flow.source != SourceKind::NODE) backend->ipv4_only.on_ipv6_accepted();
  else if (flow.was_ipv6_refused) backend->ipv4_only.on_ipv6_refused(now_nanos_);
}

/** After a timeout over IPv6, further clients use IPv4 at once. */
void ProxyThread::note_ipv6_timeout(const Flow& flow) {
  const Backend* backend = proxy_->backend_at(flow.backend);
  if (backend != nullptr && flow.source != SourceKind::NODE &&
      has_separate_ipv6(*backend, flow.client))
    backend->ipv4_only.on_ipv6_refused(now_nanos_);
}

/** Sends the PROXY protocol header first, if the backend expects one. */
void ProxyThread::queue_proxy_header(Flow* flow) {
  const Backend* backend = proxy_->backend_at(flow->backend);
  if (backend == nullptr || backend->proxy_protocol == 0) return;
  sockaddr_storage own = {};
  socklen_t length = sizeof own;
  getsockname(flow->sides[CLIENT].fd, reinterpret_cast<sockaddr*>(&own), &length);
  uint8_t header[PROXY_HEADER_MAX];
  const uint32_t bytes = write_proxy_header(header, backend->proxy_protocol, SOCK_STREAM,
                                            flow->client, Endpoint::of(own));
  keep_pending(&flow->directions[UP], header, bytes);
}

void ProxyThread::queue_connecting(Flow* flow) {
  connecting_.append(flow, pool_);
  expire_nanos_ = std::min(expire_nanos_, flow->connect_by_nanos);
}

void ProxyThread::unqueue_connecting(Flow* flow) {
  connecting_.remove(flow, pool_);
  if (connecting_.first() < 0) expire_nanos_ = INT64_MAX;
}

void ProxyThread::expire_connecting(int64_t now_nanos) {
  if (now_nanos < expire_nanos_) return;
  int64_t next_nanos = INT64_MAX;
  for (int32_t slot = connecting_.first(); slot >= 0;) {
    Flow* flow = at(slot);
    slot = flow->after;
    if (flow->connect_by_nanos <= now_nanos) {
      note_ipv6_timeout(*flow);
      on_refused(flow);
    } else {
      next_nanos = std::min(next_nanos, flow->connect_by_nanos);
    }
  }
  expire_nanos_ = next_nanos == INT64_MAX ? next_nanos
                                          : std::max(next_nanos, now_nanos + EXPIRE_INTERVAL_NANOS);
}

}  // namespace shoal
