#include "client/snapshot_hash.h"

#include "base/check.h"
#include "fmt/format.h"

namespace holdfast::client {
namespace {

constexpr size_t kSnapshotHashBytes = 32;
constexpr size_t kSnapshotSectorBytes = 512;  // divides every page size

}  // namespace

SnapshotHash::SnapshotHash() {
  CHECK(context_ != nullptr && EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr) == 1);
}

void SnapshotHash::add(std::string_view bytes) {
  size_bytes_ += bytes.size();
  held_ += bytes;
  if (held_.size() <= kSnapshotHashBytes) return;
  const size_t size = held_.size() - kSnapshotHashBytes;
  CHECK(EVP_DigestUpdate(context_.get(), held_.data(), size) == 1);
  held_.erase(0, size);
}

absl::Status SnapshotHash::verify() {
  if (size_bytes_ % kSnapshotSectorBytes != kSnapshotHashBytes)
    return absl::DataLossError(fmt::format("sha256 checksum not found [bytes: {}]", size_bytes_));
  std::string hash(kSnapshotHashBytes, '\0');
  CHECK(EVP_DigestFinal_ex(context_.get(), reinterpret_cast<unsigned char*>(hash.data()), nullptr) == 1);
  if (hash != held_) return absl::DataLossError("the snapshot was corrupted in transit: its sha256 checksum is wrong");
  return absl::OkStatus();
}

}  // namespace holdfast::client
