// ChaCha20-Poly1305 through OpenSSL's ChaCha20 and Poly1305 routines, without its EVP layer.
#pragma once

#include <cstddef>
#include <cstdint>

#include "aead.h"

/**
 * EVP calls each routine several times per message, and short calls get no benefit from SIMD. These functions lay out a
 * datagram so that one call of each suffices, as OpenSSL itself does for TLS records. The construction is that of
 * RFC 8439 §2.8 (https://www.rfc-editor.org/rfc/rfc8439#section-2.8).
 *
 * The routines are not public API. Official Node binaries export them because they link OpenSSL statically; a shared
 * libcrypto does not. So they are used only with OpenSSL 3, outside FIPS mode, and after `Cipher` has compared their
 * results with EVP's.
 */
namespace shoal::direct_chacha {

/** The longest payload that the functions accept. Longer ones amortize EVP's overhead. */
constexpr size_t TEXT_BYTES_MAX = 2048;

/** Whether the process's OpenSSL exports the routines. If not, nothing else may be called. */
bool is_supported();

/** Works in place on a datagram that consists of the header, `text_bytes` of payload, and the tag. */
void encrypt(const uint8_t secret[32], const uint8_t nonce[NONCE_BYTES], uint8_t* datagram,
             size_t text_bytes);
/** @returns False if the tag is wrong; the datagram is then unchanged. */
bool decrypt(const uint8_t secret[32], const uint8_t nonce[NONCE_BYTES], uint8_t* datagram,
             size_t text_bytes);

}  // namespace shoal::direct_chacha
