#include "direct-gcm.h"

#include <cstring>

#if defined(__x86_64__)
#include <cpuid.h>
#endif

#include "symbols.h"

namespace shoal {

/** The start of OpenSSL's `gcm128_context` (include/crypto/modes.h), whose order its assembly code depends on. */
struct DirectGcm::Context {
  uint8_t counter_block[16], key_stream[16], tag_mask[16];
  uint64_t header_bytes, text_bytes;
  uint8_t hash[16];
};

/** The functions that differ between encryption and decryption. */
struct DirectGcm::Direction {
  /** Interleaves AES and GHASH over as many 96-byte groups as it can. @returns The number of bytes processed. */
  size_t (*interleaved)(const uint8_t*, uint8_t*, size_t, const void* key, uint8_t* counter_block,
                        uint8_t* hash);
  /** Handles any length. @returns 0 on success. */
  int (*generic)(Context*, const uint8_t*, uint8_t*, size_t, void* counter_mode);
};

namespace {

struct GcmFunctions : Symbols {
  using Context = DirectGcm::Context;

  int (*expand_key)(const uint8_t*, int bits, void* schedule);
  void *encrypt_block, *counter_mode;
  Context* (*create)(void* schedule, void* encrypt_block);
  void (*release)(Context*);
  void (*set_nonce)(Context*, const uint8_t*, size_t);
  int (*add_header)(Context*, const uint8_t*, size_t);
  void (*write_tag)(Context*, uint8_t*, size_t);
  int (*compare_tag)(Context*, const uint8_t*, size_t);
  DirectGcm::Direction encryption, decryption;

  GcmFunctions() {
    find(&expand_key, "aesni_set_encrypt_key");
    find(&encrypt_block, "aesni_encrypt");
    find(&counter_mode, "aesni_ctr32_encrypt_blocks");
    find(&create, "CRYPTO_gcm128_new");
    find(&release, "CRYPTO_gcm128_release");
    find(&set_nonce, "CRYPTO_gcm128_setiv");
    find(&add_header, "CRYPTO_gcm128_aad");
    find(&write_tag, "CRYPTO_gcm128_tag");
    find(&compare_tag, "CRYPTO_gcm128_finish");
    find(&encryption.interleaved, "aesni_gcm_encrypt");
    find(&decryption.interleaved, "aesni_gcm_decrypt");
    find(&encryption.generic, "CRYPTO_gcm128_encrypt_ctr32");
    find(&decryption.generic, "CRYPTO_gcm128_decrypt_ctr32");
  }
};

const GcmFunctions& gcm_functions() {
  static const GcmFunctions found;
  return found;
}

/** `aesni_gcm_encrypt` processes nothing below this length. */
constexpr size_t INTERLEAVED_BYTES_MIN = 288;

bool can_run_interleaved() {
#if defined(__x86_64__)
  // PCLMULQDQ, MOVBE and AES-NI in ECX of CPUID leaf 1.
  constexpr unsigned NEEDED = 1u << 1 | 1u << 22 | 1u << 25;
  unsigned eax, ebx, ecx, edx;
  __builtin_cpu_init();
  return __builtin_cpu_supports("avx") && __get_cpuid(1, &eax, &ebx, &ecx, &edx) &&
         (ecx & NEEDED) == NEEDED;
#else
  return false;
#endif
}

}  // namespace

bool DirectGcm::is_supported() {
  return can_run_interleaved() && may_bypass_evp() && gcm_functions().is_complete;
}

DirectGcm::DirectGcm(const uint8_t secret[32]) {
  const GcmFunctions& gcm = gcm_functions();
  gcm.expand_key(secret, 256, schedule_);
  context_ = gcm.create(schedule_, gcm.encrypt_block);
}

DirectGcm::~DirectGcm() {
  gcm_functions().release(context_);
  explicit_bzero(schedule_, sizeof schedule_);
}

bool DirectGcm::transform(const Direction& direction, const uint8_t* nonce, uint8_t* datagram,
                          size_t text_bytes) {
  if (context_ == nullptr) return false;
  const GcmFunctions& gcm = gcm_functions();
  gcm.set_nonce(context_, nonce, NONCE_BYTES);
  if (gcm.add_header(context_, datagram, ENCRYPTION_HEADER_BYTES) != 0) return false;
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  size_t done = 0;
  if (text_bytes >= INTERLEAVED_BYTES_MIN) {
    // An empty update makes OpenSSL finish hashing the header, which the assembly routine expects.
    if (direction.generic(context_, text, text, 0, gcm.counter_mode) != 0) return false;
    done = direction.interleaved(text, text, text_bytes, schedule_, context_->counter_block,
                                 context_->hash);
    context_->text_bytes += done;
  }
  return direction.generic(context_, text + done, text + done, text_bytes - done,
                           gcm.counter_mode) == 0;
}

bool DirectGcm::encrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes) {
  const GcmFunctions& gcm = gcm_functions();
  if (!transform(gcm.encryption, nonce, datagram, text_bytes)) return false;
  gcm.write_tag(context_, datagram + ENCRYPTION_HEADER_BYTES + text_bytes, TAG_BYTES);
  return true;
}

bool DirectGcm::decrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram, size_t text_bytes) {
  const GcmFunctions& gcm = gcm_functions();
  return transform(gcm.decryption, nonce, datagram, text_bytes) &&
         gcm.compare_tag(context_, datagram + ENCRYPTION_HEADER_BYTES + text_bytes, TAG_BYTES) == 0;
}

}  // namespace shoal
