#include "cipher.h"

#include <dlfcn.h>

#include <cstring>
#include <vector>

namespace shoal {
namespace {

/**
 * OpenSSL's functions, looked up in the running process: node exports its bundled copy or links the system's, so the
 * addon needs neither headers nor a library of its own.
 */
struct OpenSsl {
  using New = void* (*)();
  using Free = void (*)(void*);
  using Cipher = const void* (*)();
  using Init = int (*)(void*, const void*, void*, const uint8_t*, const uint8_t*);
  using Update = int (*)(void*, uint8_t*, int*, const uint8_t*, int);
  using Final = int (*)(void*, uint8_t*, int*);
  using Control = int (*)(void*, int, int, void*);

  New context_new;
  Free context_free;
  Control control;
  Cipher aes256_gcm;
  Init encrypt_init, decrypt_init;
  Update encrypt_update, decrypt_update;
  Final encrypt_final, decrypt_final;
  bool is_complete = true;

  OpenSsl() {
    find(&context_new, "EVP_CIPHER_CTX_new");
    find(&context_free, "EVP_CIPHER_CTX_free");
    find(&control, "EVP_CIPHER_CTX_ctrl");
    find(&aes256_gcm, "EVP_aes_256_gcm");
    find(&encrypt_init, "EVP_EncryptInit_ex");
    find(&decrypt_init, "EVP_DecryptInit_ex");
    find(&encrypt_update, "EVP_EncryptUpdate");
    find(&decrypt_update, "EVP_DecryptUpdate");
    find(&encrypt_final, "EVP_EncryptFinal_ex");
    find(&decrypt_final, "EVP_DecryptFinal_ex");
  }

 private:
  template <typename Function>
  void find(Function* to, const char* name) {
    *to = reinterpret_cast<Function>(dlsym(RTLD_DEFAULT, name));
    if (*to == nullptr) is_complete = false;
  }
};

/** EVP_CTRL_AEAD_GET_TAG and EVP_CTRL_AEAD_SET_TAG: part of OpenSSL's stable interface. */
constexpr int GET_TAG = 0x10;
constexpr int SET_TAG = 0x11;

const OpenSsl& open_ssl() {
  static const OpenSsl found;
  return found;
}

/** Guards against a compiler or a processor that gets `VectorGcm` wrong. The lengths reach all of its branches. */
bool agrees_with_open_ssl() {
  uint8_t next = 1;
  const auto fill = [&](uint8_t* bytes, size_t length) {
    for (size_t i = 0; i < length; ++i) bytes[i] = next = static_cast<uint8_t>(next * 37 + 11);
  };
  for (const uint32_t text_bytes : {1, 16, 31, 80, 128, 129, 255, 256, 257, 1444, 4200}) {
    EncryptionKey key;
    fill(reinterpret_cast<uint8_t*>(&key), sizeof key);
    const uint32_t length = text_bytes + ENCRYPTION_BYTES;
    std::vector<uint8_t> plain(length);
    fill(plain.data(), length);
    std::vector<uint8_t> wanted = plain, got = plain;
    Cipher tested(key, true, true);
    if (!Cipher(key, true, false).encrypt(wanted.data(), length) ||
        !tested.encrypt(got.data(), length) || got != wanted)
      return false;
    wanted[length - 1 - text_bytes % TAG_BYTES] ^= 1;
    if (tested.decrypt(wanted.data(), length) || !tested.decrypt(got.data(), length) ||
        memcmp(got.data(), plain.data(), length - TAG_BYTES) != 0)
      return false;
  }
  return true;
}

}  // namespace

bool Cipher::is_available() { return open_ssl().is_complete; }

bool Cipher::has_vector_code() {
  static const bool works = is_available() && VectorGcm::is_supported() && agrees_with_open_ssl();
  return works;
}

Cipher::Cipher(const EncryptionKey& key, bool encrypts, bool uses_vectors) : key_(key) {
  if (uses_vectors) {
    vectors_ = std::make_unique<VectorGcm>(key.secret);
    return;
  }
  const OpenSsl& ssl = open_ssl();
  context_ = ssl.context_new();
  const auto init = encrypts ? ssl.encrypt_init : ssl.decrypt_init;
  if (context_ != nullptr && init(context_, ssl.aes256_gcm(), nullptr, key.secret, nullptr) != 1) {
    ssl.context_free(context_);
    context_ = nullptr;
  }
}

Cipher::~Cipher() {
  if (context_ != nullptr) open_ssl().context_free(context_);
  explicit_bzero(key_.secret, sizeof key_.secret);
}

bool Cipher::has_key(const EncryptionKey& other) const {
  return memcmp(&key_, &other, sizeof key_) == 0;
}

void Cipher::write_nonce(uint8_t nonce[NONCE_BYTES], const uint8_t* header) const {
  memcpy(nonce, key_.salt, sizeof key_.salt);
  memcpy(nonce + sizeof key_.salt, header + COUNTER_AT, NONCE_BYTES - sizeof key_.salt);
}

bool Cipher::encrypt(uint8_t* datagram, uint32_t length) {
  uint8_t nonce[NONCE_BYTES];
  write_nonce(nonce, datagram);
  const uint32_t text_length = length - ENCRYPTION_BYTES;
  if (vectors_) {
    vectors_->encrypt(nonce, datagram, text_length);
    return true;
  }
  const OpenSsl& ssl = open_ssl();
  int written = 0;
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  return context_ != nullptr && ssl.encrypt_init(context_, nullptr, nullptr, nullptr, nonce) == 1 &&
         ssl.encrypt_update(context_, nullptr, &written, datagram, ENCRYPTION_HEADER_BYTES) == 1 &&
         ssl.encrypt_update(context_, text, &written, text, static_cast<int>(text_length)) == 1 &&
         ssl.encrypt_final(context_, text + text_length, &written) == 1 &&
         ssl.control(context_, GET_TAG, TAG_BYTES, text + text_length) == 1;
}

bool Cipher::decrypt(uint8_t* datagram, uint32_t length) {
  uint8_t nonce[NONCE_BYTES];
  write_nonce(nonce, datagram);
  const uint32_t text_length = length - ENCRYPTION_BYTES;
  if (vectors_) return vectors_->decrypt(nonce, datagram, text_length);
  const OpenSsl& ssl = open_ssl();
  int written = 0;
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  return context_ != nullptr && ssl.decrypt_init(context_, nullptr, nullptr, nullptr, nonce) == 1 &&
         ssl.decrypt_update(context_, nullptr, &written, datagram, ENCRYPTION_HEADER_BYTES) == 1 &&
         ssl.decrypt_update(context_, text, &written, text, static_cast<int>(text_length)) == 1 &&
         ssl.control(context_, SET_TAG, TAG_BYTES, text + text_length) == 1 &&
         ssl.decrypt_final(context_, text + text_length, &written) == 1;
}

}  // namespace shoal
