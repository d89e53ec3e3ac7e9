// GHASH is computed as POLYVAL of byte-reversed blocks (RFC 8452, appendix A), whose bit order is that of the
// processor's multiplication. A vector holds two blocks.
#include "vector-gcm.h"

#include <cstdlib>
#include <cstring>

#if defined(__x86_64__)
#include <cpuid.h>
#include <immintrin.h>
#endif

namespace shoal {

VectorGcm::~VectorGcm() { explicit_bzero(&tables_, sizeof tables_); }

#if defined(__x86_64__)

#define VECTOR_CODE __attribute__((target("avx2,aes,pclmul,vaes,vpclmulqdq")))
#define VECTOR_INLINE VECTOR_CODE __attribute__((always_inline)) inline

namespace {

using Block = __m128i;
using Vector = __m256i;
using Tables = VectorGcm::Tables;

constexpr size_t BLOCK_BYTES = 16;
constexpr size_t VECTOR_BYTES = 32;
/** Enough independent work to hide the latency of the AES instructions. */
constexpr int STEP_VECTORS = 8;
constexpr size_t STEP_BYTES = STEP_VECTORS * VECTOR_BYTES;
/** The upper half of POLYVAL's polynomial, x^127 + x^126 + x^121. */
constexpr uint64_t POLYNOMIAL = 0xc200000000000000;

VECTOR_INLINE Block load_block(const uint8_t* at) {
  return _mm_loadu_si128(reinterpret_cast<const Block*>(at));
}

VECTOR_INLINE void store_block(uint8_t* at, Block block) {
  _mm_storeu_si128(reinterpret_cast<Block*>(at), block);
}

VECTOR_INLINE Vector load_vector(const uint8_t* at) {
  return _mm256_loadu_si256(reinterpret_cast<const Vector*>(at));
}

VECTOR_INLINE void store_vector(uint8_t* at, Vector vector) {
  _mm256_storeu_si256(reinterpret_cast<Vector*>(at), vector);
}

/** Loads a nonce or a header, and fills the block with `last`. */
VECTOR_INLINE Block load_twelve(const uint8_t* at, uint32_t last) {
  int32_t words[3];
  memcpy(words, at, sizeof words);
  return _mm_setr_epi32(words[0], words[1], words[2], static_cast<int32_t>(last));
}

VECTOR_INLINE Block reversal() {
  return _mm_setr_epi8(15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0);
}

VECTOR_INLINE Block reverse(Block block) { return _mm_shuffle_epi8(block, reversal()); }

VECTOR_INLINE Vector reverse(Vector vector) {
  return _mm256_shuffle_epi8(vector, _mm256_broadcastsi128_si256(reversal()));
}

VECTOR_INLINE Block swap_halves(Block block) { return _mm_shuffle_epi32(block, 0x4e); }

VECTOR_INLINE Block add_lanes(Vector vector) {
  return _mm256_castsi256_si128(vector) ^ _mm256_extracti128_si256(vector, 1);
}

/** The key expansion of FIPS 197 §5.2. */
VECTOR_CODE void expand_key(const uint8_t* secret, Tables* tables) {
  memcpy(tables->round_keys, secret, 2 * BLOCK_BYTES);
  for (int i = 2; i <= VectorGcm::ROUNDS; ++i) {
    // Word 2 is SubWord of the previous key's last word, and word 3 is RotWord of word 2.
    const Block assist = _mm_aeskeygenassist_si128(load_block(tables->round_keys[i - 1]), 0);
    const Block word = i % 2 == 0
                           ? _mm_shuffle_epi32(assist, 0xff) ^ _mm_set1_epi32(1 << (i / 2 - 1))
                           : _mm_shuffle_epi32(assist, 0xaa);
    Block key = load_block(tables->round_keys[i - 2]);
    key ^= _mm_slli_si128(key, 4);
    key ^= _mm_slli_si128(key, 8);
    store_block(tables->round_keys[i], key ^ word);
  }
}

VECTOR_INLINE Block encrypt_block(const Tables& tables, Block block) {
  block ^= load_block(tables.round_keys[0]);
  for (int round = 1; round < VectorGcm::ROUNDS; ++round)
    block = _mm_aesenc_si128(block, load_block(tables.round_keys[round]));
  return _mm_aesenclast_si128(block, load_block(tables.round_keys[VectorGcm::ROUNDS]));
}

VECTOR_INLINE Vector round_key(const Tables& tables, int round) {
  return _mm256_broadcastsi128_si256(load_block(tables.round_keys[round]));
}

/** Adds the key stream to `COUNT` vectors. @param counters The next two counter blocks, reversed. */
template <int COUNT>
VECTOR_INLINE void add_stream(const Tables& tables, Vector* counters, uint8_t* text) {
  Vector state[COUNT];
  for (Vector& one : state) {
    one = reverse(*counters) ^ round_key(tables, 0);
    *counters = _mm256_add_epi32(*counters, _mm256_setr_epi32(2, 0, 0, 0, 2, 0, 0, 0));
  }
  for (int round = 1; round < VectorGcm::ROUNDS; ++round) {
    const Vector key = round_key(tables, round);
    for (Vector& one : state) one = _mm256_aesenc_epi128(one, key);
  }
  const Vector key = round_key(tables, VectorGcm::ROUNDS);
  for (int i = 0; i < COUNT; ++i, text += VECTOR_BYTES)
    store_vector(text, _mm256_aesenclast_epi128(state[i], key) ^ load_vector(text));
}

/** Counter mode, which both encrypts and decrypts. The text starts at counter 2. */
VECTOR_INLINE void add_key_stream(const Tables& tables, const uint8_t* nonce, uint8_t* text,
                                  size_t bytes) {
  Vector counters = _mm256_broadcastsi128_si256(reverse(load_twelve(nonce, 0))) |
                    _mm256_setr_epi32(2, 0, 0, 0, 3, 0, 0, 0);
  for (; bytes >= STEP_BYTES; bytes -= STEP_BYTES, text += STEP_BYTES)
    add_stream<STEP_VECTORS>(tables, &counters, text);
  if (bytes == 0) return;
  uint8_t stream[STEP_BYTES] = {};
  if (bytes > STEP_BYTES / 2) {
    add_stream<STEP_VECTORS>(tables, &counters, stream);
  } else {
    add_stream<STEP_VECTORS / 2>(tables, &counters, stream);
  }
  for (size_t i = 0; i < bytes; ++i) text[i] ^= stream[i];
}

/** A sum of products of blocks with powers of the hash key, before its reduction. */
struct Products {
  Vector low, middle, high;

  /** Multiplies two blocks by the powers at `index` and `index + 1`. */
  VECTOR_INLINE void add(const Tables& tables, size_t index, Vector blocks) {
    const Vector powers = load_vector(tables.powers + index * BLOCK_BYTES);
    const Vector folded_powers = load_vector(tables.folded_powers + index * BLOCK_BYTES);
    low ^= _mm256_clmulepi64_epi128(blocks, powers, 0x00);
    high ^= _mm256_clmulepi64_epi128(blocks, powers, 0x11);
    middle ^=
        _mm256_clmulepi64_epi128(blocks ^ _mm256_shuffle_epi32(blocks, 0x4e), folded_powers, 0x00);
  }

  /** Montgomery reduction, 64 bits at a time. */
  VECTOR_INLINE Block reduce() const {
    const Block polynomial = _mm_set1_epi64x(static_cast<int64_t>(POLYNOMIAL));
    const Block first = add_lanes(low);
    const Block second = add_lanes(low ^ middle ^ high) ^ swap_halves(first) ^
                         _mm_clmulepi64_si128(first, polynomial, 0x00);
    return add_lanes(high) ^ swap_halves(second) ^ _mm_clmulepi64_si128(second, polynomial, 0x00);
  }
};

VECTOR_INLINE Vector widen(Block block) { return _mm256_set_m128i(_mm_setzero_si128(), block); }

VECTOR_INLINE Block multiply_by_hash_key(const Tables& tables, Block block) {
  Products products{};
  products.add(tables, VectorGcm::POWERS - 1, widen(block));
  return products.reduce();
}

/** Hashes 1 to `POWERS` blocks. An odd number is followed by a block that is read and ignored. */
VECTOR_INLINE Block hash_blocks(const Tables& tables, Block hash, const uint8_t* text,
                                size_t blocks) {
  const size_t first = VectorGcm::POWERS - blocks;
  Products products{};
  for (size_t i = 2; i < blocks; i += 2)
    products.add(tables, first + i, reverse(load_vector(text + i * BLOCK_BYTES)));
  // Only this product waits for the previous step.
  products.add(tables, first, reverse(load_vector(text)) ^ widen(hash));
  return products.reduce();
}

VECTOR_INLINE Block compute_tag(const Tables& tables, const uint8_t* nonce, const uint8_t* datagram,
                                size_t text_bytes) {
  const Block mask = encrypt_block(tables, load_twelve(nonce, __builtin_bswap32(1)));
  const uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  const size_t rest_bytes = text_bytes % STEP_BYTES;
  const size_t rest_blocks = (rest_bytes + BLOCK_BYTES - 1) / BLOCK_BYTES;
  const uint8_t* rest = text + text_bytes - rest_bytes;
  uint8_t last[STEP_BYTES + VECTOR_BYTES] = {};
  memcpy(last, rest, rest_bytes);
  const Block bits =
      _mm_set_epi64x(8 * ENCRYPTION_HEADER_BYTES, static_cast<int64_t>(8 * text_bytes));
  store_block(last + rest_blocks * BLOCK_BYTES, reverse(bits));

  Block hash = multiply_by_hash_key(tables, reverse(load_twelve(datagram, 0)));
  for (; text < rest; text += STEP_BYTES)
    hash = hash_blocks(tables, hash, text, STEP_BYTES / BLOCK_BYTES);
  return reverse(hash_blocks(tables, hash, last, rest_blocks + 1)) ^ mask;
}

VECTOR_CODE void fill_tables(const uint8_t* secret, Tables* tables) {
  expand_key(secret, tables);
  // POLYVAL's key is GHASH's, reversed and multiplied by x.
  const Block key = reverse(encrypt_block(*tables, _mm_setzero_si128()));
  const Block overflow = _mm_srai_epi32(_mm_shuffle_epi32(key, 0xff), 31);
  Block power = (_mm_slli_epi64(key, 1) | _mm_srli_epi64(_mm_slli_si128(key, 8), 63)) ^
                (overflow & _mm_set_epi64x(static_cast<int64_t>(POLYNOMIAL), 1));
  for (int i = VectorGcm::POWERS - 1; i >= 0; --i) {
    store_block(tables->powers + i * BLOCK_BYTES, power);
    store_block(tables->folded_powers + i * BLOCK_BYTES, power ^ swap_halves(power));
    power = multiply_by_hash_key(*tables, power);
  }
}

VECTOR_CODE void encrypt_datagram(const Tables& tables, const uint8_t* nonce, uint8_t* datagram,
                                  size_t text_bytes) {
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  add_key_stream(tables, nonce, text, text_bytes);
  store_block(text + text_bytes, compute_tag(tables, nonce, datagram, text_bytes));
}

VECTOR_CODE bool decrypt_datagram(const Tables& tables, const uint8_t* nonce, uint8_t* datagram,
                                  size_t text_bytes) {
  uint8_t* text = datagram + ENCRYPTION_HEADER_BYTES;
  const Block difference =
      compute_tag(tables, nonce, datagram, text_bytes) ^ load_block(text + text_bytes);
  if (!_mm_testz_si128(difference, difference)) return false;
  add_key_stream(tables, nonce, text, text_bytes);
  return true;
}

}  // namespace

bool VectorGcm::is_supported() {
  constexpr uint32_t VAES_AND_VPCLMULQDQ = 1u << 9 | 1u << 10;
  uint32_t eax = 0, ebx = 0, ecx = 0, edx = 0;
  __builtin_cpu_init();
  // The check for AVX2 includes the kernel's support of the registers.
  return __builtin_cpu_supports("avx2") && __builtin_cpu_supports("aes") &&
         __builtin_cpu_supports("pclmul") && __get_cpuid_count(7, 0, &eax, &ebx, &ecx, &edx) &&
         (ecx & VAES_AND_VPCLMULQDQ) == VAES_AND_VPCLMULQDQ;
}

VectorGcm::VectorGcm(const uint8_t secret[32]) { fill_tables(secret, &tables_); }

void VectorGcm::encrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram,
                        size_t text_bytes) const {
  encrypt_datagram(tables_, nonce, datagram, text_bytes);
}

bool VectorGcm::decrypt(const uint8_t nonce[NONCE_BYTES], uint8_t* datagram,
                        size_t text_bytes) const {
  return decrypt_datagram(tables_, nonce, datagram, text_bytes);
}

#else

bool VectorGcm::is_supported() { return false; }
VectorGcm::VectorGcm(const uint8_t*) { abort(); }
void VectorGcm::encrypt(const uint8_t*, uint8_t*, size_t) const { abort(); }
bool VectorGcm::decrypt(const uint8_t*, uint8_t*, size_t) const { abort(); }

#endif

}  // namespace shoal
