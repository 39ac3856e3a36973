#include "backup/restore.h"

#include <algorithm>

#include "apply/database_check.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

bool is_unusable(const absl::Status& status) {
  return is_lost(status) || absl::IsUnauthenticated(status) || absl::IsUnimplemented(status);
}

absl::Status check_follows(const ObjectHeader& header, const ObjectHeader& previous) {
  if (header.follows(previous)) return absl::OkStatus();
  return absl::DataLossError(fmt::format("the object {} doesn't continue {}; the store may ignore If-None-Match",
                                         header.name(), previous.name()));
}

// `file` may be null.
absl::Status read_snapshot(const BackupReader& reader, const ObjectHeader& header, env::File* file) {
  auto object = ObjectReader::open(reader.store, reader.key, header.name());
  RETURN_IF_ERROR(object.status());
  if (object->header() != header) return absl::DataLossError(fmt::format("the object {} has changed", header.name()));
  for (uint64_t size = 0;;) {
    RETURN_IF_ERROR(
        reader.progress(fmt::format("reading {}: {}", header.name(), human_bytes(static_cast<int64_t>(size)))));
    const absl::StatusOr<std::string> frame = object->next_frame();
    if (!frame.ok() || frame->empty()) return frame.status();
    if (file != nullptr) RETURN_IF_ERROR(file->write_at(size, *frame));
    size += frame->size();
  }
}

class Replayer {
 public:
  Replayer(const BackupReader& reader, const RestoreWorkspace& place, const RestoreTarget& target)
      : reader_(reader), place_(place), target_(target), download_(place.directory + "/snapshot") {}

  absl::StatusOr<Restored> run(const StoredTimeline& timeline) {
    RETURN_IF_ERROR(download_snapshot(timeline));
    RETURN_IF_ERROR(import_snapshot());
    while (!has_arrived() && last_.sequence < timeline.last_sequence) {
      RETURN_IF_ERROR(reader_.progress(fmt::format("replaying object {} of {}: {}", last_.sequence + 1,
                                                   timeline.last_sequence, result_.restore_point.text())));
      const absl::Status status = replay_next();
      if (is_unusable(status))
        return make_status(status.code(), fmt::format("{}. The latest moment before it that can be restored is {}",
                                                      message(status), last_.reached.text()));
      RETURN_IF_ERROR(status);
    }
    if (!has_arrived() && !target_.is_latest())
      return failed_precondition("the backup ends with " + last_.reached.text());
    follow_rules({});  // the new cluster has no etcd member
    RETURN_IF_ERROR(result_.machine->close());
    return std::move(result_);
  }

 private:
  bool has_arrived() const { return has_passed_ || target_.is_reached_at(result_.restore_point); }

  absl::Status download_snapshot(const StoredTimeline& timeline) {
    std::vector<ObjectHeader> usable(timeline.snapshots.rbegin(), timeline.snapshots.rend());
    std::erase_if(usable, [&](const ObjectHeader& each) { return target_.is_before(each.reached); });
    // A snapshot at the wanted revision may have later compactions, leases and users.
    if (target_.revision) {
      const auto earlier =
          std::ranges::find_if(usable, [&](const ObjectHeader& each) { return !target_.is_reached_at(each.reached); });
      if (earlier != usable.end() && !timeline.last_gap_after(earlier->sequence))
        std::rotate(usable.begin(), earlier, earlier + 1);
      else
        std::reverse(usable.begin(), earlier);
    }
    absl::Status status = absl::NotFoundError("there is no snapshot before that moment");
    for (const ObjectHeader& header : usable) {
      if (&header != usable.data()) place_.environment.logger.warn(fmt::format("{}; trying another", message(status)));
      const auto file = place_.environment.files.open(download_, env::OpenMode::create_or_open);
      RETURN_IF_ERROR(file.status());
      RETURN_IF_ERROR((*file)->truncate(0));
      last_ = header;
      status = read_snapshot(reader_, header, file->get());
      if (!is_lost(status)) return status;
    }
    return make_status(status.code(),
                       fmt::format("{}. No earlier moment of this history can be restored", message(status)));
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
        recovery::OfflineMachine::open(place_.environment, place_.process, *std::move(engine), last_.timeline.cluster,
                                       recovery::OfflineMachine::Compactions::at_once);
    RETURN_IF_ERROR(machine.status());
    result_ = {*std::move(machine), last_.reached};
    return check_revision(last_, last_.reached.revision);
  }

  absl::Status check_revision(const ObjectHeader& header, Revision expected) const {
    const Revision found = result_.machine->store().current_revision();
    if (found == expected) return absl::OkStatus();
    return absl::DataLossError(fmt::format("the object {} leads to revision {}, where the cluster had {}",
                                           header.name(), found.value, expected.value));
  }

  absl::Status replay_next() {
    auto object =
        ObjectReader::open(reader_.store, reader_.key, name_of(last_.timeline, ObjectKind::log, last_.sequence + 1));
    RETURN_IF_ERROR(object.status());
    const ObjectHeader& header = object->header();
    RETURN_IF_ERROR(check_follows(header, last_));
    const absl::StatusOr<LogBatch> batch = read_batch(*object, reader_.key);
    RETURN_IF_ERROR(batch.status());
    recovery::OfflineMachine& machine = *result_.machine;
    auto mark = batch->time_index.begin();
    for (size_t i = 0; i < batch->entries.size(); ++i) {
      const raft::Entry& entry = batch->entries[i];
      while (mark->index < entry.index) ++mark;
      has_passed_ = target_.time ? target_.is_before(mark->restore_point) && is_request(entry)
                                 : target_.is_reached_at(result_.restore_point);
      if (has_passed_ && target_.time && mark->is_late)
        return failed_precondition(fmt::format("a restart has lost the times between {} and {}; use --to-revision",
                                               result_.restore_point.text(), mark->restore_point.text()));
      if (has_passed_) return absl::OkStatus();
      constexpr size_t kAhead = apply::StateMachine::kExpectedMax;
      if (i % kAhead == 0) machine.state().expect(&entry, std::min(kAhead, batch->entries.size() - i));
      follow_rules(mark->rules);
      RETURN_IF_ERROR(machine.apply(entry));
      ++result_.entries;
      result_.restore_point.revision = machine.store().current_revision();
      // The log entries that a TimeIndexEntry covers may continue in the next object.
      if (!target_.time || (mark->index == entry.index && !target_.is_before(mark->restore_point)))
        result_.restore_point.time = mark->restore_point.time;
      if (mark->index == entry.index) RETURN_IF_ERROR(check_revision(header, mark->restore_point.revision));
    }
    last_ = header;
    if (!target_.revision) result_.restore_point.time = std::min(header.reached.time, target_.time.value_or(INT64_MAX));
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
  const RestoreTarget target_;
  const std::string download_;
  ObjectHeader last_;        // the last object that was applied as a whole
  bool has_passed_ = false;  // the next entry is after the target
  Restored result_;
};

class Verifier {
 public:
  Verifier(const BackupReader& reader, const StoredTimeline& timeline) : reader_(reader), timeline_(timeline) {}

  absl::StatusOr<Verification> run() {
    result_.faults = timeline_.faults;
    if (timeline_.snapshots.empty()) {
      result_.faults.push_back(
          absl::NotFoundError("a snapshot is missing in " + object_directory(timeline_.id, ObjectKind::snapshot)));
      return result_;
    }
    if (absl::Status status = check_key(timeline_.snapshots.back(), reader_.key); !status.ok())
      return Verification{.faults = {std::move(status)}};
    sequence_ = timeline_.snapshots.front().sequence;
    for (const ObjectHeader& snapshot : timeline_.snapshots) {
      RETURN_IF_ERROR(check_logs_to(snapshot.sequence));
      const absl::Status status = read_snapshot(reader_, snapshot, nullptr);
      RETURN_IF_ERROR(note(status));
      if (!status.ok()) continue;
      if (!last_ || last_->end != snapshot.end) result_.ranges.emplace_back(snapshot.reached, snapshot.reached);
      last_ = snapshot;
    }
    RETURN_IF_ERROR(check_logs_to(timeline_.last_sequence));
    return result_;
  }

 private:
  absl::Status note(const absl::Status& status) {
    if (status.ok()) ++result_.objects;
    if (!is_unusable(status)) return status;
    if (std::ranges::count(timeline_.faults, status) == 0) result_.faults.push_back(status);
    return absl::OkStatus();
  }

  absl::Status check_logs_to(uint64_t end) {
    while (sequence_ < end) {
      RETURN_IF_ERROR(reader_.progress(fmt::format("reading object {} of {}", ++sequence_, timeline_.last_sequence)));
      absl::Status status = check_log();
      if (!status.ok()) last_.reset();
      if (absl::IsNotFound(status)) {
        const auto next = std::ranges::upper_bound(timeline_.logs, sequence_);
        const uint64_t more = (next == timeline_.logs.end() ? end : std::min(end, *next - 1)) - sequence_;
        if (more > 0) status = absl::NotFoundError(fmt::format("{}, and {} after it", message(status), more));
        sequence_ += more;
      }
      RETURN_IF_ERROR(note(status));
    }
    return absl::OkStatus();
  }

  absl::Status check_log() {
    auto object = ObjectReader::open(reader_.store, reader_.key, name_of(timeline_.id, ObjectKind::log, sequence_));
    RETURN_IF_ERROR(object.status());
    RETURN_IF_ERROR(read_batch(*object, reader_.key).status());
    if (!last_) return absl::OkStatus();
    RETURN_IF_ERROR(check_follows(object->header(), *last_));
    last_ = object->header();
    result_.ranges.back().second = object->header().reached;
    return absl::OkStatus();
  }

  const BackupReader& reader_;
  const StoredTimeline& timeline_;
  uint64_t sequence_ = 0;
  std::optional<ObjectHeader> last_;  // at sequence_, if that can be restored
  Verification result_;
};

}  // namespace

absl::StatusOr<Restored> restore(const BackupReader& reader, const RestoreWorkspace& place,
                                 const StoredTimeline& timeline, const RestoreTarget& target) {
  return Replayer(reader, place, target).run(timeline);
}

absl::StatusOr<Verification> verify(const BackupReader& reader, const StoredTimeline& timeline) {
  for (StoredTimeline listed = timeline;;) {
    absl::StatusOr<Verification> found = Verifier(reader, listed).run();
    if (!found.ok() || std::ranges::none_of(found->faults, absl::IsNotFound) || listed.snapshots.empty()) return found;
    // The missing objects may have expired meanwhile.
    absl::StatusOr<StoredTimeline> again = read_timeline(reader.store, timeline.id);
    RETURN_IF_ERROR(again.status());
    if (again->snapshots.empty() || again->snapshots.front().sequence <= listed.snapshots.front().sequence ||
        listed.snapshots.front().sequence > timeline.last_sequence)
      return found;
    listed = *std::move(again);
  }
}

}  // namespace holdfast::backup
