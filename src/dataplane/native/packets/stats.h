// Counters that JavaScript reads: one double each, in the order of STATS_FIELDS in io/stats.ts.
#pragma once

#include "encryption.h"

namespace shoal {

enum class Stat : int {
  PORT_FRAMES_READ,
  PORT_BYTES_READ,
  PORT_FRAMES_WRITTEN,
  PORT_BYTES_WRITTEN,
  PORT_WRITE_DROPS,
  DATAGRAMS_RECEIVED,
  DATAGRAM_BYTES_RECEIVED,
  DATAGRAMS_SENT,
  DATAGRAM_BYTES_SENT,
  DATAGRAM_SEND_DROPS,
  DATAGRAM_RECEIVE_DROPS,
  DATAGRAMS_ENCRYPTED,
  DATAGRAMS_DECRYPTED,
  ENCRYPT_DROPS,
  /** These four in the order of DecryptDrop. */
  DECRYPT_TRUNCATED_DROPS,
  DECRYPT_UNKNOWN_KEY_DROPS,
  DECRYPT_BAD_TAG_DROPS,
  DECRYPT_REPLAYED_DROPS,
  COUNT,
};

class Stats {
 public:
  explicit Stats(double* values) : values_(values) {}
  double& at(DecryptDrop drop) {
    return values_[static_cast<int>(Stat::DECRYPT_TRUNCATED_DROPS) + static_cast<int>(drop)];
  }
  double& at(Stat stat) { return values_[static_cast<int>(stat)]; }

 private:
  double* values_;
};

}  // namespace shoal
