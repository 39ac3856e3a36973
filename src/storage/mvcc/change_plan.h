// plan_changes() finds the changes of a key range in the index, without reading a record. It fills a ChangePlan, from
// which a watcher catches up (docs/decisions/0122). Any thread.
#pragma once

#include <string>
#include <vector>

#include "base/types.h"
#include "limits/stop_token.h"
#include "mvcc/key_index.h"

namespace holdfast::mvcc {

struct ChangeQuery {
  std::string key, end;  // as in RangeOptions
  bool no_put = false, no_delete = false;
  bool with_previous = false;  // ChangeRun::bytes includes the previous pairs
  bool operator==(const ChangeQuery&) const = default;
};

// Consecutive puts or deletes of one revision. The delete of a range or a lease is a single run.
struct ChangeRun {
  int64_t main;
  uint32_t sub;
  uint32_t count : 31;
  uint32_t deleted : 1;
  uint64_t bytes;  // an estimate

  backend::RevisionKey record(uint32_t i) const { return {{main, sub + i}, deleted != 0}; }
};

struct ChangePlan {
  ChangeQuery query;
  Revision from, to;                 // both included
  std::vector<ChangeRun> runs = {};  // all matching changes of these revisions, in order
};

// Fills plan.runs. plan.to must be a finished revision. It is lowered if the plan would exceed `runs_max`, but a revision
// is never split. The result is complete only if Store::read_retained() still includes plan.from afterwards.
// Takes about one step for each change in the range since plan.from. Returns false if `stop` has ended that.
bool plan_changes(const KeyIndex& index, ChangePlan& plan, size_t runs_max, limits::StopToken& stop);

// Returns false if the range has certainly not changed in these revisions, under the same condition. Takes logarithmic time.
bool may_have_changes(const KeyIndex& index, std::string key, std::string_view end, Revision from, Revision to);

}  // namespace holdfast::mvcc
