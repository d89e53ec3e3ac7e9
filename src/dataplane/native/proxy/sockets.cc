#include "sockets.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <iterator>

namespace shoal {
namespace {

/** Receive buffers of a published UDP port and of a flow's socket to its backend. */
constexpr int PORT_BUFFER_BYTES = 4 << 20;
constexpr int UPSTREAM_BUFFER_BYTES = 512 << 10;
/** Several keepalive probes fit into the timeout of `send_fin`. */
constexpr int CLOSING_PROBE_SECONDS = 10;

bool set_option(int fd, int level, int name, int value) {
  return setsockopt(fd, level, name, &value, sizeof value) == 0;
}

void set_tcp_options(int fd) {
  set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_SECONDS);
}

/** Whether bytes wait for a peer that acknowledges what it gets. */
bool has_slow_reader(int fd) {
  int unsent = 0;
  if (ioctl(fd, SIOCOUTQNSD, &unsent) != 0 || unsent == 0) return false;
  tcp_info info = {};
  socklen_t length = sizeof info;
  getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &length);
  return info.tcpi_retransmits == 0;
}

int failed(int fd) {
  const int error = errno;
  close(fd);
  return -error;
}

/** Converts to a socket address of `family`; IPv4 addresses are mapped for IPv6 sockets. */
Endpoint endpoint_of(const ListenAddress& address, int family, uint16_t port) {
  Endpoint result;
  result.any.sa_family = static_cast<sa_family_t>(family);
  if (family == AF_INET6) {
    result.v6.sin6_addr = address.ip;
    result.v6.sin6_scope_id = address.scope;
  } else {
    memcpy(&result.v4.sin_addr, address.ip.s6_addr + sizeof MAPPED_PREFIX, 4);
  }
  result.set_port(port);
  return result;
}

/** Whether an IPv6 socket failed with `error` because the host has no IPv6, and IPv4 can serve the address. */
bool should_try_ipv4(const ListenAddress& address, int error) {
  return (error == -EAFNOSUPPORT || error == -EADDRNOTAVAIL) &&
         (address.is_any() || IN6_IS_ADDR_V4MAPPED(&address.ip));
}

/** A port listens on a floating address before the node holds it. The option applies to IPv6 too. */
void allow_absent_address(int fd) { set_option(fd, IPPROTO_IP, IP_FREEBIND, 1); }

int listen_on(const Endpoint& own, int backlog) {
  const int family = own.any.sa_family;
  const int fd = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return -errno;
  set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  allow_absent_address(fd);
  set_tcp_options(fd);
  if (family == AF_INET6 && !set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0)) return failed(fd);
  if (bind(fd, &own.any, own.length()) != 0 || listen(fd, backlog) != 0) return failed(fd);
  return fd;
}

int open_socket(int family, int type) {
  const int fd = socket(family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  return fd < 0 ? -errno : fd;
}

/** Exceeds net.core.rmem_max if permitted (CAP_NET_ADMIN). */
void set_receive_bytes(int fd, int bytes) {
  if (!set_option(fd, SOL_SOCKET, SO_RCVBUFFORCE, bytes))
    set_option(fd, SOL_SOCKET, SO_RCVBUF, bytes);
}

/** Attaches `FORGED_LOOPBACK_FILTER` of wire/socket-filters.ts, which has the explanation. */
bool drop_forged_loopback(int fd) {
  constexpr uint32_t IP_HEADER = static_cast<uint32_t>(SKF_NET_OFF);
  constexpr uint32_t LINK_INDEX = static_cast<uint32_t>(SKF_AD_OFF + SKF_AD_IFINDEX);
  sock_filter filter[] = {
      BPF_STMT(BPF_LD | BPF_B | BPF_ABS, IP_HEADER),
      BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, 0x60, 2, 0),
      BPF_STMT(BPF_LD | BPF_B | BPF_ABS, IP_HEADER + 12),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 127, 6, 9),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, IP_HEADER + 8),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 0, 7),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, IP_HEADER + 12),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 0, 5),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, IP_HEADER + 16),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0xffff, 0, 3),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, LINK_INDEX),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 1, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, 0),
      BPF_STMT(BPF_RET | BPF_K, UINT32_MAX),
  };
  const sock_fprog program = {std::size(filter), filter};
  return setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program) == 0;
}

bool set_port_options(int fd, int family) {
  if (!drop_forged_loopback(fd)) return false;
  set_receive_bytes(fd, PORT_BUFFER_BYTES);
  return family == AF_INET6 ? set_option(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
                            : set_option(fd, IPPROTO_IP, IP_PKTINFO, 1);
}

/** Binds without SO_REUSEADDR: for UDP, it would let another program bind the same port. */
int bind_datagrams(const Endpoint& own) {
  const int family = own.any.sa_family;
  const int fd = open_socket(family, SOCK_DGRAM);
  if (fd < 0) return fd;
  allow_absent_address(fd);
  if (family == AF_INET6 && !set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0)) return failed(fd);
  if (!set_port_options(fd, family) || bind(fd, &own.any, own.length()) != 0) return failed(fd);
  return fd;
}

int own_namespace() {
  static const int fd = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
  return fd;
}

int open_socket_in(const std::string& netns, int family, int type) {
  if (netns.empty()) return open_socket(family, type);
  const int home = own_namespace();
  if (home < 0) return -errno;
  const int there = open(netns.c_str(), O_RDONLY | O_CLOEXEC);
  if (there < 0) return -errno;
  const bool entered = setns(there, CLONE_NEWNET) == 0;
  const int error = errno;
  close(there);
  if (!entered) return -error;
  const int fd = open_socket(family, type);
  // Retried until it succeeds: a thread left in the other namespace would serve all its flows from there.
  while (setns(home, CLONE_NEWNET) != 0) usleep(1000);
  return fd;
}

/** Whether an address is valid outside this host: neither loopback nor link-local. */
bool is_routable(const Endpoint& client) {
  if (client.any.sa_family == AF_INET6)
    return !IN6_IS_ADDR_LOOPBACK(&client.v6.sin6_addr) &&
           !IN6_IS_ADDR_LINKLOCAL(&client.v6.sin6_addr);
  const uint32_t address = ntohl(client.v4.sin_addr.s_addr);
  return address >> 24 != 127 && address >> 16 != 0xa9fe;
}

/** Whether the client's address lies in the ingress subnet, where the backend would take it for a neighbour's. */
bool is_on_link(const Backend& backend, const Endpoint& client) {
  if (backend.link.empty() || client.any.sa_family != AF_INET) return false;
  const uint64_t difference =
      ntohl(client.v4.sin_addr.s_addr ^ backend.node_address.v4.sin_addr.s_addr);
  return difference >> (32 - backend.prefix_bits) == 0;
}

bool set_transparent(int fd, const Endpoint& client) {
  const bool is_v4 = client.any.sa_family == AF_INET;
  return set_option(fd, is_v4 ? IPPROTO_IP : IPPROTO_IPV6,
                    is_v4 ? IP_TRANSPARENT : IPV6_TRANSPARENT, 1);
}

/** Binds to the client's address; the kernel selects the port in connect(). */
bool bind_as_client_any_port(int fd, Endpoint client) {
  if (!set_transparent(fd, client)) return false;
  set_option(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1);
  client.set_port(0);
  return bind(fd, &client.any, client.length()) == 0;
}

/** Binds to the client's address and port, or to another port if that is in use. */
bool bind_as_client(int fd, const Endpoint& client) {
  if (!set_transparent(fd, client)) return false;
  if (bind(fd, &client.any, client.length()) == 0) return true;
  if (errno != EADDRINUSE) return false;
  // With this option, the kernel may select the port of another UDP flow, and deliver that flow's replies here.
  set_option(fd, SOL_SOCKET, SO_REUSEADDR, 0);
  return bind_as_client_any_port(fd, client);
}

/** @returns False with `errno` set, which may be EINPROGRESS. */
bool connect_from(int fd, const Backend& backend, const Endpoint& client, const Endpoint& to,
                  SourceKind source) {
  if (backend.source.is_set() && !bind_as_client_any_port(fd, backend.source)) return false;
  if (!backend.link.empty() && to.any.sa_family == AF_INET) {
    const auto length = static_cast<socklen_t>(backend.link.size());
    if (setsockopt(fd, SOL_SOCKET, SO_BINDTODEVICE, backend.link.data(), length) != 0) return false;
    if (source == SourceKind::NODE && !bind_as_client_any_port(fd, backend.node_address))
      return false;
  }
  if (source == SourceKind::CLIENT && !bind_as_client(fd, client)) return false;
  if (source == SourceKind::CLIENT_ANY_PORT && !bind_as_client_any_port(fd, client)) return false;
  return connect(fd, &to.any, to.length()) == 0;
}

}  // namespace

bool Ipv4Only::should_try(int64_t now_nanos) const {
  int64_t until = until_nanos_.load(std::memory_order_relaxed);
  return until == 0 || (until <= now_nanos &&
                        until_nanos_.compare_exchange_strong(until, now_nanos + ATTEMPT_NANOS));
}

Endpoint::Endpoint() { memset(static_cast<void*>(this), 0, sizeof *this); }

Endpoint::Endpoint(const uint8_t address[16], uint16_t port) : Endpoint() {
  if (memcmp(address, MAPPED_PREFIX, sizeof MAPPED_PREFIX) == 0) {
    any.sa_family = AF_INET;
    memcpy(&v4.sin_addr, address + sizeof MAPPED_PREFIX, 4);
  } else {
    any.sa_family = AF_INET6;
    memcpy(&v6.sin6_addr, address, 16);
  }
  set_port(port);
}

Endpoint Endpoint::of(const sockaddr_storage& peer) {
  Endpoint result;
  if (peer.ss_family == AF_INET) {
    memcpy(&result.v4, &peer, sizeof result.v4);
    return result;
  }
  memcpy(&result.v6, &peer, sizeof result.v6);
  if (!IN6_IS_ADDR_V4MAPPED(&result.v6.sin6_addr)) return result;
  return Endpoint(result.v6.sin6_addr.s6_addr, ntohs(result.v6.sin6_port));
}

void Endpoint::set_port(uint16_t port) {
  (any.sa_family == AF_INET ? v4.sin_port : v6.sin6_port) = htons(port);
}

bool Endpoint::operator==(const Endpoint& other) const {
  if (any.sa_family != other.any.sa_family || port() != other.port()) return false;
  return any.sa_family == AF_INET ? v4.sin_addr.s_addr == other.v4.sin_addr.s_addr
                                  : IN6_ARE_ADDR_EQUAL(&v6.sin6_addr, &other.v6.sin6_addr);
}

void Endpoint::write_address(uint8_t to[16]) const {
  if (any.sa_family == AF_INET) {
    memcpy(to, MAPPED_PREFIX, sizeof MAPPED_PREFIX);
    memcpy(to + sizeof MAPPED_PREFIX, &v4.sin_addr, 4);
  } else {
    memcpy(to, &v6.sin6_addr, 16);
  }
}

bool ListenAddress::parse(const std::string& text, ListenAddress* address) {
  const size_t at = text.find('%');
  const std::string literal = text.substr(0, at);
  address->scope = at == std::string::npos ? 0 : if_nametoindex(text.c_str() + at + 1);
  if (at != std::string::npos && address->scope == 0) return false;
  if (inet_pton(AF_INET6, literal.c_str(), &address->ip) == 1) return true;
  memcpy(address->ip.s6_addr, MAPPED_PREFIX, sizeof MAPPED_PREFIX);
  return inet_pton(AF_INET, literal.c_str(), address->ip.s6_addr + sizeof MAPPED_PREFIX) == 1;
}

std::vector<ListenSocket> remove_others(std::vector<ListenSocket>* sockets,
                                        const std::vector<ListenAddress>& addresses) {
  const auto first = std::partition(sockets->begin(), sockets->end(), [&](const auto& socket) {
    return std::find(addresses.begin(), addresses.end(), socket.address) != addresses.end();
  });
  std::vector<ListenSocket> taken(first, sockets->end());
  sockets->erase(first, sockets->end());
  return taken;
}

bool contains(const std::vector<ListenSocket>& sockets, const ListenAddress& address) {
  return std::any_of(sockets.begin(), sockets.end(),
                     [&](const ListenSocket& socket) { return socket.address == address; });
}

int listen_at(const ListenAddress& address, uint16_t port, int backlog) {
  if (address.inherited >= 0) {
    set_tcp_options(address.inherited);
    return address.inherited;
  }
  const int fd = listen_on(endpoint_of(address, AF_INET6, port), backlog);
  return should_try_ipv4(address, fd) ? listen_on(endpoint_of(address, AF_INET, port), backlog)
                                      : fd;
}

const Endpoint* transparent_target(const Backend& backend, const Endpoint& client,
                                   int64_t now_nanos) {
  if (!backend.as_client || !is_routable(client) || is_on_link(backend, client)) return nullptr;
  if (client.any.sa_family == backend.address.any.sa_family) return &backend.address;
  const bool uses_ipv6 =
      has_separate_ipv6(backend, client) && backend.ipv4_only.should_try(now_nanos);
  return uses_ipv6 ? &backend.address6 : nullptr;
}

bool has_separate_ipv6(const Backend& backend, const Endpoint& client) {
  return client.any.sa_family == AF_INET6 && backend.address6.is_set() &&
         backend.address.any.sa_family != AF_INET6;
}

int start_connect(const Backend& backend, const Endpoint& client, int64_t now_nanos,
                  SourceKind* source) {
  const Endpoint* target = *source == SourceKind::NODE_IPV6 ? &backend.address6 : nullptr;
  if (*source == SourceKind::CLIENT) target = transparent_target(backend, client, now_nanos);
  if (*source == SourceKind::CLIENT_ANY_PORT)
    target = has_separate_ipv6(backend, client) ? &backend.address6 : &backend.address;
  if (target == nullptr) *source = SourceKind::NODE;
  const Endpoint& to = target == nullptr ? backend.address : *target;
  const int fd = open_socket_in(backend.netns, to.any.sa_family, SOCK_STREAM);
  if (fd < 0) return fd;
  set_tcp_options(fd);
  // Delays the handshake's ACK to combine it with the client's first data, usually already here; see send_ack.
  set_option(fd, IPPROTO_TCP, TCP_QUICKACK, 0);
  if (connect_from(fd, backend, client, to, *source) || errno == EINPROGRESS) return fd;
  const int error = failed(fd);
  if (*source == SourceKind::NODE) return error;
  // The address and port are in use towards this backend, or IP_TRANSPARENT is not permitted.
  *source = *source == SourceKind::CLIENT ? SourceKind::CLIENT_ANY_PORT : SourceKind::NODE;
  return start_connect(backend, client, now_nanos, source);
}

int bind_at(const ListenAddress& address, uint16_t port) {
  if (address.inherited >= 0) {
    int family = 0;
    socklen_t length = sizeof family;
    getsockopt(address.inherited, SOL_SOCKET, SO_DOMAIN, &family, &length);
    return set_port_options(address.inherited, family) ? address.inherited
                                                       : failed(address.inherited);
  }
  const int fd = bind_datagrams(endpoint_of(address, AF_INET6, port));
  return should_try_ipv4(address, fd) ? bind_datagrams(endpoint_of(address, AF_INET, port)) : fd;
}

void share_port(int fd, bool is_shared) { set_option(fd, SOL_SOCKET, SO_REUSEPORT, is_shared); }

int connect_datagrams(const Backend& backend, const Endpoint& client, bool is_port_shared,
                      const Endpoint** target) {
  const bool as_client = *target != nullptr;
  const Endpoint& to = as_client ? **target : backend.address;
  const int fd = open_socket_in(backend.netns, to.any.sa_family, SOCK_DGRAM);
  if (fd < 0) return fd;
  set_receive_bytes(fd, UPSTREAM_BUFFER_BYTES);
  // Flows of one client to different backends share its address and port.
  if (as_client && client.port() != 0) set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  const bool shares_port = as_client && is_port_shared;
  if (shares_port) share_port(fd, true);
  if (connect_from(fd, backend, client, to, as_client ? SourceKind::CLIENT : SourceKind::NODE)) {
    if (shares_port) share_port(fd, false);
    return fd;
  }
  const int error = failed(fd);
  if (!as_client) return error;
  *target = nullptr;
  return connect_datagrams(backend, client, false, target);
}

uint32_t write_proxy_header(uint8_t* at, int version, int type, const Endpoint& client,
                            const Endpoint& target) {
  const int family = client.any.sa_family;
  const bool is_known = family == target.any.sa_family && family != AF_UNSPEC;
  const bool is_v4 = family == AF_INET;
  uint8_t from[16], to[16];
  client.write_address(from);
  target.write_address(to);
  if (version == 1) {
    char* text = reinterpret_cast<char*>(at);
    if (!is_known)
      return static_cast<uint32_t>(snprintf(text, PROXY_HEADER_MAX, "PROXY UNKNOWN\r\n"));
    int length = snprintf(text, PROXY_HEADER_MAX, "PROXY %s", is_v4 ? "TCP4" : "TCP6");
    for (const uint8_t* address : {from, to}) {
      // IPv6 without `::`, which all parsers accept.
      for (int i = is_v4 ? 12 : 0; i < 16; i += is_v4 ? 1 : 2) {
        const int group = is_v4 ? address[i] : address[i] << 8 | address[i + 1];
        const char* before = i == (is_v4 ? 12 : 0) ? " " : is_v4 ? "." : ":";
        length += snprintf(text + length, PROXY_HEADER_MAX - static_cast<size_t>(length),
                           is_v4 ? "%s%d" : "%s%x", before, group);
      }
    }
    length += snprintf(text + length, PROXY_HEADER_MAX - static_cast<size_t>(length), " %d %d\r\n",
                       client.port(), target.port());
    return static_cast<uint32_t>(length);
  }
  static const uint8_t signature[12] = {0x0d, 0x0a, 0x0d, 0x0a, 0x00, 0x0d,
                                        0x0a, 0x51, 0x55, 0x49, 0x54, 0x0a};
  const uint32_t address_bytes = is_v4 ? 4 : 16;
  const uint32_t length = is_known ? 2 * address_bytes + 4 : 0;
  memcpy(at, signature, sizeof signature);
  at[12] = 0x21;
  at[13] =
      static_cast<uint8_t>(!is_known ? 0 : (is_v4 ? 0x10 : 0x20) | (type == SOCK_DGRAM ? 2 : 1));
  at[14] = 0;
  at[15] = static_cast<uint8_t>(length);
  if (!is_known) return 16;
  uint8_t* next = at + 16;
  for (const uint8_t* address : {from, to}) {
    memcpy(next, address + 16 - address_bytes, address_bytes);
    next += address_bytes;
  }
  for (uint16_t port : {client.port(), target.port()}) {
    *next++ = static_cast<uint8_t>(port >> 8);
    *next++ = static_cast<uint8_t>(port);
  }
  return static_cast<uint32_t>(next - at);
}

void send_ack(int fd) { set_option(fd, IPPROTO_TCP, TCP_QUICKACK, 1); }

bool is_local_error(int error) {
  return error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM ||
         error == EADDRNOTAVAIL;
}

void send_fin(int fd, int timeout_millis) {
  shutdown(fd, SHUT_WR);
  // TCP_USER_TIMEOUT would also abort a live peer whose window stays closed (tcp(7)).
  if (has_slow_reader(fd)) return;
  set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, CLOSING_PROBE_SECONDS);
  set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, timeout_millis);
}

void close_with_reset(int fd) {
  const linger now = {1, 0};
  setsockopt(fd, SOL_SOCKET, SO_LINGER, &now, sizeof now);
  close(fd);
}

}  // namespace shoal
