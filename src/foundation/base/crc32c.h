// Computes CRC-32C (Castagnoli), the checksum of etcd's WAL, .snap files and HashKV. Uses the processor's CRC
// instructions where it has them (SSE4.2 on amd64, the CRC extension on arm64). Safe to call from any thread.
#pragma once

#include <cstdint>
#include <string_view>

namespace holdfast {

// Continues a finished checksum, as Go's crc32.Update does:
// crc32c_extend(crc32c_extend(0, a), b) == crc32c_extend(0, a + b).
uint32_t crc32c_extend(uint32_t crc, std::string_view data);
inline uint32_t crc32c(std::string_view data) { return crc32c_extend(0, data); }

// Returns crc32c(a + b), given crc32c(a), crc32c(b) and the size of b. Takes time logarithmic in that size.
uint32_t crc32c_concat(uint32_t first, uint32_t second, uint64_t second_bytes);

// Returns the same as crc32c_extend() without CRC instructions, about ten times as slowly.
uint32_t crc32c_extend_portable(uint32_t crc, std::string_view data);

}  // namespace holdfast
