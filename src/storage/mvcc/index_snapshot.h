// Reads and maintains the index snapshot: a compact list of the records of Bucket::key without their values. Startup
// builds the key index from it instead of reading the whole database (docs/decisions/0053), and a compaction computes its
// hash from it (0122). Private to mvcc/.
//
// The snapshot is stored in Bucket::index as chunks of about one page. A chunk's key is the revision of its last
// record, and it lists exactly the records between the previous chunk's key and its own. Records after the last chunk,
// and those of a corrupt chunk, are read from Bucket::key.
//
// `state` is the backend's committed state. The changes that one call adds to `side` must be committed before the next
// call reads the state; the Compactor ensures that.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "backend/backend.h"
#include "base/types.h"
#include "mvcc/key_value.h"

namespace holdfast::mvcc {

// A record of Bucket::key without its value.
struct RecordSummary {
  backend::RevisionKey id;
  std::string_view key;  // valid until the visitor returns
  int64_t created = 0;
  int64_t version = 0;
  LeaseId lease;
  size_t value_bytes = 0;
  RecordsChecksum checksum = {};  // without bytes if it is unknown
  bool lacks_key = false;         // because it is long; never from visit_summaries()
  // The chunk was written by Holdfast 0.1, so value_bytes and `checksum` were read from the record itself.
  bool is_from_old_chunk = false;
};

// Visits all records in the order of their revisions. Returns the size in bytes of those that the snapshot doesn't
// cover, or a corruption error if one of them is corrupt or missing. If a record with a long key is, it calls
// `on_lost_key`, which must not return.
absl::StatusOr<uint64_t> visit_summaries(backend::Engine::Reader& state,
                                         absl::FunctionRef<void(const absl::Status&)> on_lost_key,
                                         absl::FunctionRef<void(const RecordSummary&)> visit);

// Receives consecutive records from visit_checksums().
class ChecksumVisitor {
 public:
  // Returns true if it accepts the `count` records up to `last` as a whole. Otherwise it gets them one by one.
  virtual bool on_chunk(RevisionPair last, int64_t count, const RecordsChecksum& checksum) = 0;
  // `was_read`: it comes from Bucket::key. Returns false to stop.
  virtual bool on_record(const RevisionKey& id, const RecordsChecksum& checksum, bool was_read) = 0;
  // One of the records that were read had a wrong checksum, or was left out because its key is corrupt.
  virtual void on_corrupt_record() = 0;

 protected:
  ~ChecksumVisitor() = default;
};
// Visits the records from `from` on, in order. It reads only those whose checksums the snapshot
// lacks. Errors: corrupt pages.
absl::Status visit_checksums(backend::Engine::Reader& state, RevisionPair from, ChecksumVisitor& visitor);

// Adds chunks to `side` for the records that the snapshot doesn't cover yet. Stops after reading about `bytes_max`
// bytes of records, or before a corrupt one. Returns true if it stopped at the limit, so more records may be left.
// After an error, `side` must not be committed.
absl::StatusOr<bool> extend_index_snapshot(backend::Engine::Reader& state, uint64_t bytes_max,
                                           backend::SideBatch& side);

// Converts chunks of Holdfast 0.1 to the current format. Returns a batch that rewrites up to 64 chunks, starting at the
// chunk key `from`, and advances `from` past them. The batch is empty if no chunks are left, or after an error.
backend::SideBatch upgrade_index_snapshot(backend::Engine::Reader& state, std::string& from);

// Adds changes to `side` that remove the records in `side.erased`, which must be sorted, from the snapshot. After an
// error, `side` must not be committed.
absl::Status compact_index_snapshot(backend::Engine::Reader& state, backend::SideBatch& side);

}  // namespace holdfast::mvcc
