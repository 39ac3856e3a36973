#include "history/keys_at_revision.h"

#include <algorithm>

#include "base/advice.h"
#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "history/cluster_past.h"

namespace holdfast::history {

namespace {

std::string doubtful_time_text(const holdfastpb::RevisionAtResponse& known) {
  std::string why = "no endpoint knows which revision was current at that time";
  if (known.earliest() != 0) why += fmt::format("; revision {} was seen before it", known.earliest());
  if (known.latest() != 0) why += fmt::format("; revision {} was seen after it", known.latest());
  return why;
}

}  // namespace

absl::StatusOr<KeysAtRevision> KeysAtRevision::current(const PastSources& sources, std::string probe_key) {
  KeysAtRevision keys(sources, std::move(probe_key));
  ASSIGN_OR_RETURN(const pb::RangeResponse response, keys.probe(0));
  keys.revision_ = response.header().revision();
  return keys;
}

absl::Status KeysAtRevision::go_back(backup::RestoreTarget target) {
  CHECK(!target.is_latest());
  if (sources_.timeline.empty() && (target.time || sources_.backup != nullptr))
    known_ = MemberClocks(sources_).query(target.time.value_or(0));
  if (target.time && known_.revision() != 0) {
    target = {.revision = Revision(known_.revision())};
    sources_.dialog.print(
        fmt::format("The members had reached revision {} by then. It may lack up to 5 seconds of earlier writes.\n",
                    known_.revision()));
  }
  return move_to(target);
}

absl::Status KeysAtRevision::move_to(const backup::RestoreTarget& target) {
  restored_ = {};
  std::string why =
      sources_.timeline.empty() ? doubtful_time_text(known_) : "--timeline selects a timeline of a backup";
  if (sources_.timeline.empty() && target.revision) {
    revision_ = target.revision->value;
    absl::Status status = probe(revision_).status();
    if (!is(status, EtcdError::compacted)) return status;
    why = fmt::format("revision {} is compacted", revision_);
  }
  if (sources_.backup == nullptr)
    return with_advice(absl::NotFoundError(why),
                       fmt::format("Specify the cluster's backup with --backup-url{}{}.",
                                   target.time && !sources_.asks_all_members ? ", ask all members with --cluster" : "",
                                   target.time ? ", or find a --to-revision with `holdfastctl history`" : ""));
  return restore(target);
}

std::string KeysAtRevision::announce() const {
  if (restored_.machine == nullptr) {
    sources_.dialog.print(fmt::format("Going back to revision {}, from the cluster's history.\n", revision_));
    return fmt::format("--to-revision={}", revision_);
  }
  sources_.dialog.print(
      fmt::format("Going back to {}, from the backup {}.\n", restored_.restore_point.text(), timeline_));
  return fmt::format("--to-revision={} --timeline={}", restored_.restore_point.revision.value, timeline_);
}

absl::StatusOr<std::vector<mvcc::KeyValue>> KeysAtRevision::read(const std::string& from, const std::string& end,
                                                                 int64_t limit) const {
  if (from == end && end != std::string(1, '\0')) return std::vector<mvcc::KeyValue>();
  if (restored_.machine != nullptr) {
    ASSIGN_OR_RETURN(auto found, restored_.machine->store().read().range(
                                     from, end, {.limit = limit, .count = mvcc::Count::up_to_limit}));
    return std::move(found.pairs);
  }
  pb::RangeRequest range;
  range.set_key(from);
  range.set_range_end(end);
  range.set_revision(revision_);
  range.set_limit(limit);
  ASSIGN_OR_RETURN(const pb::RangeResponse page, sources_.cluster.range(range));
  std::vector<mvcc::KeyValue> pairs;
  for (const auto& kv : page.kvs())
    pairs.push_back({kv.key(), kv.value(), Revision(kv.create_revision()), Revision(kv.mod_revision()), kv.version(),
                     LeaseId(kv.lease())});
  return pairs;
}

absl::StatusOr<pb::RangeResponse> KeysAtRevision::probe(int64_t revision) {
  pb::RangeRequest range;
  range.set_key(probe_key_);
  range.set_revision(revision);
  range.set_count_only(true);
  return sources_.cluster.range(range);
}

absl::Status KeysAtRevision::restore(const backup::RestoreTarget& target) {
  ASSIGN_OR_RETURN(const backup::Catalog catalog, wait_for_backup(sources_, known_.backup_timeline(), target));
  const std::vector<Ancestor> lineage = lineage_of(catalog, known_.backup_timeline());
  const auto own = std::ranges::find_if(lineage, [&](const Ancestor& each) {
    return backup::choose_timeline(catalog, each.timeline->info.name, target).ok();
  });
  ASSIGN_OR_RETURN(
      const backup::StoredTimeline* timeline,
      backup::choose_timeline(catalog, own != lineage.end() ? own->timeline->info.name : sources_.timeline, target));
  const std::string& name = timeline->info.name;
  const auto refuse = [&](std::string_view why) {
    return with_advice(failed_precondition(fmt::format("that restore point is in the timeline {}, {}", name, why)),
                       fmt::format("To use it anyway, add --timeline={}.", name));
  };
  if (own == lineage.end() && sources_.timeline.empty()) return refuse("which isn't known to belong to this cluster");
  ASSIGN_OR_RETURN(restored_, sources_.backup->restore_temporarily(*timeline, target, {}));
  if (own != lineage.end() && restored_.restore_point.revision > own->last)
    return refuse("after this cluster branched from it");
  timeline_ = name;
  return absl::OkStatus();
}

}  // namespace holdfast::history
