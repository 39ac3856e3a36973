// Reads and maintains the index snapshot: a compact list of the records of Bucket::key without their values. Startup
// builds the key index from it instead of reading the whole database (docs/decisions/0053). Private to mvcc/.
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

namespace holdfast::mvcc {

// A record of Bucket::key without its value.
struct RecordSummary {
  backend::RevisionKey id;
  std::string_view key;  // valid until the visitor returns
  int64_t created = 0;
  int64_t version = 0;
  LeaseId lease;
  size_t value_bytes = 0;
  // The chunk was written by Holdfast 0.1 and has no value sizes, so value_bytes was read from the record itself.
  bool is_from_old_chunk = false;
};

// Visits all records in the order of their revisions. Returns the size in bytes of those that the snapshot doesn't
// cover, or a corruption error if one of them is corrupt or missing.
absl::StatusOr<uint64_t> visit_summaries(backend::Engine::Reader& state,
                                         absl::FunctionRef<void(const RecordSummary&)> visit);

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
