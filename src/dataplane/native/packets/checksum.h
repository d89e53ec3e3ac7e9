// Internet checksums, RFC 1071. A one's complement sum is independent of byte order, so words are summed as they are in
// memory, and the result of `fold` is stored without a swap.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstring>

namespace shoal {

/** Sum of 16-bit words; an odd last byte is padded with zero. Below 2^33. */
uint64_t sum_bytes(const uint8_t* bytes, size_t length);

inline uint16_t load16(const uint8_t* at) {
  uint16_t value;
  memcpy(&value, at, 2);
  return value;
}

inline uint32_t load32(const uint8_t* at) {
  uint32_t value;
  memcpy(&value, at, 4);
  return value;
}

inline void store16(uint8_t* at, uint16_t value) { memcpy(at, &value, 2); }
inline void store32(uint8_t* at, uint32_t value) { memcpy(at, &value, 4); }

inline uint16_t load16be(const uint8_t* at) { return __builtin_bswap16(load16(at)); }
inline uint32_t load32be(const uint8_t* at) { return __builtin_bswap32(load32(at)); }
inline void store16be(uint8_t* at, uint16_t value) { store16(at, __builtin_bswap16(value)); }
inline void store32be(uint8_t* at, uint32_t value) { store32(at, __builtin_bswap32(value)); }

inline uint64_t load64be(const uint8_t* at) {
  return uint64_t{load32be(at)} << 32 | load32be(at + 4);
}

inline void store64be(uint8_t* at, uint64_t value) {
  store32be(at, static_cast<uint32_t>(value >> 32));
  store32be(at + 4, static_cast<uint32_t>(value));
}

/** Converts a value in host order to a summand in memory order. */
inline uint64_t summand16(uint16_t value) { return __builtin_bswap16(value); }

/** Folds a sum to 16 bits, without complementing it. */
inline uint16_t fold(uint64_t sum) {
  sum = (sum & 0xffffffff) + (sum >> 32);
  sum = (sum & 0xffffffff) + (sum >> 32);
  sum = (sum & 0xffff) + (sum >> 16);
  sum = (sum & 0xffff) + (sum >> 16);
  return static_cast<uint16_t>(sum);
}

/** Like `sum_bytes`, inline for headers. `length` must be even. */
inline uint64_t sum_words(const uint8_t* bytes, size_t length) {
  uint64_t sum = 0;
  size_t i = 0;
  for (; i + 4 <= length; i += 4) sum += load32(bytes + i);
  if (i < length) sum += load16(bytes + i);
  return sum;
}

}  // namespace shoal
