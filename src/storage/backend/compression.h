// These functions compress Kubernetes objects in the database file with LZ4 (docs/decisions/0123). Checksums, digests and
// sizes always describe the original value. Any thread.
//
// A compressed record is stored as <revision key><size><size, inverted> -> <checksum><LZ4 block>. The size has two bytes,
// and counts the original value and its checksum. It is in the key so that it survives the corruption of the value.
#pragma once

#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

#include "backend/engine.h"

namespace holdfast::backend {

// True for the values that compress_record() tries to compress. A reader may return them in a buffer that it reuses.
// So this is part of the file format: it must stay true for each value that any version has compressed.
bool is_compressible(std::string_view value);

// Sets `stored` to the checksum and the LZ4 block. Returns false if the record is to be stored as it is.
bool compress_record(std::string_view key, std::string_view value, uint32_t checksum, std::string& stored);

// Returns the stored key of a compressed record.
std::string with_original_size(std::string_view key, size_t original_size);
// Removes the size from the stored key of a compressed record, and returns it. Returns 0 for any other key.
inline size_t take_original_size(std::string_view& key) {
  uint16_t sizes[2];
  if (key.size() != kRevisionKeyBytes + sizeof sizes) return 0;
  std::memcpy(sizes, &key[kRevisionKeyBytes], sizeof sizes);
  if ((sizes[0] ^ sizes[1]) != UINT16_MAX || sizes[0] <= sizeof(uint32_t)) return 0;
  key.remove_suffix(sizeof sizes);
  return sizes[0];
}

// Returns the value followed by its checksum, as an uncompressed record stores them. If `original_size` is 0, that is
// `stored`. Otherwise it is in `buffer`, and has that size even if `stored` is corrupt, so the caller must verify it.
// A smaller size gives the beginning of the value. Bytes after the LZ4 block are ignored.
std::string_view decompress_record(std::string_view stored, size_t original_size, std::string& buffer);

}  // namespace holdfast::backend
