// AES-256-GCM for datagrams: by `VectorGcm` where the processor can run it, otherwise by the process's OpenSSL.
#pragma once

#include <cstdint>
#include <memory>

#include "vector-gcm.h"

namespace shoal {

constexpr uint32_t ENCRYPTION_BYTES = ENCRYPTION_HEADER_BYTES + TAG_BYTES;
/** Offset of the counter in the header. */
constexpr uint32_t COUNTER_AT = 4;

/** io/native-keys.ts packs this layout. */
struct EncryptionKey {
  /** Big-endian. */
  uint8_t id[3];
  uint8_t secret[32];
  uint8_t salt[4];
};
static_assert(sizeof(EncryptionKey) == 39, "JavaScript packs keys without padding");

/** A key for one direction. A datagram is a header that ends with the counter, the text, and the tag. */
class Cipher {
 public:
  /** Whether the process exports the OpenSSL functions needed. */
  static bool is_available();
  /** Whether the processor can run `VectorGcm`, and its results agree with OpenSSL's. */
  static bool has_vector_code();

  /** @param uses_vectors Requires `has_vector_code`. */
  Cipher(const EncryptionKey& key, bool encrypts, bool uses_vectors);
  ~Cipher();
  Cipher(const Cipher&) = delete;

  const EncryptionKey& key() const { return key_; }
  bool has_key(const EncryptionKey& other) const;
  /** Encrypts the text in place and writes the tag. The header must be complete: it contains the nonce. */
  bool encrypt(uint8_t* datagram, uint32_t length);
  /** Decrypts the text in place. After a failure the text is undefined. */
  bool decrypt(uint8_t* datagram, uint32_t length);

 private:
  /** Nonce: the key's salt, then the counter from the header. */
  void write_nonce(uint8_t nonce[NONCE_BYTES], const uint8_t* header) const;

  EncryptionKey key_;
  std::unique_ptr<VectorGcm> vectors_;
  /** OpenSSL's context, which is reused with a new nonce for each datagram. */
  void* context_ = nullptr;
};

}  // namespace shoal
