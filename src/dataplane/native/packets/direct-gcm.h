// AES-256-GCM through OpenSSL's low-level GCM interface and its AES-NI assembly.
#pragma once

#include <cstddef>
#include <cstdint>

#include "vector-gcm.h"

namespace shoal {

/**
 * OpenSSL 3's EVP interface looks up its parameters by name for every message, which takes 40 % of the time of a
 * full-size datagram. This class makes the same calls as OpenSSL's own provider does below that layer
 * (`generic_aes_gcm_cipher_update` in providers/implementations/ciphers/cipher_aes_gcm_hw.c), and implements no
 * cryptography itself.
 *
 * The assembly routines are not public API. Official Node binaries export them because they link OpenSSL statically; a
 * shared libcrypto does not. So the class is used only with OpenSSL 3, outside FIPS mode, and after `Cipher` has
 * compared its results with EVP's.
 */
class DirectGcm {
 public:
  /** Whether the CPU and the process's OpenSSL have what is needed. If not, nothing else may be called. */
  static bool is_supported();

  explicit DirectGcm(const uint8_t secret[32]);
  ~DirectGcm();
  DirectGcm(const DirectGcm&) = delete;

  /** Works in place on a datagram that consists of the header, `text_bytes` of payload, and the tag. */
  bool encrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes);
  /** @returns False if the tag is wrong; the payload is then undefined. */
  bool decrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes);

  struct Context;
  struct Direction;

 private:
  bool transform(const Direction& direction, const uint8_t* nonce, uint8_t* datagram,
                 size_t text_bytes);

  /** OpenSSL's `AES_KEY`: 15 round keys and the round count. */
  alignas(16) uint8_t schedule_[256];
  /** Null if OpenSSL could not allocate it; every operation then fails. */
  Context* context_;
};

}  // namespace shoal
