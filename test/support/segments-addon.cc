// N-API functions that run the packet driver's segmentation without a driver, typed in segments-addon.ts.
#include <node_api.h>

#include <cstring>
#include <memory>
#include <vector>

#include "../../src/dataplane/native/napi-util.h"
#include "../../src/dataplane/native/packets/checksum.h"
#include "../../src/dataplane/native/packets/coalesce.h"
#include "../../src/dataplane/native/packets/segment.h"

namespace shoal {
namespace {

constexpr size_t FRAMES_MAX = 4096;

napi_value copy_out(napi_env env, const std::vector<uint8_t>& bytes) {
  napi_value buffer;
  napi_create_buffer_copy(env, bytes.size(), bytes.data(), nullptr, &buffer);
  return buffer;
}

napi_value array_from(napi_env env, const std::vector<std::vector<uint8_t>>& items) {
  napi_value array;
  napi_create_array_with_length(env, items.size(), &array);
  for (size_t i = 0; i < items.size(); ++i)
    napi_set_element(env, array, static_cast<uint32_t>(i), copy_out(env, items[i]));
  return array;
}

/** segment(vnetHeaderAndFrame, vni): the datagrams. */
EXPORTED("segment", segment) {
  const auto [data, length] = Bytes(env, args.values[0]);
  std::vector<std::vector<uint8_t>> datagrams;
  if (length < VNET_BYTES) return array_from(env, datagrams);
  VnetHeader vnet;
  memcpy(&vnet, data, sizeof vnet);
  std::vector<uint8_t> frame(data + VNET_BYTES, data + length);
  const Offload offload{vnet.flags, vnet.gso_type, vnet.gso_size, vnet.checksum_start,
                        vnet.checksum_offset};
  const uint32_t vni = static_cast<uint32_t>(integer(env, args.values[1]));
  if (vnet.gso_type == GSO_NONE) {
    if (vnet.flags & NEEDS_CHECKSUM)
      complete_checksum(frame.data(), static_cast<uint32_t>(frame.size()), offload);
    std::vector<uint8_t> datagram(VXLAN_BYTES);
    write_vxlan(datagram.data(), vni);
    datagram.insert(datagram.end(), frame.begin(), frame.end());
    datagrams.push_back(std::move(datagram));
    return array_from(env, datagrams);
  }
  Segmenter segmenter;
  if (!segmenter.begin(frame.data(), static_cast<uint32_t>(frame.size()), offload, vni))
    return array_from(env, datagrams);
  uint8_t block[HEADER_BLOCK_BYTES];
  const uint8_t* payload;
  uint32_t payload_length;
  while (const uint32_t headers = segmenter.next(block, &payload, &payload_length)) {
    std::vector<uint8_t> datagram(block, block + headers);
    datagram.insert(datagram.end(), payload, payload + payload_length);
    datagrams.push_back(std::move(datagram));
  }
  return array_from(env, datagrams);
}

struct Collector final : FrameSink {
  std::vector<std::vector<uint8_t>> frames;
  bool takes_udp_gso = true;

  bool write(int, const VnetHeader& header, iovec* pieces, int count) override {
    if (header.gso_type == GSO_UDP && !takes_udp_gso) return false;
    const uint8_t* start = reinterpret_cast<const uint8_t*>(&header);
    std::vector<uint8_t> frame(start, start + sizeof header);
    for (int i = 0; i < count; ++i) {
      const uint8_t* bytes = static_cast<const uint8_t*>(pieces[i].iov_base);
      frame.insert(frame.end(), bytes, bytes + pieces[i].iov_len);
    }
    frames.push_back(std::move(frame));
    return true;
  }
  bool accepts_udp_gso(int) const override { return takes_udp_gso; }
};

/** coalesce(datagrams, acceptsUdpGso): frames written to a port, with virtio-net headers. */
EXPORTED("coalesce", coalesce) {
  uint32_t count = 0;
  napi_get_array_length(env, args.values[0], &count);
  if (count > FRAMES_MAX) return fail(env, "EINVAL", "too many datagrams");
  Collector collector;
  if (args.count > 1) napi_get_value_bool(env, args.values[1], &collector.takes_udp_gso);
  auto coalescer = std::make_unique<Coalescer>(&collector);
  std::vector<std::vector<uint8_t>> datagrams(count);
  for (uint32_t i = 0; i < count; ++i) {
    napi_value item;
    napi_get_element(env, args.values[0], i, &item);
    const auto [bytes, length] = Bytes(env, item);
    if (length <= VXLAN_BYTES) continue;
    datagrams[i].assign(bytes + VXLAN_BYTES, bytes + length);
    const std::vector<uint8_t>& frame = datagrams[i];
    const uint32_t frame_length = static_cast<uint32_t>(frame.size());
    FrameView view;
    const bool partial =
        view_frame(frame.data(), frame_length, &view) && has_partial_checksum(frame.data(), view);
    coalescer->deliver(0, frame.data(), frame_length, partial, GSO_NONE, 0);
  }
  coalescer->flush();
  return array_from(env, collector.frames);
}

/** checksum(bytes): the sum folded to 16 bits, in memory order. */
EXPORTED("checksum", checksum) {
  const auto [data, length] = Bytes(env, args.values[0]);
  return integer_value(env, fold(sum_bytes(data, length)));
}

}  // namespace
}  // namespace shoal

NAPI_MODULE_INIT() { return shoal::export_functions(env, exports); }
