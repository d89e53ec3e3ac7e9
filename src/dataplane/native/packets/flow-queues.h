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

  /** Returns the index of the buffer (slot) to read the next frame into, or -1 if all buffers are in use. */
  int free_slot() const { return free_.empty() ? -1 : free_.back(); }
  /** Appends the frame that the caller has just read into the buffer `free_slot()` to its TCP flow's queue. */
  void push(int port, uint64_t hash, uint32_t length);
  /**
   * Call instead of `push` if the frame just read into the buffer `free_slot()` is sent without being queued. Keeps
   * that buffer from being reused until `recycle` is called.
   */
  void bypass();
  /**
   * Dequeues the oldest frame of the next flow in round-robin order. Its buffer is not reused until `recycle` is
   * called.
   */
  Frame pop();
  /** Frees the buffers of all frames passed on by `pop` or `bypass`. Call it once those frames have been sent. */
  void recycle();
  /**
   * Discards the queued frames of a closed TAP device, so that they are not attributed to a new one that reuses its
   * index.
   */
  void remove_port(int port);

 private:
  /**
   * One TCP flow's queue of frames, as a linked list of buffer indexes. The flow is deleted when its queue becomes
   * empty.
   */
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
  /**
   * Indexes of unused frame buffers. Used as a stack, so that the next frame is read into memory that is still in the
   * CPU cache.
   */
  std::vector<int> free_;
  std::vector<int> in_batch_;
  /**
   * The flows that have queued frames, in round-robin order. A linear search is enough, because there are usually few,
   * and never more than there are frame buffers.
   */
  std::vector<Flow> flows_;
};

}  // namespace shoal
