// The sizes that both ciphers share. An encrypted datagram is a header, the text and a tag.
#pragma once

#include <cstdint>

namespace shoal {

constexpr uint32_t NONCE_BYTES = 12;
constexpr uint32_t TAG_BYTES = 16;
/** The header is authenticated, but not encrypted. */
constexpr uint32_t ENCRYPTION_HEADER_BYTES = 12;

}  // namespace shoal
