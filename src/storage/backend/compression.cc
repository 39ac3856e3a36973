#include "backend/compression.h"

#include <lz4.h>

#include <algorithm>

#include "backend/lmdb/lmdb_state.h"
#include "base/kubernetes_magic.h"

namespace holdfast::backend {

using lmdb::kChecksumBytes;

bool is_compressible(std::string_view value) {
  constexpr size_t kBytesMin = 256, kHeadBytes = 512;  // the object follows its key
  const std::string_view head = value.substr(0, kHeadBytes);
  return value.size() >= kBytesMin && value.size() + kChecksumBytes <= UINT16_MAX &&
         (head.contains(kKubernetesProtobufMagic) || head.contains(R"({"apiVersion":)"));
}

bool compress_record(std::string_view key, std::string_view value, uint32_t checksum, std::string& stored) {
  if (key.size() != kRevisionKeyBytes || !is_compressible(value)) return false;
  const size_t bytes_max = value.size() - value.size() / 16;
  stored.assign(reinterpret_cast<const char*>(&checksum), kChecksumBytes).resize(kChecksumBytes + bytes_max);
  const int bytes = LZ4_compress_default(&value.front(), &stored[kChecksumBytes], static_cast<int>(value.size()),
                                         static_cast<int>(bytes_max));
  if (bytes <= 0) return false;
  stored.resize(kChecksumBytes + static_cast<size_t>(bytes));
  // A bug in the library would destroy the value on all members alike.
  std::string buffer;
  return decompress_record(stored, value.size() + kChecksumBytes, buffer).starts_with(value);
}

std::string with_original_size(std::string_view key, size_t original_size) {
  const uint16_t sizes[] = {static_cast<uint16_t>(original_size), static_cast<uint16_t>(~original_size)};
  return std::string(key).append(reinterpret_cast<const char*>(sizes), sizeof sizes);
}

std::string_view decompress_record(std::string_view stored, size_t original_size, std::string& buffer) {
  if (original_size == 0) return stored;
  buffer.assign(original_size, '\0');  // the bytes of an earlier read must not hide corruption
  if (stored.size() <= kChecksumBytes) return buffer;
  const std::string_view block = stored.substr(kChecksumBytes, UINT16_MAX);
  const auto value_bytes = static_cast<int>(original_size - kChecksumBytes);
  LZ4_decompress_safe_partial(&block.front(), buffer.data(), static_cast<int>(block.size()), value_bytes, value_bytes);
  std::copy_n(stored.begin(), kChecksumBytes, buffer.begin() + value_bytes);
  return buffer;
}

}  // namespace holdfast::backend
