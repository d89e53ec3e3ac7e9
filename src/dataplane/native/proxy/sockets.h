// Addresses and sockets of the proxy: listening, and connecting to backends.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <atomic>
#include <cstdint>
#include <string>
#include <vector>

namespace shoal {

/** First bytes of an IPv4-mapped IPv6 address (`::ffff:a.b.c.d`). */
constexpr uint8_t MAPPED_PREFIX[12] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

/** An IP address and port. */
struct Endpoint {
  union {
    sockaddr any;
    sockaddr_in v4;
    sockaddr_in6 v6;
  };

  Endpoint();
  /** @param address 16 bytes, IPv4 as `::ffff:a.b.c.d`; stored as IPv4. */
  Endpoint(const uint8_t address[16], uint16_t port);
  /** Converts IPv4-mapped addresses to IPv4. */
  static Endpoint of(const sockaddr_storage& peer);

  bool is_set() const { return any.sa_family != AF_UNSPEC; }
  socklen_t length() const { return any.sa_family == AF_INET ? sizeof v4 : sizeof v6; }
  uint16_t port() const { return ntohs(any.sa_family == AF_INET ? v4.sin_port : v6.sin6_port); }
  void set_port(uint16_t port);
  bool operator==(const Endpoint& other) const;
  /** @param to 16 bytes, IPv4 as `::ffff:a.b.c.d`. */
  void write_address(uint8_t to[16]) const;
};

/** An address of this host; `::` includes all IPv4 addresses. */
struct ListenAddress {
  in6_addr ip = in6addr_any;
  uint32_t scope = 0;
  /** A socket that is bound there already, inherited from another process; -1: none. */
  int inherited = -1;

  /** @returns False for an invalid literal or an unknown interface in its zone. */
  static bool parse(const std::string& text, ListenAddress* address);
  bool is_any() const { return IN6_IS_ADDR_UNSPECIFIED(&ip); }
  bool operator==(const ListenAddress& other) const {
    return IN6_ARE_ADDR_EQUAL(&ip, &other.ip) && scope == other.scope;
  }
};

struct ListenSocket {
  ListenAddress address;
  int fd;
};

/** Removes sockets at other than the given addresses. @returns The removed sockets, still open. */
std::vector<ListenSocket> remove_others(std::vector<ListenSocket>* sockets,
                                        const std::vector<ListenAddress>& addresses);
bool contains(const std::vector<ListenSocket>& sockets, const ListenAddress& address);

/**
 * Remembers that a backend listens on IPv4 only, so IPv6 clients need not wait for a refusal each. After ten seconds
 * one flow tries IPv6 again; the others continue with IPv4 until it has a result. Thread-safe.
 */
class Ipv4Only {
 public:
  Ipv4Only() = default;
  /** Does not copy the state: a moved-to backend is a different one. */
  Ipv4Only(Ipv4Only&&) noexcept {}

  /** Whether this flow should try IPv6. */
  bool should_try(int64_t now_nanos) const;
  bool is_known() const { return until_nanos_.load(std::memory_order_relaxed) != 0; }
  void on_ipv6_refused(int64_t now_nanos) const {
    until_nanos_.store(now_nanos + RETRY_NANOS, std::memory_order_relaxed);
  }
  void on_ipv6_accepted() const {
    if (is_known()) until_nanos_.store(0, std::memory_order_relaxed);
  }

 private:
  static constexpr int64_t RETRY_NANOS = 10'000'000'000;
  /** Time for the flow that tries again, before another one does. */
  static constexpr int64_t ATTEMPT_NANOS = 1'000'000'000;

  /** 0: the backend is not known to be IPv4-only. */
  mutable std::atomic<int64_t> until_nanos_{0};
};

/** Source address of a connection to a backend, in the order in which they are tried. */
enum class SourceKind : uint8_t {
  /** The client's address and port. */
  CLIENT,
  /** The client's address with another port: its own is in use towards that backend, here or on another node. */
  CLIENT_ANY_PORT,
  /** This node's address, to the backend's IPv6 address: shows whether anything listens there. */
  NODE_IPV6,
  /** This node's address. */
  NODE,
};

struct Backend {
  Endpoint address;
  /** Path of the network namespace to connect from; empty: the proxy's own. */
  std::string netns;
  /** The address to connect from in `netns`, which needs IP_TRANSPARENT; unset: the kernel's choice. */
  Endpoint source;
  /** IPv4 sockets are bound to this link, since the host has no other route to the backend; may be empty. */
  std::string link;
  /** This node's IPv4 address on `link`, which needs IP_TRANSPARENT, and the length of its prefix. */
  Endpoint node_address;
  int prefix_bits = 0;
  /** Connects from the client's address and port (IP_TRANSPARENT) where possible. */
  bool as_client = false;
  /** Address for connections from IPv6 clients' own addresses; may be unset. */
  Endpoint address6;
  Ipv4Only ipv4_only;
  /** Version of the PROXY protocol header to send; 0: none. */
  int proxy_protocol = 0;
};

/** Maximum length of a PROXY protocol header. */
constexpr uint32_t PROXY_HEADER_MAX = 128;

/**
 * Writes the same PROXY protocol header as wire/proxy-protocol.ts.
 *
 * @param at Room for `PROXY_HEADER_MAX` bytes.
 * @param type SOCK_STREAM or SOCK_DGRAM.
 * @returns Bytes written.
 */
uint32_t write_proxy_header(uint8_t* at, int version, int type, const Endpoint& client,
                            const Endpoint& target);

/** Idle time before the first keepalive probe. */
constexpr int KEEPALIVE_SECONDS = 60;

/**
 * Opens a TCP listener. `::` also accepts IPv4, or only IPv4 on a host without IPv6. Accepted sockets inherit
 * TCP_NODELAY and keepalive.
 *
 * @returns The descriptor, or a negative errno.
 */
int listen_at(const ListenAddress& address, uint16_t port, int backlog);

/** Like `listen_at` for UDP. The destination address of each datagram is reported (PKTINFO). */
int bind_at(const ListenAddress& address, uint16_t port);

/**
 * Starts a non-blocking connect.
 *
 * @param source First source address to try; set to the one used.
 * @returns The descriptor, or a negative errno.
 */
int start_connect(const Backend& backend, const Endpoint& client, int64_t now_nanos,
                  SourceKind* source);

/**
 * Opens a connected UDP socket, which reports ICMP errors.
 *
 * @param client Its port may be 0: any.
 * @param is_port_shared The caller has called `share_port` for a socket that has the client's port.
 * @param target Result of `transparent_target`; set to null if this node's address is used.
 * @returns The descriptor, or a negative errno.
 */
int connect_datagrams(const Backend& backend, const Endpoint& client, bool is_port_shared,
                      const Endpoint** target);

/**
 * While it is set, sockets of the same user that have it too can bind this socket's port (SO_REUSEPORT). Unlike
 * SO_REUSEADDR, it opens the port to no other user.
 */
void share_port(int fd, bool is_shared);

/** @returns The backend's address for connections from this client's own address; null: use this node's. */
const Endpoint* transparent_target(const Backend& backend, const Endpoint& client,
                                   int64_t now_nanos);

/** Whether this client is connected to `address6` and IPv4 clients to `address`. */
bool has_separate_ipv6(const Backend& backend, const Endpoint& client);

/** Sends the ACK that `start_connect` delayed to combine it with the first data. */
void send_ack(int fd);

/** Whether a connect error is caused by this host (no descriptors, memory or ports) and not by the backend. */
bool is_local_error(int error);

/**
 * Sends FIN. The socket then fails if its peer acknowledges nothing, not even keepalive probes, for `timeout_millis`; by
 * default that takes a quarter of an hour.
 */
void send_fin(int fd, int timeout_millis);

/** Closes with RST instead of FIN, so the peer does not take this for a regular end. */
void close_with_reset(int fd);

}  // namespace shoal
