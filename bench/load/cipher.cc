// The addon's cipher without any I/O. A library for a Node process, in which the cipher finds OpenSSL.
#include <chrono>
#include <cstring>
#include <vector>

#include "../../src/dataplane/native/packets/cipher.h"

/** The datagrams of one super-frame. */
constexpr uint32_t BATCH = 46;

extern "C" int choose_backend(shoal::Algorithm algorithm, shoal::CipherBackend limit) {
  return static_cast<int>(shoal::Cipher::choose_backend(algorithm, limit));
}

/**
 * Encrypts and decrypts datagrams of `text_bytes` for `seconds`, and writes the seconds that each
 * took per datagram to `result`. Returns false if the cipher fails.
 */
extern "C" bool time_cipher(shoal::Algorithm algorithm, shoal::CipherBackend backend,
                            uint32_t text_bytes, double seconds, double result[2]) {
  using Clock = std::chrono::steady_clock;
  using namespace shoal;
  if (!Cipher::is_available()) return false;
  const EncryptionKey key = {{}, {}, {}, algorithm};
  Cipher sender(key, true, backend), receiver(key, false, backend);
  const uint32_t length = text_bytes + ENCRYPTION_BYTES;
  std::vector<uint8_t> datagrams(BATCH * length);
  std::chrono::duration<double> encrypting{}, decrypting{};
  uint64_t count = 0;
  while ((encrypting + decrypting).count() < seconds) {
    const auto start = Clock::now();
    for (uint32_t i = 0; i < BATCH; ++i, ++count) {
      uint8_t* datagram = &datagrams[i * length];
      memcpy(datagram + ENCRYPTION_HEADER_BYTES - sizeof count, &count, sizeof count);
      if (!sender.encrypt(datagram, length)) return false;
    }
    const auto middle = Clock::now();
    for (uint32_t i = 0; i < BATCH; ++i)
      if (!receiver.decrypt(&datagrams[i * length], length)) return false;
    encrypting += middle - start;
    decrypting += Clock::now() - middle;
  }
  result[0] = encrypting.count() / static_cast<double>(count);
  result[1] = decrypting.count() / static_cast<double>(count);
  return true;
}
