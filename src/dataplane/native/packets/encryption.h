// The keys, nonce counters and replay windows of encrypted datagrams or of envelopes.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <unordered_map>
#include <vector>

#include "../proxy/event-loop.h"
#include "cipher.h"

namespace shoal {

/** First byte of an encrypted datagram; its header is described in wire/encrypted.ts. */
constexpr uint8_t ENCRYPTED_MARKER = 0x53;
/** A lane above 0 has this plus its number in place of `ENCRYPTED_MARKER`. */
constexpr uint8_t LANE_MARKER = 0x60;
/** First byte of an envelope; its header is described in paths/wire/envelope.ts. */
constexpr uint8_t ENVELOPE_MARKER = 0x50;
constexpr uint32_t ENVELOPE_HEADER_BYTES = 18;
constexpr uint32_t ENVELOPE_BYTES = ENVELOPE_HEADER_BYTES + TAG_BYTES;

/** Names a node in envelopes. */
struct NodeTag {
  uint8_t bytes[6];
};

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

/** The newest counter that a key has accepted. io/native-keys.ts packs this layout. */
struct ReplayMark {
  Fingerprint key;
  /** Big-endian. */
  uint8_t counter[8];
};
static_assert(sizeof(ReplayMark) == 20, "JavaScript packs marks without padding");

/** Why a datagram was not decrypted, in the order of the counters in stats.h. */
enum class DecryptDrop : int { TRUNCATED, UNKNOWN_KEY, BAD_TAG, REPLAYED };

/**
 * The keys of all peers for one of the two formats. JavaScript numbers the peers, and may give several the same keys.
 * A counter or replay window therefore belongs to its key, by the rules of io/key-table.ts.
 */
class alignas(64) Encryption {
 public:
  using Change = std::function<void()>;

  /** @param own_tag Null for encrypted VXLAN datagrams; otherwise the format is that of envelopes. */
  Encryption(const NodeTag* own_tag, CipherBackend backend, uint8_t lane);

  /** Runs a change of the keys or of their driver at once, or queues it for the lane that uses them. */
  void change(Change change);
  void set_owner(Mailbox<Change>* lane) { owner_ = lane; }

  uint8_t marker() const { return marker_; }
  bool has_keys(int peer) const { return has(peer) && peers_[peer].is_active; }
  uint32_t header_bytes() const { return header_bytes_; }
  const NodeTag& own_tag() const { return own_tag_; }
  NodeTag tag_of(int peer) const { return has(peer) ? peers_[peer].tag : NodeTag{}; }

  /** Reserves `count` nonce counters from `first`. All keys move to a new `first`, which must be higher. */
  void allow_nonces(uint64_t first, uint64_t count);
  /** The first key encrypts, the others decrypt; none: removes the peer's keys. */
  void set_keys(int peer, const NodeTag& tag, const EncryptionKey* keys, uint32_t count);
  /** Uses no key until it is set again. A key that is set again keeps its counter or its replay window. */
  void suspend();
  /** The marks of recently removed receive keys, and of the installed ones that have accepted a counter. */
  std::vector<ReplayMark> replay_marks() const;
  /** Refuses all counters of a key up to the mark, now or when the key is installed. */
  void set_replay_mark(const ReplayMark& mark);
  /** Writes header and tag around the text, and encrypts it in place. @returns False without a key or counter. */
  bool encrypt(int peer, uint8_t* datagram, uint32_t length);
  /** Decrypts in place; the plain text follows the header. @returns The peer, or ~DecryptDrop. */
  int decrypt(uint8_t* datagram, uint32_t length);

 private:
  static constexpr int PEERS_MAX = 65536;
  /** As in core/encryption.ts. */
  static constexpr size_t REMOVED_MARKS_MAX = 1024;

  struct SendKey {
    Cipher cipher;
    uint64_t counter;
  };
  struct ReceiveKey {
    Cipher cipher;
    ReplayWindow window;
  };
  struct Candidate {
    ReceiveKey* key;
    int peer;
  };
  struct Peer {
    bool is_active = false;
    NodeTag tag{};
    std::shared_ptr<SendKey> send_key;
    std::vector<std::shared_ptr<ReceiveKey>> receive_keys;
  };

  bool has(int peer) const { return peer >= 0 && static_cast<size_t>(peer) < peers_.size(); }
  bool is_envelope() const { return header_bytes_ == ENVELOPE_HEADER_BYTES; }
  void write_key_name(uint8_t* header, const NodeTag& sender, const EncryptionKey& key) const;
  uint64_t read_key_name(const uint8_t* header) const;
  uint64_t name_key(const NodeTag& sender, const EncryptionKey& key) const;
  std::shared_ptr<SendKey> send_key_of(const EncryptionKey& key);
  std::shared_ptr<ReceiveKey> receive_key_of(const EncryptionKey& key);
  std::deque<ReplayMark>::iterator find_removed_mark(const Fingerprint& key);
  /** Erases the keys that only this former state of a peer has used. */
  void release(Peer peer);

  const uint32_t header_bytes_;
  const NodeTag own_tag_;
  const CipherBackend backend_;
  const uint8_t marker_;
  Mailbox<Change>* owner_ = nullptr;
  std::vector<Peer> peers_;
  std::map<Fingerprint, std::weak_ptr<SendKey>> send_keys_;
  std::map<Fingerprint, std::weak_ptr<ReceiveKey>> receive_keys_;
  /** The marks of keys that are not installed, oldest first. */
  std::deque<ReplayMark> removed_marks_;
  /** The receive keys of active peers, by the name that a header gives them; different keys may have the same. */
  using KeysByName = std::unordered_multimap<uint64_t, Candidate>;
  KeysByName candidates_;
  /** Caches the last lookup in `candidates_`, because a batch has one sender. Cleared by every change. */
  std::pair<KeysByName::iterator, KeysByName::iterator> last_found_{};
  uint64_t first_counter_ = 0;
  uint64_t allowed_ = 0;
  uint64_t used_ = 0;
};

}  // namespace shoal
