#include "encryption.h"

#include <dlfcn.h>

#include <algorithm>
#include <cstring>

namespace shoal {
namespace {

/**
 * OpenSSL's functions, looked up in the running process: node exports its bundled copy or links the system's, so the
 * addon needs neither headers nor a library of its own.
 */
struct OpenSsl {
  using New = void* (*)();
  using Free = void (*)(void*);
  using Cipher = const void* (*)();
  using Init = int (*)(void*, const void*, void*, const uint8_t*, const uint8_t*);
  using Update = int (*)(void*, uint8_t*, int*, const uint8_t*, int);
  using Final = int (*)(void*, uint8_t*, int*);
  using Control = int (*)(void*, int, int, void*);

  New context_new;
  Free context_free;
  Control control;
  Cipher aes256_gcm;
  Init encrypt_init, decrypt_init;
  Update encrypt_update, decrypt_update;
  Final encrypt_final, decrypt_final;
  bool is_complete = true;

  OpenSsl() {
    find(&context_new, "EVP_CIPHER_CTX_new");
    find(&context_free, "EVP_CIPHER_CTX_free");
    find(&control, "EVP_CIPHER_CTX_ctrl");
    find(&aes256_gcm, "EVP_aes_256_gcm");
    find(&encrypt_init, "EVP_EncryptInit_ex");
    find(&decrypt_init, "EVP_DecryptInit_ex");
    find(&encrypt_update, "EVP_EncryptUpdate");
    find(&decrypt_update, "EVP_DecryptUpdate");
    find(&encrypt_final, "EVP_EncryptFinal_ex");
    find(&decrypt_final, "EVP_DecryptFinal_ex");
  }

 private:
  template <typename Function>
  void find(Function* to, const char* name) {
    *to = reinterpret_cast<Function>(dlsym(RTLD_DEFAULT, name));
    if (*to == nullptr) is_complete = false;
  }
};

/** EVP_CTRL_AEAD_GET_TAG and EVP_CTRL_AEAD_SET_TAG: part of OpenSSL's stable interface. */
constexpr int GET_TAG = 0x10;
constexpr int SET_TAG = 0x11;
/** Offset in the header. */
constexpr uint32_t COUNTER_AT = 4;
constexpr uint32_t VXLAN_HEADER_BYTES = 8;

const OpenSsl& open_ssl() {
  static const OpenSsl found;
  return found;
}

void store64be(uint8_t* at, uint64_t value) {
  for (int i = 7; i >= 0; --i, value >>= 8) at[i] = static_cast<uint8_t>(value);
}

uint64_t load64be(const uint8_t* at) {
  uint64_t value = 0;
  for (int i = 0; i < 8; ++i) value = (value << 8) | at[i];
  return value;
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

Cipher::Cipher(const EncryptionKey& key, bool encrypts) : key_(key) {
  const OpenSsl& ssl = open_ssl();
  context_ = ssl.context_new();
  const auto init = encrypts ? ssl.encrypt_init : ssl.decrypt_init;
  if (context_ != nullptr && init(context_, ssl.aes256_gcm(), nullptr, key.secret, nullptr) != 1) {
    ssl.context_free(context_);
    context_ = nullptr;
  }
}

Cipher::~Cipher() {
  if (context_ != nullptr) open_ssl().context_free(context_);
  // Erases the secret; volatile, or the compiler would remove these writes.
  volatile uint8_t* secret = key_.secret;
  for (size_t i = 0; i < sizeof key_.secret; ++i) secret[i] = 0;
}

bool Cipher::has_key(const EncryptionKey& other) const {
  return memcmp(&key_, &other, sizeof key_) == 0;
}

void Cipher::write_nonce(uint8_t nonce[NONCE_BYTES], const uint8_t* header) const {
  memcpy(nonce, key_.salt, sizeof key_.salt);
  memcpy(nonce + sizeof key_.salt, header + COUNTER_AT, NONCE_BYTES - sizeof key_.salt);
}

bool Cipher::encrypt(uint8_t* to, const uint8_t* head, uint32_t head_length, const uint8_t* body,
                     uint32_t body_length) {
  if (context_ == nullptr) return false;
  const OpenSsl& ssl = open_ssl();
  uint8_t nonce[NONCE_BYTES];
  write_nonce(nonce, to);
  int written = 0;
  uint8_t* at = to + ENCRYPTION_HEADER_BYTES;
  if (ssl.encrypt_init(context_, nullptr, nullptr, nullptr, nonce) != 1 ||
      ssl.encrypt_update(context_, nullptr, &written, to, ENCRYPTION_HEADER_BYTES) != 1 ||
      ssl.encrypt_update(context_, at, &written, head, static_cast<int>(head_length)) != 1)
    return false;
  at += head_length;
  if (body_length > 0 &&
      ssl.encrypt_update(context_, at, &written, body, static_cast<int>(body_length)) != 1)
    return false;
  at += body_length;
  return ssl.encrypt_final(context_, at, &written) == 1 &&
         ssl.control(context_, GET_TAG, TAG_BYTES, at) == 1;
}

bool Cipher::decrypt(uint8_t* datagram, uint32_t length) {
  if (context_ == nullptr) return false;
  const OpenSsl& ssl = open_ssl();
  uint8_t nonce[NONCE_BYTES];
  write_nonce(nonce, datagram);
  int written = 0;
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  const uint32_t text_length = length - ENCRYPTION_BYTES;
  return ssl.decrypt_init(context_, nullptr, nullptr, nullptr, nonce) == 1 &&
         ssl.decrypt_update(context_, nullptr, &written, datagram, ENCRYPTION_HEADER_BYTES) == 1 &&
         ssl.decrypt_update(context_, text, &written, text, static_cast<int>(text_length)) == 1 &&
         ssl.control(context_, SET_TAG, TAG_BYTES, text + text_length) == 1 &&
         ssl.decrypt_final(context_, text + text_length, &written) == 1;
}

bool Encryption::is_available() { return open_ssl().is_complete; }

void Encryption::allow_nonces(uint64_t first, uint64_t count) {
  first_counter_ = first;
  allowed_ = count;
}

void Encryption::remove_receive_keys(int vtep,
                                     const std::vector<std::shared_ptr<ReceiveKey>>& keys) {
  for (const auto& key : keys) {
    auto [it, last] = receive_keys_.equal_range(key->cipher.key().number());
    while (it != last) it = it->second->vtep == vtep ? receive_keys_.erase(it) : std::next(it);
  }
}

void Encryption::set_keys(int vtep, const EncryptionKey* keys, uint32_t count) {
  Peer previous;
  const auto known = peers_.find(vtep);
  if (known != peers_.end()) {
    previous = std::move(known->second);
    peers_.erase(known);
    remove_receive_keys(vtep, previous.receive_keys);
  }
  if (count == 0 || !is_available()) return;
  Peer peer;
  if (previous.send_key && previous.send_key->cipher.has_key(keys[0])) {
    peer.send_key = std::move(previous.send_key);
  } else {
    peer.send_key = std::make_unique<SendKey>(keys[0]);
    // The key may have been removed and added again. No counter of a key can be beyond this one, so none repeats.
    peer.send_key->counter = first_counter_ + used_;
  }
  for (uint32_t i = 1; i < count; ++i) {
    // A key that stays keeps its replay window.
    const auto same = std::find_if(previous.receive_keys.begin(), previous.receive_keys.end(),
                                   [&](const auto& key) { return key->cipher.has_key(keys[i]); });
    auto key =
        same == previous.receive_keys.end() ? std::make_shared<ReceiveKey>(keys[i], vtep) : *same;
    receive_keys_.emplace(keys[i].number(), key);
    peer.receive_keys.push_back(std::move(key));
  }
  peers_.emplace(vtep, std::move(peer));
}

ReplayWindow* Encryption::window(int vtep, size_t position) {
  const auto peer = peers_.find(vtep);
  if (peer == peers_.end() || position >= peer->second.receive_keys.size()) return nullptr;
  return &peer->second.receive_keys[position]->window;
}

bool Encryption::encrypt(int vtep, const uint8_t* head, uint32_t head_length, const uint8_t* body,
                         uint32_t body_length, uint8_t* to) {
  const auto peer = peers_.find(vtep);
  if (peer == peers_.end() || used_ >= allowed_) return false;
  SendKey& key = *peer->second.send_key;
  // A counter is used up even if encryption fails: nonces must never repeat.
  used_ += 1;
  to[0] = ENCRYPTED_MARKER;
  memcpy(to + 1, key.cipher.key().id, sizeof(EncryptionKey::id));
  store64be(to + COUNTER_AT, key.counter++);
  return key.cipher.encrypt(to, head, head_length, body, body_length);
}

int Encryption::decrypt(uint8_t* datagram, uint32_t length) {
  if (length < ENCRYPTION_BYTES + VXLAN_HEADER_BYTES)
    return ~static_cast<int>(DecryptDrop::TRUNCATED);
  const uint64_t counter = load64be(datagram + COUNTER_AT);
  const uint32_t id = (datagram[1] << 16) | (datagram[2] << 8) | datagram[3];
  const auto [first, last] = receive_keys_.equal_range(id);
  if (first == last) return ~static_cast<int>(DecryptDrop::UNKNOWN_KEY);
  DecryptDrop drop = DecryptDrop::REPLAYED;
  // Decryption in place destroys the ciphertext; a second key with the same id needs a copy.
  std::vector<uint8_t> copy;
  const bool is_ambiguous = std::next(first) != last;
  if (is_ambiguous) copy.assign(datagram, datagram + length);
  for (auto it = first; it != last; ++it) {
    ReceiveKey& key = *it->second;
    if (!key.window.is_new(counter)) continue;
    drop = DecryptDrop::BAD_TAG;
    if (key.cipher.decrypt(datagram, length)) {
      key.window.accept(counter);
      return key.vtep;
    }
    if (is_ambiguous) memcpy(datagram, copy.data(), length);
  }
  return ~static_cast<int>(drop);
}

}  // namespace shoal
