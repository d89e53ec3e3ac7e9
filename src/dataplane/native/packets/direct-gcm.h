// AES-256-GCM through the routines of OpenSSL's default provider, without its EVP layer.
#pragma once

#include <cstddef>
#include <cstdint>

#include "aead.h"

namespace shoal {

/**
 * OpenSSL 3's EVP interface looks up its parameters by name for every message, which takes 40 % of the time of a
 * full-size datagram. This class makes the two calls that the provider makes for a TLS record. They go through the
 * table that OpenSSL selects for the CPU (`ossl_prov_aes_hw_gcm`), which is the only way to its VAES code: the
 * `CRYPTO_gcm128` functions never use it.
 *
 * That table is not public API. Official Node binaries export it because they link OpenSSL statically; a shared
 * libcrypto does not. So the class is used only with OpenSSL 3, outside FIPS mode, and after `Cipher` has compared its
 * results with EVP's.
 */
class DirectGcm {
 public:
  /** Whether the process's OpenSSL exports the routines. If not, nothing else may be called. */
  static bool is_supported();

  DirectGcm(const uint8_t secret[32], bool encrypts);
  ~DirectGcm();
  DirectGcm(const DirectGcm&) = delete;

  /** Works in place on a datagram that consists of the header, `text_bytes` of payload, and the tag. */
  bool encrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes) {
    return encrypts_ && transform(nonce, datagram, text_bytes);
  }
  /** @returns False if the tag is wrong; the payload is then undefined. */
  bool decrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes) {
    return !encrypts_ && transform(nonce, datagram, text_bytes);
  }

 private:
  bool transform(const uint8_t* nonce, uint8_t* datagram, size_t text_bytes);

  /** The context's direction. An encrypting context overwrites the tag instead of verifying it. */
  const bool encrypts_;
  /** The provider's opaque context. Null if OpenSSL could not create it; every operation then fails. */
  void* context_;
};

}  // namespace shoal
