// Transmit path of the driver: performs the outputs of a batch, to VTEPs and to local ports.
#include <sys/uio.h>

#include <cerrno>

#include "driver.h"

namespace shoal {
namespace {

/** `outKind` of a batch; 1: to a VTEP in plain text. */
constexpr uint8_t kToPort = 2;
constexpr uint8_t kToVtepEncrypted = 3;

}  // namespace

void Driver::performEgress(int outputs) {
  for (int i = 0; i < outputs; ++i) {
    if (!isInBounds(egress_, i)) continue;
    if (egress_.outKind[i] == kToPort) {
      writeToPort(egress_, i);
    } else {
      sendToVtep(egress_, true, i);
    }
  }
  flushQueues();
}

void Driver::performIngress(int outputs) {
  for (int i = 0; i < outputs; ++i) {
    if (!isInBounds(ingress_, i)) continue;
    if (ingress_.outKind[i] != kToPort) {
      sendToVtep(ingress_, false, i);
      continue;
    }
    const int32_t offset = ingress_.outOffset[i];
    const int row = ingress_.outRow[i];
    const Offload offload = offloadAt(ingress_, row, offset);
    coalescer_.deliver(ingress_.outTarget[i], ingress_.arena + offset,
                       static_cast<uint32_t>(ingress_.outLength[i]), offload.flags != 0,
                       offload.gsoType, offload.gsoSize);
  }
  coalescer_.flush();
  flushQueues();
}

int Driver::finishOutput(int output, uint8_t* to, size_t capacity) {
  if (static_cast<uint32_t>(output) >= egress_.outputsMax || !isInBounds(egress_, output)) return 0;
  const int32_t offset = egress_.outOffset[output];
  const uint32_t length = static_cast<uint32_t>(egress_.outLength[output]);
  const uint8_t* frame = egress_.arena + offset;
  const Offload offload = offloadAt(egress_, egress_.outRow[output], offset);
  size_t used = 0;
  auto append = [&](const uint8_t* head, uint32_t headBytes, const uint8_t* body, uint32_t bodyBytes) {
    if (used + 4 + headBytes + bodyBytes > capacity) return false;
    store32(to + used, htonl(headBytes + bodyBytes));
    memcpy(to + used + 4, head, headBytes);
    memcpy(to + used + 4 + headBytes, body, bodyBytes);
    used += 4 + headBytes + bodyBytes;
    return true;
  };
  Segmenter segmenter;
  if (offload.gsoType == kGsoNone) {
    if (append(frame, length, frame, 0) && offload.flags != 0 &&
        !completeChecksum(to + 4, length, offload))
      used = 0;
  } else if (segmenter.begin(frame, length, offload, 0)) {
    uint8_t block[kHeaderBlockBytes];
    const uint8_t* payload;
    uint32_t payloadLength;
    while (const uint32_t headers = segmenter.next(block, &payload, &payloadLength))
      if (!append(block + kVxlanBytes, headers - kVxlanBytes, payload, payloadLength)) break;
  }
  if (used == 0) stats_.at(Stat::kDatagramSendDrops) += 1;
  return static_cast<int>(used);
}

bool Driver::isInBounds(const BatchMemory& batch, int output) const {
  const int64_t offset = batch.outOffset[output];
  const int64_t length = batch.outLength[output];
  return offset >= 0 && length > 0 && offset + length <= batch.arenaBytes &&
         batch.outRow[output] < static_cast<int32_t>(batch.rowsMax);
}

/** The offload of row `row`, relative to a frame that starts at `offset`. */
Offload Driver::offloadAt(const BatchMemory& batch, int row, int32_t offset) const {
  if (row < 0) return Offload{};
  Offload offload = rows_[row].offload;
  if (offload.flags == 0) return offload;
  // An output starts elsewhere than its row if a VLAN tag was removed.
  const int32_t frame = batch.rowOffset[row] + (&batch == &ingress_ ? int{kVxlanBytes} : 0);
  offload.checksumStart = static_cast<uint16_t>(offload.checksumStart + (frame - offset));
  return offload;
}

/** Completes a row's checksum in place, once for all outputs of the row. */
bool Driver::finishChecksum(BatchMemory& batch, int row, int32_t offset, uint32_t length) {
  const Offload offload = offloadAt(batch, row, offset);
  if (!completeChecksum(batch.arena + offset, length, offload)) return false;
  rows_[row].offload = Offload{};
  return true;
}

SendQueue* Driver::queueFor(int vtep, uint32_t hash) {
  if (vtep < 0 || static_cast<size_t>(vtep) >= vteps_.size() || !vteps_[vtep].isKnown)
    return nullptr;
  const auto& queues = queues_[vteps_[vtep].address.ss_family == AF_INET6 ? 1 : 0];
  if (queues.empty()) return nullptr;
  // The high bits of the product depend on all bits of the hash.
  const uint64_t bucket = (static_cast<uint64_t>(hash) * queues.size()) >> 32;
  return queues[bucket].get();
}

void Driver::sendToVtep(BatchMemory& batch, bool egress, int output) {
  const int vtep = batch.outTarget[output];
  SendQueue* queue = queueFor(vtep, batch.outHash[output]);
  if (queue == nullptr) {
    stats_.at(Stat::kDatagramSendDrops) += 1;
    return;
  }
  if (queue->isEmpty()) busyQueues_.push_back(queue);
  const int row = batch.outRow[output];
  const int32_t offset = batch.outOffset[output];
  const uint32_t length = static_cast<uint32_t>(batch.outLength[output]);
  const uint32_t vni = static_cast<uint32_t>(batch.outVni[output]);
  uint8_t* frame = batch.arena + offset;
  const bool encrypts = batch.outKind[output] == kToVtepEncrypted;

  if (row >= 0 && rows_[row].offload.gsoType != kGsoNone) {
    sendSuperFrame(queue, vtep, frame, length, offloadAt(batch, row, offset), vni, encrypts);
    return;
  }
  if (row >= 0 && rows_[row].offload.flags != 0 && !finishChecksum(batch, row, offset, length)) {
    stats_.at(Stat::kDatagramSendDrops) += 1;
    return;
  }
  if (encrypts) {
    uint8_t header[kVxlanBytes];
    writeVxlan(header, vni);
    sendEncrypted(queue, vtep, header, kVxlanBytes, frame, length);
    return;
  }
  // The headroom of an egress row holds one VXLAN header; outputs with the same VNI and offset share it.
  if (egress && row >= 0) {
    Row& state = rows_[row];
    if (state.headerVni < 0) {
      state.headerVni = vni;
      state.headerOffset = offset;
      writeVxlan(frame - kVxlanBytes, vni);
    }
    if (state.headerVni == vni && state.headerOffset == offset) {
      queue->add(vtep, frame - kVxlanBytes, kVxlanBytes + length, nullptr, 0);
      return;
    }
  }
  uint8_t* block = headerBlock();
  writeVxlan(block, vni);
  queue->add(vtep, block, kVxlanBytes, frame, length);
}

void Driver::sendSuperFrame(SendQueue* queue, int vtep, const uint8_t* frame, uint32_t length,
                            const Offload& offload, uint32_t vni, bool encrypts) {
  Segmenter segmenter;
  if (!segmenter.begin(frame, length, offload, vni)) {
    stats_.at(Stat::kDatagramSendDrops) += 1;
    return;
  }
  const uint8_t* payload;
  uint32_t payloadLength;
  uint8_t plainBlock[kHeaderBlockBytes];
  for (;;) {
    uint8_t* block = encrypts ? plainBlock : headerBlock();
    const uint32_t headers = segmenter.next(block, &payload, &payloadLength);
    if (headers == 0) return;
    if (encrypts) {
      sendEncrypted(queue, vtep, block, headers, payload, payloadLength);
    } else {
      queue->add(vtep, block, headers, payload, payloadLength);
    }
  }
}

void Driver::sendEncrypted(SendQueue* queue, int vtep, const uint8_t* head, uint32_t headLength,
                           const uint8_t* body, uint32_t bodyLength) {
  const uint32_t length = headLength + bodyLength + kEncryptionBytes;
  if (encryptedUsed_ + length > kEncryptedBytesMax) drainQueues();
  if (encrypted_.empty()) encrypted_.resize(kEncryptedBytesMax);
  uint8_t* to = &encrypted_[encryptedUsed_];
  if (!encryption_.encrypt(vtep, head, headLength, body, bodyLength, to)) {
    stats_.at(Stat::kEncryptDrops) += 1;
    return;
  }
  stats_.at(Stat::kDatagramsEncrypted) += 1;
  queue->add(vtep, to, length, nullptr, 0);
  encryptedUsed_ += alignUp(length, 16);
}

/** @returns Memory for one header, valid until the queues are drained. Drains them if it is used up. */
uint8_t* Driver::headerBlock() {
  if (headerBlocksUsed_ == kHeaderBlocksMax) drainQueues();
  return &headerBlocks_[kHeaderBlockBytes * headerBlocksUsed_++];
}

void Driver::flushQueues() {
  drainQueues();
  busyQueues_.clear();
}

/** Sends all queued datagrams. The queues stay in `busyQueues_`: the caller is about to add to one. */
void Driver::drainQueues() {
  for (SendQueue* queue : busyQueues_) queue->flush();
  headerBlocksUsed_ = 0;
  encryptedUsed_ = 0;
}

/** Delivers between two local ports, which need neither segmentation nor a full checksum. */
void Driver::writeToPort(const BatchMemory& batch, int output) {
  const int32_t offset = batch.outOffset[output];
  const Offload offload = offloadAt(batch, batch.outRow[output], offset);
  VnetHeader header{offload.flags,   offload.gsoType,       0,
                    offload.gsoSize, offload.checksumStart, offload.checksumOffset};
  if (offload.flags == 0) header = VnetHeader{0, kGsoNone, 0, 0, 0, 0};
  const uint32_t length = static_cast<uint32_t>(batch.outLength[output]);
  if (offload.gsoType != kGsoNone) {
    const uint32_t tcpHeader = (batch.arena[offset + offload.checksumStart + 12] >> 4) * 4u;
    const bool udp = (offload.gsoType & ~kGsoEcn) == kGsoUdp;
    header.headerLength = static_cast<uint16_t>(offload.checksumStart + (udp ? 8 : tcpHeader));
  }
  iovec piece{batch.arena + offset, length};
  write(batch.outTarget[output], header, &piece, 1);
}

bool Driver::acceptsUdpGso(int index) const {
  const Port* port = portAt(index);
  return port != nullptr && port->acceptsUdpGso;
}

bool Driver::write(int index, const VnetHeader& header, iovec* pieces, int count) {
  const Port* port = portAt(index);
  if (port == nullptr) {
    stats_.at(Stat::kPortWriteDrops) += 1;
    return true;
  }
  iovec all[160];
  all[0] = {const_cast<VnetHeader*>(&header), sizeof header};
  for (int i = 0; i < count; ++i) all[i + 1] = pieces[i];
  const ssize_t written = writev(port->fd, all, count + 1);
  if (written >= 0) {
    stats_.at(Stat::kPortFramesWritten) += 1;
    stats_.at(Stat::kPortBytesWritten) += static_cast<double>(written) - kVnetBytes;
    return true;
  }
  if (errno == EINVAL && header.gsoType == kGsoUdp && count > 1) {
    // TAPs accept UDP super-frames since Linux 6.2.
    ports_[index].acceptsUdpGso = false;
    return false;
  }
  stats_.at(Stat::kPortWriteDrops) += 1;
  return true;
}

}  // namespace shoal
