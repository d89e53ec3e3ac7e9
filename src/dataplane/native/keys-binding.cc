// N-API functions of the key tables, typed in io/native-binding.ts.
#include <node_api.h>

#include <algorithm>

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
    return fail(env, "EINVAL", "a key must have 52 bytes");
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

KEYS_FUNCTION("replayMarks", replay_marks) {
  const std::vector<ReplayMark> marks = keys->replay_marks();
  void* data = nullptr;
  napi_value packed = nullptr;
  if (napi_create_buffer(env, marks.size() * sizeof(ReplayMark), &data, &packed) == napi_ok)
    std::copy(marks.begin(), marks.end(), static_cast<ReplayMark*>(data));
  return packed;
}

KEYS_FUNCTION("setReplayMarks", set_replay_marks) {
  const Bytes packed(env, args.values[1]);
  if (packed.length % sizeof(ReplayMark) != 0)
    return fail(env, "EINVAL", "a mark must have 20 bytes");
  const auto* first = reinterpret_cast<const ReplayMark*>(packed.data);
  const size_t count = packed.length / sizeof(ReplayMark);
  keys->change([keys, copy = std::vector<ReplayMark>(first, first + count)] {
    for (const ReplayMark& mark : copy) keys->set_replay_mark(mark);
  });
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
