// Parses inner Ethernet frames; the virtio-net and VXLAN headers.
#pragma once

#include <cstdint>

#include "checksum.h"

namespace shoal {

constexpr uint32_t VXLAN_BYTES = 8;
/** virtio 1.2 §5.1.6 without `num_buffers`; little-endian. */
constexpr uint32_t VNET_BYTES = 10;
/** Room for VXLAN, Ethernet, two VLAN tags, IP with options and TCP with options. */
constexpr uint32_t HEADER_BLOCK_BYTES = 256;

constexpr uint8_t NEEDS_CHECKSUM = 1;
constexpr uint8_t DATA_VALID = 2;
constexpr uint8_t GSO_NONE = 0;
constexpr uint8_t GSO_TCP4 = 1;
constexpr uint8_t GSO_TCP6 = 4;
constexpr uint8_t GSO_UDP = 5;
constexpr uint8_t GSO_ECN = 0x80;

constexpr uint8_t TCP = 6;
constexpr uint8_t UDP = 17;
constexpr uint32_t TCP_CHECKSUM_AT = 16;
constexpr uint32_t UDP_CHECKSUM_AT = 6;
constexpr uint8_t FIN = 0x01, SYN = 0x02, RST = 0x04, PSH = 0x08, ACK = 0x10, URG = 0x20,
                  CWR = 0x80;

struct VnetHeader {
  uint8_t flags;
  uint8_t gso_type;
  uint16_t header_length;
  uint16_t gso_size;
  uint16_t checksum_start;
  uint16_t checksum_offset;
};
static_assert(sizeof(VnetHeader) == VNET_BYTES, "copied from and to memory as it is");

/** Offsets from the start of the frame. */
struct FrameView {
  uint16_t l3;
  uint16_t l4;
  uint16_t payload;
  uint8_t protocol;
  bool ipv6;
  /** End of the IP packet, without Ethernet padding. */
  uint32_t end;
};

/** @returns Offset of the IP header after up to two VLAN tags; 0 if truncated. */
inline uint32_t skip_ethernet(const uint8_t* frame, uint32_t length, uint16_t* ether_type) {
  uint32_t at = 14;
  if (length < at) return 0;
  uint16_t type = load16be(frame + 12);
  for (int tags = 0; tags < 2 && (type == 0x8100 || type == 0x88a8); ++tags) {
    if (length < at + 4) return 0;
    type = load16be(frame + at + 2);
    at += 4;
  }
  *ether_type = type;
  return at;
}

/**
 * Parses a TCP or UDP frame.
 *
 * @returns False for other protocols, fragments, IPv6 extension headers and inconsistent lengths.
 */
inline bool view_frame(const uint8_t* frame, uint32_t length, FrameView* view) {
  uint16_t type = 0;
  const uint32_t l3 = skip_ethernet(frame, length, &type);
  if (l3 == 0) return false;
  uint32_t l4, end;
  if (type == 0x0800) {
    if (length < l3 + 20 || (frame[l3] >> 4) != 4) return false;
    const uint32_t header_bytes = (frame[l3] & 15u) * 4;
    if (header_bytes < 20) return false;
    // The transport checksum covers the whole datagram, not a fragment.
    if ((load16be(frame + l3 + 6) & 0x3fff) != 0) return false;
    view->protocol = frame[l3 + 9];
    view->ipv6 = false;
    l4 = l3 + header_bytes;
    end = l3 + load16be(frame + l3 + 2);
  } else if (type == 0x86dd) {
    if (length < l3 + 40 || (frame[l3] >> 4) != 6) return false;
    view->protocol = frame[l3 + 6];
    view->ipv6 = true;
    l4 = l3 + 40;
    end = l4 + load16be(frame + l3 + 4);
  } else {
    return false;
  }
  if (end > length || end < l4) return false;
  uint32_t payload;
  if (view->protocol == TCP) {
    if (end < l4 + 20) return false;
    const uint32_t header_bytes = (frame[l4 + 12] >> 4) * 4u;
    if (header_bytes < 20) return false;
    payload = l4 + header_bytes;
  } else if (view->protocol == UDP) {
    if (end < l4 + 8) return false;
    payload = l4 + 8;
  } else {
    return false;
  }
  if (payload > end) return false;
  view->l3 = static_cast<uint16_t>(l3);
  view->l4 = static_cast<uint16_t>(l4);
  view->payload = static_cast<uint16_t>(payload);
  view->end = end;
  return true;
}

inline uint8_t gso_type_of(const FrameView& view) {
  return view.protocol == UDP ? GSO_UDP : view.ipv6 ? GSO_TCP6 : GSO_TCP4;
}

/** Hashes the addresses and ports of a parsed frame. */
inline uint64_t mix_flow(const uint8_t* frame, const FrameView& view) {
  const uint8_t* addresses = frame + view.l3 + (view.ipv6 ? 8 : 12);
  uint64_t hash = load32(frame + view.l4);
  for (int at = 0; at < (view.ipv6 ? 32 : 8); at += 4)
    hash = hash * 0x9e3779b97f4a7c15ull + load32(addresses + at);
  return hash;
}

/** Sum of the pseudo-header without its length field. */
inline uint64_t sum_addresses(const uint8_t* frame, uint32_t l3, bool ipv6, uint8_t protocol) {
  const uint64_t addresses = ipv6 ? sum_words(frame + l3 + 8, 32) : sum_words(frame + l3 + 12, 8);
  return addresses + summand16(protocol);
}

inline uint32_t checksum_at(const FrameView& view) {
  return view.l4 + (view.protocol == TCP ? TCP_CHECKSUM_AT : UDP_CHECKSUM_AT);
}

/**
 * Whether the transport checksum covers only the pseudo-header. A kernel leaves the rest to the NIC; a frame between
 * two namespaces of one host (veth) never passes one.
 */
inline bool has_partial_checksum(const uint8_t* frame, const FrameView& view) {
  const uint16_t length = static_cast<uint16_t>(view.end - view.l4);
  const uint64_t sum = sum_addresses(frame, view.l3, view.ipv6, view.protocol) + summand16(length);
  return fold(sum) == load16(frame + checksum_at(view));
}

inline bool has_valid_checksum(const uint8_t* frame, const FrameView& view) {
  const uint32_t length = view.end - view.l4;
  const uint64_t sum = sum_addresses(frame, view.l3, view.ipv6, view.protocol) +
                       summand16(static_cast<uint16_t>(length)) +
                       sum_bytes(frame + view.l4, length);
  return fold(sum) == 0xffff;
}

inline void write_vxlan(uint8_t* at, uint32_t vni) {
  store32be(at, 0x08000000);
  store32be(at + 4, vni << 8);
}

}  // namespace shoal
