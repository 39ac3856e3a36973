#include "history/cluster_past.h"

#include <algorithm>

#include "base/advice.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::history {

namespace {

constexpr env::Duration kOtherMemberTimeout = std::chrono::seconds(1);

int64_t lowest_known(int64_t a, int64_t b) { return a == 0 || b == 0 ? std::max(a, b) : std::min(a, b); }

// A member can lag but never be ahead, so its revisions are lower bounds, and its times are upper bounds.
void merge_response(const holdfastpb::RevisionAtResponse& from, holdfastpb::RevisionAtResponse& to) {
  to.set_earliest(std::max({to.earliest(), from.earliest(), from.revision()}));
  if (from.revision() != 0 || to.revision() != 0) to.set_revision(to.earliest());
  to.set_latest(std::max(to.latest(), from.latest()));
  if (backup::timeline_number(from.backup_timeline()) > backup::timeline_number(to.backup_timeline()))
    to.set_backup_timeline(from.backup_timeline());
  for (int i = 0; i < std::min(from.unix_times_ns_size(), to.unix_times_ns_size()); ++i)
    to.set_unix_times_ns(i, lowest_known(to.unix_times_ns(i), from.unix_times_ns(i)));
}

// A proxy with a namespace can't be told from one without, or from etcd. But none of them has Holdfast's own methods.
absl::Status require_holdfast_member(const PastSources& past) {
  const absl::Status status = past.cluster.revision_at({}, past.endpoint, past.timeout).status();
  if (!absl::IsUnimplemented(status)) return status;
  return with_advice(failed_precondition(fmt::format(
                         "the backup can't be used through {}, which is a proxy or an etcd member: behind a "
                         "proxy's --namespace, the same names mean other keys",
                         past.endpoint)),
                     "Set --endpoints to a Holdfast member, and give the keys' full names, including any namespace.");
}

}  // namespace

MemberClocks::MemberClocks(const PastSources& past) : past_(past) {
  for (const std::string& endpoint : past.endpoints) sources_.push_back({endpoint, true});
  if (!past.asks_all_members) return;
  const auto list = past.cluster.members();
  if (!list.ok()) return;
  for (const pb::Member& member : list->members()) {
    if (member.clienturls().empty() || std::ranges::count(sources_, member.clienturls(0), &Source::endpoint) != 0)
      continue;
    // From here, an advertised URL such as localhost:2379 may lead to another cluster.
    const auto status = past.cluster.status(member.clienturls(0), kOtherMemberTimeout);
    if (status.ok() && status->header().cluster_id() == list->header().cluster_id() &&
        member.id() != list->header().member_id())
      sources_.push_back({member.clienturls(0), false});
  }
}

holdfastpb::RevisionAtResponse MemberClocks::query(int64_t time, const std::vector<int64_t>& revisions) {
  holdfastpb::RevisionAtRequest request;
  holdfastpb::RevisionAtResponse merged;
  request.set_unix_time_ns(time);
  for (const int64_t revision : revisions) {
    request.add_revisions(revision);
    merged.add_unix_times_ns(0);
  }
  for (const Source& source : std::exchange(sources_, {})) {
    const env::Duration timeout = source.is_given ? past_.timeout : kOtherMemberTimeout;
    if (const auto response = past_.cluster.revision_at(request, source.endpoint, timeout); response.ok()) {
      merge_response(*response, merged);
      sources_.push_back(source);
    } else if (source.is_given && !absl::IsUnimplemented(response.status())) {
      past_.dialog.note(fmt::format("warning: {}: {}\n", source.endpoint, past_.cluster.explain(response.status())));
    }
  }
  return merged;
}

std::vector<Ancestor> lineage_of(const backup::Catalog& catalog, std::string name) {
  std::vector<Ancestor> lineage;
  Revision last(INT64_MAX);
  for (auto each = catalog.rbegin(); each != catalog.rend(); ++each) {
    if (each->info.name != name) continue;
    lineage.push_back({&*each, last});
    name = each->info.parent;
    last = std::min(last, each->info.branch);
  }
  return lineage;
}

absl::StatusOr<backup::Catalog> wait_for_backup(const PastSources& past, const std::string& current,
                                                const backup::RestoreTarget& target) {
  RETURN_IF_ERROR(require_holdfast_member(past));
  constexpr int kSecondsMax = 30;
  const auto is_behind = [&](const backup::StoredTimeline& each) {
    return each.info.name == current && each.head() != nullptr &&
           !target.is_reached_at({each.last_time(), each.head()->reached.revision});
  };
  for (int seconds = 0;; ++seconds) {
    ASSIGN_OR_RETURN(backup::Catalog catalog, past.backup->read_catalog());
    if (seconds == kSecondsMax || !past.timeline.empty() || std::ranges::none_of(catalog, is_behind)) return catalog;
    if (seconds == 0) past.dialog.note("Waiting for the backup to catch up.\n");
    past.dialog.pause(std::chrono::seconds(1));
  }
}

}  // namespace holdfast::history
