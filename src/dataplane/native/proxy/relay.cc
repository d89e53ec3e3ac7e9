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
constexpr int STEPS_PER_EVENT = 16;
constexpr uint32_t SPLICE_BYTES = 1 << 20;
/** A pipe buffer references one piece of memory, possibly a single segment; this is room for 256. */
constexpr int PIPE_BYTES = 1 << 20;
/** Below this size a splice costs more than a copy; after so many in a row the direction copies again. */
constexpr uint32_t SMALL_SPLICE_BYTES = 16 * 1024;
constexpr uint8_t SMALL_SPLICES_MAX = 8;
/** Empty pipes kept for reuse. */
constexpr size_t PIPES_KEPT = 32;

}  // namespace

void ProxyThread::on_relaying(Flow* flow, int side, uint32_t events) {
  if (events & (EPOLLIN | EPOLLRDHUP | EPOLLERR | EPOLLHUP)) flow->sides[side].is_readable = true;
  if (events & (EPOLLRDHUP | EPOLLERR | EPOLLHUP)) flow->sides[side].is_hung_up = true;
  // First pending bytes of the other direction (the side may be writable again), then what this side sent.
  const int other = 1 - side;
  if (flow->directions[other].is_blocked() && !relay(flow, other)) return;
  if (!relay(flow, side)) return;
  if (flow->sides[other].is_readable && !flow->directions[other].is_blocked()) relay(flow, other);
}

bool ProxyThread::relay(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  for (int steps = 0; !direction.is_target_closed; ++steps) {
    if (steps == STEPS_PER_EVENT) {
      unfinished_.emplace_back(flow->slot, flow->generation);
      return true;
    }
    Step step = Step::MOVED;
    if (direction.is_blocked()) {
      step = flush(flow, which);
    } else if (direction.is_source_closed) {
      release_pipe(&direction);
      if (finish_if_done(flow)) return false;
      send_fin(flow->sides[1 - which].fd, proxy_->config().closing_timeout_millis);
      direction.is_target_closed = true;
    } else if (!flow->sides[which].is_readable) {
      step = Step::NOTHING;
    } else {
      step = direction.is_splicing ? splice(flow, which) : copy(flow, which);
    }
    if (step == Step::OVER) return false;
    if (step == Step::BLOCKED) return true;
    if (step == Step::NOTHING) {
      // An idle flow holds neither memory nor descriptors besides its two sockets.
      release_pipe(&direction);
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
  if (direction.pending_bytes > 0)
    sent = send(to, direction.pending + direction.pending_offset, direction.pending_bytes,
                MSG_NOSIGNAL);
  else
    sent = ::splice(direction.pipe[0], nullptr, to, nullptr, direction.pipe_bytes,
                    SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
  if (sent < 0) {
    if (errno == EINTR) return Step::MOVED;
    if (errno != EAGAIN) return on_write_failed(flow, which);
    watch_writable(flow, 1 - which);
    return Step::BLOCKED;
  }
  if (direction.pending_bytes == 0) {
    direction.pipe_bytes -= static_cast<uint32_t>(sent);
    return Step::MOVED;
  }
  direction.pending_offset += static_cast<uint32_t>(sent);
  direction.pending_bytes -= static_cast<uint32_t>(sent);
  if (direction.pending_bytes == 0) {
    free(direction.pending);
    direction.pending = nullptr;
  }
  return Step::MOVED;
}

ProxyThread::Step ProxyThread::copy(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  Side& from = flow->sides[which];
  const ssize_t got = recv(from.fd, buffer_.get(), COPY_BYTES, 0);
  if (got < 0) return on_read_failed(flow, which, errno);
  on_read(flow, which, static_cast<uint64_t>(got));
  if (got == 0) return Step::MOVED;
  const uint32_t count = static_cast<uint32_t>(got);
  if (count < COPY_BYTES) {
    direction.full_reads = 0;
    if (!from.is_hung_up) from.is_readable = false;
  } else {
    const uint32_t splice_after = proxy_->config().splice_after_bytes;
    if (direction.full_reads < 255) ++direction.full_reads;
    direction.is_splicing = splice_after > 0 && direction.full_reads * COPY_BYTES >= splice_after;
  }
  // The sender has closed and this may be its last data: MSG_MORE lets the FIN travel in the same segment.
  const int more = from.is_hung_up ? MSG_MORE : 0;
  const ssize_t sent = send(flow->sides[1 - which].fd, buffer_.get(), count, MSG_NOSIGNAL | more);
  if (sent == got) return Step::MOVED;
  if (sent < 0 && errno != EAGAIN && errno != EINTR) return on_write_failed(flow, which);
  const uint32_t taken = sent < 0 ? 0 : static_cast<uint32_t>(sent);
  keep_pending(&direction, buffer_.get() + taken, count - taken);
  watch_writable(flow, 1 - which);
  return Step::MOVED;
}

/** Moves bytes from socket to pipe; `flush` moves them on. The kernel passes references to its pages. */
ProxyThread::Step ProxyThread::splice(Flow* flow, int which) {
  Direction& direction = flow->directions[which];
  Side& from = flow->sides[which];
  if (direction.pipe[0] < 0 && !acquire_pipe(&direction)) {
    direction.is_splicing = false;
    direction.full_reads = 0;
    return Step::MOVED;
  }
  const ssize_t got = ::splice(from.fd, nullptr, direction.pipe[1], nullptr, SPLICE_BYTES,
                               SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
  if (got < 0) return on_read_failed(flow, which, errno);
  on_read(flow, which, static_cast<uint64_t>(got));
  if (got == 0) return Step::MOVED;
  direction.pipe_bytes = static_cast<uint32_t>(got);
  if (got >= SMALL_SPLICE_BYTES) {
    direction.small_splices = 0;
  } else if (++direction.small_splices >= SMALL_SPLICES_MAX) {
    direction.is_splicing = false;
    direction.full_reads = 0;
    direction.small_splices = 0;
  }
  return Step::MOVED;
}

/** Counts bytes that were read; 0: the sender's FIN. */
void ProxyThread::on_read(Flow* flow, int which, uint64_t count) {
  Direction& direction = flow->directions[which];
  direction.bytes += count;
  if (count == 0) direction.is_source_closed = true;
  else if (which == DOWN) on_response(flow);
  else on_request(flow);
}

ProxyThread::Step ProxyThread::on_read_failed(Flow* flow, int which, int error) {
  if (error == EINTR) return Step::MOVED;
  if (error == EAGAIN) {
    flow->sides[which].is_readable = false;
    return Step::NOTHING;
  }
  reset(flow, which == UP ? FlowEnd::CLIENT_RESET : FlowEnd::BACKEND_RESET);
  return Step::OVER;
}

/**
 * The receiver closed or reset its connection. What it sent before is relayed first: a server may reject a request
 * without reading it completely, and the client should see the response.
 */
ProxyThread::Step ProxyThread::on_write_failed(Flow* flow, int which) {
  const int receiver = 1 - which;
  if (!flow->is_aborting) {
    flow->is_aborting = true;
    flow->sides[receiver].is_readable = true;
    if (!relay(flow, receiver)) return Step::OVER;
  }
  reset(flow, receiver == CLIENT ? FlowEnd::CLIENT_RESET : FlowEnd::BACKEND_RESET);
  return Step::OVER;
}

void ProxyThread::keep_pending(Direction* direction, const uint8_t* bytes, uint32_t count) {
  direction->pending = static_cast<uint8_t*>(malloc(count));
  memcpy(direction->pending, bytes, count);
  direction->pending_offset = 0;
  direction->pending_bytes = count;
}

bool ProxyThread::acquire_pipe(Direction* direction) {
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
  fcntl(direction->pipe[1], F_SETPIPE_SZ, PIPE_BYTES);
  return true;
}

void ProxyThread::release_pipe(Direction* direction) {
  if (direction->pipe[0] < 0) return;
  if (direction->pipe_bytes == 0 && pipes_.size() < PIPES_KEPT) {
    pipes_.emplace_back(direction->pipe[0], direction->pipe[1]);
  } else {
    close(direction->pipe[0]);
    close(direction->pipe[1]);
  }
  direction->pipe[0] = direction->pipe[1] = -1;
  direction->pipe_bytes = 0;
}

/** Has epoll report when the side is writable; most flows never need it. */
void ProxyThread::watch_writable(Flow* flow, int side) {
  if (flow->sides[side].is_watching_writable) return;
  flow->sides[side].is_watching_writable = true;
  watch(epoll_, flow->sides[side].fd, tag_of(*flow, side),
        EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, EPOLL_CTL_MOD);
}

void ProxyThread::on_request(Flow* flow) {
  if (flow->has_response || flow->has_timed_out || awaiting_response_.has(*flow)) return;
  flow->request_nanos = now_nanos_;
  awaiting_response_.append(flow, pool_);
}

void ProxyThread::on_response(Flow* flow) {
  if (flow->has_response) return;
  flow->has_response = true;
  const bool was_asked = awaiting_response_.has(*flow);
  awaiting_response_.remove(flow, pool_);
  const bool has_data = flow->directions[DOWN].bytes > 0;
  if (flow->has_timed_out && !has_data) return;
  Event* event = report(EventKind::RESPONDED, *flow);
  event->detail = flow->has_timed_out ? 1 : has_data ? 0 : 2;
  if (was_asked) event->numbers[0] = static_cast<double>(now_nanos_ - flow->request_nanos) / 1e6;
}

void ProxyThread::expire_responses() {
  while (awaiting_response_.first() >= 0) {
    Flow* flow = at(awaiting_response_.first());
    if (now_nanos_ - flow->request_nanos < proxy_->config().response_timeout_nanos) return;
    awaiting_response_.remove(flow, pool_);
    flow->has_timed_out = true;
    report(EventKind::NO_RESPONSE, *flow);
  }
}

}  // namespace shoal
