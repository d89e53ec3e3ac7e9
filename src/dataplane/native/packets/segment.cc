#include "segment.h"

#include <algorithm>

namespace shoal {

bool Segmenter::begin(const uint8_t* frame, uint32_t length, const Offload& offload, uint32_t vni) {
  const uint8_t type = offload.gso_type & ~GSO_ECN;
  tcp_ = type == GSO_TCP4 || type == GSO_TCP6;
  if (!tcp_ && type != GSO_UDP) return false;
  if (offload.gso_size == 0) return false;

  uint16_t ether_type = 0;
  l3_ = skip_ethernet(frame, length, &ether_type);
  l4_ = offload.checksum_start;
  if (l3_ == 0 || l4_ < l3_ + 20 || length < l4_ + (tcp_ ? 20 : 8)) return false;
  ipv6_ = ether_type == 0x86dd;
  if (!ipv6_ && ether_type != 0x0800) return false;
  if (ipv6_ && l4_ < l3_ + 40) return false;
  header_length_ = l4_ + (tcp_ ? (frame[l4_ + 12] >> 4) * 4u : 8u);
  if (header_length_ >= length || header_length_ + VXLAN_BYTES > HEADER_BLOCK_BYTES) return false;
  if (tcp_ && header_length_ < l4_ + 20) return false;

  frame_ = frame;
  at_ = header_length_;
  end_ = length;
  gso_size_ = offload.gso_size;
  first_ = true;
  write_vxlan(template_, vni);
  uint8_t* inner = template_ + VXLAN_BYTES;
  memcpy(inner, frame, header_length_);

  ip_sum_ = 0;
  if (!ipv6_) {
    id_ = load16be(inner + l3_ + 4);
    store16(inner + l3_ + 2, 0);
    store16(inner + l3_ + 4, 0);
    store16(inner + l3_ + 10, 0);
    ip_sum_ = sum_words(inner + l3_, l4_ - l3_);
  }
  l4_sum_ = sum_addresses(inner, l3_, ipv6_, tcp_ ? TCP : UDP);
  if (tcp_) {
    sequence_ = load32be(inner + l4_ + 4);
    flags_ = inner[l4_ + 13];
    store32(inner + l4_ + 4, 0);
    inner[l4_ + 13] = 0;
    store16(inner + l4_ + TCP_CHECKSUM_AT, 0);
  } else {
    store16(inner + l4_ + 4, 0);
    store16(inner + l4_ + UDP_CHECKSUM_AT, 0);
  }
  l4_sum_ += sum_words(inner + l4_, header_length_ - l4_);
  return true;
}

uint32_t Segmenter::next(uint8_t* block, const uint8_t** payload, uint32_t* payload_length) {
  if (at_ >= end_) return 0;
  const uint32_t length = std::min(gso_size_, end_ - at_);
  const bool last = at_ + length == end_;
  memcpy(block, template_, VXLAN_BYTES + header_length_);
  uint8_t* inner = block + VXLAN_BYTES;

  if (ipv6_) {
    store16be(inner + l3_ + 4, static_cast<uint16_t>(header_length_ - l3_ - 40 + length));
  } else {
    const uint16_t total = static_cast<uint16_t>(header_length_ - l3_ + length);
    store16be(inner + l3_ + 2, total);
    store16be(inner + l3_ + 4, id_);
    const uint64_t sum = ip_sum_ + summand16(total) + summand16(id_);
    store16(inner + l3_ + 10, static_cast<uint16_t>(~fold(sum)));
    // Incremented even with DF, like the kernel's segmentation.
    id_ += 1;
  }

  const uint16_t l4_length = static_cast<uint16_t>(header_length_ - l4_ + length);
  uint64_t sum = l4_sum_ + summand16(l4_length) + sum_bytes(frame_ + at_, length);
  if (tcp_) {
    uint8_t flags = flags_;
    if (!first_) flags &= static_cast<uint8_t>(~CWR);
    if (!last) flags &= static_cast<uint8_t>(~(PSH | FIN));
    inner[l4_ + 13] = flags;
    store32be(inner + l4_ + 4, sequence_);
    sum += load32(inner + l4_ + 4) + summand16(flags);
    store16(inner + l4_ + TCP_CHECKSUM_AT, static_cast<uint16_t>(~fold(sum)));
    sequence_ += length;
  } else {
    store16be(inner + l4_ + 4, l4_length);
    sum += summand16(l4_length);
    const uint16_t checksum = static_cast<uint16_t>(~fold(sum));
    // Zero means no checksum (RFC 768).
    store16(inner + l4_ + UDP_CHECKSUM_AT, checksum == 0 ? 0xffff : checksum);
  }

  *payload = frame_ + at_;
  *payload_length = length;
  at_ += length;
  first_ = false;
  return VXLAN_BYTES + header_length_;
}

bool complete_checksum(uint8_t* frame, uint32_t length, const Offload& offload) {
  const uint32_t start = offload.checksum_start;
  const uint32_t field = start + offload.checksum_offset;
  if (start >= length || field + 2 > length) return false;
  // The field contains the sum of the pseudo-header and is included in the sum.
  uint16_t checksum = static_cast<uint16_t>(~fold(sum_bytes(frame + start, length - start)));
  if (checksum == 0 && offload.checksum_offset == UDP_CHECKSUM_AT) checksum = 0xffff;
  store16(frame + field, checksum);
  return true;
}

}  // namespace shoal
