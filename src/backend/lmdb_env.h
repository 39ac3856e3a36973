// An open LMDB file with its databases, and helpers for LMDB's types and error codes. The long_*() functions store
// entries whose keys are too long for LMDB. check_lmdb_file() looks for missing pages before a file is opened. Private
// to backend/.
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
#include "env/file_system.h"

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
  std::string path_;
  MDB_dbi main_ = 0;
  std::array<MDB_dbi, kBucketCount> dbis_{};
  MDB_dbi long_keys_ = 0;
};

// Stores the entries whose keys are too long for LMDB; see kLongKeysName for the format. They are very rare. Private to
// backend/. All functions return LMDB's error codes.
int long_get(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string_view& value);
int long_put(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string_view value);
int long_erase(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key);
// Reads all long entries of a bucket, ordered by key. The views point into the file and are valid until the transaction
// ends.
int long_all(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::map<std::string_view, std::string_view>& entries);

// Checks an LMDB file for missing pages before LMDB opens it. LMDB itself would crash the process when it reads such a
// page. Private to backend/. Returns OK if the file is empty, or if it contains all pages that its newest state uses.
// Returns FailedPrecondition if it isn't an LMDB file, DataLoss if it is truncated or damaged. The pages are read only
// if the file is shorter than LMDB's page count. That alone is no damage: LMDB never writes pages that were allocated
// and freed within one transaction.
absl::Status check_lmdb_file(env::File& file, const std::string& path);

}  // namespace holdfast::backend
