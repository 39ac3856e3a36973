#include "mvcc/change_plan.h"

#include <algorithm>

#include "base/coverage_probe.h"

namespace holdfast::mvcc {
namespace {

bool try_to_extend(ChangeRun& run, const ChangeRun& next) {
  if (run.main != next.main || run.sub + run.count != next.sub || run.deleted != next.deleted) return false;
  run.count += next.count;
  run.bytes += next.bytes;
  return true;
}

// Sorts and merges the runs, and ends the plan with the revision that fills `runs_max`.
void normalize(ChangePlan& plan, size_t runs_max) {
  std::vector<ChangeRun>& runs = plan.runs;
  std::ranges::sort(runs, {}, [](const ChangeRun& run) { return std::pair(run.main, run.sub); });
  size_t size = 0;
  for (const ChangeRun& run : runs) {
    if (size != 0 && try_to_extend(runs[size - 1], run)) continue;
    if (size >= runs_max && run.main != runs[size - 1].main) {
      coverage_probe<"mvcc.change_plan_ends_early">();
      plan.to = Revision(run.main - 1);
      break;
    }
    runs[size++] = run;
  }
  runs.resize(size);
}

}  // namespace

bool plan_changes(const KeyIndex& index, ChangePlan& plan, size_t runs_max, limits::StopToken& stop) {
  constexpr size_t kIndexStepCost = 8;
  plan.runs.clear();
  size_t normalize_at = 2 * runs_max;
  // The index is ordered by key, so any later key may have an earlier change.
  const auto add = [&](const KeyVersions::Change& change) {
    const auto [revision, deleted] = change.id;
    if (stop.step() || revision.main > plan.to.value) return false;
    if (deleted ? plan.query.no_delete : plan.query.no_put) return true;
    const ChangeRun run{revision.main, static_cast<uint32_t>(revision.sub), 1, deleted,
                        static_cast<uint64_t>(change.bytes + (plan.query.with_previous ? change.previous_bytes : 0))};
    if (plan.runs.empty() || !try_to_extend(plan.runs.back(), run)) plan.runs.push_back(run);
    if (plan.runs.size() < normalize_at) return true;
    normalize(plan, runs_max);
    normalize_at = 2 * std::max(runs_max, plan.runs.size());
    return true;
  };
  const auto add_all = [&](const KeyVersions& entry) {
    entry.visit_changes(plan.from.value, add);
    return stop.reason() == limits::StopReason::none;
  };
  std::string position = plan.query.key;
  while (index.visit_changed(position, plan.query.end, plan.from.value, plan.to.value, add_all) ==
             KeyIndex::Step::more &&
         !stop.step(kIndexStepCost)) {
  }
  if (stop.reason() != limits::StopReason::none) return false;
  normalize(plan, runs_max);
  plan.runs.shrink_to_fit();
  return true;
}

bool may_have_changes(const KeyIndex& index, std::string key, std::string_view end, Revision from, Revision to) {
  bool is_found = false;
  const auto step = index.visit_changed(key, end, from.value, to.value, [&](const KeyVersions&) {
    is_found = true;
    return false;
  });
  return is_found || step == KeyIndex::Step::more;
}

}  // namespace holdfast::mvcc
