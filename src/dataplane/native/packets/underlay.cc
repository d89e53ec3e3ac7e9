#include "underlay.h"

#include <linux/filter.h>
#include <linux/sock_diag.h>
#include <linux/udp.h>
#include <poll.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "../clock.h"

namespace shoal {
namespace {

/** Waits for a full socket buffer or device queue, per flush; after that, datagrams are dropped. */
constexpr int WAITS_MAX = 8;
constexpr int WAIT_MILLIS = 1;
constexpr int SEND_BUFFER_BYTES = 4 * 1024 * 1024;
/** Time without UDP_SEGMENT after a route rejected it. */
constexpr int64_t GSO_RETRY_MICROS = 30 * 1000 * 1000;

int set_option(int fd, int level, int name, int value) {
  return setsockopt(fd, level, name, &value, sizeof value);
}

void set_buffer(int fd, int forced, int plain, int bytes) {
  // The forced option ignores net.core.{r,w}mem_max and needs CAP_NET_ADMIN.
  if (set_option(fd, SOL_SOCKET, forced, bytes) != 0) set_option(fd, SOL_SOCKET, plain, bytes);
}

/** @param fd A socket that gets the options; -1: a new one is opened. */
int open_socket(int family, int fd = -1) {
  if (fd < 0) fd = socket(family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return -1;
  if (family == AF_INET6) {
    set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
    set_option(fd, IPPROTO_IPV6, IPV6_MTU_DISCOVER, IPV6_PMTUDISC_DONT);
    // Tunnels may send a zero outer checksum over IPv6 too (RFC 6935); hardware often does.
    set_option(fd, IPPROTO_UDP, UDP_NO_CHECK6_RX, 1);
  } else {
    // Allows fragmentation of the outer packet, the default of the kernel's vxlan device.
    set_option(fd, IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_DONT);
  }
  return fd;
}

int bind_to_any(int fd, int family, uint16_t port) {
  if (family == AF_INET6) {
    sockaddr_in6 address{};
    address.sin6_family = AF_INET6;
    address.sin6_port = htons(port);
    return bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address);
  }
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  return bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address);
}

/** Appends a control message, for which `msg_control` has room. */
template <typename T>
void add_control(msghdr* header, int level, int type, const T& value) {
  auto* control = reinterpret_cast<cmsghdr*>(static_cast<uint8_t*>(header->msg_control) +
                                             header->msg_controllen);
  control->cmsg_level = level;
  control->cmsg_type = type;
  control->cmsg_len = CMSG_LEN(sizeof value);
  memcpy(CMSG_DATA(control), &value, sizeof value);
  header->msg_controllen += CMSG_SPACE(sizeof value);
}

/** Sets the destination, and starts the control messages with the source address: ip(7), ipv6(7). */
void set_addresses(msghdr* header, VtepAddress* vtep, uint8_t* controls) {
  header->msg_name = &vtep->address;
  header->msg_namelen = vtep->address_length;
  header->msg_control = controls;
  header->msg_controllen = 0;
  if (IN6_IS_ADDR_V4MAPPED(&vtep->source)) {
    in_pktinfo info{};
    memcpy(&info.ipi_spec_dst, vtep->source.s6_addr + 12, sizeof info.ipi_spec_dst);
    add_control(header, IPPROTO_IP, IP_PKTINFO, info);
  } else if (!IN6_IS_ADDR_UNSPECIFIED(&vtep->source)) {
    add_control(header, IPPROTO_IPV6, IPV6_PKTINFO, in6_pktinfo{vtep->source, 0});
  }
}

/** Unmarked traffic needs no control message. */
void set_traffic_class(msghdr* header, const SendQueue::Message& message) {
  if (message.tos == 0) return;
  const bool is_ipv6 = message.to->is_ipv6();
  add_control(header, is_ipv6 ? IPPROTO_IPV6 : IPPROTO_IP, is_ipv6 ? IPV6_TCLASS : IP_TOS,
              int{message.tos});
}

/** Both families have the port at the same offset. */
in_port_t& port_in(sockaddr_storage* address) {
  return reinterpret_cast<sockaddr_in*>(address)->sin_port;
}

template <typename T>
std::unique_ptr<T> failed(int fd) {
  const int error = errno;
  close(fd);
  errno = error;
  return nullptr;
}

}  // namespace

void write_address(uint8_t at[16], const sockaddr_storage* address) {
  if (address->ss_family == AF_INET6) {
    memcpy(at, &reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr, 16);
    return;
  }
  memset(at, 0, 10);
  memset(at + 10, 0xff, 2);
  memcpy(at + 12, &reinterpret_cast<const sockaddr_in*>(address)->sin_addr, 4);
}

void VtepAddress::set(const uint8_t to[16], const uint8_t from[16], uint16_t udp_port) {
  sockaddr_storage next{};
  in6_addr ip;
  memcpy(&ip, to, sizeof ip);
  if (IN6_IS_ADDR_V4MAPPED(&ip)) {
    next.ss_family = AF_INET;
    memcpy(&reinterpret_cast<sockaddr_in*>(&next)->sin_addr, to + 12, 4);
    address_length = sizeof(sockaddr_in);
  } else {
    next.ss_family = AF_INET6;
    reinterpret_cast<sockaddr_in6*>(&next)->sin6_addr = ip;
    address_length = sizeof(sockaddr_in6);
  }
  port_in(&next) = htons(udp_port);
  if (!is_known || memcmp(&next, &address, address_length) != 0) gso_failed_bytes = UINT32_MAX;
  address = next;
  memcpy(&source, from, sizeof source);
  is_known = true;
}

std::unique_ptr<Receiver> open_receiver(int family, const UnderlayConfig& config, Stats* stats) {
  const int given = config.receiver_fds[family == AF_INET6];
  const int fd = open_socket(family, given);
  if (fd < 0) return nullptr;
  set_buffer(fd, SO_RCVBUFFORCE, SO_RCVBUF, config.receive_buffer_bytes);
  set_option(fd, IPPROTO_UDP, UDP_GRO, 1);
  if (given < 0 && bind_to_any(fd, family, config.udp_port) != 0) return failed<Receiver>(fd);
  return std::make_unique<Receiver>(fd, stats);
}

std::unique_ptr<SendQueue> open_sender(int family, Stats* stats) {
  const int fd = open_socket(family);
  if (fd < 0) return nullptr;
  set_buffer(fd, SO_SNDBUFFORCE, SO_SNDBUF, SEND_BUFFER_BYTES);
  // RFC 7348 recommends a zero outer checksum over IPv4 (SO_NO_CHECK). It is computed nevertheless: without it,
  // UDP_SEGMENT fails (EINVAL) and the receiver's GRO does not join the datagrams.
  // The socket is never read: the filter keeps datagrams sent to its port from filling its buffer.
  sock_filter drop_all = BPF_STMT(BPF_RET | BPF_K, 0);
  const sock_fprog filter{1, &drop_all};
  setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter);
  if (bind_to_any(fd, family, 0) != 0) return failed<SendQueue>(fd);
  return std::make_unique<SendQueue>(fd, stats);
}

SendQueue::SendQueue(int fd, Stats* stats, uint16_t raw_port)
    : fd_(fd), stats_(stats), raw_port_(raw_port) {
  memset(headers_, 0, sizeof headers_);
  memset(controls_, 0, sizeof controls_);
}

SendQueue::~SendQueue() { close(fd_); }

void SendQueue::add(VtepAddress* to, const uint8_t* head, uint32_t head_length, const uint8_t* body,
                    uint32_t body_length, uint8_t tos) {
  const uint32_t size = head_length + body_length;
  if (size > GSO_BYTES_MAX) {
    drop(1);
    return;
  }
  if (piece_count_ + 2 > PIECES_MAX) flush();
  Message* message = message_count_ == 0 ? nullptr : &messages_[message_count_ - 1];
  const bool joins = message != nullptr && !message->is_closed && message->to == to &&
                     message->tos == tos && size <= message->segment_size &&
                     message->bytes + size <= GSO_BYTES_MAX;
  if (joins) {
    message->segments += 1;
    message->bytes += size;
    message->is_closed = size < message->segment_size || message->segments == SEGMENTS_MAX;
  } else {
    // Sends large GSO batches early, while their bytes are still cached.
    if (message != nullptr &&
        (message->bytes > GSO_BYTES_MAX / 2 || message_count_ == MESSAGES_MAX))
      flush();
    if (size >= to->gso_failed_bytes && monotonic_micros() > to->gso_retry_micros)
      to->gso_failed_bytes = UINT32_MAX;
    const bool is_single = size >= to->gso_failed_bytes ||
                           (to->is_gso_off && __atomic_load_n(to->is_gso_off, __ATOMIC_RELAXED));
    message = &messages_[message_count_++];
    *message = Message{to, piece_count_, 0, size, 1, size, is_single, tos};
  }
  add_piece(*message, head, head_length);
  add_piece(*message, body, body_length);
  message->piece_count = piece_count_ - message->first_piece;
}

/** Adjacent pieces of a GSO batch become one, which the kernel copies faster. */
void SendQueue::add_piece(const Message& message, const uint8_t* bytes, uint32_t length) {
  if (length == 0) return;
  iovec* last = piece_count_ > message.first_piece ? &pieces_[piece_count_ - 1] : nullptr;
  if (last != nullptr && static_cast<uint8_t*>(last->iov_base) + last->iov_len == bytes) {
    last->iov_len += length;
  } else {
    pieces_[piece_count_++] = {const_cast<uint8_t*>(bytes), length};
  }
}

bool SendQueue::has_full_gso_batch() const {
  if (is_empty()) return false;
  const Message& last = messages_[message_count_ - 1];
  return last.bytes + last.segment_size > GSO_BYTES_MAX;
}

void SendQueue::flush() {
  waits_left_ = WAITS_MAX;
  if (raw_port_ == 0) {
    send_gso_batches();
  } else {
    for (int i = 0; i < message_count_; ++i) send_singly(messages_[i]);
  }
  message_count_ = 0;
  piece_count_ = 0;
}

void SendQueue::send_gso_batches() {
  const int total = message_count_;
  for (int i = 0; i < total; ++i) {
    const Message& message = messages_[i];
    msghdr& header = headers_[i].msg_hdr;
    set_addresses(&header, message.to, controls_[i]);
    set_traffic_class(&header, message);
    header.msg_iov = &pieces_[message.first_piece];
    header.msg_iovlen = message.piece_count;
    if (message.segments > 1)
      add_control(&header, IPPROTO_UDP, UDP_SEGMENT, static_cast<uint16_t>(message.segment_size));
  }
  for (int next = 0; next < total;) {
    const int sent = total - next == 1
                         ? (sendmsg(fd_, &headers_[next].msg_hdr, 0) < 0 ? -1 : 1)
                         : sendmmsg(fd_, headers_ + next, static_cast<uint32_t>(total - next), 0);
    if (sent > 0) {
      for (int i = next; i < next + sent; ++i) count(messages_[i]);
      next += sent;
      continue;
    }
    const int error = errno;
    if (error == EINTR || wait_for_buffer(error)) continue;
    const Message& message = messages_[next++];
    if (message.segments > 1 && (error == EIO || error == EINVAL || error == EMSGSIZE)) {
      // EIO: the route cannot segment. Otherwise the segments exceed its MTU, and only smaller ones can be joined.
      VtepAddress& vtep = *message.to;
      vtep.gso_failed_bytes =
          error == EIO ? 0 : std::min(vtep.gso_failed_bytes, message.segment_size);
      vtep.gso_retry_micros = monotonic_micros() + GSO_RETRY_MICROS;
      send_singly(message);
    } else {
      drop(message.segments);
    }
  }
}

void SendQueue::count(const Message& message) {
  if (message.segments > 1 && message.to->has_batched)
    __atomic_store_n(message.to->has_batched, 1, __ATOMIC_RELAXED);
  stats_->at(Stat::DATAGRAMS_SENT) += message.segments;
  stats_->at(Stat::DATAGRAM_BYTES_SENT) += message.bytes;
}

/**
 * Waits after `error` if the socket buffer or device queue is full. No TAP is read meanwhile, which slows down the
 * senders. Bounded, so one stuck socket does not block the others for long.
 *
 * @returns Whether to retry.
 */
bool SendQueue::wait_for_buffer(int error) {
  if (error != EAGAIN && error != ENOBUFS) return false;
  if (waits_left_ == 0) return false;
  waits_left_ -= 1;
  if (error == ENOBUFS) {
    // The device queue is full, which poll() cannot wait for.
    sched_yield();
    return true;
  }
  pollfd wanted{fd_, POLLOUT, 0};
  poll(&wanted, 1, WAIT_MILLIS);
  return true;
}

/** Cuts a GSO batch into its datagrams, and sends them with one system call. */
void SendQueue::send_singly(const Message& message) {
  VtepAddress to = *message.to;
  const in_port_t port = port_in(&to.address);
  // A raw socket takes the port of the address for a protocol number.
  if (raw_port_ != 0) port_in(&to.address) = 0;
  alignas(cmsghdr) uint8_t controls[sizeof controls_[0]] = {};
  msghdr common{};
  set_addresses(&common, &to, controls);
  set_traffic_class(&common, message);

  mmsghdr headers[SEGMENTS_MAX];
  udphdr udp[SEGMENTS_MAX];
  // The UDP header, and the two pieces of `add`.
  iovec parts[SEGMENTS_MAX][3];
  iovec* piece = &pieces_[message.first_piece];
  for (uint32_t i = 0; i < message.segments; ++i) {
    uint32_t left = std::min(message.segment_size, message.bytes - i * message.segment_size);
    msghdr& header = headers[i].msg_hdr = common;
    header.msg_iov = parts[i];
    // Over IPv4 the checksum stays 0: only envelopes take a raw socket, and they are authenticated.
    udp[i] = {htons(raw_port_), port, htons(static_cast<uint16_t>(sizeof(udphdr) + left)), 0};
    if (raw_port_ != 0) parts[i][header.msg_iovlen++] = {&udp[i], sizeof(udphdr)};
    while (left > 0) {
      const uint32_t taken = std::min(left, static_cast<uint32_t>(piece->iov_len));
      parts[i][header.msg_iovlen++] = {piece->iov_base, taken};
      *piece = {static_cast<uint8_t*>(piece->iov_base) + taken, piece->iov_len - taken};
      if (piece->iov_len == 0) piece += 1;
      left -= taken;
    }
  }
  for (uint32_t next = 0; next < message.segments;) {
    const int sent = sendmmsg(fd_, headers + next, message.segments - next, 0);
    if (sent <= 0 && errno != EINTR && !wait_for_buffer(errno)) {
      drop(1);
      next += 1;
    }
    for (int i = 0; i < sent; ++i, ++next) {
      stats_->at(Stat::DATAGRAMS_SENT) += 1;
      stats_->at(Stat::DATAGRAM_BYTES_SENT) += ntohs(udp[next].len) - sizeof(udphdr);
    }
  }
}

Receiver::~Receiver() { close(fd_); }

Receiver::Receiver(int fd, Stats* stats) : fd_(fd), stats_(stats) {
  memset(headers_, 0, sizeof headers_);
  for (int i = 0; i < GRO_BATCHES_MAX; ++i) {
    msghdr& header = headers_[i].msg_hdr;
    header.msg_name = &senders_[i];
    header.msg_namelen = sizeof senders_[i];
    header.msg_iov = &pieces_[i];
    header.msg_iovlen = 1;
    header.msg_control = controls_[i];
    header.msg_controllen = sizeof controls_[i];
  }
}

/** Polled, because SO_RXQ_OVFL would add a control message to every datagram. */
void Receiver::count_overflows() {
  uint32_t info[SK_MEMINFO_VARS] = {};
  socklen_t size = sizeof info;
  if (getsockopt(fd_, SOL_SOCKET, SO_MEMINFO, info, &size) != 0) return;
  const uint32_t overflows = info[SK_MEMINFO_DROPS];
  stats_->at(Stat::DATAGRAM_RECEIVE_DROPS) += static_cast<uint32_t>(overflows - overflows_);
  overflows_ = overflows;
}

int Receiver::read(int batches_max, GroBatch* batches) {
  const uint32_t count = static_cast<uint32_t>(std::min(batches_max, GRO_BATCHES_MAX));
  const int received = recvmmsg(fd_, headers_, count, MSG_DONTWAIT, nullptr);
  if (received <= 0) return 0;
  for (int i = 0; i < received; ++i) {
    msghdr& header = headers_[i].msg_hdr;
    GroBatch& gro = batches[i];
    gro.sender = &senders_[i];
    gro.bytes = static_cast<uint8_t*>(pieces_[i].iov_base);
    gro.length = headers_[i].msg_len;
    gro.segment_size = gro.length;
    gro.is_joined = false;
    for (cmsghdr* c = CMSG_FIRSTHDR(&header); c != nullptr; c = CMSG_NXTHDR(&header, c)) {
      if (c->cmsg_level == IPPROTO_UDP && c->cmsg_type == UDP_GRO) {
        int size = 0;
        memcpy(&size, CMSG_DATA(c), sizeof size);
        if (size > 0 && static_cast<uint32_t>(size) < gro.length) {
          gro.segment_size = static_cast<uint32_t>(size);
          gro.is_joined = true;
        }
      }
    }
    // recvmmsg overwrote the buffer sizes with the sizes used.
    header.msg_namelen = sizeof senders_[i];
    header.msg_controllen = sizeof controls_[i];
  }
  return received;
}

}  // namespace shoal
