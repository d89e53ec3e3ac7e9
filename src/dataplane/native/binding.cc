// N-API functions of the packet driver, typed in io/native-binding.ts.
#include <node_api.h>

#include <cerrno>
#include <cstring>
#include <string>
#include <vector>

#include "napi-util.h"
#include "packets/lane.h"
#include "packets/packet-loop.h"

namespace shoal {
namespace {

struct Handle {
  std::unique_ptr<Driver> driver;
  /** Set while a thread of its own runs the driver. */
  std::unique_ptr<Lane> lane;
  /** Set while the JavaScript thread runs the driver. */
  std::unique_ptr<PacketLoop> loop;
  /** Protect the typed arrays and keys that the driver uses from garbage collection. */
  std::vector<napi_ref> references;
};

Driver* driver_of(napi_env env, napi_value value) {
  Handle* handle = external_of<Handle>(env, value);
  return handle == nullptr ? nullptr : handle->driver.get();
}

PacketLoop* loop_of(napi_env env, napi_value value) {
  Handle* handle = external_of<Handle>(env, value);
  return handle == nullptr ? nullptr : handle->loop.get();
}

/** The keys that `openKeys` returned, which then live as long as the driver; null for another value. */
Encryption* keep_keys(napi_env env, Handle* handle, napi_value value) {
  Encryption* keys = external_of<Encryption>(env, value);
  napi_ref reference;
  if (keys == nullptr || napi_create_reference(env, value, 1, &reference) != napi_ok)
    return nullptr;
  handle->references.push_back(reference);
  return keys;
}

void* memory_of(napi_env env, Handle* handle, napi_value array, size_t* length) {
  void* data = nullptr;
  *length = 0;
  if (napi_get_typedarray_info(env, array, nullptr, length, &data, nullptr, nullptr) != napi_ok)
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
         read_array(env, handle, batch, "outCopiesDscp", &to->out_copies_dscp, &outputs) &&
         read_array(env, handle, batch, "outCacheableMtu", &to->out_cacheable_mtu, &outputs) &&
         read_array(env, handle, batch, "outHash", &to->out_hash, &outputs);
}

void destroy(napi_env env, void* data, void*) {
  Handle* handle = static_cast<Handle*>(data);
  for (napi_ref reference : handle->references) napi_delete_reference(env, reference);
  delete handle;
}

/** open(options): see `NativeOptions`. */
EXPORTED("open", open) {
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

/** Also runs when the JavaScript thread ends, before the lane's arrays and keys are freed. */
void stop_lane(void* handle) { static_cast<Handle*>(handle)->lane.reset(); }

/** close(handle): closes all descriptors without waiting for garbage collection. */
EXPORTED("close", close) {
  Handle* handle = external_of<Handle>(env, args.values[0]);
  if (handle == nullptr) return nullptr;
  if (handle->lane) napi_remove_env_cleanup_hook(env, stop_lane, handle);
  stop_lane(handle);
  handle->loop.reset();
  handle->driver.reset();
  return nullptr;
}

#define DRIVER_FUNCTION(js_name, name)                                 \
  EXPORTED_METHOD(js_name, name, Driver, driver, driver_of, "ECLOSED", \
                  "the packet driver is closed")

DRIVER_FUNCTION("wakeFd", wake_fd) { return integer_value(env, driver->wake_fd()); }

DRIVER_FUNCTION("receiverFd", receiver_fd) {
  const Receiver* receiver = driver->receiver(args.integer(1) != 0);
  return receiver == nullptr ? nullptr : integer_value(env, receiver->fd());
}

DRIVER_FUNCTION("startLane", start_lane) {
  Handle* handle = external_of<Handle>(env, args.values[0]);
  auto lane = std::make_unique<Lane>(driver);
  if (lane->error() != 0)
    return fail(env, "ESYSTEM", std::string("pthread_create: ") + strerror(lane->error()));
  handle->lane = std::move(lane);
  napi_add_env_cleanup_hook(env, stop_lane, handle);
  return nullptr;
}

DRIVER_FUNCTION("addPort", add_port) {
  const int index = args.integer(1), fd = args.integer(2);
  driver->keys().change([=] { driver->add_port(index, fd); });
  return nullptr;
}

DRIVER_FUNCTION("removePort", remove_port) {
  driver->remove_port(args.integer(1));
  return nullptr;
}

DRIVER_FUNCTION("setVtep", set_vtep) {
  const Bytes addresses(env, args.values[2]);
  if (addresses.length != 32) return fail(env, "EINVAL", "two addresses must have 32 bytes");
  const int index = args.integer(1);
  const auto udp_port = static_cast<uint16_t>(args.integer(3));
  driver->keys().change([=, copy = std::vector<uint8_t>(addresses.data, addresses.data + 32)] {
    driver->set_vtep(index, copy.data(), copy.data() + 16, udp_port);
  });
  return nullptr;
}

DRIVER_FUNCTION("removeVtep", remove_vtep) {
  const int index = args.integer(1);
  driver->keys().change([=] { driver->remove_vtep(index); });
  return nullptr;
}

DRIVER_FUNCTION("carryEnvelopes", carry_envelopes) {
  Encryption* keys = keep_keys(env, external_of<Handle>(env, args.values[0]), args.values[1]);
  if (keys == nullptr) return fail(env, "EINVAL", "invalid keys");
  driver->carry_envelopes(keys);
  return nullptr;
}

DRIVER_FUNCTION("addSender", add_sender) {
  const auto raw_port = static_cast<uint16_t>(args.integer(2));
  return integer_value(env, driver->add_sender(args.integer(1), raw_port));
}

DRIVER_FUNCTION("setHop", set_hop) {
  const Bytes addresses(env, args.values[2]);
  if (addresses.length != 32) return fail(env, "EINVAL", "two addresses must have 32 bytes");
  driver->set_hop(args.integer(1), addresses.data, addresses.data + 16,
                  static_cast<uint16_t>(args.integer(3)), args.integer(4), args.integer(5));
  return nullptr;
}

DRIVER_FUNCTION("shareGsoFlags", share_gso_flags) {
  size_t length = 0;
  void* flags = memory_of(env, external_of<Handle>(env, args.values[0]), args.values[1], &length);
  if (length < 2 * Driver::GSO_SLOTS) return fail(env, "EINVAL", "too few GSO flags");
  driver->share_gso_flags(static_cast<uint8_t*>(flags));
  return nullptr;
}

DRIVER_FUNCTION("sendGsoTrial", send_gso_trial) {
  const Bytes envelopes(env, args.values[2]);
  driver->send_gso_trial(args.integer(1), envelopes.data, envelopes.length,
                         static_cast<uint32_t>(args.integer(3)),
                         static_cast<uint32_t>(args.integer(4)));
  return nullptr;
}

DRIVER_FUNCTION("openLoop", open_loop) {
  Handle* handle = external_of<Handle>(env, args.values[0]);
  size_t count = 0;
  auto* totals = static_cast<double*>(memory_of(env, handle, args.values[1], &count));
  if (count < PacketLoop::TOTALS) return fail(env, "EINVAL", "too few totals");
  handle->loop = std::make_unique<PacketLoop>(driver, totals, args.integer(2));
  return nullptr;
}

#define LOOP_FUNCTION(js_name, name) \
  EXPORTED_METHOD(js_name, name, PacketLoop, loop, loop_of, "ECLOSED", "the packet loop is closed")

LOOP_FUNCTION("runLoop", run_loop) {
  return integer_value(env, loop->run(args.integer(1), args.integer(2)));
}

LOOP_FUNCTION("finishBatch", finish_batch) {
  loop->finish(args.integer(1));
  return nullptr;
}

DRIVER_FUNCTION("performIngress", perform_ingress) {
  driver->perform_ingress(args.integer(1));
  return nullptr;
}

DRIVER_FUNCTION("finishOutput", finish_output) {
  const Bytes to(env, args.values[2]);
  const int output = args.integer(1);
  return integer_value(env, driver->finish_output(output, to.data, to.length));
}

}  // namespace
}  // namespace shoal

NAPI_MODULE_INIT() { return shoal::export_functions(env, exports); }
