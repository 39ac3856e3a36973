// These functions encode the objects of a backup without a manifest, as the versions before Holdfast 0.2.0 did.
#pragma once

#include <zstd.h>

#include <string>
#include <vector>

#include "backup/manifestless_format.h"
#include "base/crc32c.h"
#include "base/wire.h"

namespace holdfast::backup::manifestless {

inline std::string compress_frame(std::string_view bytes) {
  std::string frame(ZSTD_compressBound(bytes.size()), '\0');
  frame.resize(ZSTD_compress(frame.data(), frame.size(), bytes.data(), bytes.size(), 1));
  return frame;
}

// The object belongs to the history CLUSTER-1. `key` may be empty. Adds the last, empty frame to the compressed `frames`.
inline std::string encode_object(ObjectKind kind, uint64_t sequence, const Header& header, const std::string& key,
                                 std::vector<std::string> frames) {
  std::string object = "HFBACKUP";
  const auto add = [&](auto... numbers) { (wire::append_le64(object, static_cast<uint64_t>(numbers)), ...); };
  add(1 << 8 | static_cast<int>(kind), header.cluster.value, 1, sequence, key.empty() ? 0 : key_id({key}), 7, 7,
      header.began.time, header.began.revision.value, header.previous.index.value, header.previous.digest,
      header.end.index.value, header.end.digest, header.reached.time, header.reached.revision.value, header.log_bytes);
  uint32_t crc = crc32c(object);
  add(crc);
  const std::string own_key = key.empty() ? "" : derive_key(key, object);
  frames.push_back(compress_frame(""));
  for (uint64_t count = 0; std::string& frame : frames) {
    if (!key.empty()) run_cipher(Direction::encrypt, own_key, count++, frame.append(kTagBytes, '\0'));
    crc = crc32c_extend(crc, frame);
    add(uint64_t{crc} << 32 | frame.size());
    object += frame;
  }
  return object;
}

}  // namespace holdfast::backup::manifestless
