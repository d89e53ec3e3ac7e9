// UDP sockets that VXLAN datagrams are sent and received on.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include <cstdint>
#include <memory>

#include "frame.h"
#include "stats.h"

namespace shoal {

struct UnderlayConfig {
  uint16_t udp_port;
  /** Bound sockets to use instead of binding `udp_port`: IPv4, IPv6. -1: none. */
  int receiver_fds[2];
  int receive_buffer_bytes;
  uint32_t source_ports;
};

/** Writes IPv4 as `::ffff:a.b.c.d`. */
void write_address(uint8_t at[16], const sockaddr_storage* address);

struct VtepAddress {
  bool is_known = false;
  sockaddr_storage address;
  socklen_t address_length = 0;
  /** IPv4 as `::ffff:a.b.c.d`. Unspecified: that of the route. */
  in6_addr source{};
  /** UDP_SEGMENT failed on this route for datagrams of this size or more; retried after `gso_retry_micros`. */
  uint32_t gso_failed_bytes = UINT32_MAX;
  int64_t gso_retry_micros = 0;
  /** Flags that are shared with the packet thread (io/gso-flags.ts); both may be null. */
  uint8_t* has_batched = nullptr;
  const uint8_t* is_gso_off = nullptr;

  /** IPv4 addresses are `::ffff:a.b.c.d`. @param from `::` leaves the choice to the route. */
  void set(const uint8_t to[16], const uint8_t from[16], uint16_t udp_port);
  bool is_ipv6() const { return address.ss_family == AF_INET6; }
};

/**
 * A sending socket with its queue.
 *
 * Consecutive datagrams to one VTEP are joined to a GSO batch if they have the same traffic class and size (the last one may be shorter):
 * it passes the kernel's stack once and is segmented at its end (UDP_SEGMENT).
 */
class SendQueue {
 public:
  static constexpr int MESSAGES_MAX = 64;
  static constexpr int PIECES_MAX = 1024;
  /** UDP_MAX_SEGMENTS of older kernels. */
  static constexpr uint32_t SEGMENTS_MAX = 64;
  /** Below the maximum UDP payload, which is 65,507 bytes over IPv4 and less with IPv6 options. */
  static constexpr uint32_t GSO_BYTES_MAX = 65000;

  struct Message {
    VtepAddress* to;
    uint32_t first_piece;
    uint32_t piece_count;
    uint32_t segment_size;
    uint32_t segments;
    uint32_t bytes;
    /** Accepts no further datagram. */
    bool is_closed;
    uint8_t tos;
  };

  /** @param raw_port 0 for a UDP socket. Otherwise `fd` is a raw socket, and this is the source port. */
  SendQueue(int fd, Stats* stats, uint16_t raw_port = 0);
  ~SendQueue();
  SendQueue(const SendQueue&) = delete;

  /** Queues a datagram in one or two pieces. They and `to` must stay valid until `flush`. */
  void add(VtepAddress* to, const uint8_t* head, uint32_t head_length, const uint8_t* body,
           uint32_t body_length, uint8_t tos = 0);
  void flush();
  bool is_empty() const { return message_count_ == 0; }
  /** Whether the last GSO batch has no room for another datagram of its size. */
  bool has_full_gso_batch() const;

 private:
  void add_piece(const Message& message, const uint8_t* bytes, uint32_t length);
  void send_gso_batches();
  void send_singly(const Message& message);
  bool wait_for_buffer(int error);
  void count(const Message& message);
  void drop(uint32_t datagrams) { stats_->at(Stat::DATAGRAM_SEND_DROPS) += datagrams; }

  int fd_;
  Stats* stats_;
  uint16_t raw_port_;
  int message_count_ = 0;
  uint32_t piece_count_ = 0;
  int waits_left_ = 0;
  Message messages_[MESSAGES_MAX];
  iovec pieces_[PIECES_MAX];
  mmsghdr headers_[MESSAGES_MAX];
  /** The source address, the traffic class and the segment size. */
  alignas(cmsghdr)
      uint8_t controls_[MESSAGES_MAX][CMSG_SPACE(sizeof(in6_pktinfo)) + CMSG_SPACE(sizeof(int)) +
                                      CMSG_SPACE(sizeof(uint16_t))];
};

/** Datagrams of one sender that the kernel joined (UDP_GRO), or a single one. */
struct GroBatch {
  const sockaddr_storage* sender;
  uint8_t* bytes;
  uint32_t length;
  /** Size of each datagram; the last one may be shorter. */
  uint32_t segment_size;
  bool is_joined;
};

/** The socket that receives VXLAN, for one address family. */
class Receiver {
 public:
  /** Enough for the coalescer to build large frames of several flows even from single datagrams. */
  static constexpr int GRO_BATCHES_MAX = 256;

  Receiver(int fd, Stats* stats);
  ~Receiver();
  Receiver(const Receiver&) = delete;

  int fd() const { return fd_; }
  /** Sets the buffer for GRO batch `i` of each read. */
  void set_slot(int i, uint8_t* bytes, uint32_t length) { pieces_[i] = {bytes, length}; }
  /** Reads up to `batches_max` GRO batches into the first slots. @returns The number read. */
  int read(int batches_max, GroBatch* batches);
  /** Adds datagrams dropped by the full socket since the last call to the drop counter. */
  void count_overflows();

 private:
  int fd_;
  Stats* stats_;
  uint32_t overflows_ = 0;
  sockaddr_storage senders_[GRO_BATCHES_MAX];
  iovec pieces_[GRO_BATCHES_MAX];
  mmsghdr headers_[GRO_BATCHES_MAX];
  alignas(cmsghdr) uint8_t controls_[GRO_BATCHES_MAX][64];
};

/** @returns nullptr with `errno` set on failure. */
std::unique_ptr<Receiver> open_receiver(int family, const UnderlayConfig& config, Stats* stats);
/** Binds to an ephemeral port. @returns nullptr with `errno` set on failure. */
std::unique_ptr<SendQueue> open_sender(int family, Stats* stats);

}  // namespace shoal
