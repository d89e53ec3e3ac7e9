// Moves UDP flows to the process that replaces this one.
//
// Reopening a flow's socket is not enough. Its source port could change, and a backend that sends meanwhile would get
// an ICMP error, which ends a stream on a connected socket. So the successor copies the socket, with its queued replies.
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "proxy.h"

namespace shoal {
namespace {

/** System call numbers, which older C libraries lack. They are the same on x86-64 and arm64. */
constexpr long PIDFD_OPEN_CALL = 434;
constexpr long PIDFD_GETFD_CALL = 438;

/** @returns The client's address in the form in which the port's socket reports it. */
Endpoint peer_on(int port_fd, const DetachedFlow& flow) {
  int family = 0;
  socklen_t length = sizeof family;
  getsockopt(port_fd, SOL_SOCKET, SO_DOMAIN, &family, &length);
  if (family == AF_INET) return Endpoint(flow.client, flow.client_port);
  Endpoint peer;
  peer.v6.sin6_family = AF_INET6;
  memcpy(&peer.v6.sin6_addr, flow.client, sizeof flow.client);
  peer.v6.sin6_scope_id = flow.client_scope;
  peer.set_port(flow.client_port);
  return peer;
}

/** @returns An unset endpoint on failure. */
Endpoint read_endpoint(int fd, decltype(getsockname) read) {
  Endpoint endpoint;
  socklen_t length = sizeof endpoint;
  return read(fd, &endpoint.any, &length) == 0 ? endpoint : Endpoint();
}

}  // namespace

int copy_descriptor(pid_t pid, int fd) {
  // An operator's seccomp filter may kill the process for this call, which systemd lists in `@debug`.
  if (prctl(PR_GET_SECCOMP) > 0) return -1;
  const long process = syscall(PIDFD_OPEN_CALL, pid, 0);
  if (process < 0) return -1;
  const long copy = syscall(PIDFD_GETFD_CALL, process, fd, 0);
  close(static_cast<int>(process));
  return static_cast<int>(copy);
}

std::vector<DetachedFlow> DatagramRelay::detach(int number) {
  std::vector<DetachedFlow> flows;
  if (open_ports_.count(number) == 0) return flows;
  Command command{Command::DETACH, number};
  command.detached = &flows;
  post_and_wait(std::move(command));
  return flows;
}

std::vector<DetachedFlow> DatagramRelay::detach_flows(int number) {
  std::vector<DetachedFlow> flows;
  for (int32_t slot = lru_.first(); slot >= 0; slot = at(slot)->after) {
    DatagramFlow* flow = at(slot);
    if (flow->key.port != number || flow->state != DatagramState::OPEN) continue;
    DetachedFlow& to = flows.emplace_back();
    to.fd = flow->fd;
    to.backend = flow->backend;
    to.as_client = flow->as_client;
    to.has_response = flow->has_response;
    to.idle_nanos = now_nanos_ - flow->last_active_nanos;
    memcpy(to.local, flow->key.local, sizeof to.local);
    const Endpoint& peer = flow->key.peer;
    peer.write_address(to.client);
    to.client_port = peer.port();
    if (peer.any.sa_family == AF_INET6) to.client_scope = peer.v6.sin6_scope_id;
    epoll_ctl(epoll_, EPOLL_CTL_DEL, flow->fd, nullptr);
    flow->fd = -1;
    flow->is_adopted = false;
  }
  return flows;
}

void DatagramRelay::adopt_flow(DatagramPort* port, const DetachedFlow& from) {
  const int port_fd = socket_at(*port, from.local);
  DatagramKey key;
  key.port = port->number;
  key.peer = peer_on(port_fd, from);
  memcpy(key.local, from.local, sizeof key.local);
  DatagramFlow* flow = port_fd < 0 || flows_.count(key) > 0 ? nullptr : find(port, key);
  if (flow == nullptr) {
    if (from.fd >= 0) close(from.fd);
    events_.add(EventKind::RELEASED, 0, from.backend, 0, 0);
    return;
  }
  flow->port_fd = port_fd;
  flow->backend = from.backend;
  flow->last_active_nanos -= from.idle_nanos;
  // Its history is unknown. A flow that was active lately may be a stream, which new flows must not displace.
  brief_.remove(&flow->brief);
  // Otherwise a finished exchange would count as a request that the backend never answered.
  if (from.has_response) report(EventKind::RESPONDED, *flow);
  if (adopt_socket(flow, from)) return;
  if (from.fd >= 0) close(from.fd);
  connect_to(flow, from.backend);
}

/**
 * Reuses the previous process's socket for this flow.
 *
 * @returns False if the socket is unusable, or if the flow now has another backend or source address.
 */
bool DatagramRelay::adopt_socket(DatagramFlow* flow, const DetachedFlow& from) {
  const Backend* backend = proxy_->backend_at(from.backend);
  const Endpoint target = read_endpoint(from.fd, getpeername);
  if (backend == nullptr || !target.is_set()) return false;
  if (!(target == backend->address || target == backend->address6)) return false;
  Endpoint source = read_endpoint(from.fd, getsockname);
  source.set_port(0);
  if (backend->source.is_set() && !(source == backend->source)) return false;
  if (!watch(epoll_, from.fd, tag_of(*flow))) return false;
  flow->fd = from.fd;
  flow->is_adopted = true;
  flow->state = DatagramState::OPEN;
  flow->as_client = from.as_client;
  flow->has_response = from.has_response;
  if (from.as_client) {
    flow->tuple = {read_endpoint(from.fd, getsockname), target};
    flow->has_tuple = tuples_.insert(flow->tuple).second;
  }
  make_proxy_header(flow, *backend);
  return true;
}

}  // namespace shoal
