// An addon with the key tables, in which `VectorGcm` runs on CPUs without VAES and VPCLMULQDQ.
// Each of those instructions applies its 128-bit counterpart to both halves of a vector.
#include <cpuid.h>
#include <immintrin.h>

#define HALF _mm256_extracti128_si256
#define ON_HALVES(operation, a, b, ...)                              \
  _mm256_set_m128i(operation(HALF(a, 1), HALF(b, 1), ##__VA_ARGS__), \
                   operation(HALF(a, 0), HALF(b, 0), ##__VA_ARGS__))

#define _mm256_aesenc_epi128(a, b) ON_HALVES(_mm_aesenc_si128, a, b)
#define _mm256_aesenclast_epi128(a, b) ON_HALVES(_mm_aesenclast_si128, a, b)
#define _mm256_clmulepi64_epi128(a, b, words) ON_HALVES(_mm_clmulepi64_si128, a, b, words)
// Makes `VectorGcm::is_supported` see both extensions.
#define __get_cpuid_count(leaf, subleaf, eax, ebx, ecx, edx) (*eax = *ebx = *ecx = *edx = ~0u)

#include "../../../src/dataplane/native/keys-binding.cc"
#include "../../../src/dataplane/native/packets/cipher.cc"
#include "../../../src/dataplane/native/packets/direct-chacha.cc"
#include "../../../src/dataplane/native/packets/direct-gcm.cc"
#include "../../../src/dataplane/native/packets/encryption.cc"
#include "../../../src/dataplane/native/packets/vector-gcm.cc"

NAPI_MODULE_INIT() { return shoal::export_functions(env, exports); }
