// `holdfastctl history` lists when keys were created, changed and deleted, from the cluster's history and its backup.
#include <algorithm>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/kv_requests.h"
#include "base/text.h"
#include "history/cluster_past.h"

namespace holdfast::ctl {

namespace {

struct HistoryOptions {
  utl::BackupAccess backup;
  std::string since;
  bool is_prefix = false, only_deleted = false, cluster = false;
};

backup::RestoreTarget parse_since(const std::string& text, const utl::BackupAccess& access) {
  if (text.empty()) return {};
  if (const int64_t revision = cli::parse_int(text, 10).value_or(0); revision > 0)
    return {.revision = Revision(revision)};
  if (const std::optional<int64_t> time = access.parse_time_or_age(text)) return {.time = time};
  refuse_arguments("--since must be a revision, a time such as 2026-12-25T10:00:00Z, or an age, such as 15m");
}

class KeyHistory {
 public:
  KeyHistory(CommandContext& session, HistoryOptions& options, std::string key)
      : session_(session),
        options_(options),
        key_(std::move(key)),
        range_(key_range({key_}, {.prefix = options.is_prefix})),
        since_(parse_since(options.since, options.backup)),
        clocks_(session, options.cluster) {}

  void run() {
    pb::RangeRequest probe;
    probe.set_key(range_.key);
    probe.set_count_only(true);
    const int64_t now = session_.call(probe).header().revision();
    const holdfastpb::RevisionAtResponse known = clocks_.query(since_.time.value_or(0));
    done_ = std::max<int64_t>(1, since_.revision ? since_.revision->value - 1 : known.earliest());
    if (!is_json_) write(fmt::format(kRow, "REVISION", "TIME", "EVENT", "UNDO WITH", "KEY"));
    if (done_ >= now) fmt::print(stderr, "Nothing to search: the cluster is at revision {}.\n", now);
    while (done_ < now) {
      const int64_t compacted = search_cluster(now);
      if (compacted > done_ && !options_.backup.url.empty()) search_backup(known.backup_timeline(), compacted);
      pass(compacted, "");
    }
    write(summary_);
  }

 private:
  static constexpr std::string_view kRow = "{:>8}  {:20}  {:7}  {:22}  {}\n";

  // A deletion has the version 0.
  void show(std::string_view key, int64_t version, int64_t revision, int64_t time) const {
    if ((options_.only_deleted && version != 0) || (time != 0 && time < since_.time)) return;
    const std::string_view event = version == 0 ? "deleted" : version == 1 ? "created" : "changed";
    std::string when = utc_text(time), quoted;
    when = when.substr(0, when.find_first_of(".Z")) + 'Z';
    if (!is_json_)
      return write(fmt::format(kRow, revision, time == 0 ? "unknown" : when, event,
                               fmt::format("--to-revision={}", revision - 1), go_quote(key)));
    append_json_string(quoted, key);
    write(fmt::format(R"({{"revision":{},"time":{},"event":"{}","undoRevision":{},"key":{}}})"
                      "\n",
                      revision, time == 0 ? "null" : go_quote(when), event, revision - 1, quoted));
  }

  // Records where the revisions up to `last` were searched; nowhere if `source` is empty.
  void pass(int64_t last, const std::string& source) {
    if (last <= done_) return;
    const int64_t first = std::exchange(done_, last) + 1;
    if (is_json_)
      summary_ += fmt::format(R"({{"firstRevision":{},"lastRevision":{},"source":{}}})"
                              "\n",
                              first, last, source.empty() ? "null" : go_quote(source));
    else if (!source.empty())
      summary_ += fmt::format("Searched revisions {} to {} in the {}.\n", first, last, source);
    else
      summary_ += fmt::format("Not searched: revisions {} to {} are compacted{}.\n", first, last,
                              options_.backup.url.empty() ? "; add --backup-url"
                              : has_backup_error_         ? ", and the backup couldn't be read"
                              : since_.time               ? ", and before --since or not in the backup"
                                                          : ", and not in the backup");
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
  int64_t search_cluster(int64_t last) {
    constexpr env::Duration kPoll = std::chrono::milliseconds(250), kSilenceMax = std::chrono::minutes(1);
    pb::WatchCreateRequest request;
    request.set_key(range_.key);
    request.set_range_end(range_.end);
    request.set_start_revision(done_);  // one early, because etcd may have lost the deletions at the compacted revision
    request.set_fragment(true);
    if (options_.only_deleted) request.add_filters(pb::WatchCreateRequest::NOPUT);
    auto stream = session_.client().watch(request, session_.short_call());
    pb::WatchResponse response;
    int64_t reached = done_;
    for (env::Duration silence{}; reached < last && response.compact_revision() == 0;) {
      if (!stream.next(response, kPoll)) {
        silence += kPoll;
        if (!stream.timed_out() || silence > std::max(kSilenceMax, session_.options().command_timeout))
          session_.fail(stream.status());
        session_.client().request_progress().IgnoreError();  // a member responds only once the watch has caught up
      } else if (!response.events().empty()) {
        show_events(response, last);
        reached = response.events().rbegin()->kv().mod_revision();
        silence = {};
      } else if (response.compact_revision() == 0) {
        if (response.canceled()) throw cli::Exit{cli::kExitError, response.cancel_reason()};
        if (!response.created()) reached = response.header().revision();
      }
    }
    pass(std::min(reached, last), "cluster");
    return response.compact_revision();
  }

  void search_backup(const std::string& current, int64_t last) {
    utl::BackupAccess& access = options_.backup;
    const backup::Catalog catalog = wait_for_backup(access, current, {.revision = Revision(last)});
    const std::vector<Ancestor> lineage = lineage_of(catalog, access.timeline.empty() ? current : access.timeline);
    if (lineage.empty())
      throw cli::Exit{cli::kExitError, "no timeline of this backup is known to be the cluster's",
                      "Choose a timeline from `holdfastutl backup list` with --timeline."};
    for (auto each = lineage.rbegin(); each != lineage.rend(); ++each)
      if (!each->timeline->error.ok())
        warn(*each->timeline, message(each->timeline->error));
      else if (!each->timeline->snapshots.empty())
        search_timeline(*each->timeline,
                        std::min({Revision(last), each->last, each->timeline->head()->reached.revision}));
  }

  void warn(const backup::StoredTimeline& timeline, std::string_view error) {
    fmt::print(stderr, "warning: backup {}: {}\n", timeline.info.name, error);
    has_backup_error_ = true;
  }

  void search_timeline(const backup::StoredTimeline& timeline, Revision last) {
    Revision start = std::max(Revision(done_), timeline.snapshots.front().reached.revision);
    for (const backup::ObjectInfo& snapshot : timeline.snapshots)
      if (snapshot.reached.time != 0 && snapshot.reached.time < since_.time)
        start = std::max(start, snapshot.reached.revision);
    replay(timeline, start, last);
    // After an error, the search continues from the next snapshot.
    for (const backup::ObjectInfo& snapshot : timeline.snapshots)
      if (const Revision next = snapshot.reached.revision; next > start && next.value >= done_)
        replay(timeline, next, last);
  }

  void replay(const backup::StoredTimeline& timeline, Revision start, Revision last) {
    if (start >= last) return;
    pass(start.value, "");
    Revision reached = start;
    const auto on_revision = [&](mvcc::Store& store, const backup::RestorePoint& point) {
      if (point.revision <= reached) return;
      utl::expect(store.visit_changes(point.revision, point.revision, [&](const mvcc::Change& change) {
        if (options_.is_prefix ? change.pair.key.starts_with(key_) : change.pair.key == key_)
          show(change.pair.key, change.deleted ? 0 : change.pair.version, point.revision.value, point.time);
        return true;
      }));
      reached = point.revision;
    };
    try {
      utl::expect_value(options_.backup.restore_temporarily(timeline, {.revision = last},
                                                            {backup::RestoreTarget{.revision = start}, on_revision}));
      reached = last;
    } catch (const cli::Exit& failure) {
      if (failure.error.ends_with("interrupted")) throw;
      warn(timeline, failure.error);
    }
    pass(reached.value, "backup " + timeline.info.name);
  }

  CommandContext& session_;
  HistoryOptions& options_;
  const std::string key_;
  const KeyArguments range_;
  const backup::RestoreTarget since_;
  const bool is_json_ = session_.format() == Format::json;
  MemberClocks clocks_;
  int64_t done_ = 0;  // the last revision that was searched or skipped
  bool has_backup_error_ = false;
  std::string summary_;
};

}  // namespace

cli::Command history_command(CommandContext& session) {
  const auto options = std::make_shared<HistoryOptions>();  // shared by the flags and the function
  cli::Command command{
      .usage = "history <key>",
      .summary = "Show when keys were created, changed or deleted",
      .description =
          "Show when keys were created, changed or deleted. Each change is listed with the --to-revision value that "
          "makes `undo` revert it. Compacted revisions are replayed from --backup-url in $TMPDIR. With "
          "--write-out=json, each line is a JSON object.",
      .group = kKeyValueGroup,
      .flags = {{"prefix", &options->is_prefix, "show all keys with this prefix"},
                {"since", &options->since, "`START` of the search: a revision, an RFC 3339 time, or an age such as 2h"},
                {"cluster", &options->cluster,
                 "also get revision timestamps from the other members, at their advertised URLs"},
                {"only-deleted", &options->only_deleted, "show only deletions"}},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (arguments.size() != 1) refuse_arguments("history needs one key");
        if (session.format() != Format::simple && session.format() != Format::json) refuse_format(session.format());
        session.skip_leaderless_endpoints();
        KeyHistory(session, *options, arguments[0]).run();
      }};
  for (cli::Flag& flag : options->backup.store_flags()) command.flags.push_back(std::move(flag));
  return command;
}

}  // namespace holdfast::ctl
