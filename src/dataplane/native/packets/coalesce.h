// Joins inner frames of one batch to super-frames, like the kernel's GRO.
#pragma once

#include <sys/uio.h>

#include <cstdint>

#include "frame.h"

namespace shoal {

class FrameSink {
 public:
  /**
   * Writes a virtio-net header and a frame in pieces.
   *
   * @returns False if the port does not accept this kind of super-frame.
   */
  virtual bool write(int port, const VnetHeader& header, iovec* pieces, int count) = 0;
  virtual bool accepts_udp_gso(int port) const = 0;

 protected:
  ~FrameSink() = default;
};

/** Consecutive frames of one flow that segmentation could have made of one frame. */
struct SuperFrame {
  static constexpr uint32_t TCP_SEGMENTS_MAX = 128;
  /** UDP_MAX_SEGMENTS of older kernels. */
  static constexpr uint32_t UDP_SEGMENTS_MAX = 64;
  static constexpr uint32_t IP_BYTES_MAX = 65535;

  /** The transport checksums cover only the pseudo-header; joined frames must agree. */
  bool partial;
  /** The checksum of the first frame was checked, or is partial. */
  bool verified;
  FrameView view;
  const uint8_t* first;
  uint32_t gso_size;
  uint32_t payload_bytes;
  uint32_t segments;
  uint32_t sequence;
  uint16_t id;
  bool push;

  void begin(const uint8_t* frame, const FrameView& frame_view, bool is_partial);
  /** Counts a frame of the same flow as the next segment, if it is one. */
  bool extend(const uint8_t* frame, const FrameView& next, bool is_partial);
  /** Turns a copy of the first frame's headers into those of the whole. @returns Its virtio-net header. */
  VnetHeader finish(uint8_t* headers) const;
};

/**
 * Joins TCP segments that follow each other in memory, by moving each payload to the end of the first frame. The packet
 * core then decides once for all of them, and the kernel copies one piece.
 */
class InPlaceJoiner {
 public:
  /** @param limit The frame may grow up to here. @returns False if nothing can be joined to the frame. */
  bool begin(uint8_t* frame, uint32_t length, const uint8_t* limit);
  /** Requires a successful `begin`. Overwrites what follows the joined frames. */
  bool append(const uint8_t* frame, uint32_t length);
  uint32_t segments() const { return whole_.segments; }
  uint32_t length() const { return whole_.view.payload + whole_.payload_bytes; }
  /** Rewrites the headers of several segments. */
  VnetHeader finish() { return whole_.finish(frame_); }

 private:
  SuperFrame whole_;
  uint8_t* frame_;
  const uint8_t* limit_;
};

/**
 * Collects consecutive frames of up to 16 flows. The order within a flow is preserved: a frame that cannot be joined
 * flushes its flow first. Frames are referenced, not copied, and must stay valid until `flush`.
 */
class Coalescer {
 public:
  explicit Coalescer(FrameSink* sink) : sink_(sink) {}

  /**
   * @param partial The transport checksum covers only the pseudo-header.
   * @param gso_type Not `GSO_NONE` if the frame is a super-frame already.
   */
  void deliver(int port, const uint8_t* frame, uint32_t length, bool partial, uint8_t gso_type,
               uint16_t gso_size);
  /** Writes all collected frames. */
  void flush();

 private:
  static constexpr int FLOWS_MAX = 16;

  struct Flow : SuperFrame {
    bool open = false;
    int port;
    uint32_t hash;
    /** Piece 0 is reserved for the headers. */
    iovec pieces[TCP_SEGMENTS_MAX + 2];
  };

  Flow* find(int port, uint32_t hash, const uint8_t* frame, const FrameView& view);
  void open(int port, uint32_t hash, const uint8_t* frame, const FrameView& view, bool partial);
  bool join(Flow* flow, const uint8_t* frame, const FrameView& view, bool partial);
  void close(Flow* flow);
  void write_singly(const Flow& flow);
  void write_frame(int port, const uint8_t* frame, uint32_t length, const VnetHeader& header);

  FrameSink* sink_;
  int open_count_ = 0;
  int victim_ = 0;
  Flow flows_[FLOWS_MAX];
};

}  // namespace shoal
