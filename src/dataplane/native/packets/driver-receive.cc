// Receive path of the driver: fills batches with frames from TAPs and datagrams from the underlay.
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "driver.h"

namespace shoal {
namespace {

/** Frames per batch, and per port before the next port is read. */
constexpr int kFramesMax = 64;
constexpr int kFramesPerPort = 16;
constexpr uint32_t kFrameBytesMax = 65535 + 14 + 8;
/** Room in front of each frame for the VXLAN header. */
constexpr uint32_t kHeadroomBytes = 64;
/** Upper limit of one read of the underlay: half of a typical L2 cache. */
constexpr uint32_t kReadBytesMax = 512 * 1024;
constexpr int kTrainsPerReadMin = 8;
/** MTU of an inner network, to segment super-frames whose segment size is unknown. */
constexpr uint32_t kAssumedInnerMtu = 1280;
/** Clear in encrypted datagrams and in envelopes. */
constexpr uint8_t kVxlanFlagI = 0x08;

void writeSender(uint8_t* at, const sockaddr_storage* sender) {
  // Both families have the port at the same offset.
  memcpy(at + 16, &reinterpret_cast<const sockaddr_in*>(sender)->sin_port, 2);
  if (sender->ss_family == AF_INET6) {
    memcpy(at, &reinterpret_cast<const sockaddr_in6*>(sender)->sin6_addr, 16);
    return;
  }
  memset(at, 0, 10);
  memset(at + 10, 0xff, 2);
  memcpy(at + 12, &reinterpret_cast<const sockaddr_in*>(sender)->sin_addr, 4);
}

}  // namespace

int Driver::readPorts() {
  std::vector<int>& ready = poller_.readyPorts();
  int rows = 0;
  uint32_t cursor = 0;
  // Round-robin: a port that floods gets no more than its share of a batch.
  while (rows < kFramesMax && !ready.empty()) {
    size_t kept = 0;
    for (size_t i = 0; i < ready.size(); ++i) {
      const int index = ready[i];
      if (rows >= kFramesMax) break;
      if (readPort(index, std::min(kFramesPerPort, kFramesMax - rows), &rows, &cursor))
        ready[kept++] = index;
      if (cursor == UINT32_MAX) break;
    }
    if (rows >= kFramesMax || cursor == UINT32_MAX) break;
    ready.resize(kept);
  }
  ready.clear();
  return rows;
}

/**
 * @param cursor End of the used part of the arena; UINT32_MAX: full.
 * @returns Whether the port may have more frames.
 */
bool Driver::readPort(int index, int framesMax, int* rows, uint32_t* cursor) {
  const Port* port = portAt(index);
  if (port == nullptr) return false;
  for (int n = 0; n < framesMax; ++n) {
    // Packed densely instead of in fixed slots, so small frames share few cache lines.
    const uint32_t offset = alignUp(*cursor + kHeadroomBytes + kVnetBytes, 64);
    if (offset + kFrameBytesMax > egress_.rowBytes) {
      *cursor = UINT32_MAX;
      return true;
    }
    uint8_t* at = egress_.arena + offset - kVnetBytes;
    const ssize_t length = ::read(port->fd, at, kVnetBytes + kFrameBytesMax);
    if (length < 0 && errno == EINTR) continue;
    if (length < static_cast<ssize_t>(kVnetBytes)) {
      // The TAP was deleted; epoll would report it forever.
      if (length < 0 && errno == EBADFD) removePort(index);
      return false;
    }
    VnetHeader vnet;
    memcpy(&vnet, at, sizeof vnet);
    const int row = (*rows)++;
    const uint32_t frameLength = static_cast<uint32_t>(length) - kVnetBytes;
    egress_.rowOffset[row] = static_cast<int32_t>(offset);
    egress_.rowLength[row] = static_cast<int32_t>(frameLength);
    egress_.rowPort[row] = index;
    egress_.rowGsoType[row] = vnet.gsoType & ~kGsoEcn;
    egress_.rowGsoSize[row] = vnet.gsoSize;
    egress_.rowFlags[row] = vnet.flags & kNeedsChecksum;
    rows_[row].offload = Offload{static_cast<uint8_t>(vnet.flags & kNeedsChecksum), vnet.gsoType,
                                 vnet.gsoSize, vnet.checksumStart, vnet.checksumOffset};
    rows_[row].headerVni = -1;
    stats_.at(Stat::kPortFramesRead) += 1;
    stats_.at(Stat::kPortBytesRead) += frameLength;
    *cursor = offset + frameLength;
    poller_.onPortRead(index);
  }
  return true;
}

int Driver::readUnderlay() {
  for (int family = 0; family < 2 && !hasTrains(); ++family) {
    const int which = nextReceiver_;
    nextReceiver_ ^= 1;
    bool& isReady = poller_.receiverReady()[which];
    if (!isReady) continue;
    const int count = receivers_[which]->read(trainsPerRead_, trains_);
    if (count < trainsPerRead_) isReady = false;
    trainCount_ = std::max(count, 0);
    nextTrain_ = 0;
    trainOffset_ = 0;
    if (trainCount_ == 0) continue;

    uint32_t bytes = 0;
    for (int i = 0; i < trainCount_; ++i) bytes += trains_[i].length;
    stats_.at(Stat::kDatagramBytesReceived) += bytes;
    // Fewer trains per read when they are large, so they are still cached when written to the ports.
    const uint32_t average = std::max(1u, bytes / static_cast<uint32_t>(trainCount_));
    const int fitting = static_cast<int>(kReadBytesMax / average);
    trainsPerRead_ = std::min(std::max(fitting, kTrainsPerReadMin), slots_);
    poller_.onReceiverRead(which);
  }
  int rows = 0;
  while (hasTrains() && addRows(trains_[nextTrain_], &rows)) {
    nextTrain_ += 1;
    trainOffset_ = 0;
  }
  return rows;
}

/** @returns False if the batch is full; the rest of the train goes into the next batch. */
bool Driver::addRows(const Train& train, int* rows) {
  uint8_t* sender = train.bytes - kSlotHeadBytes;
  writeSender(sender, train.sender);
  uint32_t segment = train.segmentSize;
  if (train.isJoined && (train.bytes[0] & kVxlanFlagI) != 0) {
    // A UDP super-frame that was encapsulated by a kernel and never segmented (veth) reports the segment size of
    // the inner packet, but is one datagram.
    FrameView view;
    if (train.length > kVxlanBytes &&
        viewFrame(train.bytes + kVxlanBytes, train.length - kVxlanBytes, &view) &&
        kVxlanBytes + view.end > segment) {
      segment = train.length;
    }
  }
  for (uint32_t at = trainOffset_; at < train.length; at += segment) {
    if (*rows >= static_cast<int>(ingress_.rowsMax)) {
      trainOffset_ = at;
      return false;
    }
    stats_.at(Stat::kDatagramsReceived) += 1;
    if (!decryptRow(*rows, train.bytes + at, std::min(segment, train.length - at))) continue;
    const int row = (*rows)++;
    ingress_.rowSender[row] = static_cast<int32_t>(sender - ingress_.arena);
    describeIngressRow(row, train);
  }
  return true;
}

/**
 * Sets the position of a row's VXLAN datagram, decrypting it in place if needed.
 *
 * @returns False if decryption failed; the drop is counted.
 */
bool Driver::decryptRow(int row, uint8_t* datagram, uint32_t length) {
  const uint32_t offset = static_cast<uint32_t>(datagram - ingress_.arena);
  if (length == 0 || datagram[0] != kEncryptedMarker) {
    ingress_.rowOffset[row] = static_cast<int32_t>(offset);
    ingress_.rowLength[row] = static_cast<int32_t>(length);
    ingress_.rowVtep[row] = 0;
    return true;
  }
  const int vtep = encryption_.decrypt(datagram, length);
  if (vtep < 0) {
    stats_.at(static_cast<DecryptDrop>(~vtep)) += 1;
    return false;
  }
  stats_.at(Stat::kDatagramsDecrypted) += 1;
  ingress_.rowOffset[row] = static_cast<int32_t>(offset + kEncryptionHeaderBytes);
  ingress_.rowLength[row] = static_cast<int32_t>(length - kEncryptionBytes);
  ingress_.rowVtep[row] = vtep + 1;
  return true;
}

/** Detects a frame whose checksum or segmentation was left to a NIC that it never passed (veth), or that GRO joined. */
void Driver::describeIngressRow(int row, const Train& train) {
  const uint8_t* frame = ingress_.arena + ingress_.rowOffset[row] + kVxlanBytes;
  const uint32_t length = static_cast<uint32_t>(ingress_.rowLength[row]) - kVxlanBytes;
  Offload offload;
  FrameView view;
  if (static_cast<uint32_t>(ingress_.rowLength[row]) > kVxlanBytes &&
      viewFrame(frame, length, &view) && hasPartialChecksum(frame, view)) {
    offload.flags = kNeedsChecksum;
    offload.checksumStart = view.l4;
    offload.checksumOffset = view.protocol == kTcp ? kTcpChecksumAt : kUdpChecksumAt;
    const uint32_t headers = view.payload - view.l3;
    if (view.protocol == kTcp && view.end - view.l3 > kAssumedInnerMtu) {
      offload.gsoType = view.ipv6 ? kGsoTcp6 : kGsoTcp4;
      offload.gsoSize = static_cast<uint16_t>(kAssumedInnerMtu - headers);
    } else if (view.protocol == kUdp && train.isJoined &&
               train.segmentSize < view.end - view.payload) {
      offload.gsoType = kGsoUdp;
      offload.gsoSize = static_cast<uint16_t>(train.segmentSize);
    }
  }
  rows_[row].offload = offload;
  rows_[row].headerVni = -1;
  ingress_.rowFlags[row] = offload.flags;
  ingress_.rowGsoType[row] = offload.gsoType;
  ingress_.rowGsoSize[row] = offload.gsoSize;
}

}  // namespace shoal
