// Relays bytes between the two sockets of a TCP flow: by copying, and by splice(2) in bulk transfers.
#include <fcntl.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "proxy.h"

namespace shoal {
namespace {

/** Reads and writes of one direction before other flows are served. */
constexpr int kStepsPerEvent = 16;
constexpr uint32_t kSpliceBytes = 1 << 20;
/** A pipe buffer references one piece of memory, possibly a single segment; this is room for 256. */
constexpr int kPipeBytes = 1 << 20;
/** Below this size a splice costs more than a copy; after so many in a row the direction copies again. */
constexpr uint32_t kSmallSpliceBytes = 16 * 1024;
constexpr uint8_t kSmallSplicesMax = 8;
/** Empty pipes kept for reuse. */
constexpr size_t kPipesKept = 32;

}  // namespace

void ProxyThread::onRelaying(Flow* flow, int side, uint32_t events) {
  if (events & (EPOLLIN | EPOLLRDHUP | EPOLLERR | EPOLLHUP)) flow->sides[side].isReadable = true;
  if (events & (EPOLLRDHUP | EPOLLERR | EPOLLHUP)) flow->sides[side].isHungUp = true;
  // First pending bytes of the other direction (the side may be writable again), then what this side sent.
  const int other = 1 - side;
  if (flow->directions[other].isBlocked() && !relay(flow, other)) return;
  if (!relay(flow, side)) return;
  if (flow->sides[other].isReadable && !flow->directions[other].isBlocked()) relay(flow, other);
}

bool ProxyThread::relay(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  for (int steps = 0; !direction.isTargetClosed; ++steps) {
    if (steps == kStepsPerEvent) {
      unfinished_.emplace_back(flow->slot, flow->generation);
      return true;
    }
    Step step = Step::kMoved;
    if (direction.isBlocked()) {
      step = flush(flow, which);
    } else if (direction.isSourceClosed) {
      releasePipe(&direction);
      if (finishIfDone(flow)) return false;
      sendFin(flow->sides[1 - which].fd, proxy_->config().closingTimeoutMillis);
      direction.isTargetClosed = true;
    } else if (!flow->sides[which].isReadable) {
      step = Step::kNothing;
    } else {
      step = direction.isSplicing ? splice(flow, which) : copy(flow, which);
    }
    if (step == Step::kOver) return false;
    if (step == Step::kBlocked) return true;
    if (step == Step::kNothing) {
      // An idle flow holds neither memory nor descriptors besides its two sockets.
      releasePipe(&direction);
      return true;
    }
  }
  return true;
}

/** Writes pending bytes. */
ProxyThread::Step ProxyThread::flush(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  const int to = flow->sides[1 - which].fd;
  ssize_t sent;
  if (direction.pendingBytes > 0)
    sent =
        send(to, direction.pending + direction.pendingOffset, direction.pendingBytes, MSG_NOSIGNAL);
  else
    sent = ::splice(direction.pipe[0], nullptr, to, nullptr, direction.pipeBytes,
                    SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
  if (sent < 0) {
    if (errno == EINTR) return Step::kMoved;
    if (errno != EAGAIN) return onWriteFailed(flow, which);
    watchWritable(flow, 1 - which);
    return Step::kBlocked;
  }
  if (direction.pendingBytes == 0) {
    direction.pipeBytes -= static_cast<uint32_t>(sent);
    return Step::kMoved;
  }
  direction.pendingOffset += static_cast<uint32_t>(sent);
  direction.pendingBytes -= static_cast<uint32_t>(sent);
  if (direction.pendingBytes == 0) {
    free(direction.pending);
    direction.pending = nullptr;
  }
  return Step::kMoved;
}

ProxyThread::Step ProxyThread::copy(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  Side& from = flow->sides[which];
  const ssize_t got = recv(from.fd, buffer_.get(), kCopyBytes, 0);
  if (got < 0) return onReadFailed(flow, which, errno);
  onRead(flow, which, static_cast<uint64_t>(got));
  if (got == 0) return Step::kMoved;
  const uint32_t count = static_cast<uint32_t>(got);
  if (count < kCopyBytes) {
    direction.fullReads = 0;
    if (!from.isHungUp) from.isReadable = false;
  } else {
    const uint32_t spliceAfter = proxy_->config().spliceAfterBytes;
    if (direction.fullReads < 255) ++direction.fullReads;
    direction.isSplicing = spliceAfter > 0 && direction.fullReads * kCopyBytes >= spliceAfter;
  }
  // The sender has closed and this may be its last data: MSG_MORE lets the FIN travel in the same segment.
  const int more = from.isHungUp ? MSG_MORE : 0;
  const ssize_t sent = send(flow->sides[1 - which].fd, buffer_.get(), count, MSG_NOSIGNAL | more);
  if (sent == got) return Step::kMoved;
  if (sent < 0 && errno != EAGAIN && errno != EINTR) return onWriteFailed(flow, which);
  const uint32_t taken = sent < 0 ? 0 : static_cast<uint32_t>(sent);
  keepPending(&direction, buffer_.get() + taken, count - taken);
  watchWritable(flow, 1 - which);
  return Step::kMoved;
}

/** Moves bytes from socket to pipe; `flush` moves them on. The kernel passes references to its pages. */
ProxyThread::Step ProxyThread::splice(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  Side& from = flow->sides[which];
  if (direction.pipe[0] < 0 && !acquirePipe(&direction)) {
    direction.isSplicing = false;
    direction.fullReads = 0;
    return Step::kMoved;
  }
  const ssize_t got = ::splice(from.fd, nullptr, direction.pipe[1], nullptr, kSpliceBytes,
                               SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
  if (got < 0) return onReadFailed(flow, which, errno);
  onRead(flow, which, static_cast<uint64_t>(got));
  if (got == 0) return Step::kMoved;
  direction.pipeBytes = static_cast<uint32_t>(got);
  if (got >= kSmallSpliceBytes) {
    direction.smallSplices = 0;
  } else if (++direction.smallSplices >= kSmallSplicesMax) {
    direction.isSplicing = false;
    direction.fullReads = 0;
    direction.smallSplices = 0;
  }
  return Step::kMoved;
}

/** Counts bytes that were read; 0: the sender's FIN. */
void ProxyThread::onRead(Flow* flow, int which, uint64_t count) {
  Direction& direction = flow->directions[which];
  direction.bytes += count;
  if (count == 0)
    direction.isSourceClosed = true;
  else if (which == kDown)
    onResponse(flow);
  else
    onRequest(flow);
}

ProxyThread::Step ProxyThread::onReadFailed(Flow* flow, int which, int error) {
  if (error == EINTR) return Step::kMoved;
  if (error == EAGAIN) {
    flow->sides[which].isReadable = false;
    return Step::kNothing;
  }
  reset(flow, which == kUp ? FlowEnd::kClientReset : FlowEnd::kBackendReset);
  return Step::kOver;
}

/**
 * The receiver closed or reset its connection. What it sent before is relayed first: a server may reject a request
 * without reading it completely, and the client should see the response.
 */
ProxyThread::Step ProxyThread::onWriteFailed(Flow* flow, int which) {
  const int receiver = 1 - which;
  if (!flow->isAborting) {
    flow->isAborting = true;
    flow->sides[receiver].isReadable = true;
    if (!relay(flow, receiver)) return Step::kOver;
  }
  reset(flow, receiver == kClient ? FlowEnd::kClientReset : FlowEnd::kBackendReset);
  return Step::kOver;
}

void ProxyThread::keepPending(Direction* direction, const uint8_t* bytes, uint32_t count) {
  direction->pending = static_cast<uint8_t*>(malloc(count));
  memcpy(direction->pending, bytes, count);
  direction->pendingOffset = 0;
  direction->pendingBytes = count;
}

bool ProxyThread::acquirePipe(Direction* direction) {
  if (!pipes_.empty()) {
    direction->pipe[0] = pipes_.back().first;
    direction->pipe[1] = pipes_.back().second;
    pipes_.pop_back();
    return true;
  }
  if (pipe2(direction->pipe, O_NONBLOCK | O_CLOEXEC) != 0) {
    direction->pipe[0] = direction->pipe[1] = -1;
    return false;
  }
  fcntl(direction->pipe[1], F_SETPIPE_SZ, kPipeBytes);
  return true;
}

void ProxyThread::releasePipe(Direction* direction) {
  if (direction->pipe[0] < 0) return;
  if (direction->pipeBytes == 0 && pipes_.size() < kPipesKept) {
    pipes_.emplace_back(direction->pipe[0], direction->pipe[1]);
  } else {
    close(direction->pipe[0]);
    close(direction->pipe[1]);
  }
  direction->pipe[0] = direction->pipe[1] = -1;
  direction->pipeBytes = 0;
}

/** Has epoll report when the side is writable; most flows never need it. */
void ProxyThread::watchWritable(Flow* flow, int side) {
  if (flow->sides[side].isWatchingWritable) return;
  flow->sides[side].isWatchingWritable = true;
  watch(flow->sides[side].fd, tagOf(*flow, side), EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
        EPOLL_CTL_MOD);
}

void ProxyThread::onRequest(Flow* flow) {
  if (flow->hasResponse || flow->hasTimedOut || awaitingResponse_.has(*flow)) return;
  flow->requestNanos = nowNanos_;
  awaitingResponse_.append(flow, slots());
}

void ProxyThread::onResponse(Flow* flow) {
  if (flow->hasResponse) return;
  flow->hasResponse = true;
  const bool wasAsked = awaitingResponse_.has(*flow);
  awaitingResponse_.remove(flow, slots());
  // Already reported as not responding.
  if (flow->hasTimedOut) return;
  Event* event = report(EventKind::kResponded, *flow);
  if (wasAsked) event->numbers[0] = static_cast<double>(nowNanos_ - flow->requestNanos) / 1e6;
}

void ProxyThread::expireResponses() {
  while (awaitingResponse_.first() >= 0) {
    Flow* flow = at(awaitingResponse_.first());
    if (nowNanos_ - flow->requestNanos < proxy_->config().responseTimeoutNanos) return;
    awaitingResponse_.remove(flow, slots());
    flow->hasTimedOut = true;
    report(EventKind::kNoResponse, *flow);
  }
}

}  // namespace shoal
