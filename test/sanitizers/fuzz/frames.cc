// Fuzzes frame parsing, segmentation and coalescing. Coalescing must neither lose nor add payload.
#include "../../../src/dataplane/native/packets/coalesce.h"
#include "harness.h"

namespace shoal::fuzz {
namespace {

/** Bits of `Packet::mode`. Port 1 rejects UDP super-frames, like a TAP before Linux 6.2. */
constexpr uint8_t PORT = 1, KEEP_OFFLOADS = 2;

size_t count_payload(const Buffer& frame) {
  FrameView view;
  return view_frame(frame.data(), frame.size(), &view) ? view.end - view.payload : frame.size();
}

struct CountingSink final : FrameSink {
  size_t payload_bytes = 0;

  bool accepts_udp_gso(int) const override { return true; }

  bool write(int port, const VnetHeader& header, iovec* pieces, int count) override {
    if (count > 1 && port == 1 && header.gso_type == GSO_UDP) return false;
    Buffer frame;
    for (int i = 0; i < count; ++i) {
      const auto* bytes = static_cast<const uint8_t*>(pieces[i].iov_base);
      frame.insert(frame.end(), bytes, bytes + pieces[i].iov_len);
    }
    payload_bytes += count_payload(frame);
    if (count == 1) return true;
    FrameView view;
    CHECK(view_frame(frame.data(), frame.size(), &view) && view.end == frame.size());
    CHECK(has_partial_checksum(frame.data(), view));
    reach("coalesced TCPv4", header.gso_type == GSO_TCP4);
    reach("coalesced TCPv6", header.gso_type == GSO_TCP6);
    reach("coalesced UDP", header.gso_type == GSO_UDP);
    return true;
  }
};

}  // namespace

void fuzz_frames(const Packets& packets) {
  CountingSink sink;
  Coalescer coalescer(&sink);
  // The coalescer references the frames until it is flushed.
  std::vector<std::vector<Buffer>> delivered;
  size_t payload_bytes = 0;
  for (const Packet& packet : packets) {
    const bool keeps_offloads = packet.mode & KEEP_OFFLOADS;
    delivered.push_back(keeps_offloads ? std::vector<Buffer>{packet.frame}
                                       : apply_offloads(packet));
    reach("segmented", delivered.back().size() > 1);
    for (const Buffer& frame : delivered.back()) {
      FrameView view;
      const bool is_valid = view_frame(frame.data(), frame.size(), &view);
      reach("malformed", !is_valid);
      payload_bytes += count_payload(frame);
      coalescer.deliver(packet.mode & PORT, frame.data(), frame.size(),
                        is_valid && has_partial_checksum(frame.data(), view),
                        keeps_offloads ? packet.vnet.gso_type : GSO_NONE, packet.vnet.gso_size);
    }
  }
  coalescer.flush();
  CHECK(sink.payload_bytes == payload_bytes);
}

}  // namespace shoal::fuzz
