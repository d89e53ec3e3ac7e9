// N-API functions of the proxy, typed in core/proxy-binding.ts.
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <memory>

#include "napi-util.h"
#include "proxy/proxy.h"

namespace shoal {
namespace {

struct ProxyHandle {
  std::unique_ptr<Proxy> proxy;
  napi_threadsafe_function wake = nullptr;
};

void on_wake(napi_env env, napi_value callback, void* context, void*) {
  if (env == nullptr || callback == nullptr) return;
  ProxyHandle* handle = static_cast<ProxyHandle*>(context);
  handle->proxy->on_awake();
  napi_value receiver;
  napi_get_undefined(env, &receiver);
  napi_call_function(env, receiver, callback, 0, nullptr, nullptr);
}

/** Joins all threads, so none calls `wake` afterwards. */
void stop_proxy(void* data) {
  ProxyHandle* handle = static_cast<ProxyHandle*>(data);
  handle->proxy->stop();
  if (handle->wake != nullptr) napi_release_threadsafe_function(handle->wake, napi_tsfn_abort);
  handle->wake = nullptr;
}

void destroy_proxy(napi_env env, void* data, void*) {
  ProxyHandle* handle = static_cast<ProxyHandle*>(data);
  napi_remove_env_cleanup_hook(env, stop_proxy, handle);
  stop_proxy(handle);
  delete handle;
}

/** @returns The memory of a typed array; null if it is no typed array or shorter than `bytes`. */
void* bytes_of(napi_env env, napi_value array, size_t bytes) {
  napi_typedarray_type type;
  size_t length = 0;
  void* data = nullptr;
  if (napi_get_typedarray_info(env, array, &type, &length, &data, nullptr, nullptr) != napi_ok)
    return nullptr;
  const size_t width = type == napi_uint8_array ? 1 : type == napi_float64_array ? 8 : 4;
  return length * width >= bytes ? data : nullptr;
}

std::string text_of(napi_env env, napi_value value) {
  char text[4096];
  size_t length = 0;
  if (napi_get_value_string_utf8(env, value, text, sizeof text, &length) != napi_ok) return "";
  return std::string(text, length);
}

/** proxyOpen({threads, flowsMax, datagramFlowsMax, datagramIdleMs, backendsMax, backlog,
 * spliceAfterBytes, busyPollMicros, responseTimeoutMs, closingTimeoutMs, onWake}) */
EXPORTED("proxyOpen", proxy_open) {
  napi_value options = args.values[0];
  auto get = [&](const char* name) { return integer(env, property(env, options, name)); };
  auto handle = std::make_unique<ProxyHandle>();
  ProxyHandle* context = handle.get();
  napi_value name;
  napi_create_string_utf8(env, "shoal proxy", NAPI_AUTO_LENGTH, &name);
  if (napi_create_threadsafe_function(env, property(env, options, "onWake"), nullptr, name, 0, 1,
                                      nullptr, nullptr, context, on_wake, &handle->wake) != napi_ok)
    return fail(env, "EINVAL", "onWake must be a function");
  napi_unref_threadsafe_function(env, handle->wake);
  ProxyConfig config;
  config.threads = static_cast<int>(get("threads"));
  config.flows_max = static_cast<int>(get("flowsMax"));
  config.datagram_flows_max = static_cast<int>(get("datagramFlowsMax"));
  config.datagram_idle_nanos = get("datagramIdleMs") * 1'000'000;
  config.backends_max = static_cast<int>(get("backendsMax"));
  config.backlog = static_cast<int>(get("backlog"));
  config.splice_after_bytes = static_cast<uint32_t>(get("spliceAfterBytes"));
  config.busy_poll_nanos = get("busyPollMicros") * 1000;
  config.closing_timeout_millis = static_cast<int>(get("closingTimeoutMs"));
  config.response_timeout_nanos = get("responseTimeoutMs") * 1'000'000;
  config.wake = [context] {
    napi_call_threadsafe_function(context->wake, nullptr, napi_tsfn_nonblocking);
  };
  handle->proxy = std::make_unique<Proxy>(std::move(config));
  if (!handle->proxy->open()) {
    const int error = errno;
    handle->proxy.reset();
    napi_release_threadsafe_function(handle->wake, napi_tsfn_abort);
    return fail(env, "ESYSTEM", strerror(error));
  }
  napi_add_env_cleanup_hook(env, stop_proxy, context);
  napi_value external;
  napi_create_external(env, handle.release(), destroy_proxy, nullptr, &external);
  return external;
}

Proxy* proxy_of(napi_env env, napi_value value) {
  ProxyHandle* handle = external_of<ProxyHandle>(env, value);
  return handle == nullptr ? nullptr : handle->proxy.get();
}

#define PROXY_FUNCTION(js_name, name) \
  EXPORTED_METHOD(js_name, name, Proxy, proxy, proxy_of, "EINVAL", "not a proxy")

/** Stops the threads; remaining events can still be read. */
EXPORTED("proxyStop", proxy_stop) {
  if (auto* handle = external_of<ProxyHandle>(env, args.values[0])) stop_proxy(handle);
  return nullptr;
}

napi_value array_of(napi_env env, const std::vector<int32_t>& numbers) {
  void* data = nullptr;
  napi_value buffer, array;
  napi_create_arraybuffer(env, numbers.size() * sizeof(int32_t), &data, &buffer);
  if (!numbers.empty()) memcpy(data, numbers.data(), numbers.size() * sizeof(int32_t));
  napi_create_typedarray(env, napi_int32_array, numbers.size(), buffer, 0, &array);
  return array;
}

/** Calls `listen` with the valid addresses; the others get EADDRNOTAVAIL. */
napi_value listen_at_all(napi_env env, const Arguments& args, Proxy* proxy,
                         decltype(&Proxy::listen) listen) {
  napi_value addresses = args.values[3];
  uint32_t count = 0;
  napi_get_array_length(env, addresses, &count);
  const auto* inherited =
      static_cast<const int32_t*>(bytes_of(env, args.values[4], count * sizeof(int32_t)));
  std::vector<ListenAddress> known;
  std::vector<int32_t> results(count, -EADDRNOTAVAIL);
  std::vector<uint32_t> indices;
  for (uint32_t i = 0; i < count; ++i) {
    napi_value text;
    ListenAddress address;
    if (napi_get_element(env, addresses, i, &text) != napi_ok ||
        !ListenAddress::parse(text_of(env, text), &address))
      continue;
    if (inherited != nullptr) address.inherited = inherited[i];
    known.push_back(address);
    indices.push_back(i);
  }
  const std::vector<int32_t> found =
      (proxy->*listen)(args.integer(1), static_cast<uint16_t>(args.integer(2)), known);
  for (size_t i = 0; i < found.size(); ++i) results[indices[i]] = found[i];
  return array_of(env, results);
}

/** proxyListen(handle, listener, port, addresses, inherited): for each address 0 or a negative errno. */
PROXY_FUNCTION("proxyListen", proxy_listen) {
  return listen_at_all(env, args, proxy, &Proxy::listen);
}

PROXY_FUNCTION("proxyListenDatagrams", proxy_listen_datagrams) {
  return listen_at_all(env, args, proxy, &Proxy::listen_datagrams);
}

PROXY_FUNCTION("proxyAcceptQueued", proxy_accept_queued) {
  proxy->accept_queued();
  return nullptr;
}

PROXY_FUNCTION("proxyUnlisten", proxy_unlisten) {
  return array_of(env, proxy->unlisten(args.integer(1)));
}

/**
 * A UDP flow as the old data process sends it to the new one in an upgrade. The two can be of different releases, so
 * existing fields must not change. Keep the offsets in `DETACHED` (core/proxy-binding.ts) in sync.
 */
struct DetachedRecord {
  int32_t backend, pid, fd, as_client, has_response, idle_millis, client_port;
  uint32_t client_scope;
  uint8_t client[16], local[16];
};
constexpr size_t DETACHED_WORDS = 16;
static_assert(sizeof(DetachedRecord) == DETACHED_WORDS * sizeof(int32_t));

PROXY_FUNCTION("proxyDetachFlows", proxy_detach_flows) {
  const std::vector<DetachedFlow> flows = proxy->detach_flows(args.integer(1));
  std::vector<int32_t> words(flows.size() * DETACHED_WORDS);
  DetachedRecord record = {};
  record.pid = getpid();
  for (size_t i = 0; i < flows.size(); ++i) {
    const DetachedFlow& flow = flows[i];
    record.backend = flow.backend;
    record.fd = flow.fd;
    record.as_client = flow.as_client;
    record.has_response = flow.has_response;
    record.idle_millis = static_cast<int32_t>(flow.idle_nanos / 1'000'000);
    record.client_port = flow.client_port;
    record.client_scope = flow.client_scope;
    memcpy(record.client, flow.client, sizeof record.client);
    memcpy(record.local, flow.local, sizeof record.local);
    memcpy(&words[i * DETACHED_WORDS], &record, sizeof record);
  }
  return array_of(env, words);
}

/** proxyAdoptFlow(handle, listener, backend, record) */
PROXY_FUNCTION("proxyAdoptFlow", proxy_adopt_flow) {
  DetachedRecord record;
  const void* bytes = bytes_of(env, args.values[3], sizeof record);
  if (bytes == nullptr) return fail(env, "EINVAL", "record is too short");
  memcpy(&record, bytes, sizeof record);
  DetachedFlow flow;
  flow.backend = args.integer(2);
  flow.fd = copy_descriptor(record.pid, record.fd);
  flow.as_client = record.as_client != 0;
  flow.has_response = record.has_response != 0;
  flow.idle_nanos = int64_t{record.idle_millis} * 1'000'000;
  flow.client_port = static_cast<uint16_t>(record.client_port);
  flow.client_scope = record.client_scope;
  memcpy(flow.client, record.client, sizeof flow.client);
  memcpy(flow.local, record.local, sizeof flow.local);
  proxy->adopt_flow(args.integer(1), flow);
  return nullptr;
}

PROXY_FUNCTION("proxyUnqueueBackends", proxy_unqueue_backends) {
  return array_of(env, proxy->unqueue_backends(args.integer(1)));
}

PROXY_FUNCTION("proxyQueueBackends", proxy_queue_backends) {
  const uint32_t count = static_cast<uint32_t>(args.integer(3));
  const void* backends = bytes_of(env, args.values[2], count * sizeof(int32_t));
  if (backends == nullptr) return fail(env, "EINVAL", "backends is shorter than count");
  proxy->queue_backends(args.integer(1), static_cast<const int32_t*>(backends), count,
                        args.integer(4));
  return nullptr;
}

/** proxySetBackend(handle, id, {address, port, netns, source, asClient, address6, proxyProtocol}) */
PROXY_FUNCTION("proxySetBackend", proxy_set_backend) {
  napi_value about = args.values[2];
  auto number = [&](const char* name) { return integer(env, property(env, about, name)); };
  const auto* address =
      static_cast<const uint8_t*>(bytes_of(env, property(env, about, "address"), 16));
  if (address == nullptr) return fail(env, "EINVAL", "an address must have 16 bytes");
  Backend backend;
  backend.address = Endpoint(address, static_cast<uint16_t>(number("port")));
  backend.netns = text_of(env, property(env, about, "netns"));
  const auto* source =
      static_cast<const uint8_t*>(bytes_of(env, property(env, about, "source"), 16));
  if (source != nullptr) backend.source = Endpoint(source, 0);
  const auto* node_address =
      static_cast<const uint8_t*>(bytes_of(env, property(env, about, "nodeAddress"), 16));
  if (node_address != nullptr) {
    backend.link = text_of(env, property(env, about, "link"));
    backend.node_address = Endpoint(node_address, 0);
    backend.prefix_bits = static_cast<int>(number("prefixBits"));
    if (backend.prefix_bits < 0 || backend.prefix_bits > 32)
      return fail(env, "EINVAL", "prefix length out of range");
  }
  napi_get_value_bool(env, property(env, about, "asClient"), &backend.as_client);
  const auto* address6 =
      static_cast<const uint8_t*>(bytes_of(env, property(env, about, "address6"), 16));
  if (address6 != nullptr)
    backend.address6 = Endpoint(address6, static_cast<uint16_t>(number("port")));
  backend.proxy_protocol = static_cast<int>(number("proxyProtocol"));
  if (!proxy->set_backend(args.integer(1), std::move(backend)))
    return fail(env, "EINVAL", "backend id out of range");
  return nullptr;
}

PROXY_FUNCTION("proxyRemoveBackend", proxy_remove_backend) {
  proxy->remove_backend(args.integer(1));
  return nullptr;
}

PROXY_FUNCTION("proxyAssignBackends", proxy_assign_backends) {
  const uint32_t count = static_cast<uint32_t>(args.integer(2));
  const void* rows = bytes_of(env, args.values[1], count * 4 * sizeof(int32_t));
  if (rows == nullptr) return fail(env, "EINVAL", "rows is shorter than count");
  proxy->assign_backends(static_cast<const int32_t*>(rows), count);
  return nullptr;
}

PROXY_FUNCTION("proxyResetFlows", proxy_reset_flows) {
  proxy->reset_flows(args.integer(1));
  return nullptr;
}

PROXY_FUNCTION("proxyMoveFlows", proxy_move_flows) {
  proxy->move_flows(args.integer(1));
  return nullptr;
}

/** proxyDatagramDrops(handle, counts): fills one count per DatagramDrop. */
PROXY_FUNCTION("proxyDatagramDrops", proxy_datagram_drops) {
  auto* counts =
      static_cast<double*>(bytes_of(env, args.values[1], DATAGRAM_DROPS * sizeof(double)));
  if (counts == nullptr) return fail(env, "EINVAL", "counts is too short");
  for (size_t i = 0; i < DATAGRAM_DROPS; ++i)
    counts[i] = static_cast<double>(proxy->datagram_drops(i));
  return nullptr;
}

/** proxyReadEvents(handle, events, countMax): the number of events written. */
PROXY_FUNCTION("proxyReadEvents", proxy_read_events) {
  const uint32_t count_max = static_cast<uint32_t>(args.integer(2));
  void* events = bytes_of(env, args.values[1], count_max * sizeof(Event));
  if (events == nullptr) return fail(env, "EINVAL", "events is shorter than countMax");
  const uint32_t count = proxy->read_events(static_cast<Event*>(events), count_max);
  return integer_value(env, static_cast<int32_t>(count));
}

PROXY_FUNCTION("proxyFlowCount", proxy_flow_count) {
  return integer_value(env, proxy->flow_count());
}

}  // namespace
}  // namespace shoal
