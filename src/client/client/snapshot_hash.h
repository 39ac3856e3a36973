// SnapshotHash verifies a snapshot while it arrives: whole pages, followed by their SHA-256 hash (CMD-16).
#pragma once

#include <openssl/evp.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::client {

class SnapshotHash {
 public:
  SnapshotHash();

  void add(std::string_view bytes);
  // Returns DATA_LOSS if the hash is missing or wrong. Call it once, after the last bytes.
  absl::Status verify();

 private:
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> context_{EVP_MD_CTX_new(), EVP_MD_CTX_free};
  std::string held_;  // the last bytes, which may be the hash
  uint64_t size_bytes_ = 0;
};

}  // namespace holdfast::client
