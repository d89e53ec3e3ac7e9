// N-API functions of the packet driver, typed in io/native-binding.ts.
#include <node_api.h>

#include <cerrno>
#include <cstring>
#include <string>
#include <vector>

#include "napi-util.h"
#include "packets/lane.h"

namespace shoal {
namespace {

struct Handle {
  std::unique_ptr<Driver> driver;
  /** Set while a thread of its own runs the driver. */
  std::unique_ptr<Lane> lane;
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

/** Also runs when the JavaScript thread ends, before the lane's arrays and keys are freed. */
void stop_lane(void* handle) { static_cast<Handle*>(handle)->lane.reset(); }

/** close(handle): closes all descriptors without waiting for garbage collection. */
napi_value close_driver(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  Handle* handle = handle_of(env, args.values[0]);
  if (handle == nullptr) return nullptr;
  if (handle->lane) napi_remove_env_cleanup_hook(env, stop_lane, handle);
  stop_lane(handle);
  handle->driver.reset();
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

DRIVER_FUNCTION(start_lane) {
  Handle* handle = handle_of(env, args.values[0]);
  auto lane = std::make_unique<Lane>(driver);
  if (lane->error() != 0)
    return fail(env, "ESYSTEM", std::string("pthread_create: ") + strerror(lane->error()));
  handle->lane = std::move(lane);
  napi_add_env_cleanup_hook(env, stop_lane, handle);
  return nullptr;
}

DRIVER_FUNCTION(add_port) {
  const int index = integer32(env, args.values[1]), fd = integer32(env, args.values[2]);
  driver->keys().change([=] { driver->add_port(index, fd); });
  return nullptr;
}

DRIVER_FUNCTION(remove_port) {
  driver->remove_port(integer32(env, args.values[1]));
  return nullptr;
}

DRIVER_FUNCTION(set_vtep) {
  const Bytes addresses(env, args.values[2]);
  if (addresses.length != 32) return fail(env, "EINVAL", "two addresses must have 32 bytes");
  const int index = integer32(env, args.values[1]);
  const auto udp_port = static_cast<uint16_t>(integer32(env, args.values[3]));
  driver->keys().change([=, copy = std::vector<uint8_t>(addresses.data, addresses.data + 32)] {
    driver->set_vtep(index, copy.data(), copy.data() + 16, udp_port);
  });
  return nullptr;
}

DRIVER_FUNCTION(remove_vtep) {
  const int index = integer32(env, args.values[1]);
  driver->keys().change([=] { driver->remove_vtep(index); });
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

}  // namespace
}  // namespace shoal

NAPI_MODULE_INIT() {
  using namespace shoal;
  const Function functions[] = {
      {"open", open},
      {"close", close_driver},
      {"wakeFd", wake_fd},
      {"receiverFd", receiver_fd},
      {"startLane", start_lane},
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
  };
  export_functions(env, exports, functions);
  export_keys(env, exports);
  export_proxy(env, exports);
  return exports;
}
