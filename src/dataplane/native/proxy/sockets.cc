#include "sockets.h"

#include <arpa/inet.h>
#include <fcntl.h>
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

namespace shoal {
namespace {

/** Receive buffers of a published UDP port and of a flow's socket to its backend. */
constexpr int kPortBufferBytes = 4 << 20;
constexpr int kUpstreamBufferBytes = 512 << 10;
/** Several keepalive probes fit into the timeout of `sendFin`. */
constexpr int kClosingProbeSeconds = 10;

bool setOption(int fd, int level, int name, int value) {
  return setsockopt(fd, level, name, &value, sizeof value) == 0;
}

void setTcpOptions(int fd) {
  setOption(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  setOption(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  setOption(fd, IPPROTO_TCP, TCP_KEEPIDLE, kKeepaliveSeconds);
}

/** Whether bytes wait for a peer that acknowledges what it gets. */
bool hasSlowReader(int fd) {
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
Endpoint endpointOf(const ListenAddress& address, int family, uint16_t port) {
  Endpoint result;
  result.any.sa_family = static_cast<sa_family_t>(family);
  if (family == AF_INET6) {
    result.v6.sin6_addr = address.ip;
    result.v6.sin6_scope_id = address.scope;
  } else {
    memcpy(&result.v4.sin_addr, address.ip.s6_addr + sizeof kMappedPrefix, 4);
  }
  result.setPort(port);
  return result;
}

/** Whether an IPv6 socket failed with `error` because the host has no IPv6, and IPv4 can serve the address. */
bool shouldTryIpv4(const ListenAddress& address, int error) {
  return (error == -EAFNOSUPPORT || error == -EADDRNOTAVAIL) &&
         (address.isAny() || IN6_IS_ADDR_V4MAPPED(&address.ip));
}

int listenOn(const Endpoint& own, int backlog) {
  const int family = own.any.sa_family;
  const int fd = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return -errno;
  setOption(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  setTcpOptions(fd);
  if (family == AF_INET6 && !setOption(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0)) return failed(fd);
  if (bind(fd, &own.any, own.length()) != 0 || listen(fd, backlog) != 0) return failed(fd);
  return fd;
}

int openSocket(int family, int type) {
  const int fd = socket(family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  return fd < 0 ? -errno : fd;
}

/** Exceeds net.core.rmem_max if permitted (CAP_NET_ADMIN). */
void setReceiveBytes(int fd, int bytes) {
  if (!setOption(fd, SOL_SOCKET, SO_RCVBUFFORCE, bytes))
    setOption(fd, SOL_SOCKET, SO_RCVBUF, bytes);
}

bool setPortOptions(int fd, int family) {
  setReceiveBytes(fd, kPortBufferBytes);
  return family == AF_INET6 ? setOption(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
                            : setOption(fd, IPPROTO_IP, IP_PKTINFO, 1);
}

/** Binds without SO_REUSEADDR: for UDP, it would let another program bind the same port. */
int bindDatagrams(const Endpoint& own) {
  const int family = own.any.sa_family;
  const int fd = openSocket(family, SOCK_DGRAM);
  if (fd < 0) return fd;
  if (family == AF_INET6 && !setOption(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0)) return failed(fd);
  if (!setPortOptions(fd, family) || bind(fd, &own.any, own.length()) != 0) return failed(fd);
  return fd;
}

int ownNamespace() {
  static const int fd = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
  return fd;
}

int openSocketIn(const std::string& netns, int family, int type) {
  if (netns.empty()) return openSocket(family, type);
  const int home = ownNamespace();
  if (home < 0) return -errno;
  const int there = open(netns.c_str(), O_RDONLY | O_CLOEXEC);
  if (there < 0) return -errno;
  const bool entered = setns(there, CLONE_NEWNET) == 0;
  const int error = errno;
  close(there);
  if (!entered) return -error;
  const int fd = openSocket(family, type);
  // Retried until it succeeds: a thread left in the other namespace would serve all its flows from there.
  while (setns(home, CLONE_NEWNET) != 0) usleep(1000);
  return fd;
}

/** Whether an address is valid outside this host: neither loopback nor link-local. */
bool isRoutable(const Endpoint& client) {
  if (client.any.sa_family == AF_INET6)
    return !IN6_IS_ADDR_LOOPBACK(&client.v6.sin6_addr) &&
           !IN6_IS_ADDR_LINKLOCAL(&client.v6.sin6_addr);
  const uint32_t address = ntohl(client.v4.sin_addr.s_addr);
  return address >> 24 != 127 && address >> 16 != 0xa9fe;
}

bool setTransparent(int fd, const Endpoint& client) {
  const bool isV4 = client.any.sa_family == AF_INET;
  return setOption(fd, isV4 ? IPPROTO_IP : IPPROTO_IPV6, isV4 ? IP_TRANSPARENT : IPV6_TRANSPARENT,
                   1);
}

/** Binds to the client's address; the kernel selects the port in connect(). */
bool bindAsClientAnyPort(int fd, Endpoint client) {
  if (!setTransparent(fd, client)) return false;
  setOption(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1);
  client.setPort(0);
  return bind(fd, &client.any, client.length()) == 0;
}

/** Binds to the client's address and port, or to another port if that is in use. */
bool bindAsClient(int fd, const Endpoint& client) {
  if (!setTransparent(fd, client)) return false;
  if (bind(fd, &client.any, client.length()) == 0) return true;
  return errno == EADDRINUSE && bindAsClientAnyPort(fd, client);
}

/** @returns False with `errno` set, which may be EINPROGRESS. */
bool connectFrom(int fd, const Endpoint& client, const Endpoint& to, Source source) {
  if (source == Source::kClient && !bindAsClient(fd, client)) return false;
  if (source == Source::kClientAnyPort && !bindAsClientAnyPort(fd, client)) return false;
  return connect(fd, &to.any, to.length()) == 0;
}

}  // namespace

bool Ipv4Only::shouldTry(int64_t nowNanos) const {
  int64_t until = untilNanos_.load(std::memory_order_relaxed);
  return until == 0 || (until <= nowNanos &&
                        untilNanos_.compare_exchange_strong(until, nowNanos + kAttemptNanos));
}

Endpoint::Endpoint() { memset(static_cast<void*>(this), 0, sizeof *this); }

Endpoint::Endpoint(const uint8_t address[16], uint16_t port) : Endpoint() {
  if (memcmp(address, kMappedPrefix, sizeof kMappedPrefix) == 0) {
    any.sa_family = AF_INET;
    memcpy(&v4.sin_addr, address + sizeof kMappedPrefix, 4);
  } else {
    any.sa_family = AF_INET6;
    memcpy(&v6.sin6_addr, address, 16);
  }
  setPort(port);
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

void Endpoint::setPort(uint16_t port) {
  (any.sa_family == AF_INET ? v4.sin_port : v6.sin6_port) = htons(port);
}

bool Endpoint::operator==(const Endpoint& other) const {
  if (any.sa_family != other.any.sa_family || port() != other.port()) return false;
  return any.sa_family == AF_INET ? v4.sin_addr.s_addr == other.v4.sin_addr.s_addr
                                  : IN6_ARE_ADDR_EQUAL(&v6.sin6_addr, &other.v6.sin6_addr);
}

void Endpoint::writeAddress(uint8_t to[16]) const {
  if (any.sa_family == AF_INET) {
    memcpy(to, kMappedPrefix, sizeof kMappedPrefix);
    memcpy(to + sizeof kMappedPrefix, &v4.sin_addr, 4);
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
  memcpy(address->ip.s6_addr, kMappedPrefix, sizeof kMappedPrefix);
  return inet_pton(AF_INET, literal.c_str(), address->ip.s6_addr + sizeof kMappedPrefix) == 1;
}

std::vector<ListenSocket> removeOthers(std::vector<ListenSocket>* sockets,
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

int listenAt(const ListenAddress& address, uint16_t port, int backlog) {
  if (address.inherited >= 0) {
    setTcpOptions(address.inherited);
    return address.inherited;
  }
  const int fd = listenOn(endpointOf(address, AF_INET6, port), backlog);
  return shouldTryIpv4(address, fd) ? listenOn(endpointOf(address, AF_INET, port), backlog) : fd;
}

const Endpoint* transparentTarget(const Backend& backend, const Endpoint& client,
                                  int64_t nowNanos) {
  if (!backend.asClient || !isRoutable(client)) return nullptr;
  if (client.any.sa_family == backend.address.any.sa_family) return &backend.address;
  const bool usesIpv6 = hasSeparateIpv6(backend, client) && backend.ipv4Only.shouldTry(nowNanos);
  return usesIpv6 ? &backend.address6 : nullptr;
}

bool hasSeparateIpv6(const Backend& backend, const Endpoint& client) {
  return client.any.sa_family == AF_INET6 && backend.address6.isSet() &&
         backend.address.any.sa_family != AF_INET6;
}

int startConnect(const Backend& backend, const Endpoint& client, int64_t nowNanos, Source* source) {
  const Endpoint* target = *source == Source::kNodeIpv6 ? &backend.address6 : nullptr;
  if (*source == Source::kClient) target = transparentTarget(backend, client, nowNanos);
  if (*source == Source::kClientAnyPort)
    target = hasSeparateIpv6(backend, client) ? &backend.address6 : &backend.address;
  if (target == nullptr) *source = Source::kNode;
  const Endpoint& to = target == nullptr ? backend.address : *target;
  const int fd = openSocketIn(backend.netns, to.any.sa_family, SOCK_STREAM);
  if (fd < 0) return fd;
  setTcpOptions(fd);
  // Delays the handshake's ACK to combine it with the client's first data, usually already here; see sendAck.
  setOption(fd, IPPROTO_TCP, TCP_QUICKACK, 0);
  if (connectFrom(fd, client, to, *source) || errno == EINPROGRESS) return fd;
  const int error = failed(fd);
  if (*source == Source::kNode) return error;
  // The address and port are in use towards this backend, or IP_TRANSPARENT is not permitted.
  *source = *source == Source::kClient ? Source::kClientAnyPort : Source::kNode;
  return startConnect(backend, client, nowNanos, source);
}

int bindAt(const ListenAddress& address, uint16_t port) {
  if (address.inherited >= 0) {
    int family = 0;
    socklen_t length = sizeof family;
    getsockopt(address.inherited, SOL_SOCKET, SO_DOMAIN, &family, &length);
    return setPortOptions(address.inherited, family) ? address.inherited
                                                     : failed(address.inherited);
  }
  const int fd = bindDatagrams(endpointOf(address, AF_INET6, port));
  return shouldTryIpv4(address, fd) ? bindDatagrams(endpointOf(address, AF_INET, port)) : fd;
}

int connectDatagrams(const Backend& backend, const Endpoint& client, const Endpoint** target) {
  const bool asClient = *target != nullptr;
  const Endpoint& to = asClient ? **target : backend.address;
  const int fd = openSocketIn(backend.netns, to.any.sa_family, SOCK_DGRAM);
  if (fd < 0) return fd;
  setReceiveBytes(fd, kUpstreamBufferBytes);
  // Flows of one client to different backends share its address and port.
  if (asClient && client.port() != 0) setOption(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  if (connectFrom(fd, client, to, asClient ? Source::kClient : Source::kNode)) return fd;
  const int error = failed(fd);
  if (!asClient) return error;
  *target = nullptr;
  return connectDatagrams(backend, client, target);
}

uint32_t writeProxyHeader(uint8_t* at, int version, int type, const Endpoint& client,
                          const Endpoint& target) {
  const int family = client.any.sa_family;
  const bool isKnown = family == target.any.sa_family && family != AF_UNSPEC;
  const bool isV4 = family == AF_INET;
  uint8_t from[16], to[16];
  client.writeAddress(from);
  target.writeAddress(to);
  if (version == 1) {
    char* text = reinterpret_cast<char*>(at);
    if (!isKnown)
      return static_cast<uint32_t>(snprintf(text, kProxyHeaderMax, "PROXY UNKNOWN\r\n"));
    int length = snprintf(text, kProxyHeaderMax, "PROXY %s", isV4 ? "TCP4" : "TCP6");
    for (const uint8_t* address : {from, to}) {
      // IPv6 without `::`, which all parsers accept.
      for (int i = isV4 ? 12 : 0; i < 16; i += isV4 ? 1 : 2) {
        const int group = isV4 ? address[i] : address[i] << 8 | address[i + 1];
        const char* before = i == (isV4 ? 12 : 0) ? " " : isV4 ? "." : ":";
        length += snprintf(text + length, kProxyHeaderMax - static_cast<size_t>(length),
                           isV4 ? "%s%d" : "%s%x", before, group);
      }
    }
    length += snprintf(text + length, kProxyHeaderMax - static_cast<size_t>(length), " %d %d\r\n",
                       client.port(), target.port());
    return static_cast<uint32_t>(length);
  }
  static const uint8_t signature[12] = {0x0d, 0x0a, 0x0d, 0x0a, 0x00, 0x0d,
                                        0x0a, 0x51, 0x55, 0x49, 0x54, 0x0a};
  const uint32_t addressBytes = isV4 ? 4 : 16;
  const uint32_t length = isKnown ? 2 * addressBytes + 4 : 0;
  memcpy(at, signature, sizeof signature);
  at[12] = 0x21;
  at[13] = static_cast<uint8_t>(!isKnown ? 0 : (isV4 ? 0x10 : 0x20) | (type == SOCK_DGRAM ? 2 : 1));
  at[14] = 0;
  at[15] = static_cast<uint8_t>(length);
  if (!isKnown) return 16;
  uint8_t* next = at + 16;
  for (const uint8_t* address : {from, to}) {
    memcpy(next, address + 16 - addressBytes, addressBytes);
    next += addressBytes;
  }
  for (uint16_t port : {client.port(), target.port()}) {
    *next++ = static_cast<uint8_t>(port >> 8);
    *next++ = static_cast<uint8_t>(port);
  }
  return static_cast<uint32_t>(next - at);
}

void sendAck(int fd) { setOption(fd, IPPROTO_TCP, TCP_QUICKACK, 1); }

bool isLocalError(int error) {
  return error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM ||
         error == EADDRNOTAVAIL;
}

void sendFin(int fd, int timeoutMillis) {
  shutdown(fd, SHUT_WR);
  // TCP_USER_TIMEOUT would also abort a live peer whose window stays closed (tcp(7)).
  if (hasSlowReader(fd)) return;
  setOption(fd, IPPROTO_TCP, TCP_KEEPINTVL, kClosingProbeSeconds);
  setOption(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, timeoutMillis);
}

void closeWithReset(int fd) {
  const linger now = {1, 0};
  setsockopt(fd, SOL_SOCKET, SO_LINGER, &now, sizeof now);
  close(fd);
}

}  // namespace shoal
