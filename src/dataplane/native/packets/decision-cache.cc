#include "decision-cache.h"

#include <linux/if_ether.h>

#include <algorithm>

namespace shoal {
namespace {

uint32_t mix_word(uint32_t hash, uint32_t word) {
  return ((hash ^ word) + (hash << 5 | hash >> 27)) * 0x9e3779b1;
}

/** Must equal `FlowHasher` of overlay/core/inner.ts: a flow that changed its outer source port could be reordered. */
uint32_t hash_for_source_port(const uint8_t* frame, const FrameView& view) {
  const uint8_t* addresses = frame + view.l3 + (view.ipv6 ? 8 : 12);
  uint32_t hash = view.protocol;
  for (int at = 0; at < (view.ipv6 ? 32 : 8); at += 4)
    hash = mix_word(hash, load32be(addresses + at));
  hash = mix_word(hash, load32be(frame + view.l4));
  hash = (hash ^ hash >> 16) * 0x7feb352d;
  return hash ^ hash >> 15;
}

}  // namespace

bool DecisionCache::decide(int rows) {
  missed_row_ = -1;
  hits_.clear();
  for (int row = 0; row < rows; ++row) {
    Key key{};
    if (!read_key(row, &key)) return false;
    const Entry* entry = entries_.empty() ? nullptr : &slot_of(key);
    if (entry == nullptr || memcmp(&entry->key, &key, sizeof key) != 0) {
      missed_row_ = row;
      missed_key_ = key;
      return false;
    }
    if (!write_output(row, *entry)) return false;
    hits_.push_back(entry);
  }
  for (int row = 0; row < rows; ++row) {
    memcpy(batch_.arena + batch_.out_offset[row], hits_[row]->destination_mac, ETH_ALEN);
    totals_[0] += 1;
    totals_[1] += batch_.out_length[row];
  }
  return true;
}

void DecisionCache::learn(int outputs) {
  const int row = std::exchange(missed_row_, -1);
  if (row < 0) return;
  const auto out = std::find(batch_.out_row, batch_.out_row + outputs, row) - batch_.out_row;
  if (out == outputs || batch_.out_cacheable_mtu[out] == 0 || batch_.out_kind[out] != output_kind())
    return;
  entries_.resize(1 << INDEX_BITS);
  Entry& entry = slot_of(missed_key_);
  entry.key = missed_key_;
  entry.target = batch_.out_target[out];
  entry.vni = batch_.out_vni[out];
  entry.mtu = batch_.out_cacheable_mtu[out];
  entry.copies_dscp = batch_.out_copies_dscp[out];
  memcpy(entry.destination_mac, batch_.arena + batch_.row_offset[row] + prefix_bytes(), ETH_ALEN);
}

/** @returns False for a truncated frame, an envelope, and a datagram that was not encrypted. */
bool DecisionCache::read_key(int row, Key* key) const {
  if (static_cast<uint32_t>(batch_.row_length[row]) < prefix_bytes() + ETH_HLEN ||
      (batch_.row_flags[row] & ROW_MESSAGE))
    return false;
  key->origin = is_egress_ ? batch_.row_port[row] + 1 : batch_.row_vtep[row];
  memcpy(key->headers, batch_.arena + batch_.row_offset[row], prefix_bytes() + 2 * ETH_ALEN);
  return key->origin != 0;
}

DecisionCache::Entry& DecisionCache::slot_of(const Key& key) {
  uint32_t hash = key.origin;
  for (const uint32_t word : key.headers) hash = mix_word(hash, word);
  return entries_[hash >> (32 - INDEX_BITS)];
}

/** @returns False unless the frame is untagged, unfragmented TCP or UDP whose packets fit the MTU. */
bool DecisionCache::write_output(int row, const Entry& entry) {
  const uint32_t offset = batch_.row_offset[row] + prefix_bytes();
  const uint32_t length = batch_.row_length[row] - prefix_bytes();
  const uint8_t* frame = batch_.arena + offset;
  FrameView view;
  if (!view_frame(frame, length, &view) || view.l3 != ETH_HLEN) return false;
  uint32_t segment_end = length;
  if (batch_.row_gso_type[row] != GSO_NONE) {
    if (batch_.row_gso_type[row] != gso_type_of(view) || batch_.row_gso_size[row] == 0)
      return false;
    segment_end = std::min<uint32_t>(length, view.payload + batch_.row_gso_size[row]);
  }
  if (segment_end - ETH_HLEN > entry.mtu) return false;
  batch_.out_kind[row] = output_kind();
  batch_.out_row[row] = row;
  batch_.out_offset[row] = static_cast<int32_t>(offset);
  batch_.out_length[row] = static_cast<int32_t>(length);
  batch_.out_target[row] = entry.target;
  if (!is_egress_) return true;
  batch_.out_vni[row] = entry.vni;
  batch_.out_hash[row] = hash_for_source_port(frame, view);
  batch_.out_copies_dscp[row] = entry.copies_dscp;
  return true;
}

}  // namespace shoal
