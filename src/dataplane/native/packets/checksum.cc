#include "checksum.h"

#if defined(__x86_64__)
#include <immintrin.h>
#endif

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "byte swaps assume a little-endian host");

namespace shoal {
namespace {

uint64_t fold_to33(unsigned __int128 sum) {
  uint64_t low = static_cast<uint64_t>(sum);
  uint64_t folded = (low & 0xffffffff) + (low >> 32) + static_cast<uint64_t>(sum >> 64);
  return (folded & 0xffffffff) + (folded >> 32);
}

uint64_t sum_tail(const uint8_t* bytes, size_t length) {
  uint64_t sum = 0;
  for (; length >= 4; bytes += 4, length -= 4) sum += load32(bytes);
  if (length >= 2) {
    sum += load16(bytes);
    bytes += 2;
    length -= 2;
  }
  if (length > 0) sum += *bytes;
  return sum;
}

uint64_t sum_portable(const uint8_t* bytes, size_t length) {
  unsigned __int128 sum = 0;
  for (; length >= 32; bytes += 32, length -= 32) {
    uint64_t words[4];
    memcpy(words, bytes, 32);
    sum += words[0];
    sum += words[1];
    sum += words[2];
    sum += words[3];
  }
  for (; length >= 8; bytes += 8, length -= 8) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    sum += word;
  }
  return fold_to33(sum + sum_tail(bytes, length));
}

#if defined(__x86_64__)
// Sums 32-bit words in 64-bit lanes without unpacking them. `whole` adds entire lanes and may wrap, `high` adds their
// upper words, and the sum of the lower words follows from the difference.
__attribute__((target("avx2"))) uint64_t sum_avx2(const uint8_t* bytes, size_t length) {
  __m256i whole = _mm256_setzero_si256(), high = whole;
  for (; length >= 64; bytes += 64, length -= 64) {
    const __m256i x = _mm256_loadu_si256(reinterpret_cast<const __m256i*>(bytes));
    const __m256i y = _mm256_loadu_si256(reinterpret_cast<const __m256i*>(bytes + 32));
    whole = _mm256_add_epi64(whole, _mm256_add_epi64(x, y));
    high = _mm256_add_epi64(high,
                            _mm256_add_epi64(_mm256_srli_epi64(x, 32), _mm256_srli_epi64(y, 32)));
  }
  const __m256i low = _mm256_sub_epi64(whole, _mm256_slli_epi64(high, 32));
  const __m256i total = _mm256_add_epi64(low, high);
  uint64_t lanes[4];
  _mm256_storeu_si256(reinterpret_cast<__m256i*>(lanes), total);
  unsigned __int128 sum = lanes[0];
  sum += lanes[1];
  sum += lanes[2];
  sum += lanes[3];
  return fold_to33(sum + sum_tail(bytes, length));
}
#endif

using Summer = uint64_t (*)(const uint8_t*, size_t);

Summer choose_summer() {
#if defined(__x86_64__)
  __builtin_cpu_init();
  if (__builtin_cpu_supports("avx2")) return sum_avx2;
#endif
  return sum_portable;
}

const Summer summer = choose_summer();

}  // namespace

uint64_t sum_bytes(const uint8_t* bytes, size_t length) {
  return length < 64 ? sum_portable(bytes, length) : summer(bytes, length);
}

}  // namespace shoal
