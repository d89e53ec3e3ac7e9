// Repeats the packet core's decisions for encrypted unicast, so that established traffic runs no JavaScript.
#pragma once

#include <vector>

#include "driver.h"

namespace shoal {

/**
 * The cache of one direction. It has no rules of its own: the packet core marks the outputs that may be repeated, and
 * `PacketBatch.markCacheable` (core/batch.ts) states what that promises. The core still sees every frame that it might
 * drop, answer or keep state for.
 *
 * A batch is decided either entirely here or entirely by the core, so frames keep their order. Each batch that goes to
 * the core adds at most one entry, which bounds the overhead for traffic that cannot be cached.
 */
class DecisionCache {
 public:
  /** @param totals The core's counters of frames and of bytes in this direction. */
  DecisionCache(const BatchMemory& batch, bool is_egress, double* totals)
      : batch_(batch), is_egress_(is_egress), totals_(totals) {}

  /** Writes one output per row. @returns False, with all rows unchanged, unless each has a cached decision. */
  bool decide(int rows);
  /** Call it after `decide` has failed and the core has written its outputs. */
  void learn(int outputs);
  void clear() { entries_.clear(); }

 private:
  /** The table is direct-mapped: a collision replaces the older entry, and only costs time. */
  static constexpr int INDEX_BITS = 10;

  struct Key {
    /** The index + 1 of the port, or of the VTEP whose key authenticated the datagram. 0 in an unused entry. */
    uint32_t origin;
    /** The VXLAN header, if received, and both MACs. */
    uint32_t headers[5];
  };
  struct Entry {
    Key key;
    int32_t target, vni;
    uint16_t mtu;
    uint8_t destination_mac[6];
    uint8_t copies_dscp;
  };

  uint32_t prefix_bytes() const { return is_egress_ ? 0 : VXLAN_BYTES; }
  uint8_t output_kind() const { return is_egress_ ? TO_VTEP_ENCRYPTED : TO_PORT; }
  bool read_key(int row, Key* key) const;
  Entry& slot_of(const Key& key);
  bool write_output(int row, const Entry& entry);

  const BatchMemory& batch_;
  const bool is_egress_;
  double* totals_;
  /** Empty until the first decision. */
  std::vector<Entry> entries_;
  /** By row. */
  std::vector<const Entry*> hits_;
  /** The first row without an entry, or -1. Its key is saved because the core rewrites the frame. */
  int missed_row_ = -1;
  Key missed_key_{};
};

}  // namespace shoal
