// AES-256-GCM (NIST SP 800-38D) with the 256-bit AES and carry-less multiply instructions of x86-64.
#pragma once

#include <cstddef>
#include <cstdint>

namespace shoal {

constexpr uint32_t NONCE_BYTES = 12;
constexpr uint32_t TAG_BYTES = 16;
/** The authenticated header of a datagram. */
constexpr uint32_t ENCRYPTION_HEADER_BYTES = 12;

/**
 * Handles only the shape of datagrams: a header, the text and a tag, one after the other. It works in place. No branch
 * and no address depends on the key or on the text. `Cipher` compares it with OpenSSL before the first use.
 */
class VectorGcm {
 public:
  /** Whether this processor has the instructions. Nothing else may be called if it does not. */
  static bool is_supported();

  explicit VectorGcm(const uint8_t secret[32]);
  ~VectorGcm();
  VectorGcm(const VectorGcm&) = delete;

  void encrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes) const;
  /** @returns False if the tag is wrong; the datagram is then unchanged. */
  bool decrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes) const;

  static constexpr int ROUNDS = 14;
  /** One step hashes up to 16 blocks of text, and the last step also the block of lengths. */
  static constexpr int POWERS = 17;

  struct Tables {
    alignas(16) uint8_t round_keys[ROUNDS + 1][16];
    /** The powers of the hash key from the highest to the first, then a block of zeros. */
    alignas(16) uint8_t powers[(POWERS + 1) * 16];
    /** Each power's two halves added up, for Karatsuba's multiplication. */
    alignas(16) uint8_t folded_powers[(POWERS + 1) * 16];
  };

 private:
  Tables tables_{};
};

}  // namespace shoal
