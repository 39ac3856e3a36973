// LmdbEnv holds an open LMDB file with its databases. The long_*() functions store entries whose keys are too long for
// LMDB. Private to backend/.
#pragma once

#include <lmdb.h>

#include <array>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "backend/lmdb_engine.h"
#include "backend/page_pin.h"

namespace holdfast::backend {

// LMDB appends this to the path of a database to name its lock file.
inline constexpr std::string_view kLockSuffix = "-lock";

absl::Status lmdb_status(int rc, std::string_view operation, std::string_view path);

inline MDB_val to_val(std::string_view bytes) { return {bytes.size(), const_cast<char*>(bytes.data())}; }
inline std::string_view to_view(const MDB_val& val) { return {static_cast<const char*>(val.mv_data), val.mv_size}; }

// LMDB accepts keys of up to 511 bytes, but the names of etcd's users and roles may be longer. Such entries are stored
// in a separate database: <bucket byte><8-byte hash of the key><4-byte number> -> <4-byte length><key><value>.
inline constexpr size_t kKeyBytesMax = 511;
inline constexpr const char* kLongKeysName = "~long";

class LmdbEnv {
 public:
  // Opens or creates the file. Shared by the engine and the readers that began on it. Doesn't lock the file against
  // other processes and doesn't look for damage (see check_lmdb_file()).
  static absl::StatusOr<std::shared_ptr<LmdbEnv>> open(const LmdbOptions& options);
  ~LmdbEnv();
  LmdbEnv(const LmdbEnv&) = delete;
  LmdbEnv& operator=(const LmdbEnv&) = delete;

  MDB_env* env() const { return env_; }
  PagePin& pin() { return *pin_; }
  MDB_dbi dbi(Bucket bucket) const { return dbis_[static_cast<size_t>(bucket)]; }
  MDB_dbi long_keys() const { return long_keys_; }
  // Size in bytes of all pages up to the last one that LMDB has allocated. The file itself may be shorter.
  uint64_t counted_bytes() const;
  EngineSizes sizes(MDB_txn* txn) const;
  // Disk space that the file occupies, in bytes.
  uint64_t allocated_bytes() const;
  // Returns an address inside the memory map.
  absl::StatusOr<const char*> mapped_address() const;

 private:
  LmdbEnv() = default;
  absl::Status open_buckets();

  MDB_env* env_ = nullptr;
  std::unique_ptr<PagePin> pin_;
  std::string path_;
  MDB_dbi main_ = 0;
  std::array<MDB_dbi, kBucketCount> dbis_{};
  MDB_dbi long_keys_ = 0;
};

// Stores the entries whose keys are too long for LMDB; see kLongKeysName for the format. They are very rare. Private to
// backend/. The other functions return LMDB's error codes.
bool split_long_entry(std::string_view stored, std::string_view& key, std::string_view& value);  // false if malformed
int long_get(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string_view& value);
int long_put(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string_view value);
int long_erase(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key);
// Reads all long entries of a bucket, ordered by key. The views point into the file and are valid until the transaction
// ends.
int long_all(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::map<std::string_view, std::string_view>& entries);

}  // namespace holdfast::backend
