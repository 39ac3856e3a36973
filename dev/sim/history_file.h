// Parses and checks a recorded history of a real cluster. The file is text with one record per line. Fields are
// separated by single spaces. Messages of etcd's API and keys are in hexadecimal; "-" means empty.
//
//   operation CLIENT MEMBER INVOKED RETURNED OUTCOME METHOD REQUEST RESPONSE
//   watch ID KEY END START COMPLETE_TO         a watch
//   told ID WATCH_RESPONSE                     a response of that watch, in order of arrival
//   change WATCH_RESPONSE                      all changes: a watch of everything from revision 1
//   store MEMBER RANGE_RESPONSE                all pairs of a member at the end
//
// INVOKED and RETURNED are logical times from one counter. OUTCOME is ok, unknown, refused, compacted or
// future_revision (checkers.h). METHOD is Range, Put, DeleteRange, Txn or Compact. An operation of unknown outcome has
// "-" as RETURNED.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "sim/checkers.h"

namespace holdfast::sim {

struct RecordedStore {
  std::string member;
  std::vector<KvPair> pairs;
  int64_t revision = 0;
};

struct RecordedRun {
  History history;
  std::vector<WatchRecord> watches;
  std::vector<WatchEvent> truth;  // ordered by revision, then by position in the transaction
  std::vector<RecordedStore> stores;
};

// Parses a complete file. Returns kInvalidArgument with the line number if a line is malformed.
absl::StatusOr<RecordedRun> parse_history(std::string_view text);

// Checks the whole run. The operations must be linearizable and agree with the recorded changes. No store may miss an
// acknowledged change. Every watch must be complete and in order. All stores must be equal, and the same as a replay of
// the changes. A run without a store, or with a revision missing from the changes, is a violation too.
Verdict check_run(const RecordedRun& run);

}  // namespace holdfast::sim
