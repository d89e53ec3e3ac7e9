#include <stddef.h>
#include <stdint.h>

/* Returns the value of the nearest rank, as quantileOf in src/base/quantile.ts does. The percent is 1 to 100. */
static inline uint32_t percentile(const uint32_t* sorted, size_t count, size_t percent) {
  return count == 0 ? 0 : sorted[(count * percent + 99) / 100 - 1];
}
