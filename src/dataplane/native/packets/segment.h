// Segments a super-frame (TSO, USO) into VXLAN datagrams.
#pragma once

#include <cstdint>

#include "frame.h"

namespace shoal {

/** Fields of the virtio-net header that came with a frame; offsets are relative to the frame. */
struct Offload {
  uint8_t flags = 0;
  uint8_t gso_type = 0;
  uint16_t gso_size = 0;
  uint16_t checksum_start = 0;
  uint16_t checksum_offset = 0;
};

/**
 * Call `begin`, then `next` until it returns 0. The frame is not modified and can be segmented again for another VTEP.
 */
class Segmenter {
 public:
  /** @returns False if the headers contradict the offload; the frame must be dropped. */
  bool begin(const uint8_t* frame, uint32_t length, const Offload& offload, uint32_t vni);

  /**
   * Writes the VXLAN and inner headers of the next segment to `block` (HEADER_BLOCK_BYTES long).
   *
   * @returns Bytes written; 0 after the last segment.
   */
  uint32_t next(uint8_t* block, const uint8_t** payload, uint32_t* payload_length);

  uint32_t header_length() const { return VXLAN_BYTES + header_length_; }

 private:
  const uint8_t* frame_;
  uint32_t at_, end_;
  uint32_t header_length_, l3_, l4_;
  uint32_t gso_size_;
  uint32_t sequence_;
  uint16_t id_;
  uint8_t flags_;
  bool ipv6_, tcp_, first_;
  uint64_t ip_sum_, l4_sum_;
  uint8_t template_[HEADER_BLOCK_BYTES];
};

/**
 * Completes a partial checksum in place.
 *
 * @returns False if the offsets are outside the frame.
 */
bool complete_checksum(uint8_t* frame, uint32_t length, const Offload& offload);

}  // namespace shoal
