#include "direct-gcm.h"

#include "symbols.h"

namespace shoal {
namespace {

constexpr size_t SECRET_BYTES = 32;

/** `OSSL_DISPATCH` of <openssl/core.h>. A list of them ends with the id 0. */
struct DispatchEntry {
  int id;
  void* function;
};
/** `OSSL_FUNC_CIPHER_*` of <openssl/core_dispatch.h>: part of the stable provider interface. */
constexpr int NEW_CONTEXT = 1, ENCRYPT_INIT = 2, DECRYPT_INIT = 3, FREE_CONTEXT = 7;

/** `PROV_GCM_HW` of providers/implementations/include/prov/ciphercommon_gcm.h. The routines return 1 on success. */
struct CpuRoutines {
  void* set_key;
  int (*set_nonce)(void* context, const uint8_t*, size_t);
  void *add_header, *update, *finish;
  /** Processes a whole message. It writes the tag when encrypting, and verifies it when decrypting. */
  int (*one_shot)(void* context, uint8_t* header, size_t, const uint8_t* from, size_t, uint8_t* to,
                  uint8_t* tag, size_t);
};

struct Provider : Symbols {
  using Init = int (*)(void* context, const uint8_t* key, size_t, const uint8_t* nonce, size_t,
                       const void* parameters);

  void* (*new_context)(void* provider);
  /** Also erases the key. */
  void (*free_context)(void*);
  Init encrypt_init, decrypt_init;
  const CpuRoutines* routines;

  Provider() {
    const DispatchEntry* entries;
    const CpuRoutines* (*select_routines)(size_t key_bits);
    decltype(CpuRoutines::one_shot) one_shot;
    find(&entries, "ossl_aes256gcm_functions");
    find(&select_routines, "ossl_prov_aes_hw_gcm");
    find(&one_shot, "ossl_gcm_one_shot");
    if (!is_complete) return;
    find_entry(&new_context, entries, NEW_CONTEXT);
    find_entry(&free_context, entries, FREE_CONTEXT);
    find_entry(&encrypt_init, entries, ENCRYPT_INIT);
    find_entry(&decrypt_init, entries, DECRYPT_INIT);
    routines = select_routines(8 * SECRET_BYTES);
    // Detects a changed table layout before any call through it.
    if (routines->one_shot != one_shot) is_complete = false;
  }

  template <typename Function>
  void find_entry(Function* to, const DispatchEntry* entry, int id) {
    while (entry->id != 0 && entry->id != id) ++entry;
    *to = reinterpret_cast<Function>(entry->function);
    if (entry->id == 0) is_complete = false;
  }
};

const Provider& provider() {
  static const Provider found;
  return found;
}

}  // namespace

bool DirectGcm::is_supported() { return may_bypass_evp() && provider().is_complete; }

DirectGcm::DirectGcm(const uint8_t secret[32], bool encrypts) : encrypts_(encrypts) {
  const Provider& ssl = provider();
  // The argument only selects the library context for random nonces; null is the default one.
  context_ = ssl.new_context(nullptr);
  const auto init = encrypts ? ssl.encrypt_init : ssl.decrypt_init;
  if (context_ != nullptr && init(context_, secret, SECRET_BYTES, nullptr, 0, nullptr) != 1) {
    ssl.free_context(context_);
    context_ = nullptr;
  }
}

DirectGcm::~DirectGcm() {
  if (context_ != nullptr) provider().free_context(context_);
}

bool DirectGcm::transform(const uint8_t* nonce, uint8_t* datagram, size_t text_bytes) {
  const CpuRoutines& gcm = *provider().routines;
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  return context_ != nullptr && gcm.set_nonce(context_, nonce, NONCE_BYTES) == 1 &&
         gcm.one_shot(context_, datagram, ENCRYPTION_HEADER_BYTES, text, text_bytes, text,
                      text + text_bytes, TAG_BYTES) == 1;
}

}  // namespace shoal
