#include "history/cluster_past.h"

#include <algorithm>

namespace holdfast::ctl {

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

}  // namespace

MemberClocks::MemberClocks(CommandContext& session, bool whole_cluster) : session_(session) {
  for (const std::string& endpoint : session.endpoints(false)) sources_.push_back({endpoint, true});
  if (!whole_cluster) return;
  const auto list = session.client().call(pb::MemberListRequest(), session.short_call());
  if (!list.ok()) return;
  for (const pb::Member& member : list->members()) {
    if (member.clienturls().empty() || std::ranges::count(sources_, member.clienturls(0), &Source::endpoint) != 0)
      continue;
    // From here, an advertised URL such as localhost:2379 may lead to another cluster.
    const auto status =
        session.client().call(pb::StatusRequest(), {.timeout = kOtherMemberTimeout, .endpoint = member.clienturls(0)});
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
    client::CallOptions options = session_.short_call(source.endpoint);
    if (!source.is_given) options.timeout = kOtherMemberTimeout;
    if (const auto response = session_.client().call(request, options); response.ok()) {
      merge_response(*response, merged);
      sources_.push_back(source);
    } else if (source.is_given && !absl::IsUnimplemented(response.status())) {
      fmt::print(stderr, "warning: {}: {}\n", source.endpoint, error_text(response.status()));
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

backup::Catalog wait_for_backup(utl::BackupAccess& access, const std::string& current,
                                const backup::RestoreTarget& target) {
  constexpr int kSecondsMax = 30;
  const auto is_behind = [&](const backup::StoredTimeline& each) {
    return each.info.name == current && each.head() != nullptr &&
           !target.is_reached_at({each.last_time(), each.head()->reached.revision});
  };
  for (int seconds = 0;; ++seconds) {
    backup::Catalog catalog = utl::expect_value(access.read_catalog());
    if (seconds == kSecondsMax || !access.timeline.empty() || std::ranges::none_of(catalog, is_behind)) return catalog;
    if (seconds == 0) fmt::print(stderr, "Waiting for the backup to catch up.\n");
    wait_for(std::chrono::seconds(1));
  }
}

}  // namespace holdfast::ctl
