// Transfers batches of datagrams from clients to backends and back.
#include <arpa/inet.h>

#include <algorithm>
#include <cerrno>

#include "proxy.h"

namespace shoal {
namespace {

/** Whether a socket error concerns the backend and not a single datagram. */
bool isRefusal(int error) {
  return error == ECONNREFUSED || error == EHOSTUNREACH || error == ENETUNREACH ||
         error == EACCES || error == EHOSTDOWN || error == ENETDOWN || error == ENOPROTOOPT ||
         error == EADDRNOTAVAIL;
}

bool isBufferFull(int error) { return error == EAGAIN || error == ENOBUFS || error == ENOMEM; }

bool isLinkLocal(const uint8_t address[16]) {
  return address[0] == 0xfe && (address[1] & 0xc0) == 0x80;
}

bool isMulticast(const uint8_t address[16]) {
  if (memcmp(address, kMappedPrefix, sizeof kMappedPrefix) != 0) return address[0] == 0xff;
  return address[12] >> 4 == 0xe || (address[12] & address[13] & address[14] & address[15]) == 0xff;
}

}  // namespace

void DatagramRelay::Batch::arm(int first, bool withPeers) {
  for (int i = first; i < kDatagramBatch; ++i) {
    vectors[i] = {bytes.get() + static_cast<size_t>(i) * kDatagramBytesMax, kDatagramBytesMax};
    msghdr& header = messages[i].msg_hdr;
    header = {};
    header.msg_iov = &vectors[i];
    header.msg_iovlen = 1;
    if (!withPeers) continue;
    peers[i] = Endpoint();
    header.msg_name = &peers[i].any;
    header.msg_namelen = sizeof peers[i];
    header.msg_control = control[i];
    header.msg_controllen = sizeof control[i];
  }
}

// --- From clients to backends ---

void DatagramRelay::receive(DatagramPort* port, int fd) {
  // The descriptor may have been closed and reused by another port since epoll reported it.
  const bool isBound = std::any_of(port->sockets.begin(), port->sockets.end(),
                                   [=](const ListenSocket& socket) { return socket.fd == fd; });
  if (!isBound) return;
  up_->arm(0, true);
  const int count = recvmmsg(fd, up_->messages, kDatagramBatch, MSG_DONTWAIT, nullptr);
  if (count <= 0) return;
  DatagramFlow* flows[kDatagramBatch];
  int flowCount = 0;
  DatagramFlow* flow = nullptr;
  for (int i = 0; i < count; ++i) {
    const DatagramKey key = keyOf(i, *port);
    if (flow == nullptr || !(flow->key == key)) flow = find(port, key);
    if (flow == nullptr) {
      drop(DatagramDrop::kFlows);
      continue;
    }
    next_[i] = -1;
    flow->portFd = fd;
    if (flow->first < 0) {
      // At once, so a new flow in this batch cannot evict it.
      touch(flow);
      flow->first = i;
      flows[flowCount++] = flow;
    } else {
      next_[flow->last] = i;
    }
    flow->last = i;
    flow->bytesUp += up_->messages[i].msg_len;
  }
  for (int i = 0; i < flowCount; ++i) forwardBatch(flows[i], port);
}

DatagramKey DatagramRelay::keyOf(int index, const DatagramPort& port) const {
  DatagramKey key;
  key.port = port.number;
  key.peer = up_->peers[index];
  msghdr* header = const_cast<msghdr*>(&up_->messages[index].msg_hdr);
  for (cmsghdr* item = CMSG_FIRSTHDR(header); item != nullptr; item = CMSG_NXTHDR(header, item)) {
    if (item->cmsg_level == IPPROTO_IPV6 && item->cmsg_type == IPV6_PKTINFO) {
      in6_pktinfo info;
      memcpy(&info, CMSG_DATA(item), sizeof info);
      memcpy(key.local, &info.ipi6_addr, sizeof key.local);
    } else if (item->cmsg_level == IPPROTO_IP && item->cmsg_type == IP_PKTINFO) {
      in_pktinfo info;
      memcpy(&info, CMSG_DATA(item), sizeof info);
      memcpy(key.local, kMappedPrefix, sizeof kMappedPrefix);
      memcpy(key.local + sizeof kMappedPrefix, &info.ipi_addr, 4);
    }
  }
  // Replies cannot be sent from a multicast or broadcast address.
  if (isMulticast(key.local)) memset(key.local, 0, sizeof key.local);
  return key;
}

Endpoint DatagramRelay::clientOf(const DatagramFlow& flow) {
  sockaddr_storage peer = {};
  memcpy(&peer, static_cast<const void*>(&flow.key.peer), sizeof flow.key.peer);
  return Endpoint::of(peer);
}

void DatagramRelay::forwardBatch(DatagramFlow* flow, DatagramPort* port) {
  int indices[kDatagramBatch];
  int count = 0;
  for (int i = flow->first; i >= 0; i = next_[i]) {
    indices[count++] = i;
    up_->vectors[i].iov_len = up_->messages[i].msg_len;
  }
  flow->first = flow->last = -1;
  flow->secondPort.expectServer();
  const uint32_t generation = flow->generation;
  if (flow->state == DatagramState::kIdle) selectBackend(flow, port);
  if (shouldUseIpv4(*flow)) {
    fallBackToSnat(flow);
    reconnect(flow);
  }
  // The flow ended if this host had no descriptor for it.
  if (flowAt(flow->slot, generation) == nullptr) {
    drop(DatagramDrop::kFlows, static_cast<uint64_t>(count));
    return;
  }
  int done = 0;
  bool mustReconnect = false;
  if (flow->state == DatagramState::kOpen) {
    mmsghdr out[kDatagramBatch];
    iovec parts[kDatagramBatch];
    int copied = 0;
    for (int i = 0; i < count; ++i) parts[i] = up_->vectors[indices[i]];
    if (flow->confirmAtNanos != 0)
      while (copied < count && enqueue(flow, parts[copied])) ++copied;
    done = sendUp(flow, parts, out, count, &mustReconnect);
    if (done < count) done = std::max(done, copied);
  }
  for (int i = done; i < count; ++i)
    if (!enqueue(flow, up_->vectors[indices[i]])) drop(DatagramDrop::kWaiting);
  if (mustReconnect) reconnect(flow);
}

int DatagramRelay::sendUp(DatagramFlow* flow, const iovec* datagrams, mmsghdr* out, int count,
                          bool* mustReconnect) {
  iovec parts[kDatagramBatch][2];
  const bool hasHeader = flow->headerBytes > 0;
  for (int i = 0; i < count; ++i) {
    parts[i][0] = {flow->header, flow->headerBytes};
    parts[i][1] = datagrams[i];
    out[i] = {};
    out[i].msg_hdr.msg_iov = hasHeader ? parts[i] : parts[i] + 1;
    out[i].msg_hdr.msg_iovlen = hasHeader ? 2 : 1;
  }
  for (int done = 0; done < count;) {
    const int sent =
        sendmmsg(flow->fd, out + done, static_cast<unsigned>(count - done), MSG_DONTWAIT);
    if (sent > 0) {
      done += sent;
    } else if (isRefusal(errno)) {
      *mustReconnect = onRefused(flow, errno);
      return done;
    } else if (isBufferFull(errno)) {
      drop(DatagramDrop::kFull, static_cast<uint64_t>(count - done));
      return count;
    } else if (errno != EINTR) {
      drop(DatagramDrop::kRefused);
      done += 1;
    }
  }
  return count;
}

/** @returns False if the queue is full. */
bool DatagramRelay::enqueue(DatagramFlow* flow, const iovec& datagram) {
  if (flow->queued.size() >= kQueuedMax || queuedBytes_ + datagram.iov_len > kQueuedBytesMax)
    return false;
  const uint8_t* bytes = static_cast<const uint8_t*>(datagram.iov_base);
  flow->queued.emplace_back(bytes, bytes + datagram.iov_len);
  queuedBytes_ += datagram.iov_len;
  return true;
}

/** Sends queued datagrams, before any new ones; if the backend refuses, the rest stays queued. */
void DatagramRelay::sendQueued(DatagramFlow* flow) {
  if (flow->queued.empty()) return;
  mmsghdr out[kQueuedMax];
  iovec parts[kQueuedMax];
  int count = 0;
  for (std::vector<uint8_t>& bytes : flow->queued) parts[count++] = {bytes.data(), bytes.size()};
  const bool keepsCopies = flow->confirmAtNanos != 0;
  bool mustReconnect = false;
  const int done = sendUp(flow, parts, out, count, &mustReconnect);
  for (int i = 0; !keepsCopies && i < done; ++i)
    queuedBytes_ -= flow->queued[static_cast<size_t>(i)].size();
  if (!keepsCopies) flow->queued.erase(flow->queued.begin(), flow->queued.begin() + done);
  if (mustReconnect) reconnect(flow);
}

void DatagramRelay::dropQueued(DatagramFlow* flow, DatagramDrop reason) {
  drop(reason, flow->queued.size());
  for (const std::vector<uint8_t>& bytes : flow->queued) queuedBytes_ -= bytes.size();
  flow->queued.clear();
}

// --- From backends to clients ---

void DatagramRelay::receiveReplies(DatagramFlow* flow) {
  const int fd = flow->portFd;
  // The port is moving to other addresses.
  if (fd < 0) return;
  if (replies_ > 0 && (fd != replyFd_ || replies_ == kDatagramBatch)) sendReplies();
  replyFd_ = fd;
  const int count =
      recvmmsg(flow->fd, down_->messages + replies_,
               static_cast<unsigned>(kDatagramBatch - replies_), MSG_DONTWAIT, nullptr);
  if (count <= 0) {
    if (isRefusal(errno) && onRefused(flow, errno)) reconnect(flow);
    return;
  }
  touch(flow);
  confirm(flow);
  if (!flow->hasResponse) {
    report(EventKind::kResponded, *flow);
    noteIpv6Support(*flow);
    if (!flow->secondPort.hasServer()) flow->secondPort.close();
  }
  flow->hasResponse = true;
  flow->hasFailed = false;
  for (int i = 0; i < count; ++i) addressReply(replies_++, *flow);
  for (int i = replies_ - count; i < replies_; ++i) flow->bytesDown += down_->messages[i].msg_len;
}

void DatagramRelay::noteIpv6Support(const DatagramFlow& flow) {
  const Backend* backend = proxy_->backendAt(flow.backend);
  if (backend == nullptr || !hasSeparateIpv6(*backend, clientOf(flow))) return;
  if (flow.asClient)
    backend->ipv4Only.onIpv6Accepted();
  else if (flow.wasIpv6Refused)
    backend->ipv4Only.onIpv6Refused(nowNanos_);
}

/** Addresses a reply to the client, from the address that the client sent to. */
void DatagramRelay::addressReply(int index, const DatagramFlow& flow) {
  down_->vectors[index].iov_len = down_->messages[index].msg_len;
  down_->peers[index] = flow.key.peer;
  msghdr* header = &down_->messages[index].msg_hdr;
  header->msg_name = &down_->peers[index].any;
  header->msg_namelen = flow.key.peer.length();
  const DatagramKey none;
  if (memcmp(flow.key.local, none.local, sizeof none.local) == 0) return;
  header->msg_control = down_->control[index];
  header->msg_controllen = sizeof down_->control[index];
  cmsghdr* item = CMSG_FIRSTHDR(header);
  if (flow.key.peer.any.sa_family == AF_INET6) {
    in6_pktinfo info = {};
    memcpy(&info.ipi6_addr, flow.key.local, sizeof info.ipi6_addr);
    if (isLinkLocal(flow.key.local)) info.ipi6_ifindex = flow.key.peer.v6.sin6_scope_id;
    item->cmsg_level = IPPROTO_IPV6;
    item->cmsg_type = IPV6_PKTINFO;
    item->cmsg_len = CMSG_LEN(sizeof info);
    memcpy(CMSG_DATA(item), &info, sizeof info);
    header->msg_controllen = CMSG_SPACE(sizeof info);
  } else {
    in_pktinfo info = {};
    memcpy(&info.ipi_spec_dst, flow.key.local + sizeof kMappedPrefix, sizeof info.ipi_spec_dst);
    item->cmsg_level = IPPROTO_IP;
    item->cmsg_type = IP_PKTINFO;
    item->cmsg_len = CMSG_LEN(sizeof info);
    memcpy(CMSG_DATA(item), &info, sizeof info);
    header->msg_controllen = CMSG_SPACE(sizeof info);
  }
}

void DatagramRelay::sendReplies() {
  if (replies_ == 0) return;
  for (int done = 0; done < replies_;) {
    const int sent = sendmmsg(replyFd_, down_->messages + done,
                              static_cast<unsigned>(replies_ - done), MSG_DONTWAIT);
    if (sent > 0) {
      done += sent;
    } else if (isBufferFull(errno)) {
      drop(DatagramDrop::kFull, static_cast<uint64_t>(replies_ - done));
      break;
    } else if (errno != EINTR && down_->messages[done].msg_hdr.msg_controllen > 0) {
      // The source address is invalid (directed broadcast) or was removed: the kernel selects another.
      down_->messages[done].msg_hdr.msg_controllen = 0;
    } else if (errno != EINTR) {
      drop(DatagramDrop::kRefused);
      done += 1;
    }
  }
  replies_ = 0;
  down_->arm(0, false);
}

}  // namespace shoal
