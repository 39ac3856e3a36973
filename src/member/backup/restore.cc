#include "backup/restore.h"

#include <algorithm>

#include "apply/database_check.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

// If the revision is the same at both ends of a period without times, and that is this short, the keys are certain.
constexpr int64_t kIdleDoubtMax = env::Duration(std::chrono::minutes(2)).count();

absl::Status missing_log(const std::string& timeline, Index after) {
  return absl::NotFoundError(fmt::format("the log object after entry {} is missing in {}", after.value,
                                         object_directory(timeline, ObjectKind::log)));
}

void prefetch_objects(ObjectStore& store, const Objects& objects) {
  std::vector<std::string> names(objects.size());
  std::ranges::transform(objects, names.begin(), &ObjectInfo::name);
  store.prefetch(names);
}

// Reads `next`, and checks that it continues `last`, and agrees with each of `logs` that ends within it.
absl::StatusOr<LogBatch> read_link(const BackupReader& reader, const ObjectInfo& last, const ObjectInfo& next,
                                   const Objects& logs) {
  absl::StatusOr<LogObject> object = read_log_object(reader.store, reader.keys, next);
  RETURN_IF_ERROR(object.status());
  const auto check = [&](const ObjectInfo& other) {
    const uint64_t count = other.end.index - next.after;
    if (other.end == (count == 0 ? object->previous : position_of(object->batch.entries[count - 1], reader.keys)))
      return absl::OkStatus();
    return absl::DataLossError(fmt::format(
        "the object {} contradicts {}, so two copies of the cluster have written them", next.name, other.name));
  };
  RETURN_IF_ERROR(check(last));
  auto other =
      std::ranges::upper_bound(logs, last.end.index, {}, [](const ObjectInfo& each) { return each.end.index; });
  for (; other != logs.end() && other->end.index <= next.end.index; ++other)
    if (other->end != next.end) RETURN_IF_ERROR(check(*other));
  return std::move(object->batch);
}

// `file` may be null.
absl::Status read_snapshot(const BackupReader& reader, const ObjectInfo& snapshot, env::File* file) {
  auto object = ObjectReader::open(reader.store, reader.keys, snapshot.name);
  RETURN_IF_ERROR(object.status());
  for (uint64_t size = 0;;) {
    RETURN_IF_ERROR(reader.progress(fmt::format("reading the snapshot of {}: {}", snapshot.reached.text(),
                                                human_bytes(static_cast<int64_t>(size)))));
    const absl::StatusOr<std::string> frame = object->next_frame();
    if (!frame.ok() || frame->empty()) return frame.status();
    if (file != nullptr) RETURN_IF_ERROR(file->write_at(size, *frame));
    size += frame->size();
  }
}

// Replays one timeline from one snapshot.
class Replayer {
 public:
  Replayer(const BackupReader& reader, const RestoreWorkspace& place, const StoredTimeline& timeline,
           const RestoreTarget& target, const ReplayOptions& options)
      : reader_(reader),
        place_(place),
        timeline_(timeline),
        target_(target),
        options_(options),
        download_(place.directory + "/snapshot") {}

  absl::StatusOr<Restored> run(const ObjectInfo& snapshot) {
    last_ = snapshot;
    last_timed_ = snapshot.reached;
    is_in_doubt_ = snapshot.reached.time == 0;
    RETURN_IF_ERROR(find_chain());
    RETURN_IF_ERROR(download_snapshot());
    prefetch_objects(reader_.store, chain_);
    RETURN_IF_ERROR(import_snapshot());
    has_snapshot_ = true;
    for (size_t i = 0; i < chain_.size() && !has_arrived(); ++i) {
      RETURN_IF_ERROR(reader_.progress(
          fmt::format("replaying object {} of {}: {}", i + 1, chain_.size(), result_.restore_point.text())));
      const absl::StatusOr<LogBatch> batch = read_link(reader_, last_, chain_[i], logs_);
      if (!batch.ok()) return is_unusable(batch.status()) ? stop_at(batch.status()) : batch.status();
      RETURN_IF_ERROR(replay(chain_[i], *batch));
    }
    if (!has_arrived() && last_.end.index < timeline_.head()->end.index)
      return stop_at(missing_log(timeline_.info.name, last_.end.index));
    if (!has_arrived() && !target_.is_latest()) return refuse_time();
    if (mvcc::Store& store = result_.machine->store();
        options_.compact_to > std::max(store.compacted_revision(), Revision(0)))
      RETURN_IF_ERROR(store.compact(options_.compact_to, {}));
    follow_rules({});  // the new cluster has no etcd member
    RETURN_IF_ERROR(result_.machine->close());
    return std::move(result_);
  }
  bool has_snapshot() const { return has_snapshot_; }

 private:
  bool has_arrived() const { return has_passed_ || (target_.revision && target_.is_reached_at(result_.restore_point)); }

  absl::Status stop_at(const absl::Status& fault) const {
    return make_status(fault.code(),
                       fmt::format("{}. The last restore point before it is {}", message(fault), last_.reached.text()));
  }

  absl::Status refuse_time() const {
    return failed_precondition(fmt::format(
        "no reliable clock reading maps that time to a revision, because of a restart, a lagging member or clock "
        "skew. The candidates are from {} to revision {}; choose one with --to-revision",
        last_timed_.text(), result_.restore_point.revision.value));
  }

  absl::Status find_chain() {
    const auto is_later = [&](const ObjectInfo& each) { return target_.is_before(each.reached); };
    const auto later = std::ranges::find_if(timeline_.snapshots, is_later);
    if (last_.name == timeline_.snapshots.back().name) {
      logs_ = timeline_.recent_logs;
    } else {
      auto listing = list_logs(reader_.store, reader_.keys, timeline_, last_.sequence,
                               later == timeline_.snapshots.end() ? UINT64_MAX : later->sequence);
      RETURN_IF_ERROR(listing.status());
      logs_ = std::move(listing->objects);
    }
    chain_ = chain_after(logs_, last_.end.index);
    if (const auto last = std::ranges::find_if(chain_, is_later); last != chain_.end())
      chain_.erase(last + 1, chain_.end());
    has_passed_ = target_.time == last_.reached.time;
    return absl::OkStatus();
  }

  absl::Status download_snapshot() {
    const auto file = place_.environment.files.open(download_, env::OpenMode::create);
    return file.ok() ? read_snapshot(reader_, last_, file->get()) : file.status();
  }

  absl::Status import_snapshot() {
    RETURN_IF_ERROR(reader_.progress("checking the snapshot"));
    auto file = backend::open_database_file(place_.environment.files, download_);
    RETURN_IF_ERROR(file.status());
    RETURN_IF_ERROR(apply::check_database(**file));
    auto engine = place_.open_engine(place_.database());
    RETURN_IF_ERROR(engine.status());
    int64_t indexed_bytes = 0;
    RETURN_IF_ERROR(backend::import_database(**file, **engine, [&] {
      RETURN_IF_ERROR(reader_.progress(fmt::format("importing the snapshot: {} of about {}",
                                                   human_bytes((*engine)->sizes().in_use_bytes),
                                                   human_bytes(static_cast<int64_t>((*file)->bytes())))));
      return mvcc::index_imported_records(**engine, indexed_bytes);
    }));
    file->reset();
    RETURN_IF_ERROR(place_.environment.files.remove(download_));
    auto machine =
        recovery::OfflineMachine::open(place_.environment, place_.process, *std::move(engine), timeline_.info.cluster,
                                       recovery::OfflineMachine::Compactions::at_once);
    RETURN_IF_ERROR(machine.status());
    result_ = {*std::move(machine), last_.reached};
    return check_revision(last_, last_.reached.revision);
  }

  absl::Status check_revision(const ObjectInfo& object, Revision expected) const {
    const Revision found = result_.machine->store().current_revision();
    if (found == expected) return absl::OkStatus();
    return absl::DataLossError(fmt::format("the object {} leads to revision {}, where the cluster had {}", object.name,
                                           found.value, expected.value));
  }

  // The replay has reached `time`, which may be unknown. Sets has_passed_ if that is after the target.
  absl::Status pass_time(int64_t time) {
    has_passed_ = target_.time && time > *target_.time;
    if (has_passed_) {
      const bool was_idle =
          last_timed_.revision == result_.restore_point.revision && time - last_timed_.time <= kIdleDoubtMax;
      result_.restore_point.time = target_.time.value_or(0);
      return is_in_doubt_ && !was_idle ? refuse_time() : absl::OkStatus();
    }
    result_.restore_point.time = time;
    is_in_doubt_ = time == 0;
    if (!is_in_doubt_) last_timed_ = result_.restore_point;
    return absl::OkStatus();
  }

  absl::Status replay(const ObjectInfo& object, const LogBatch& batch) {
    recovery::OfflineMachine& machine = *result_.machine;
    auto mark = batch.time_index.begin();
    const size_t first = last_.end.index - object.after;
    for (size_t i = first; i < batch.entries.size() && !has_arrived(); ++i) {
      const raft::Entry& entry = batch.entries[i];
      while (mark->index < entry.index) ++mark;
      if (is_request(entry)) RETURN_IF_ERROR(pass_time(mark->restore_point.time));
      if (has_passed_) break;
      constexpr size_t kAhead = apply::StateMachine::kExpectedMax;
      if ((i - first) % kAhead == 0) machine.state().expect(&entry, std::min(kAhead, batch.entries.size() - i));
      follow_rules(mark->rules);
      RETURN_IF_ERROR(machine.apply(entry));
      ++result_.entries;
      const Revision before = std::exchange(result_.restore_point.revision, machine.store().current_revision());
      if (!is_in_doubt_) last_timed_ = result_.restore_point;
      if (options_.on_revision && before != result_.restore_point.revision)
        options_.on_revision(machine.store(), result_.restore_point);
      if (mark->index == entry.index) RETURN_IF_ERROR(check_revision(object, mark->restore_point.revision));
    }
    last_ = object;
    if (has_arrived() || object.reached.time == 0) return absl::OkStatus();
    RETURN_IF_ERROR(pass_time(object.reached.time));
    has_passed_ = has_passed_ || target_.time == object.reached.time;
    return absl::OkStatus();
  }

  void follow_rules(const ApplyRules& rules) const {
    apply::PeerReleases& releases = result_.machine->state().releases();
    const api::Release release = std::clamp(rules.release, {api::kOldestMinor, 0}, api::kOwnRelease);
    if (releases.oldest() != release) releases.follow(release);
    if (release == api::kOwnRelease) return;
    releases.last_alarm =
        rules.last_alarm == 0 ? std::nullopt : std::optional(static_cast<apply::AlarmType>(rules.last_alarm - 1));
  }

  const BackupReader& reader_;
  const RestoreWorkspace& place_;
  const StoredTimeline& timeline_;
  const RestoreTarget target_;
  const ReplayOptions& options_;
  const std::string download_;
  Objects logs_, chain_;
  ObjectInfo last_;           // the last object that was applied as a whole
  RestorePoint last_timed_;   // the last state whose time is known
  bool is_in_doubt_ = false;  // entries without a time were applied since then
  bool has_snapshot_ = false;
  bool has_passed_ = false;  // the next entry is after the target time
  Restored result_;
};

absl::StatusOr<Verification> verify_listed(const BackupReader& reader, const StoredTimeline& timeline) {
  Verification result;
  const auto note = [&](const absl::Status& status) {
    if (status.ok()) ++result.objects;
    if (!is_final(status)) return status;
    is_unusable(status) ? result.faults.push_back(status) : result.refusal.Update(status);
    return absl::OkStatus();
  };
  absl::StatusOr<Listing> logs =
      absl::NotFoundError("a snapshot is missing in " + object_directory(timeline.info.name, ObjectKind::snapshot));
  if (!timeline.error.ok())
    logs = timeline.error;
  else if (!timeline.snapshots.empty())
    logs = list_logs(reader.store, reader.keys, timeline, timeline.snapshots.front().sequence);
  if (!logs.ok()) {
    RETURN_IF_ERROR(note(logs.status()));
    return result;
  }
  ObjectInfo last;  // of the last range
  for (const ObjectInfo& snapshot : timeline.snapshots) {
    absl::Status status = read_snapshot(reader, snapshot, nullptr);
    RETURN_IF_ERROR(note(status));
    if (is_unusable(status) || snapshot.end.index <= last.end.index) continue;
    last = snapshot;
    const Objects chain = chain_after(logs->objects, snapshot.end.index);
    prefetch_objects(reader.store, chain);
    for (size_t i = 0; i < chain.size() && !is_unusable(status); ++i) {
      RETURN_IF_ERROR(reader.progress(fmt::format("reading object {} of {}", i + 1, chain.size())));
      status = read_link(reader, last, chain[i], logs->objects).status();
      RETURN_IF_ERROR(note(status));
      if (!is_unusable(status)) last = chain[i];
    }
    if (!is_unusable(status) && last.end.index < timeline.head()->end.index)
      result.faults.push_back(missing_log(timeline.info.name, last.end.index));
    result.ranges.emplace_back(snapshot.reached, last.reached);
  }
  if (!result.refusal.ok()) result.ranges.clear();
  return result;
}

}  // namespace

absl::Status RestoreWorkspace::clear() const {
  ASSIGN_OR_RETURN(const std::vector<std::string> names, environment.files.list(directory));
  for (const std::string& name : names) RETURN_IF_ERROR(environment.files.remove_all(directory + "/" + name));
  return absl::OkStatus();
}

absl::StatusOr<Restored> restore(const BackupReader& reader, const RestoreWorkspace& place,
                                 const StoredTimeline& timeline, const RestoreTarget& target,
                                 const ReplayOptions& options) {
  absl::Status first_error, last_error;
  Index failed_from;  // a replay from this snapshot has failed, and so would one from an earlier snapshot
  for (const ObjectInfo& snapshot : choose_snapshots(timeline, options.from.value_or(target))) {
    if (snapshot.end.index <= failed_from) continue;
    if (!last_error.ok()) {
      place.environment.logger.warn(fmt::format("{}; trying another snapshot", message(last_error)));
      RETURN_IF_ERROR(place.clear());
    }
    Replayer replayer(reader, place, timeline, target, options);
    absl::StatusOr<Restored> restored = replayer.run(snapshot);
    // A store can keep failing for one object. After a second one, it is an outage.
    const bool may_be_one_object =
        absl::IsUnavailable(restored.status()) && !replayer.has_snapshot() && first_error.ok();
    if (!(is_final(restored.status()) || may_be_one_object) || (replayer.has_snapshot() && options.from))
      return restored;
    first_error.Update(last_error = restored.status());
    if (replayer.has_snapshot()) failed_from = snapshot.end.index;
  }
  return first_error.ok() ? absl::NotFoundError("there is no snapshot before that restore point") : first_error;
}

absl::StatusOr<Verification> verify(const BackupReader& reader, const StoredTimeline& timeline) {
  for (StoredTimeline listed = timeline;;) {
    absl::StatusOr<Verification> found = verify_listed(reader, listed);
    if (!found.ok() || std::ranges::none_of(found->faults, absl::IsNotFound) || listed.snapshots.empty()) return found;
    // The missing objects may have expired meanwhile.
    StoredTimeline again = list_timeline(reader.store, reader.keys, timeline.info);
    RETURN_IF_ERROR(again.error);
    const Index first = listed.snapshots.front().end.index;
    if (again.snapshots.empty() || again.snapshots.front().end.index <= first || first > timeline.head()->end.index)
      return found;
    listed = std::move(again);
  }
}

}  // namespace holdfast::backup
