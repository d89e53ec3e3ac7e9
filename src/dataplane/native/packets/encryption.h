// Encrypts datagrams between nodes: AES-256-GCM by the OpenSSL of the running process.
#pragma once

#include <cstdint>
#include <memory>
#include <unordered_map>
#include <vector>

namespace shoal {

/** First byte of an encrypted datagram; its header is described in wire/encrypted.ts. */
constexpr uint8_t ENCRYPTED_MARKER = 0x53;
constexpr uint32_t ENCRYPTION_HEADER_BYTES = 12;
constexpr uint32_t TAG_BYTES = 16;
constexpr uint32_t ENCRYPTION_BYTES = ENCRYPTION_HEADER_BYTES + TAG_BYTES;

/** As packed by io/native.ts. */
struct EncryptionKey {
  /** Big-endian. */
  uint8_t id[3];
  uint8_t secret[32];
  uint8_t salt[4];

  uint32_t number() const { return (id[0] << 16) | (id[1] << 8) | id[2]; }
};
static_assert(sizeof(EncryptionKey) == 39, "JavaScript packs keys without padding");

/** Anti-replay window of RFC 6479, as in core/encryption.ts. */
class ReplayWindow {
 public:
  static constexpr uint64_t WINDOW = 8128;

  bool is_new(uint64_t counter) const;
  /** Call only after authentication: a forged counter would move the window. */
  void accept(uint64_t counter);
  /** Treats this counter and all lower ones as seen. If a newer one was accepted, that one is the limit. */
  void refuse_up_to(uint64_t counter);
  bool is_used() const { return used_; }
  uint64_t newest() const { return newest_; }

 private:
  static constexpr uint64_t WORDS = 128;

  uint64_t newest_ = 0;
  bool used_ = false;
  uint64_t bits_[WORDS] = {};
};

/** Why a datagram was not decrypted, in the order of the counters in stats.h. */
enum class DecryptDrop : int { TRUNCATED, UNKNOWN_KEY, BAD_TAG, REPLAYED };

/** A key with its OpenSSL context, which is reused with a new nonce for each datagram. */
class Cipher {
 public:
  Cipher(const EncryptionKey& key, bool encrypts);
  ~Cipher();
  Cipher(const Cipher&) = delete;

  const EncryptionKey& key() const { return key_; }
  bool has_key(const EncryptionKey& other) const;
  /** Writes ciphertext and tag after the header at `to`, which must be complete: it contains the nonce. */
  bool encrypt(uint8_t* to, const uint8_t* head, uint32_t head_length, const uint8_t* body,
               uint32_t body_length);
  /** Decrypts the payload of `datagram` in place. */
  bool decrypt(uint8_t* datagram, uint32_t length);

 private:
  static constexpr uint32_t NONCE_BYTES = 12;

  /** Nonce: the key's salt, then the counter from the header. */
  void write_nonce(uint8_t nonce[NONCE_BYTES], const uint8_t* header) const;

  EncryptionKey key_;
  void* context_ = nullptr;
};

/** The keys of all VTEPs. */
class Encryption {
 public:
  /** Whether the process exports the OpenSSL functions needed. */
  static bool is_available();

  /** Reserves `count` nonce counters from `first` for this process. */
  void allow_nonces(uint64_t first, uint64_t count);
  /** The first key encrypts, the others decrypt; none: removes the VTEP's keys. */
  void set_keys(int vtep, const EncryptionKey* keys, uint32_t count);
  /** The window of a VTEP's receive key, counted from 0; null if there is no such key. */
  ReplayWindow* window(int vtep, size_t position);
  /** Writes `ENCRYPTION_BYTES` more than it reads. @returns False without a key or counter. */
  bool encrypt(int vtep, const uint8_t* head, uint32_t head_length, const uint8_t* body,
               uint32_t body_length, uint8_t* to);
  /** Decrypts in place; the plain text follows the header. @returns The VTEP, or ~DecryptDrop. */
  int decrypt(uint8_t* datagram, uint32_t length);

 private:
  struct SendKey {
    explicit SendKey(const EncryptionKey& key) : cipher(key, true) {}
    Cipher cipher;
    uint64_t counter = 0;
  };
  struct ReceiveKey {
    ReceiveKey(const EncryptionKey& key, int from) : cipher(key, false), vtep(from) {}
    Cipher cipher;
    int vtep;
    ReplayWindow window;
  };
  struct Peer {
    std::unique_ptr<SendKey> send_key;
    std::vector<std::shared_ptr<ReceiveKey>> receive_keys;
  };

  void remove_receive_keys(int vtep, const std::vector<std::shared_ptr<ReceiveKey>>& keys);

  std::unordered_map<int, Peer> peers_;
  /** By key id; different VTEPs may have the same. */
  std::unordered_multimap<uint32_t, std::shared_ptr<ReceiveKey>> receive_keys_;
  uint64_t first_counter_ = 0;
  uint64_t allowed_ = 0;
  uint64_t used_ = 0;
};

}  // namespace shoal
