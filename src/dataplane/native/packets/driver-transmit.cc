// Transmit path of the driver: performs the outputs of a batch, to VTEPs and to local ports.
#include <sys/uio.h>

#include <cerrno>

#include "driver.h"

namespace shoal {
namespace {

/** `out_kind` of a batch; 1: to a VTEP in plain text. */
constexpr uint8_t TO_PORT = 2;
constexpr uint8_t TO_VTEP_ENCRYPTED = 3;

}  // namespace

void Driver::perform_egress(int outputs) {
  for (int i = 0; i < outputs; ++i) {
    if (!is_in_bounds(egress_, i)) continue;
    if (egress_.out_kind[i] == TO_PORT) {
      write_to_port(egress_, i);
    } else {
      send_to_vtep(egress_, true, i);
    }
  }
  flush_queues();
}

void Driver::perform_ingress(int outputs) {
  for (int i = 0; i < outputs; ++i) {
    if (!is_in_bounds(ingress_, i)) continue;
    if (ingress_.out_kind[i] != TO_PORT) {
      send_to_vtep(ingress_, false, i);
      continue;
    }
    const int32_t offset = ingress_.out_offset[i];
    const int row = ingress_.out_row[i];
    const Offload offload = offload_at(ingress_, row, offset);
    coalescer_.deliver(ingress_.out_target[i], ingress_.arena + offset,
                       static_cast<uint32_t>(ingress_.out_length[i]), offload.flags != 0,
                       offload.gso_type, offload.gso_size);
  }
  coalescer_.flush();
  flush_queues();
}

int Driver::finish_output(int output, uint8_t* to, size_t capacity) {
  if (static_cast<uint32_t>(output) >= egress_.outputs_max || !is_in_bounds(egress_, output))
    return 0;
  const int32_t offset = egress_.out_offset[output];
  const uint32_t length = static_cast<uint32_t>(egress_.out_length[output]);
  const uint8_t* frame = egress_.arena + offset;
  const Offload offload = offload_at(egress_, egress_.out_row[output], offset);
  size_t used = 0;
  auto append = [&](const uint8_t* head, uint32_t head_bytes, const uint8_t* body,
                    uint32_t body_bytes) {
    if (used + 4 + head_bytes + body_bytes > capacity) return false;
    store32(to + used, htonl(head_bytes + body_bytes));
    memcpy(to + used + 4, head, head_bytes);
    memcpy(to + used + 4 + head_bytes, body, body_bytes);
    used += 4 + head_bytes + body_bytes;
    return true;
  };
  Segmenter segmenter;
  if (offload.gso_type == GSO_NONE) {
    if (append(frame, length, frame, 0) && offload.flags != 0 &&
        !complete_checksum(to + 4, length, offload))
      used = 0;
  } else if (segmenter.begin(frame, length, offload, 0)) {
    uint8_t block[HEADER_BLOCK_BYTES];
    const uint8_t* payload;
    uint32_t payload_length;
    while (const uint32_t headers = segmenter.next(block, &payload, &payload_length))
      if (!append(block + VXLAN_BYTES, headers - VXLAN_BYTES, payload, payload_length)) break;
  }
  if (used == 0) stats_.at(Stat::DATAGRAM_SEND_DROPS) += 1;
  return static_cast<int>(used);
}

bool Driver::is_in_bounds(const BatchMemory& batch, int output) const {
  const int64_t offset = batch.out_offset[output];
  const int64_t length = batch.out_length[output];
  return offset >= 0 && length > 0 && offset + length <= batch.arena_bytes &&
         batch.out_row[output] < static_cast<int32_t>(batch.rows_max);
}

/** The offload of row `row`, relative to a frame that starts at `offset`. */
Offload Driver::offload_at(const BatchMemory& batch, int row, int32_t offset) const {
  if (row < 0) return Offload{};
  Offload offload = rows_[row].offload;
  if (offload.flags == 0) return offload;
  // An output starts elsewhere than its row if a VLAN tag was removed.
  const int32_t frame = batch.row_offset[row] + (&batch == &ingress_ ? int{VXLAN_BYTES} : 0);
  offload.checksum_start = static_cast<uint16_t>(offload.checksum_start + (frame - offset));
  return offload;
}

/** Completes a row's checksum in place, once for all outputs of the row. */
bool Driver::finish_checksum(BatchMemory& batch, int row, int32_t offset, uint32_t length) {
  const Offload offload = offload_at(batch, row, offset);
  if (!complete_checksum(batch.arena + offset, length, offload)) return false;
  rows_[row].offload = Offload{};
  return true;
}

SendQueue* Driver::queue_for(int vtep, uint32_t hash) {
  if (vtep < 0 || static_cast<size_t>(vtep) >= vteps_.size() || !vteps_[vtep].is_known)
    return nullptr;
  const auto& queues = queues_[vteps_[vtep].address.ss_family == AF_INET6 ? 1 : 0];
  if (queues.empty()) return nullptr;
  // The high bits of the product depend on all bits of the hash.
  const uint64_t bucket = (static_cast<uint64_t>(hash) * queues.size()) >> 32;
  return queues[bucket].get();
}

void Driver::send_to_vtep(BatchMemory& batch, bool egress, int output) {
  const int vtep = batch.out_target[output];
  SendQueue* queue = queue_for(vtep, batch.out_hash[output]);
  if (queue == nullptr) {
    stats_.at(Stat::DATAGRAM_SEND_DROPS) += 1;
    return;
  }
  if (queue->is_empty()) busy_queues_.push_back(queue);
  const int row = batch.out_row[output];
  const int32_t offset = batch.out_offset[output];
  const uint32_t length = static_cast<uint32_t>(batch.out_length[output]);
  const uint32_t vni = static_cast<uint32_t>(batch.out_vni[output]);
  uint8_t* frame = batch.arena + offset;
  const bool encrypts = batch.out_kind[output] == TO_VTEP_ENCRYPTED;

  if (row >= 0 && rows_[row].offload.gso_type != GSO_NONE) {
    send_super_frame(queue, vtep, frame, length, offload_at(batch, row, offset), vni, encrypts);
    return;
  }
  if (row >= 0 && rows_[row].offload.flags != 0 && !finish_checksum(batch, row, offset, length)) {
    stats_.at(Stat::DATAGRAM_SEND_DROPS) += 1;
    return;
  }
  if (encrypts) {
    uint8_t header[VXLAN_BYTES];
    write_vxlan(header, vni);
    send_encrypted(queue, vtep, header, VXLAN_BYTES, frame, length);
    return;
  }
  // The headroom of an egress row holds one VXLAN header; outputs with the same VNI and offset share it.
  if (egress && row >= 0) {
    Row& state = rows_[row];
    if (state.header_vni < 0) {
      state.header_vni = vni;
      state.header_offset = offset;
      write_vxlan(frame - VXLAN_BYTES, vni);
    }
    if (state.header_vni == vni && state.header_offset == offset) {
      queue->add(vtep, frame - VXLAN_BYTES, VXLAN_BYTES + length, nullptr, 0);
      return;
    }
  }
  uint8_t* block = header_block();
  write_vxlan(block, vni);
  queue->add(vtep, block, VXLAN_BYTES, frame, length);
}

void Driver::send_super_frame(SendQueue* queue, int vtep, const uint8_t* frame, uint32_t length,
                              const Offload& offload, uint32_t vni, bool encrypts) {
  Segmenter segmenter;
  if (!segmenter.begin(frame, length, offload, vni)) {
    stats_.at(Stat::DATAGRAM_SEND_DROPS) += 1;
    return;
  }
  const uint8_t* payload;
  uint32_t payload_length;
  uint8_t plain_block[HEADER_BLOCK_BYTES];
  for (;;) {
    uint8_t* block = encrypts ? plain_block : header_block();
    const uint32_t headers = segmenter.next(block, &payload, &payload_length);
    if (headers == 0) return;
    if (encrypts) {
      send_encrypted(queue, vtep, block, headers, payload, payload_length);
    } else {
      queue->add(vtep, block, headers, payload, payload_length);
    }
  }
}

void Driver::send_encrypted(SendQueue* queue, int vtep, const uint8_t* head, uint32_t head_length,
                            const uint8_t* body, uint32_t body_length) {
  const uint32_t length = head_length + body_length + ENCRYPTION_BYTES;
  if (encrypted_used_ + length > ENCRYPTED_BYTES_MAX) drain_queues();
  if (encrypted_.empty()) encrypted_.resize(ENCRYPTED_BYTES_MAX);
  uint8_t* to = &encrypted_[encrypted_used_];
  if (!encryption_.encrypt(vtep, head, head_length, body, body_length, to)) {
    stats_.at(Stat::ENCRYPT_DROPS) += 1;
    return;
  }
  stats_.at(Stat::DATAGRAMS_ENCRYPTED) += 1;
  queue->add(vtep, to, length, nullptr, 0);
  encrypted_used_ += align_up(length, 16);
}

/** @returns Memory for one header, valid until the queues are drained. Drains them if it is used up. */
uint8_t* Driver::header_block() {
  if (header_blocks_used_ == HEADER_BLOCKS_MAX) drain_queues();
  return &header_blocks_[HEADER_BLOCK_BYTES * header_blocks_used_++];
}

void Driver::flush_queues() {
  drain_queues();
  busy_queues_.clear();
}

/** Sends all queued datagrams. The queues stay in `busy_queues_`: the caller is about to add to one. */
void Driver::drain_queues() {
  for (SendQueue* queue : busy_queues_) queue->flush();
  header_blocks_used_ = 0;
  encrypted_used_ = 0;
}

/** Delivers between two local ports, which need neither segmentation nor a full checksum. */
void Driver::write_to_port(const BatchMemory& batch, int output) {
  const int32_t offset = batch.out_offset[output];
  const Offload offload = offload_at(batch, batch.out_row[output], offset);
  VnetHeader header{offload.flags,    offload.gso_type,       0,
                    offload.gso_size, offload.checksum_start, offload.checksum_offset};
  if (offload.flags == 0) header = VnetHeader{0, GSO_NONE, 0, 0, 0, 0};
  const uint32_t length = static_cast<uint32_t>(batch.out_length[output]);
  if (offload.gso_type != GSO_NONE) {
    const uint32_t tcp_header = (batch.arena[offset + offload.checksum_start + 12] >> 4) * 4u;
    const bool udp = (offload.gso_type & ~GSO_ECN) == GSO_UDP;
    header.header_length = static_cast<uint16_t>(offload.checksum_start + (udp ? 8 : tcp_header));
  }
  iovec piece{batch.arena + offset, length};
  write(batch.out_target[output], header, &piece, 1);
}

bool Driver::accepts_udp_gso(int index) const {
  const Port* port = port_at(index);
  return port != nullptr && port->accepts_udp_gso;
}

bool Driver::write(int index, const VnetHeader& header, iovec* pieces, int count) {
  const Port* port = port_at(index);
  if (port == nullptr) {
    stats_.at(Stat::PORT_WRITE_DROPS) += 1;
    return true;
  }
  iovec all[160];
  all[0] = {const_cast<VnetHeader*>(&header), sizeof header};
  for (int i = 0; i < count; ++i) all[i + 1] = pieces[i];
  const ssize_t written = writev(port->fd, all, count + 1);
  if (written >= 0) {
    stats_.at(Stat::PORT_FRAMES_WRITTEN) += 1;
    stats_.at(Stat::PORT_BYTES_WRITTEN) += static_cast<double>(written) - VNET_BYTES;
    return true;
  }
  if (errno == EINVAL && header.gso_type == GSO_UDP && count > 1) {
    // TAPs accept UDP super-frames since Linux 6.2.
    ports_[index].accepts_udp_gso = false;
    return false;
  }
  stats_.at(Stat::PORT_WRITE_DROPS) += 1;
  return true;
}

}  // namespace shoal
