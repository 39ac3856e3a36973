#include "backup/manifestless_import.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <span>

#include "backup/manifestless_format.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::backup {

namespace {

using manifestless::Header;
using manifestless::History;

constexpr int64_t kHistorySkewMax = 2'000'000'000;  // between the clocks of the members that wrote a history

// Returns OK if the import may continue without the object that has caused this error of the source.
absl::Status tolerate(const BackupImport& import, const absl::Status& status) {
  if (!absl::IsDataLoss(status) && !absl::IsNotFound(status) && !absl::IsUnauthenticated(status)) return status;
  if (!import.on_unreadable)
    return make_status(status.code(), fmt::format("{}. To import the rest, add --skip-unreadable", message(status)));
  import.on_unreadable(status);
  return absl::OkStatus();
}

struct FoundHistory {
  History history;
  std::optional<Header> head;  // of the newest object that has a valid header
  bool has_key = false;

  // The causes of its timelines tell a later run which objects they have.
  std::string cause() const {
    return fmt::format("import of {}, {} objects up to {}", history.name,
                       history.logs.size() + history.snapshots.size(), history.last_sequence());
  }
  std::string partial_cause() const { return "partial " + cause(); }
};

absl::StatusOr<std::optional<Header>> find_head(ObjectStore& store, const History& history) {
  std::map<uint64_t, ObjectKind, std::greater<>> objects;
  for (const uint64_t sequence : history.logs) objects.emplace(sequence, ObjectKind::log);
  for (const uint64_t sequence : history.snapshots) objects[sequence] = ObjectKind::snapshot;
  for (const auto& [sequence, kind] : objects) {
    const absl::StatusOr<Header> header = manifestless::read_header(store, history.object_name(kind, sequence));
    if (header.ok()) return *header;
    if (!absl::IsDataLoss(header.status()) && !absl::IsNotFound(header.status())) return header.status();
  }
  return std::nullopt;
}

// Returns them in the order of their beginnings. Checks the keys, so that a wrong one doesn't create a repository.
absl::StatusOr<std::vector<FoundHistory>> examine_histories(const BackupImport& import,
                                                            const std::vector<History>& histories) {
  std::vector<FoundHistory> all;
  for (const History& history : histories) {
    ASSIGN_OR_RETURN(const std::optional<Header> head, find_head(import.source, history));
    const absl::Status status =
        head ? manifestless::choose_key(*head, import.keys,
                                        history.object_name(ObjectKind::log, history.last_sequence()))
                   .status()
             : absl::DataLossError(fmt::format("all objects of {} are corrupt", history.name));
    RETURN_IF_ERROR(tolerate(import, status));
    all.push_back({history, head, status.ok()});
  }
  std::ranges::stable_sort(all, {}, [](const FoundHistory& each) { return each.head.value_or(Header()).began.time; });
  return all;
}

// True if `later` has taken the place of `earlier`. This is the rule by which their writers chose the latest history.
bool continues(const FoundHistory& later, const FoundHistory& earlier) {
  if (!later.head || !earlier.head) return false;
  const Header &a = *earlier.head, &b = *later.head;
  // While the members got a new key one by one, they wrote two histories.
  const bool has_new_key = a.cluster == b.cluster && a.key != b.key && b.began.revision > Revision(1) &&
                           b.began.revision >= a.began.revision;
  const RestorePoint& limit = has_new_key ? b.reached : b.began;
  return a.began.time < b.began.time && a.reached.time <= limit.time + kHistorySkewMax &&
         a.reached.revision <= limit.revision;
}

// Writes the objects of one timeline, except those that an interrupted import has left.
class TimelineCopy {
 public:
  TimelineCopy(const BackupImport& import, const RepositoryKeys& keys, Timeline info)
      : import_(import), keys_(keys), info_(std::move(info)) {}

  const Timeline& info() const { return info_; }

  absl::Status begin() {
    ASSIGN_OR_RETURN(const Objects objects, list());
    for (const ObjectInfo& each : objects) left_[stem_of(each.name)] = each.name;
    return absl::OkStatus();
  }

  // `fill` returns false to abandon the object, and so does this function then.
  absl::StatusOr<bool> write(ObjectInfo object, absl::FunctionRef<absl::StatusOr<bool>(ObjectWriter&)> fill) {
    object.timeline = info_.name;
    object.choose_name(keys_, import_.random);
    if (const auto left = left_.find(stem_of(object.name)); left != left_.end()) {
      const absl::Status status = read_back(import_.target, keys_, left->second);
      if (status.ok()) return written_.insert(left->second).second;
      if (!absl::IsDataLoss(status)) return status;
    }
    ASSIGN_OR_RETURN(ObjectWriter writer, ObjectWriter::create(import_.target, keys_, object.name, import_.random));
    if (absl::StatusOr<bool> is_filled = fill(writer); !is_filled.value_or(false)) return is_filled;
    RETURN_IF_ERROR(writer.finish());
    RETURN_IF_ERROR(read_back(import_.target, keys_, object.name));
    return written_.insert(object.name).second;
  }

  // A restore finds the objects by a listing, so it may also choose one that an interrupted import has left.
  absl::Status finish() {
    ASSIGN_OR_RETURN(const Objects objects, list());
    for (const ObjectInfo& each : objects) {
      if (written_.erase(each.name) != 0) continue;
      const absl::Status status = read_back(import_.target, keys_, each.name);
      if (absl::IsDataLoss(status))
        return failed_precondition(fmt::format("{}. Delete that object, and run the import again", message(status)));
      RETURN_IF_ERROR(status);
    }
    if (written_.empty()) return absl::OkStatus();
    return failed_precondition(fmt::format("the store doesn't list {} after it was written", *written_.begin()));
  }

 private:
  // Returns the name without its nonce and its signature.
  static std::string stem_of(const std::string& name) { return name.substr(0, name.rfind('-', name.rfind('-') - 1)); }

  absl::StatusOr<Objects> list() const {
    StoredTimeline timeline = list_timeline(import_.target, keys_, info_);
    RETURN_IF_ERROR(timeline.error);
    ASSIGN_OR_RETURN(Listing logs, list_logs(import_.target, keys_, timeline, 0));
    std::ranges::move(timeline.snapshots, std::back_inserter(logs.objects));
    return std::move(logs.objects);
  }

  const BackupImport& import_;
  const RepositoryKeys& keys_;
  const Timeline info_;
  std::map<std::string, std::string> left_;  // names by their stems
  std::set<std::string> written_;
};

// Converts one history, from its first intact snapshot on. That gives one timeline, and another each time that the clock
// was set back. They are added to the manifest in memory.
class HistoryImport {
 public:
  // `uptime` advances by a nanosecond for each object. That orders them, and none expires before the new owner has run
  // for a whole retention period.
  HistoryImport(const BackupImport& import, const History& history, Repository& repository, env::Duration& uptime)
      : import_(import), history_(history), repository_(repository), uptime_(uptime) {}

  absl::Status run() {
    if (history_.snapshots.empty())
      return skip(
          absl::NotFoundError("a snapshot is missing in " + object_directory(history_.name, ObjectKind::snapshot)));
    std::set<std::pair<uint64_t, ObjectKind>> objects;  // a log object comes before the snapshot of its end
    for (const uint64_t sequence : history_.snapshots) objects.emplace(sequence, ObjectKind::snapshot);
    for (const uint64_t sequence : history_.logs)
      if (sequence > history_.snapshots.front()) objects.emplace(sequence, ObjectKind::log);
    std::vector<std::string> names;
    names.reserve(objects.size());
    for (const auto& [sequence, kind] : objects) names.push_back(history_.object_name(kind, sequence));
    import_.source.prefetch(names);
    uint64_t complete = history_.snapshots.front();  // no log object up to this one is missing
    for (const auto& [sequence, kind] : objects) {
      const std::string name = history_.object_name(kind, sequence);
      RETURN_IF_ERROR(import_.progress(fmt::format("importing {} of {}", name, history_.last_sequence())));
      if (sequence > complete + (kind == ObjectKind::log ? 1 : 0))
        RETURN_IF_ERROR(skip(absl::NotFoundError(
            fmt::format("the object {} is missing", history_.object_name(ObjectKind::log, complete + 1)))));
      complete = sequence;
      RETURN_IF_ERROR(kind == ObjectKind::log ? copy_log(name) : copy_snapshot(name));
    }
    return end_timeline();
  }
  bool has_skipped() const { return has_skipped_; }

 private:
  absl::Status skip(const absl::Status& status) {
    has_skipped_ |= !status.ok();
    return tolerate(import_, status);
  }

  // Digests are keyed by the repository. Where the entry is lost or has expired, the old digest links the objects.
  LogPosition translate(LogPosition old) const { return old == old_end_ ? new_end_ : old; }

  // Times never decrease within a timeline.
  void keep_monotonic(RestorePoint& point) {
    point.time = point.time == 0 || point.time + kHistorySkewMax < last_time_ ? 0 : std::max(point.time, last_time_);
    last_time_ = std::max(last_time_, point.time);
  }

  Timeline describe_timeline(const Header& first, const std::string& snapshot) const {
    Timeline info{.name = fmt::format("{}-{:08x}", repository_.manifest.next_timeline_number() + (copy_ ? 1 : 0),
                                      short_mac(repository_.keys.names, "import " + snapshot) >> 32),
                  .cluster = first.cluster,
                  .began = {first.reached.time, uptime_},
                  .first_revision = first.reached.revision};
    if (copy_) std::tie(info.parent, info.branch) = std::tie(copy_->info().name, first.reached.revision);
    return info;
  }

  absl::Status copy_snapshot(const std::string& name) {
    auto reader = manifestless::HistoryReader::open(import_.source, import_.keys, name);
    if (!reader.ok()) return skip(reader.status());
    const Header header = reader->header();
    std::unique_ptr<TimelineCopy> next;
    if (!copy_ || header.reached.time + kHistorySkewMax < last_time_) {
      next = std::make_unique<TimelineCopy>(import_, repository_.keys, describe_timeline(header, name));
      RETURN_IF_ERROR(next->begin());
    }
    const ObjectInfo object{.kind = ObjectKind::snapshot,
                            .sequence = next ? 0 : sequence_,
                            .after = header.end.index,
                            .end = translate(header.end),
                            .reached = {std::max(header.reached.time, next ? 0 : last_time_), header.reached.revision},
                            .uptime = ++uptime_,
                            .log_bytes = header.log_bytes};
    const auto copy_frames = [&](ObjectWriter& writer) -> absl::StatusOr<bool> {
      absl::StatusOr<std::string> frame;
      while ((frame = reader->next_frame()).ok() && !frame->empty()) {
        RETURN_IF_ERROR(import_.progress("importing " + name));
        RETURN_IF_ERROR(writer.write_frame(*frame));
      }
      RETURN_IF_ERROR(skip(frame.status()));
      return frame.ok();
    };
    ASSIGN_OR_RETURN(const bool is_copied, (next ? next : copy_)->write(object, copy_frames));
    if (!is_copied) return absl::OkStatus();
    if (next) {
      RETURN_IF_ERROR(end_timeline());
      copy_ = std::move(next);
      sequence_ = 0;
    }
    last_time_ = object.reached.time;
    old_end_ = header.end;
    new_end_ = object.end;
    return absl::OkStatus();
  }

  absl::Status copy_log(const std::string& name) {
    if (!copy_) return absl::OkStatus();  // no snapshot leads to it
    auto reader = manifestless::HistoryReader::open(import_.source, import_.keys, name);
    absl::StatusOr<LogBatch> batch = reader.ok() ? reader->read_batch() : reader.status();
    if (!batch.ok()) return skip(batch.status());
    const Header& header = reader->header();
    if (header.previous.index <= old_end_.index && header.previous != old_end_)
      return skip(absl::DataLossError(fmt::format("the object {} doesn't continue the one before", name)));
    // An idle cluster wrote empty objects, which only say that the state is still the same.
    if (batch->entries.empty()) {
      if (pending_ && pending_->is_timed && header.previous == old_end_) {
        auto& time = pending_->object.reached.time;
        RestorePoint reached = header.reached;
        keep_monotonic(reached);
        time = std::max(time, reached.time);
      }
      return absl::OkStatus();
    }
    RETURN_IF_ERROR(write_pending());
    PendingLog log{{.sequence = ++sequence_,
                    .after = header.previous.index,
                    .end = position_of(batch->entries.back(), repository_.keys),
                    .reached = header.reached,
                    .uptime = ++uptime_,
                    .log_bytes = header.log_bytes}};
    for (TimeIndexEntry& each : batch->time_index) keep_monotonic(each.restore_point);
    const TimeIndexEntry& last = batch->time_index.back();
    if (last.index > header.end.index) log.object.reached.time = 0;  // its last time also covers the next object
    keep_monotonic(log.object.reached);
    log.is_timed = last.restore_point.time != 0 && log.object.reached.time != 0;
    wire::append_le64(log.bytes, translate(header.previous).digest);
    encode_time_index(batch->time_index, log.bytes);
    for (const raft::Entry& entry : batch->entries) encode_entry(entry, log.bytes);
    old_end_ = header.end;
    new_end_ = log.object.end;
    pending_ = std::move(log);
    return absl::OkStatus();
  }

  absl::Status write_pending() {
    const std::optional<PendingLog> log = std::exchange(pending_, std::nullopt);
    if (!log) return absl::OkStatus();
    const auto fill = [&bytes = log->bytes](ObjectWriter& writer) -> absl::StatusOr<bool> {
      RETURN_IF_ERROR(writer.write_frame(bytes));
      return true;
    };
    return copy_->write(log->object, fill).status();
  }

  absl::Status end_timeline() {
    if (!copy_) return absl::OkStatus();
    RETURN_IF_ERROR(write_pending());
    RETURN_IF_ERROR(copy_->finish());
    repository_.manifest.timelines.push_back(copy_->info());
    return absl::OkStatus();
  }

  // The last log object, whose time the following empty ones extend.
  struct PendingLog {
    ObjectInfo object;
    std::string bytes = {};
    bool is_timed = false;  // otherwise a later time would prolong the period in which a restore by time is refused
  };

  const BackupImport& import_;
  const History& history_;
  Repository& repository_;
  env::Duration& uptime_;
  std::unique_ptr<TimelineCopy> copy_;
  std::optional<PendingLog> pending_;
  LogPosition old_end_, new_end_;  // of the last object
  uint64_t sequence_ = 0;
  int64_t last_time_ = 0;
  bool has_skipped_ = false;
};

// The keys are stored first, so that a second attempt can use the objects of the first.
absl::StatusOr<Repository> open_target(const BackupImport& import, int64_t created) {
  ASSIGN_OR_RETURN(const auto root, import.target.list(""));
  absl::StatusOr<Repository> found = read_repository(import.target, root, import.keys);
  if (is_vacant(found.status())) found = new_repository(import.keys, created, import.random);
  if (!found.ok() || !found->manifest.timelines.empty()) return found;
  if (std::exchange(found->manifest.format, Manifest::kUnfinishedImport) != Manifest::kUnfinishedImport)
    RETURN_IF_ERROR(update_repository(import.target, *found, import.keys, import.random));
  return found;
}

absl::StatusOr<Imported> check_imported(const BackupImport& import, const Manifest& manifest,
                                        const std::vector<FoundHistory>& found) {
  Imported imported;
  for (const FoundHistory& each : found) {
    for (const Timeline& timeline : manifest.timelines)
      if (timeline.cause == each.cause() || timeline.cause == each.partial_cause())
        imported.timelines.push_back(timeline);
    if (!std::ranges::contains(manifest.timelines, each.cause(), &Timeline::cause))
      imported.incomplete.push_back(each.history.name);
  }
  if (imported.incomplete.empty() || (import.on_unreadable && !imported.timelines.empty())) return imported;
  return failed_precondition(
      fmt::format("there already is a repository at the target, and it lacks objects of {}. Keep the old directories, "
                  "and import them into an unused URL with --into. Nothing was changed",
                  fmt::join(imported.incomplete, ", ")));
}

// Each history that the newest doesn't continue may be the latest. If such a one is lost, no other may pass for it.
absl::Status import_histories(const BackupImport& import, const std::vector<FoundHistory>& found,
                              Repository& repository) {
  std::vector<Timeline>& timelines = repository.manifest.timelines;
  std::set<std::string> latest;
  bool has_lost_latest = false;
  env::Duration uptime{};
  for (const FoundHistory& each : found) {
    const size_t before = timelines.size();
    HistoryImport copy(import, each.history, repository, uptime);
    if (each.has_key) RETURN_IF_ERROR(copy.run());
    for (Timeline& added : std::span(timelines).subspan(before))
      added.cause = copy.has_skipped() ? each.partial_cause() : each.cause();
    if (continues(found.back(), each)) continue;
    if (timelines.size() == before)
      has_lost_latest = true;
    else
      latest.insert(timelines.back().name);
  }
  for (Timeline& each : timelines) {
    each.has_ended = has_lost_latest || !latest.contains(each.name);
    if (each.has_ended) each.ended = {import.now, uptime};
  }
  return absl::OkStatus();
}

absl::StatusOr<std::vector<History>> list_source(const BackupImport& import) {
  ASSIGN_OR_RETURN(const auto root, import.source.list(""));
  return manifestless::list_histories(import.source, root);
}

}  // namespace

absl::StatusOr<Imported> import_manifestless(const BackupImport& import) {
  absl::Status nothing = failed_precondition(
      "no history of this backup can be restored. Check --backup-key-file, or give the cluster another --backup-url");
  ASSIGN_OR_RETURN(const std::vector<History> histories, list_source(import));
  if (histories.empty()) return absl::NotFoundError("there is no backup without a manifest at this URL");
  ASSIGN_OR_RETURN(const std::vector<FoundHistory> found, examine_histories(import, histories));
  const auto first = std::ranges::find(found, true, &FoundHistory::has_key);
  if (first == found.end()) return nothing;
  ASSIGN_OR_RETURN(Repository repository,
                   open_target(import, std::min(import.now, first->head.value_or(Header()).began.time)));
  if (!repository.manifest.timelines.empty()) return check_imported(import, repository.manifest, found);
  RETURN_IF_ERROR(import_histories(import, found, repository));
  if (repository.manifest.timelines.empty()) return nothing;
  ASSIGN_OR_RETURN(const std::vector<History> now, list_source(import));
  if (now != histories)
    return absl::AbortedError("a member still writes the old format. Upgrade or stop it, and run the import again");
  repository.manifest.format = Manifest().format;
  RETURN_IF_ERROR(update_repository(import.target, repository, import.keys, import.random));
  return check_imported(import, repository.manifest, found);
}

}  // namespace holdfast::backup
