#include "encryption.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "frame.h"

namespace shoal {
namespace {

constexpr uint32_t ENVELOPE_SENDER_AT = 4;

ReplayMark mark_of(const Fingerprint& key, const ReplayWindow& window) {
  ReplayMark mark{key, {}};
  store64be(mark.counter, window.newest());
  return mark;
}

}  // namespace

bool ReplayWindow::is_new(uint64_t counter) const {
  if (!used_ || counter > newest_) return true;
  if (newest_ - counter >= WINDOW) return false;
  return (bits_[(counter / 64) % WORDS] >> (counter % 64) & 1) == 0;
}

void ReplayWindow::accept(uint64_t counter) {
  if (!used_ || counter > newest_) {
    const uint64_t steps = used_ ? counter / 64 - newest_ / 64 : 0;
    for (uint64_t i = 0; i < std::min(steps, WORDS); ++i) bits_[(counter / 64 - i) % WORDS] = 0;
    newest_ = counter;
    used_ = true;
  }
  bits_[(counter / 64) % WORDS] |= uint64_t{1} << (counter % 64);
}

void ReplayWindow::refuse_up_to(uint64_t counter) {
  newest_ = std::max(newest_, counter);
  used_ = true;
  std::fill(std::begin(bits_), std::end(bits_), UINT64_MAX);
  bits_[(newest_ / 64) % WORDS] = UINT64_MAX >> (63 - newest_ % 64);
}

Encryption::Encryption(const NodeTag* own_tag, CipherBackend backend, uint8_t lane)
    : header_bytes_(own_tag == nullptr ? ENCRYPTION_HEADER_BYTES : ENVELOPE_HEADER_BYTES),
      own_tag_(own_tag == nullptr ? NodeTag{} : *own_tag),
      backend_(backend),
      marker_(lane == 0 ? ENCRYPTED_MARKER : LANE_MARKER + lane) {}

void Encryption::change(Change change) {
  if (owner_ == nullptr) return change();
  owner_->post(std::move(change));
  owner_->notify();
}

void Encryption::allow_nonces(uint64_t first, uint64_t count) {
  if (first != first_counter_) {
    used_ = 0;
    for (Peer& peer : peers_)
      if (peer.send_key) peer.send_key->counter = first;
  }
  first_counter_ = first;
  allowed_ = count;
}

/** Writes the header up to its counter. */
void Encryption::write_key_name(uint8_t* header, const NodeTag& sender,
                                const EncryptionKey& key) const {
  if (!is_envelope()) {
    header[0] = marker_;
    memcpy(header + 1, key.id, sizeof key.id);
    return;
  }
  header[0] = ENVELOPE_MARKER;
  header[1] = key.id[2];
  store16(header + 2, 0);
  memcpy(header + ENVELOPE_SENDER_AT, &sender, sizeof sender);
}

/** The marker and the key id, and of an envelope also the sender. */
uint64_t Encryption::read_key_name(const uint8_t* header) const {
  if (!is_envelope()) return load32(header);
  const uint8_t* sender = header + ENVELOPE_SENDER_AT;
  return uint64_t{load32(sender)} << 32 | uint64_t{load16(sender + 4)} << 16 | load16(header);
}

uint64_t Encryption::name_key(const NodeTag& sender, const EncryptionKey& key) const {
  uint8_t header[ENVELOPE_HEADER_BYTES];
  write_key_name(header, sender, key);
  return read_key_name(header);
}

void Encryption::set_keys(int index, const NodeTag& tag, const EncryptionKey* keys,
                          uint32_t count) {
  if (index < 0 || index >= PEERS_MAX || !Cipher::is_available()) return;
  if (!has(index) && count == 0) return;
  if (!has(index)) peers_.resize(index + 1);
  last_found_ = {};
  Peer previous = std::exchange(peers_[index], Peer{});
  for (const auto& key : previous.receive_keys) {
    auto [it, last] = candidates_.equal_range(name_key(previous.tag, key->cipher.key()));
    while (it != last) it = it->second.peer == index ? candidates_.erase(it) : std::next(it);
  }
  Peer& peer = peers_[index];
  if (count > 0) peer = Peer{true, tag, send_key_of(keys[0]), {}};
  for (uint32_t i = 1; i < count; ++i) {
    peer.receive_keys.push_back(receive_key_of(keys[i]));
    const auto& key = peer.receive_keys.back();
    candidates_.emplace(name_key(tag, key->cipher.key()), Candidate{key.get(), index});
  }
  // Last, so that a key that stays keeps its state.
  release(std::move(previous));
}

std::shared_ptr<Encryption::SendKey> Encryption::send_key_of(const EncryptionKey& key) {
  auto& entry = send_keys_[key.fingerprint];
  if (auto installed = entry.lock()) return installed;
  // The key may have been installed before. No counter of a key can be beyond this one, so none repeats.
  std::shared_ptr<SendKey> added(new SendKey{Cipher(key, true, backend_), first_counter_ + used_});
  entry = added;
  return added;
}

std::shared_ptr<Encryption::ReceiveKey> Encryption::receive_key_of(const EncryptionKey& key) {
  auto& entry = receive_keys_[key.fingerprint];
  if (auto installed = entry.lock()) return installed;
  std::shared_ptr<ReceiveKey> added(new ReceiveKey{Cipher(key, false, backend_), {}});
  entry = added;
  if (const auto mark = find_removed_mark(key.fingerprint); mark != removed_marks_.end()) {
    added->window.refuse_up_to(load64be(mark->counter));
    removed_marks_.erase(mark);
  }
  return added;
}

std::deque<ReplayMark>::iterator Encryption::find_removed_mark(const Fingerprint& key) {
  return std::find_if(removed_marks_.begin(), removed_marks_.end(),
                      [&](const ReplayMark& mark) { return mark.key == key; });
}

void Encryption::release(Peer peer) {
  if (peer.send_key.use_count() == 1) send_keys_.erase(peer.send_key->cipher.key().fingerprint);
  for (auto& reference : peer.receive_keys) {
    // Each reference ends with its iteration, so a key that is listed twice is erased at the second.
    const std::shared_ptr<ReceiveKey> key = std::move(reference);
    if (key.use_count() > 1) continue;
    const Fingerprint& fingerprint = key->cipher.key().fingerprint;
    receive_keys_.erase(fingerprint);
    if (key->window.is_used()) set_replay_mark(mark_of(fingerprint, key->window));
  }
}

void Encryption::suspend() {
  for (Peer& peer : peers_) peer.is_active = false;
  candidates_.clear();
  last_found_ = {};
}

std::vector<ReplayMark> Encryption::replay_marks() const {
  std::vector<ReplayMark> marks(removed_marks_.begin(), removed_marks_.end());
  for (const auto& [fingerprint, entry] : receive_keys_)
    if (const auto key = entry.lock(); key->window.is_used())
      marks.push_back(mark_of(fingerprint, key->window));
  return marks;
}

void Encryption::set_replay_mark(const ReplayMark& mark) {
  const uint64_t counter = load64be(mark.counter);
  if (const auto installed = receive_keys_.find(mark.key); installed != receive_keys_.end())
    return installed->second.lock()->window.refuse_up_to(counter);
  const auto known = find_removed_mark(mark.key);
  if (known == removed_marks_.end()) {
    removed_marks_.push_back(mark);
    if (removed_marks_.size() > REMOVED_MARKS_MAX) removed_marks_.pop_front();
  } else if (counter > load64be(known->counter)) {
    *known = mark;
  }
}

bool Encryption::encrypt(int peer, uint8_t* datagram, uint32_t length) {
  if (!has_keys(peer) || used_ >= allowed_) return false;
  SendKey& key = *peers_[peer].send_key;
  // A counter is used up even if encryption fails: nonces must never repeat.
  used_ += 1;
  write_key_name(datagram, own_tag_, key.cipher.key());
  // From here on an envelope has the layout of an encrypted datagram.
  const uint32_t start = header_bytes_ - ENCRYPTION_HEADER_BYTES;
  store64be(datagram + start + COUNTER_AT, key.counter++);
  return key.cipher.encrypt(datagram + start, length - start);
}

int Encryption::decrypt(uint8_t* datagram, uint32_t length) {
  if (length < header_bytes_ + (is_envelope() ? 1 : VXLAN_BYTES) + TAG_BYTES)
    return ~static_cast<int>(DecryptDrop::TRUNCATED);
  const uint64_t name = read_key_name(datagram);
  if (last_found_.first == last_found_.second || last_found_.first->first != name)
    last_found_ = candidates_.equal_range(name);
  const auto [first, last] = last_found_;
  if (first == last) return ~static_cast<int>(DecryptDrop::UNKNOWN_KEY);
  datagram += header_bytes_ - ENCRYPTION_HEADER_BYTES;
  length -= header_bytes_ - ENCRYPTION_HEADER_BYTES;
  const uint64_t counter = load64be(datagram + COUNTER_AT);
  DecryptDrop drop = DecryptDrop::REPLAYED;
  // Decryption in place destroys the ciphertext; a second key with the same name needs a copy.
  std::vector<uint8_t> copy;
  const bool is_ambiguous = std::next(first) != last;
  if (is_ambiguous) copy.assign(datagram, datagram + length);
  for (auto it = first; it != last; ++it) {
    ReceiveKey& key = *it->second.key;
    if (!key.window.is_new(counter)) continue;
    drop = DecryptDrop::BAD_TAG;
    if (key.cipher.decrypt(datagram, length)) {
      key.window.accept(counter);
      return it->second.peer;
    }
    if (is_ambiguous) memcpy(datagram, copy.data(), length);
  }
  return ~static_cast<int>(drop);
}

}  // namespace shoal
