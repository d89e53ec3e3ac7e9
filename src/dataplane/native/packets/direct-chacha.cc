#include "direct-chacha.h"

#include <cstring>

#include "symbols.h"

namespace shoal::direct_chacha {
namespace {

struct Functions : Symbols {
  void (*chacha20)(uint8_t* to, const uint8_t* from, size_t, const uint32_t key[8],
                   const uint32_t counter[4]);
  size_t (*mac_state_bytes)();
  void (*mac_begin)(void*, const uint8_t key[32]);
  void (*mac_update)(void*, const uint8_t*, size_t);
  void (*mac_end)(void*, uint8_t tag[TAG_BYTES]);
  int (*compare_in_constant_time)(const void*, const void*, size_t);

  Functions() {
    find(&chacha20, "ChaCha20_ctr32");
    find(&mac_state_bytes, "Poly1305_ctx_size");
    find(&mac_begin, "Poly1305_Init");
    find(&mac_update, "Poly1305_Update");
    find(&mac_end, "Poly1305_Final");
    find(&compare_in_constant_time, "CRYPTO_memcmp");
  }
};

const Functions& functions() {
  static const Functions found;
  return found;
}

constexpr size_t CHACHA_BLOCK = 64, MAC_BLOCK = 16, MAC_STATE_BYTES_MAX = 512;
/** One ChaCha20 block, the payload, and room for the padding and the lengths that Poly1305 covers. */
constexpr size_t BUFFER_BYTES = CHACHA_BLOCK + TEXT_BYTES_MAX + 2 * MAC_BLOCK;

/**
 * Runs ChaCha20 over a block of zeros followed by a payload. The first block of the output then begins with the
 * one-time Poly1305 key, and the payload has been transformed with the block counter starting at 1.
 */
struct Message {
  alignas(64) uint8_t input[BUFFER_BYTES], output[BUFFER_BYTES];
  const uint8_t* const header;
  const size_t text_bytes;

  Message(const uint8_t* secret, const uint8_t* nonce, const uint8_t* datagram, size_t length)
      : header(datagram), text_bytes(length) {
    uint32_t key[8], counter[4] = {};
    memcpy(key, secret, sizeof key);
    memcpy(counter + 1, nonce, NONCE_BYTES);
    memset(input, 0, CHACHA_BLOCK);
    memcpy(input + CHACHA_BLOCK, datagram + ENCRYPTION_HEADER_BYTES, text_bytes);
    functions().chacha20(output, input, CHACHA_BLOCK + text_bytes, key, counter);
    explicit_bzero(key, sizeof key);
  }

  /** Computes the tag, and erases the one-time key. @param buffer The one that holds the ciphertext. */
  void authenticate(uint8_t* buffer, uint8_t tag[TAG_BYTES]) {
    const Functions& ssl = functions();
    alignas(64) uint8_t state[MAC_STATE_BYTES_MAX];
    ssl.mac_begin(state, output);
    // The first block of both buffers is now zero, which also pads the header.
    explicit_bzero(output, CHACHA_BLOCK);
    uint8_t* text = buffer + CHACHA_BLOCK;
    memcpy(text - MAC_BLOCK, header, ENCRYPTION_HEADER_BYTES);
    const size_t padded = (text_bytes + MAC_BLOCK - 1) / MAC_BLOCK * MAC_BLOCK;
    const uint64_t lengths[2] = {ENCRYPTION_HEADER_BYTES, text_bytes};
    memset(text + text_bytes, 0, MAC_BLOCK);
    memcpy(text + padded, lengths, sizeof lengths);
    ssl.mac_update(state, text - MAC_BLOCK, MAC_BLOCK + padded + sizeof lengths);
    ssl.mac_end(state, tag);
  }
};

}  // namespace

bool is_supported() {
  return may_bypass_evp() && functions().is_complete &&
         functions().mac_state_bytes() <= MAC_STATE_BYTES_MAX;
}

void encrypt(const uint8_t secret[32], const uint8_t nonce[NONCE_BYTES], uint8_t* datagram,
             size_t text_bytes) {
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  Message message(secret, nonce, datagram, text_bytes);
  message.authenticate(message.output, text + text_bytes);
  memcpy(text, message.output + CHACHA_BLOCK, text_bytes);
}

bool decrypt(const uint8_t secret[32], const uint8_t nonce[NONCE_BYTES], uint8_t* datagram,
             size_t text_bytes) {
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  uint8_t tag[TAG_BYTES];
  Message message(secret, nonce, datagram, text_bytes);
  message.authenticate(message.input, tag);
  if (functions().compare_in_constant_time(tag, text + text_bytes, TAG_BYTES) != 0) return false;
  memcpy(text, message.output + CHACHA_BLOCK, text_bytes);
  return true;
}

}  // namespace shoal::direct_chacha
