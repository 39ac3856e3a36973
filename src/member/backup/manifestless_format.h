// These functions read a backup without a manifest, which development versions before Holdfast 0.2.0 wrote
// (docs/decisions/0107). Only the import uses them, and open_repository() to recognize such a backup.
//
// A history is the predecessor of a timeline. Its objects are CLUSTER-NUMBER/log/SEQUENCE and
// CLUSTER-NUMBER/snapshots/SEQUENCE. A snapshot has the state at the end of the log object with the same number. An
// object is a header of 144 bytes, and frames like today's. Their key is an HMAC of the header under the operator's key.
//
// Errors: DataLoss for a corrupt object, NotFound for a missing one, Unauthenticated for the wrong key; each names the
// object. Otherwise those of the store.
#pragma once

#include <string>
#include <vector>

#include "backup/repository.h"

namespace holdfast::backup::manifestless {

struct History {
  std::string name;
  std::vector<uint64_t> logs = {}, snapshots = {};  // sequence numbers, ascending

  uint64_t last_sequence() const;
  std::string object_name(ObjectKind kind, uint64_t sequence) const;
  bool operator==(const History&) const = default;
};
// Returns the histories that have objects. `root` is the listing of the store's root. Sends no request unless one of
// those names looks like a history's.
absl::StatusOr<std::vector<History>> list_histories(ObjectStore& store, const std::vector<std::string>& root);
// True if a versioned bucket has deleted snapshots of a history.
absl::StatusOr<bool> has_deleted_history(ObjectStore& store);

struct Header {
  ClusterId cluster = {};
  uint64_t key = 0;                     // key_id()
  RestorePoint began = {};              // the history's first restore point
  LogPosition previous = {}, end = {};  // a log object has the entries after `previous`, up to `end`; perhaps none
  RestorePoint reached = {};
  uint64_t log_bytes = 0;
};
// Needs no key, so the result isn't authenticated.
absl::StatusOr<Header> read_header(ObjectStore& store, const std::string& name);
// Returns the one of `keys` that opens the object `name`; empty if neither has encryption.
absl::StatusOr<std::string> choose_key(const Header& header, const UserKeys& keys, const std::string& name);

class HistoryReader {
 public:
  static absl::StatusOr<HistoryReader> open(ObjectStore& store, const UserKeys& keys, const std::string& name);
  const Header& header() const { return header_; }  // authentic once a frame has been read
  // Returns an empty frame at the end, and must not be called after that.
  absl::StatusOr<std::string> next_frame();
  // Reads a log object's frames. A time that the member only learned after a restart becomes unknown.
  absl::StatusOr<LogBatch> read_batch();

 private:
  absl::StatusOr<std::string> take(size_t size);

  ObjectStore* store_ = nullptr;
  Header header_;
  std::string name_, key_, buffer_;
  size_t taken_ = 0;  // of buffer_
  uint32_t crc_ = 0;
  uint64_t frames_ = 0, offset_ = 0;
};

}  // namespace holdfast::backup::manifestless
