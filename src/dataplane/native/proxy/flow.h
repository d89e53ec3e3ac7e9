// State of a TCP flow.
#pragma once

#include <cstdint>

#include "sockets.h"

namespace shoal {

/** Size of one read. Also bounds the bytes kept for a receiver that does not take them. */
constexpr uint32_t COPY_BYTES = 64 * 1024;

/** One of a flow's two sockets. */
struct Side {
  int fd = -1;
  /** Set by epoll, cleared when a read finds nothing. */
  bool is_readable = false;
  /** FIN, RST or an error was received. A short read then does not mean that all bytes were read. */
  bool is_hung_up = false;
  bool is_watching_writable = false;
};

struct Direction {
  /** Bytes that were read and not written yet: in a block allocated for them, or in the pipe. */
  uint8_t* pending = nullptr;
  uint32_t pending_offset = 0;
  uint32_t pending_bytes = 0;
  uint32_t pipe_bytes = 0;
  int pipe[2] = {-1, -1};
  uint64_t bytes = 0;
  /** Consecutive reads that filled the buffer. */
  uint8_t full_reads = 0;
  uint8_t small_splices = 0;
  bool is_splicing = false;
  /** The sender's FIN was read. */
  bool is_source_closed = false;
  /** FIN was sent to the receiver. */
  bool is_target_closed = false;

  bool is_blocked() const { return pending_bytes > 0 || pipe_bytes > 0; }
};

enum class FlowState : uint8_t { FREE, NEEDS_BACKEND, CONNECTING, RELAYING };

constexpr int CLIENT = 0;
constexpr int BACKEND = 1;
constexpr int UP = 0;
constexpr int DOWN = 1;

/** A client's connection and the one to its backend. Direction `i` reads from side `i`. */
struct Flow {
  FlowState state = FlowState::FREE;
  /** The backend has sent a byte. */
  bool has_response = false;
  bool is_aborting = false;
  /** `NO_RESPONSE` was reported. */
  bool has_timed_out = false;
  /** A backend failed before. */
  bool has_failed = false;
  /** Source address of the current connection attempt. */
  SourceKind source = SourceKind::NODE;
  /** Further backends are connected from this node's address only. */
  bool is_snat_only = false;
  /** Nothing listens at the backend's IPv6 address. */
  bool was_ipv6_refused = false;
  /** Incremented when the slot is reused, to recognize events and commands of an earlier flow. */
  uint32_t generation = 0;
  int32_t slot = 0;
  int32_t listener = 0;
  /** 0: none. */
  int32_t backend = 0;
  Side sides[2];
  Direction directions[2];
  Endpoint client;
  int64_t started_nanos = 0;
  int64_t connect_by_nanos = 0;
  int64_t request_nanos = 0;
  /** Links in ProxyThread's `connecting_`, then in `awaiting_response_`. */
  int32_t before = -1;
  int32_t after = -1;
};

}  // namespace shoal
