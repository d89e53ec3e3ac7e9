// N-API functions of the packet driver, typed in io/native-binding.ts.
#include <node_api.h>

#include <cerrno>
#include <cstring>
#include <string>
#include <vector>

#include "napi-util.h"
#include "packets/driver.h"

namespace shoal {
namespace {

constexpr size_t TEST_FRAMES_MAX = 4096;

struct Handle {
  std::unique_ptr<Driver> driver;
  /** Protect the typed arrays and keys that the driver uses from garbage collection. */
  std::vector<napi_ref> references;
};

Handle* handle_of(napi_env env, napi_value value) {
  void* handle = nullptr;
  napi_get_value_external(env, value, &handle);
  return static_cast<Handle*>(handle);
}

Driver* driver_of(napi_env env, napi_value value) {
  Handle* handle = handle_of(env, value);
  return handle == nullptr ? nullptr : handle->driver.get();
}

/** The keys that `openKeys` returned, which then live as long as the driver; null for another value. */
Encryption* keep_keys(napi_env env, Handle* handle, napi_value value) {
  void* keys = nullptr;
  napi_ref reference;
  if (napi_get_value_external(env, value, &keys) != napi_ok ||
      napi_create_reference(env, value, 1, &reference) != napi_ok)
    return nullptr;
  handle->references.push_back(reference);
  return static_cast<Encryption*>(keys);
}

void* memory_of(napi_env env, Handle* handle, napi_value array, size_t* length) {
  napi_typedarray_type type;
  void* data = nullptr;
  *length = 0;
  if (napi_get_typedarray_info(env, array, &type, length, &data, nullptr, nullptr) != napi_ok)
    return nullptr;
  napi_ref reference;
  if (napi_create_reference(env, array, 1, &reference) == napi_ok)
    handle->references.push_back(reference);
  return data;
}

/** @param length_min Reduced to the length of this array; 0: not set yet. */
template <typename T>
bool read_array(napi_env env, Handle* handle, napi_value batch, const char* name, T** to,
                uint32_t* length_min) {
  size_t length = 0;
  *to = static_cast<T*>(memory_of(env, handle, property(env, batch, name), &length));
  if (*to == nullptr) return false;
  *length_min = *length_min == 0 ? static_cast<uint32_t>(length)
                                 : std::min(*length_min, static_cast<uint32_t>(length));
  return true;
}

bool read_batch(napi_env env, Handle* handle, napi_value batch, uint32_t row_bytes,
                BatchMemory* to) {
  to->row_bytes = row_bytes;
  uint32_t& rows = to->rows_max;
  uint32_t& outputs = to->outputs_max;
  return read_array(env, handle, batch, "arena", &to->arena, &to->arena_bytes) &&
         read_array(env, handle, batch, "rowOffset", &to->row_offset, &rows) &&
         read_array(env, handle, batch, "rowLength", &to->row_length, &rows) &&
         read_array(env, handle, batch, "rowPort", &to->row_port, &rows) &&
         read_array(env, handle, batch, "rowGsoType", &to->row_gso_type, &rows) &&
         read_array(env, handle, batch, "rowGsoSize", &to->row_gso_size, &rows) &&
         read_array(env, handle, batch, "rowFlags", &to->row_flags, &rows) &&
         read_array(env, handle, batch, "rowSender", &to->row_sender, &rows) &&
         read_array(env, handle, batch, "rowVtep", &to->row_vtep, &rows) &&
         read_array(env, handle, batch, "rowRelay", &to->row_relay, &rows) &&
         read_array(env, handle, batch, "outKind", &to->out_kind, &outputs) &&
         read_array(env, handle, batch, "outRow", &to->out_row, &outputs) &&
         read_array(env, handle, batch, "outOffset", &to->out_offset, &outputs) &&
         read_array(env, handle, batch, "outLength", &to->out_length, &outputs) &&
         read_array(env, handle, batch, "outTarget", &to->out_target, &outputs) &&
         read_array(env, handle, batch, "outVni", &to->out_vni, &outputs) &&
         read_array(env, handle, batch, "outHash", &to->out_hash, &outputs);
}

void destroy(napi_env env, void* data, void*) {
  Handle* handle = static_cast<Handle*>(data);
  for (napi_ref reference : handle->references) napi_delete_reference(env, reference);
  delete handle;
}

/** open(options): see `NativeOptions`. */
napi_value open(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  napi_value options = args.values[0];
  auto get = [&](const char* name) { return integer(env, property(env, options, name)); };
  DriverConfig config;
  config.underlay.udp_port = static_cast<uint16_t>(get("udpPort"));
  config.underlay.receiver_fds[0] = static_cast<int>(get("receiverFd4"));
  config.underlay.receiver_fds[1] = static_cast<int>(get("receiverFd6"));
  config.underlay.receive_buffer_bytes = static_cast<int>(get("receiveBufferBytes"));
  config.underlay.source_ports = static_cast<uint32_t>(get("sourcePorts"));
  config.busy_poll_micros = get("busyPollMicros");

  auto handle = std::make_unique<Handle>();
  BatchMemory egress, ingress;
  size_t stats_count = 0;
  auto* stats = static_cast<double*>(
      memory_of(env, handle.get(), property(env, options, "stats"), &stats_count));
  const bool are_read = read_batch(env, handle.get(), property(env, options, "egress"),
                                   static_cast<uint32_t>(get("egressRowBytes")), &egress) &&
                        read_batch(env, handle.get(), property(env, options, "ingress"),
                                   static_cast<uint32_t>(get("ingressRowBytes")), &ingress);
  Encryption* keys = keep_keys(env, handle.get(), property(env, options, "keys"));
  const bool is_valid = are_read && keys != nullptr && stats != nullptr &&
                        stats_count >= static_cast<size_t>(Stat::COUNT) &&
                        egress.row_bytes <= egress.arena_bytes &&
                        ingress.row_bytes <= ingress.arena_bytes;
  if (!is_valid) {
    for (napi_ref reference : handle->references) napi_delete_reference(env, reference);
    return fail(env, "EINVAL", "invalid batch, keys or stats array");
  }
  handle->driver = std::make_unique<Driver>(config, egress, ingress, stats, keys);
  const char* failed_call = handle->driver->open();
  if (failed_call != nullptr) {
    const int error = errno;
    for (napi_ref reference : handle->references) napi_delete_reference(env, reference);
    const char* code = error == EADDRINUSE ? "EADDRINUSE" : error == EACCES ? "EACCES" : "ESYSTEM";
    return fail(env, code, std::string(failed_call) + ": " + strerror(error));
  }
  napi_value external;
  napi_create_external(env, handle.release(), destroy, nullptr, &external);
  return external;
}

/** close(handle): closes all descriptors without waiting for garbage collection. */
napi_value close_driver(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  if (Handle* handle = handle_of(env, args.values[0])) handle->driver.reset();
  return nullptr;
}

/** Defines a function with the parameters `env`, `driver` and `args`. Throws if the driver is closed. */
#define DRIVER_FUNCTION(name)                                                          \
  napi_value name##_body(napi_env env, Driver* driver, const Arguments& args);         \
  napi_value name(napi_env env, napi_callback_info info) {                             \
    Arguments args(env, info);                                                         \
    Driver* driver = args.count == 0 ? nullptr : driver_of(env, args.values[0]);       \
    if (driver == nullptr) return fail(env, "ECLOSED", "the packet driver is closed"); \
    return name##_body(env, driver, args);                                             \
  }                                                                                    \
  napi_value name##_body([[maybe_unused]] napi_env env, Driver* driver,                \
                         [[maybe_unused]] const Arguments& args)

DRIVER_FUNCTION(wake_fd) { return integer_value(env, driver->wake_fd()); }

DRIVER_FUNCTION(receiver_fd) {
  const Receiver* receiver = driver->receiver(integer32(env, args.values[1]) != 0);
  return receiver == nullptr ? nullptr : integer_value(env, receiver->fd());
}

DRIVER_FUNCTION(add_port) {
  driver->add_port(integer32(env, args.values[1]), integer32(env, args.values[2]));
  return nullptr;
}

DRIVER_FUNCTION(remove_port) {
  driver->remove_port(integer32(env, args.values[1]));
  return nullptr;
}

DRIVER_FUNCTION(set_vtep) {
  const Bytes addresses(env, args.values[2]);
  if (addresses.length != 32) return fail(env, "EINVAL", "two addresses must have 32 bytes");
  driver->set_vtep(integer32(env, args.values[1]), addresses.data, addresses.data + 16,
                   static_cast<uint16_t>(integer32(env, args.values[3])));
  return nullptr;
}

DRIVER_FUNCTION(remove_vtep) {
  driver->remove_vtep(integer32(env, args.values[1]));
  return nullptr;
}

DRIVER_FUNCTION(carry_envelopes) {
  Encryption* keys = keep_keys(env, handle_of(env, args.values[0]), args.values[1]);
  if (keys == nullptr) return fail(env, "EINVAL", "invalid keys");
  driver->carry_envelopes(keys);
  return nullptr;
}

DRIVER_FUNCTION(add_sender) {
  const auto raw_port = static_cast<uint16_t>(integer32(env, args.values[2]));
  return integer_value(env, driver->add_sender(integer32(env, args.values[1]), raw_port));
}

DRIVER_FUNCTION(set_hop) {
  const Bytes addresses(env, args.values[2]);
  if (addresses.length != 32) return fail(env, "EINVAL", "two addresses must have 32 bytes");
  driver->set_hop(integer32(env, args.values[1]), addresses.data, addresses.data + 16,
                  static_cast<uint16_t>(integer32(env, args.values[3])),
                  integer32(env, args.values[4]), integer32(env, args.values[5]));
  return nullptr;
}

DRIVER_FUNCTION(wait) { return integer_value(env, driver->wait(integer32(env, args.values[1]))); }

DRIVER_FUNCTION(read_ports) { return integer_value(env, driver->read_ports()); }

DRIVER_FUNCTION(read_underlay) { return integer_value(env, driver->read_underlay()); }

DRIVER_FUNCTION(perform_egress) {
  driver->perform_egress(integer32(env, args.values[1]));
  return nullptr;
}

DRIVER_FUNCTION(perform_ingress) {
  driver->perform_ingress(integer32(env, args.values[1]));
  return nullptr;
}

DRIVER_FUNCTION(finish_output) {
  const Bytes to(env, args.values[2]);
  const int output = integer32(env, args.values[1]);
  return integer_value(env, driver->finish_output(output, to.data, to.length));
}

#undef DRIVER_FUNCTION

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

/** For tests. segment(vnetHeaderAndFrame, vni): the datagrams. */
napi_value segment(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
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

/** For tests. coalesce(datagrams, acceptsUdpGso): frames written to a port, with virtio-net headers. */
napi_value coalesce(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  uint32_t count = 0;
  napi_get_array_length(env, args.values[0], &count);
  if (count > TEST_FRAMES_MAX) return fail(env, "EINVAL", "too many datagrams");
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

/** For tests. checksum(bytes): the sum folded to 16 bits, in memory order. */
napi_value checksum(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  const auto [data, length] = Bytes(env, args.values[0]);
  return integer_value(env, fold(sum_bytes(data, length)));
}

}  // namespace
}  // namespace shoal

NAPI_MODULE_INIT() {
  using namespace shoal;
  const Function functions[] = {
      {"open", open},
      {"close", close_driver},
      {"wakeFd", wake_fd},
      {"receiverFd", receiver_fd},
      {"addPort", add_port},
      {"removePort", remove_port},
      {"setVtep", set_vtep},
      {"removeVtep", remove_vtep},
      {"carryEnvelopes", carry_envelopes},
      {"addSender", add_sender},
      {"setHop", set_hop},
      {"wait", wait},
      {"readPorts", read_ports},
      {"readUnderlay", read_underlay},
      {"performEgress", perform_egress},
      {"performIngress", perform_ingress},
      {"finishOutput", finish_output},
      {"segment", segment},
      {"coalesce", coalesce},
      {"checksum", checksum},
  };
  export_functions(env, exports, functions);
  export_keys(env, exports);
  export_proxy(env, exports);
  return exports;
}
