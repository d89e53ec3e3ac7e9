// N-API functions of the key tables, typed in io/native-binding.ts.
#include <node_api.h>

#include "napi-util.h"
#include "packets/encryption.h"

namespace shoal {
namespace {

napi_value boolean_value(napi_env env, bool value) {
  napi_value result;
  napi_get_boolean(env, value, &result);
  return result;
}

bool read_counter(napi_env env, napi_value value, uint64_t* counter) {
  bool is_lossless = false;
  return napi_get_value_bigint_uint64(env, value, counter, &is_lossless) == napi_ok;
}

const NodeTag* read_tag(napi_env env, napi_value value) {
  const Bytes tag(env, value);
  return tag.length == sizeof(NodeTag) ? reinterpret_cast<const NodeTag*>(tag.data) : nullptr;
}

EXPORTED("canEncrypt", can_encrypt) { return boolean_value(env, Cipher::is_available()); }

EXPORTED("chooseCipherBackend", choose_cipher_backend) {
  const auto algorithm = static_cast<Algorithm>(args.integer(0));
  const CipherBackend limit{args.integer(1)};
  return integer_value(env, static_cast<int>(Cipher::choose_backend(algorithm, limit)));
}

EXPORTED("openKeys", open_keys) {
  auto* keys = new Encryption(read_tag(env, args.values[0]), CipherBackend{args.integer(1)},
                              static_cast<uint8_t>(args.integer(2)));
  const auto destroy = [](napi_env, void* data, void*) { delete static_cast<Encryption*>(data); };
  napi_value external;
  napi_create_external(env, keys, destroy, nullptr, &external);
  return external;
}

#define KEYS_FUNCTION(js_name, name)                                                  \
  EXPORTED_METHOD(js_name, name, Encryption, keys, external_of<Encryption>, "EINVAL", \
                  "invalid keys")

KEYS_FUNCTION("allowNonces", allow_nonces) {
  uint64_t first = 0, count = 0;
  if (!read_counter(env, args.values[1], &first) || !read_counter(env, args.values[2], &count))
    return fail(env, "EINVAL", "first and count must be BigInts");
  keys->change([=] { keys->allow_nonces(first, count); });
  return nullptr;
}

KEYS_FUNCTION("setKeys", set_keys) {
  const Bytes packed(env, args.values[2]);
  const NodeTag* tag = read_tag(env, args.values[3]);
  if (packed.length % sizeof(EncryptionKey) != 0)
    return fail(env, "EINVAL", "a key must have 40 bytes");
  const int peer = args.integer(1);
  const auto* first = reinterpret_cast<const EncryptionKey*>(packed.data);
  const auto count = static_cast<uint32_t>(packed.length / sizeof(EncryptionKey));
  keys->change([=, tag = tag == nullptr ? NodeTag{} : *tag,
                copy = std::vector<EncryptionKey>(first, first + count)] {
    keys->set_keys(peer, tag, copy.data(), count);
  });
  return nullptr;
}

KEYS_FUNCTION("suspendKeys", suspend_keys) {
  keys->suspend();
  return nullptr;
}

KEYS_FUNCTION("newestCounter", newest_counter) {
  const ReplayWindow* window = keys->window(args.integer(1), args.integer(2));
  napi_value counter = nullptr;
  if (window != nullptr && window->is_used())
    napi_create_bigint_uint64(env, window->newest(), &counter);
  return counter;
}

KEYS_FUNCTION("refuseCounters", refuse_counters) {
  ReplayWindow* window = keys->window(args.integer(1), args.integer(2));
  uint64_t counter = 0;
  if (!read_counter(env, args.values[3], &counter))
    return fail(env, "EINVAL", "the counter must be a BigInt");
  if (window != nullptr) window->refuse_up_to(counter);
  return nullptr;
}

KEYS_FUNCTION("encrypt", encrypt) {
  const Bytes datagram(env, args.values[2]);
  return boolean_value(env, datagram.length >= keys->header_bytes() + TAG_BYTES &&
                                keys->encrypt(args.integer(1), datagram.data,
                                              static_cast<uint32_t>(datagram.length)));
}

KEYS_FUNCTION("decrypt", decrypt) {
  const Bytes datagram(env, args.values[1]);
  return integer_value(env, keys->decrypt(datagram.data, static_cast<uint32_t>(datagram.length)));
}

}  // namespace
}  // namespace shoal
