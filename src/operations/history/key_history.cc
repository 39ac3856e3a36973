#include "history/key_history.h"

#include <algorithm>

#include "base/advice.h"
#include "base/errors.h"
#include "client/key_prefix.h"
#include "fmt/format.h"
#include "history/cluster_past.h"

namespace holdfast::history {

namespace {

class KeyHistory {
 public:
  KeyHistory(const PastSources& sources, const HistoryQuery& query, const HistoryListener& listener)
      : sources_(sources), query_(query), listener_(listener), clocks_(sources) {}

  absl::StatusOr<std::vector<SearchedRange>> run() {
    pb::RangeRequest probe;
    probe.set_key(query_.key);
    probe.set_count_only(true);
    ASSIGN_OR_RETURN(const pb::RangeResponse probed, sources_.cluster.range(probe));
    const int64_t now = probed.header().revision();
    const holdfastpb::RevisionAtResponse known = clocks_.query(since_.time.value_or(0));
    done_ = std::max<int64_t>(1, since_.revision ? since_.revision->value - 1 : known.earliest());
    listener_.on_start();
    if (done_ >= now) sources_.dialog.note(fmt::format("Nothing to search: the cluster is at revision {}.\n", now));
    while (done_ < now) {
      ASSIGN_OR_RETURN(const int64_t compacted, search_cluster(now));
      if (compacted > done_ && sources_.backup != nullptr)
        RETURN_IF_ERROR(search_backup(known.backup_timeline(), compacted));
      pass(compacted, "");
    }
    return std::move(searched_);
  }

 private:
  void show(std::string_view key, int64_t version, int64_t revision, int64_t time) const {
    if ((query_.only_deleted && version != 0) || (time != 0 && time < since_.time)) return;
    listener_.on_change({key, version, revision, time});
  }

  // Records where the revisions up to `last` were searched; nowhere if `source` is empty.
  void pass(int64_t last, const std::string& source) {
    if (last <= done_) return;
    searched_.push_back({std::exchange(done_, last) + 1, last, source});
    if (!source.empty()) return;
    searched_.back().gap = sources_.backup == nullptr ? "compacted; add --backup-url"
                           : has_backup_error_        ? "compacted, and the backup couldn't be read"
                           : since_.time              ? "compacted, and before --since or not in the backup"
                                                      : "compacted, and not in the backup";
  }

  void show_events(const pb::WatchResponse& response, int64_t last) {
    std::vector<int64_t> revisions;
    for (const mvccpb::Event& event : response.events())
      if (revisions.empty() || revisions.back() != event.kv().mod_revision())
        revisions.push_back(event.kv().mod_revision());
    const holdfastpb::RevisionAtResponse times = clocks_.query(0, revisions);
    for (const mvccpb::Event& event : response.events()) {
      const int64_t revision = event.kv().mod_revision();
      const auto at = static_cast<int>(std::ranges::lower_bound(revisions, revision) - revisions.begin());
      if (revision > done_ && revision <= last)
        show(event.kv().key(), event.kv().version(), revision, times.unix_times_ns(at));
    }
  }

  // Returns the revision of the compaction that has stopped the search, or 0.
  absl::StatusOr<int64_t> search_cluster(int64_t last) {
    constexpr env::Duration kPoll = std::chrono::milliseconds(250), kSilenceMax = std::chrono::minutes(1);
    pb::WatchCreateRequest request;
    request.set_key(query_.key);
    request.set_range_end(query_.range_end);
    request.set_start_revision(done_);  // one early, because etcd may have lost the deletions at the compacted revision
    request.set_fragment(true);
    if (query_.only_deleted) request.add_filters(pb::WatchCreateRequest::NOPUT);
    const std::unique_ptr<ChangeStream> stream = sources_.cluster.watch(request);
    pb::WatchResponse response;
    int64_t reached = done_;
    for (env::Duration silence{}; reached < last && response.compact_revision() == 0;) {
      if (!stream->next(response, kPoll)) {
        silence += kPoll;
        if (!stream->timed_out() || silence > std::max(kSilenceMax, sources_.timeout))
          return stream->status().ok() ? absl::UnavailableError("the watch has ended") : stream->status();
        stream->request_progress();  // a member responds only once the watch has caught up
      } else if (!response.events().empty()) {
        show_events(response, last);
        reached = response.events().rbegin()->kv().mod_revision();
        silence = {};
      } else if (response.compact_revision() == 0) {
        if (response.canceled()) return absl::CancelledError(response.cancel_reason());
        if (!response.created()) reached = response.header().revision();
      }
    }
    pass(std::min(reached, last), "cluster");
    return response.compact_revision();
  }

  absl::Status search_backup(const std::string& current, int64_t last) {
    ASSIGN_OR_RETURN(const backup::Catalog catalog, wait_for_backup(sources_, current, {.revision = Revision(last)}));
    const std::vector<Ancestor> lineage = lineage_of(catalog, sources_.timeline.empty() ? current : sources_.timeline);
    if (lineage.empty())
      return with_advice(absl::NotFoundError("no timeline of this backup is known to be the cluster's"),
                         "Choose a timeline from `holdfastutl backup list` with --timeline.");
    for (auto each = lineage.rbegin(); each != lineage.rend(); ++each)
      if (!each->timeline->error.ok())
        warn(*each->timeline, message(each->timeline->error));
      else if (!each->timeline->snapshots.empty())
        RETURN_IF_ERROR(search_timeline(
            *each->timeline, std::min({Revision(last), each->last, each->timeline->head()->reached.revision})));
    return absl::OkStatus();
  }

  void warn(const backup::StoredTimeline& timeline, std::string_view error) {
    sources_.dialog.note(fmt::format("warning: backup {}: {}\n", timeline.info.name, error));
    has_backup_error_ = true;
  }

  absl::Status search_timeline(const backup::StoredTimeline& timeline, Revision last) {
    Revision start = std::max(Revision(done_), timeline.snapshots.front().reached.revision);
    for (const backup::ObjectInfo& snapshot : timeline.snapshots)
      if (snapshot.reached.time != 0 && snapshot.reached.time < since_.time)
        start = std::max(start, snapshot.reached.revision);
    RETURN_IF_ERROR(replay(timeline, start, last));
    // After an error, the search continues from the next snapshot.
    for (const backup::ObjectInfo& snapshot : timeline.snapshots)
      if (const Revision next = snapshot.reached.revision; next > start && next.value >= done_)
        RETURN_IF_ERROR(replay(timeline, next, last));
    return absl::OkStatus();
  }

  absl::Status replay(const backup::StoredTimeline& timeline, Revision start, Revision last) {
    if (start >= last) return absl::OkStatus();
    pass(start.value, "");
    Revision reached = start;
    absl::Status status;
    const auto on_revision = [&](mvcc::Store& store, const backup::RestorePoint& point) {
      if (point.revision <= reached || !status.ok()) return;
      status = store.visit_changes(point.revision, point.revision, [&](const mvcc::Change& change) {
        if (client::in_range(std::string(change.pair.key), query_.key, query_.range_end))
          show(change.pair.key, change.deleted ? 0 : change.pair.version, point.revision.value, point.time);
        return true;
      });
      if (status.ok()) reached = point.revision;
    };
    absl::Status replayed =
        sources_.backup
            ->restore_temporarily(timeline, {.revision = last}, {backup::RestoreTarget{.revision = start}, on_revision})
            .status();
    if (message(replayed).ends_with("interrupted")) return replayed;
    status.Update(replayed);
    if (!status.ok()) warn(timeline, message(status));
    pass((status.ok() ? last : reached).value, "backup " + timeline.info.name);
    return absl::OkStatus();
  }

  const PastSources& sources_;
  const HistoryQuery& query_;
  const HistoryListener& listener_;
  const backup::RestoreTarget& since_ = query_.since;
  MemberClocks clocks_;
  int64_t done_ = 0;  // the last revision that was searched or skipped
  bool has_backup_error_ = false;
  std::vector<SearchedRange> searched_;
};

}  // namespace

absl::StatusOr<std::vector<SearchedRange>> search_history(const PastSources& sources, const HistoryQuery& query,
                                                          const HistoryListener& listener) {
  return KeyHistory(sources, query, listener).run();
}

}  // namespace holdfast::history
