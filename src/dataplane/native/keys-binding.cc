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

napi_value can_encrypt(napi_env env, napi_callback_info) {
  return boolean_value(env, Cipher::is_available());
}

napi_value has_vector_cipher(napi_env env, napi_callback_info) {
  return boolean_value(env, Cipher::has_vector_code());
}

napi_value open_keys(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  auto* keys = new Encryption(read_tag(env, args.values[0]),
                              integer32(env, args.values[1]) != 0 && Cipher::has_vector_code(),
                              static_cast<uint8_t>(integer32(env, args.values[2])));
  const auto destroy = [](napi_env, void* data, void*) { delete static_cast<Encryption*>(data); };
  napi_value external;
  napi_create_external(env, keys, destroy, nullptr, &external);
  return external;
}

using KeysFunction = napi_value (*)(napi_env env, Encryption* keys, const napi_value* args);

/** Passes the first argument as `keys`, and the others as `args`. */
template <KeysFunction BODY>
napi_value with_keys(napi_env env, napi_callback_info info) {
  Arguments args(env, info);
  void* keys = nullptr;
  if (napi_get_value_external(env, args.values[0], &keys) != napi_ok)
    return fail(env, "EINVAL", "invalid keys");
  return BODY(env, static_cast<Encryption*>(keys), args.values + 1);
}

napi_value allow_nonces(napi_env env, Encryption* keys, const napi_value* args) {
  uint64_t first = 0, count = 0;
  if (!read_counter(env, args[0], &first) || !read_counter(env, args[1], &count))
    return fail(env, "EINVAL", "first and count must be BigInts");
  keys->change([=] { keys->allow_nonces(first, count); });
  return nullptr;
}

napi_value set_keys(napi_env env, Encryption* keys, const napi_value* args) {
  const Bytes packed(env, args[1]);
  const NodeTag* tag = read_tag(env, args[2]);
  if (packed.length % sizeof(EncryptionKey) != 0)
    return fail(env, "EINVAL", "a key must have 39 bytes");
  const int peer = integer32(env, args[0]);
  const auto* first = reinterpret_cast<const EncryptionKey*>(packed.data);
  const auto count = static_cast<uint32_t>(packed.length / sizeof(EncryptionKey));
  keys->change([=, tag = tag == nullptr ? NodeTag{} : *tag,
                copy = std::vector<EncryptionKey>(first, first + count)] {
    keys->set_keys(peer, tag, copy.data(), count);
  });
  return nullptr;
}

napi_value suspend_keys(napi_env, Encryption* keys, const napi_value*) {
  keys->suspend();
  return nullptr;
}

napi_value newest_counter(napi_env env, Encryption* keys, const napi_value* args) {
  const ReplayWindow* window = keys->window(integer32(env, args[0]), integer32(env, args[1]));
  napi_value counter = nullptr;
  if (window != nullptr && window->is_used())
    napi_create_bigint_uint64(env, window->newest(), &counter);
  return counter;
}

napi_value refuse_counters(napi_env env, Encryption* keys, const napi_value* args) {
  ReplayWindow* window = keys->window(integer32(env, args[0]), integer32(env, args[1]));
  uint64_t counter = 0;
  if (!read_counter(env, args[2], &counter))
    return fail(env, "EINVAL", "the counter must be a BigInt");
  if (window != nullptr) window->refuse_up_to(counter);
  return nullptr;
}

napi_value encrypt(napi_env env, Encryption* keys, const napi_value* args) {
  const Bytes datagram(env, args[1]);
  return boolean_value(env, datagram.length >= keys->header_bytes() + TAG_BYTES &&
                                keys->encrypt(integer32(env, args[0]), datagram.data,
                                              static_cast<uint32_t>(datagram.length)));
}

napi_value decrypt(napi_env env, Encryption* keys, const napi_value* args) {
  const Bytes datagram(env, args[0]);
  return integer_value(env, keys->decrypt(datagram.data, static_cast<uint32_t>(datagram.length)));
}

}  // namespace

void export_keys(napi_env env, napi_value exports) {
  const Function functions[] = {
      {"canEncrypt", can_encrypt},
      {"hasVectorCipher", has_vector_cipher},
      {"openKeys", open_keys},
      {"allowNonces", with_keys<allow_nonces>},
      {"setKeys", with_keys<set_keys>},
      {"suspendKeys", with_keys<suspend_keys>},
      {"newestCounter", with_keys<newest_counter>},
      {"refuseCounters", with_keys<refuse_counters>},
      {"encrypt", with_keys<encrypt>},
      {"decrypt", with_keys<decrypt>},
  };
  export_functions(env, exports, functions);
}

}  // namespace shoal
