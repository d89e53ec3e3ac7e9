#include "cipher.h"

#include <cstring>
#include <vector>

#include "direct-chacha.h"
#include "symbols.h"

namespace shoal {
namespace {

/** OpenSSL's EVP interface. */
struct OpenSsl : Symbols {
  using New = void* (*)();
  using Free = void (*)(void*);
  using Lookup = const void* (*)(const char*);
  using Init = int (*)(void*, const void*, void*, const uint8_t*, const uint8_t*);
  using Update = int (*)(void*, uint8_t*, int*, const uint8_t*, int);
  using Final = int (*)(void*, uint8_t*, int*);
  using Control = int (*)(void*, int, int, void*);

  New context_new;
  Free context_free;
  Control control;
  Lookup cipher_by_name;
  Init encrypt_init, decrypt_init;
  Update encrypt_update, decrypt_update;
  Final encrypt_final, decrypt_final;

  OpenSsl() {
    find(&context_new, "EVP_CIPHER_CTX_new");
    find(&context_free, "EVP_CIPHER_CTX_free");
    find(&control, "EVP_CIPHER_CTX_ctrl");
    find(&cipher_by_name, "EVP_get_cipherbyname");
    find(&encrypt_init, "EVP_EncryptInit_ex");
    find(&decrypt_init, "EVP_DecryptInit_ex");
    find(&encrypt_update, "EVP_EncryptUpdate");
    find(&decrypt_update, "EVP_DecryptUpdate");
    find(&encrypt_final, "EVP_EncryptFinal_ex");
    find(&decrypt_final, "EVP_DecryptFinal_ex");
  }
};

/** EVP_CTRL_AEAD_GET_TAG and EVP_CTRL_AEAD_SET_TAG: part of OpenSSL's stable interface. */
constexpr int GET_TAG = 0x10;
constexpr int SET_TAG = 0x11;

const OpenSsl& open_ssl() {
  static const OpenSsl found;
  return found;
}

}  // namespace

/** Self-test against changed OpenSSL internals, with lengths around the block sizes of its routines. */
bool Cipher::direct_agrees_with_evp() {
  uint8_t next = 1;
  const auto fill = [&](uint8_t* bytes, size_t length) {
    for (size_t i = 0; i < length; ++i) bytes[i] = next = static_cast<uint8_t>(next * 37 + 11);
  };
  for (const uint32_t text_bytes : {1, 16, 31, 80, 128, 129, 255, 256, 257, 288, 383, 1444, 4200}) {
    EncryptionKey key;
    fill(reinterpret_cast<uint8_t*>(&key), sizeof key);
    key.algorithm = Algorithm::CHACHA20_POLY1305;
    const uint32_t length = text_bytes + ENCRYPTION_BYTES;
    std::vector<uint8_t> plain(length);
    fill(plain.data(), length);
    std::vector<uint8_t> wanted = plain, got = plain;
    Cipher encrypting(CipherBackend::DIRECT, key, true);
    Cipher decrypting(CipherBackend::DIRECT, key, false);
    if (!Cipher(CipherBackend::EVP, key, true).encrypt(wanted.data(), length) ||
        !encrypting.encrypt(got.data(), length) || got != wanted)
      return false;
    wanted[length - 1 - text_bytes % TAG_BYTES] ^= 1;
    if (decrypting.decrypt(wanted.data(), length) || !decrypting.decrypt(got.data(), length) ||
        memcmp(got.data(), plain.data(), length - TAG_BYTES) != 0)
      return false;
  }
  return true;
}

bool Cipher::is_available() { return open_ssl().is_complete; }

CipherBackend Cipher::choose_backend(Algorithm algorithm, CipherBackend limit) {
  if (algorithm == Algorithm::AES_GCM || limit == CipherBackend::EVP || !is_available())
    return CipherBackend::EVP;
  static const bool works = direct_chacha::is_supported() && direct_agrees_with_evp();
  return works ? CipherBackend::DIRECT : CipherBackend::EVP;
}

Cipher::Cipher(const EncryptionKey& key, bool encrypts, CipherBackend limit)
    : Cipher(choose_backend(key.algorithm, limit), key, encrypts) {}

Cipher::Cipher(CipherBackend backend, const EncryptionKey& key, bool encrypts) : key_(key) {
  const bool is_aes = key.algorithm == Algorithm::AES_GCM;
  uses_direct_chacha_ = backend == CipherBackend::DIRECT;
  const OpenSsl& ssl = open_ssl();
  const void* cipher = ssl.cipher_by_name(is_aes ? "aes-256-gcm" : "chacha20-poly1305");
  context_ = ssl.context_new();
  const auto init = encrypts ? ssl.encrypt_init : ssl.decrypt_init;
  if (context_ != nullptr && init(context_, cipher, nullptr, key.secret, nullptr) != 1) {
    ssl.context_free(context_);
    context_ = nullptr;
  }
}

Cipher::~Cipher() {
  if (context_ != nullptr) open_ssl().context_free(context_);
  explicit_bzero(key_.secret, sizeof key_.secret);
}

void Cipher::write_nonce(uint8_t nonce[NONCE_BYTES], const uint8_t* header) const {
  memcpy(nonce, key_.salt, sizeof key_.salt);
  memcpy(nonce + sizeof key_.salt, header + COUNTER_AT, NONCE_BYTES - sizeof key_.salt);
}

bool Cipher::encrypt(uint8_t* datagram, uint32_t length) {
  uint8_t nonce[NONCE_BYTES];
  write_nonce(nonce, datagram);
  const uint32_t text_length = length - ENCRYPTION_BYTES;
  if (uses_direct_chacha_ && text_length <= direct_chacha::TEXT_BYTES_MAX) {
    direct_chacha::encrypt(key_.secret, nonce, datagram, text_length);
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
  if (uses_direct_chacha_ && text_length <= direct_chacha::TEXT_BYTES_MAX)
    return direct_chacha::decrypt(key_.secret, nonce, datagram, text_length);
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
