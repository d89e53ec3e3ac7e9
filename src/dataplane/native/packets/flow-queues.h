// Per-flow queues for TCP frames that arrive faster than the driver can send them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace shoal {

/**
 * A TAP device is one FIFO queue without backpressure. When encryption is the bottleneck, a bulk transfer puts its whole
 * congestion window there, and every other packet of that endpoint waits behind it. Reading is much cheaper than
 * encrypting, so the driver empties the TAP and keeps the backlog here. A frame whose flow has no backlog is sent
 * immediately, and flows with a backlog take turns. This is the flow queueing of RFC 8290 §1.3 without CoDel
 * (https://www.rfc-editor.org/rfc/rfc8290).
 *
 * The class manages only slot numbers. The driver reads each frame directly into its slot, so nothing is copied.
 *
 * Invariants: the frames of a flow keep their order, and none is dropped. When the slots run out, the driver stops
 * reading, and the rest of the backlog stays in the TAP.
 */
class FlowQueues {
 public:
  struct Frame {
    int slot;
    int port;
    uint32_t length;
  };

  explicit FlowQueues(int slots);

  /** Hashes the addresses and ports of a TCP frame. @returns 0 for other frames, which are never queued. */
  static uint64_t hash_tcp_flow(const uint8_t* frame, uint32_t length);

  bool is_empty() const { return flows_.empty(); }
  bool has_port(int port) const;
  bool has_flow(int port, uint64_t hash) const { return find(port, hash) < flows_.size(); }

  /** The slot to read the next frame into, or -1 if all are in use. */
  int free_slot() const { return free_.empty() ? -1 : free_.back(); }
  /** Appends the frame in `free_slot` to the queue of its flow. */
  void push(int port, uint64_t hash, uint32_t length);
  /** Reserves `free_slot` until `recycle`, for a frame that is sent without being queued. */
  void bypass();
  /** Takes the oldest frame of the next flow in round-robin order. Its slot stays reserved until `recycle`. */
  Frame pop();
  /** Frees the slots of the previous batch. */
  void recycle();
  /** Discards the frames of a closed port, whose index may be given to another endpoint. */
  void remove_port(int port);

 private:
  /** A linked list of slots, which is never empty. */
  struct Flow {
    uint64_t hash;
    int port, first, last;
  };
  struct Slot {
    int next;
    uint32_t length;
  };

  size_t find(int port, uint64_t hash) const;

  std::vector<Slot> slots_;
  /** A stack, so that the next frame is read into memory that is still cached. */
  std::vector<int> free_;
  std::vector<int> in_batch_;
  /** In the order in which they are served. Searched linearly: few flows have a backlog, and never more than there are slots. */
  std::vector<Flow> flows_;
};

}  // namespace shoal
