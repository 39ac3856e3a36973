#include "backup/uploader.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

// A follower leaves the work to the leader for this many rounds.
constexpr uint64_t kFollowerGraceRounds = 2;
// A member whose Raft log doesn't reach back to the head waits this much longer, because another one's may.
constexpr uint64_t kGapGraceRounds = 4;
// An idle cluster writes an empty object after this many rounds. It shows that nothing has changed until then.
constexpr int kHeartbeatRounds = 6;
// Limits the number of objects that a restore has to fetch.
constexpr env::Duration kSnapshotAgeMax = std::chrono::hours(24);
// Each needs a listing. More than one is alive only if members differ in their keys, or clusters share an ID.
constexpr size_t kCandidatesMax = 8;
constexpr size_t kPieceBytes = 1 << 20;
// Few enough to stay in the CPU's cache.
constexpr size_t kEntriesReadBytes = 32 << 10;

}  // namespace

Uploader::Uploader(Parts parts, Options options)
    : parts_(std::move(parts)),
      options_(std::move(options)),
      log_(parts_.environment.log),
      clock_offset_(parts_.environment.clock.unix_nanoseconds() - parts_.environment.clock.now().nanoseconds),
      recorder_(parts_.source, options_.time_index_entries_max),
      age_(parts_.environment.metrics.gauge(
          "holdfast_backup_age_seconds",
          "Age of the newest moment that the backup can restore. Without one, the time since this member started.")),
      restorable_(
          parts_.environment.metrics.gauge("holdfast_backup_restorable", "1 if this member knows a complete backup.")),
      uploaded_bytes_(parts_.environment.metrics.counter("holdfast_backup_uploaded_bytes_total",
                                                         "Size of the objects that this member has uploaded.")),
      failures_(parts_.environment.metrics.counter("holdfast_backup_failures_total",
                                                   "Failed attempts to read, extend or prune the backup.")),
      losses_(parts_.environment.metrics.counter(
          "holdfast_backup_losses_total",
          "Times that this member has found objects of the backup deleted or corrupt.")),
      restorable_at_(parts_.log.executor.now()),
      next_warning_(parts_.log.executor.now()) {
  parts_.environment.metrics.gauge("holdfast_backup_interval_seconds", "The value of --backup-interval.")
      .set(env::in_seconds(options_.interval));
  // Until the store has responded, any segment may be needed.
  NullLogger quiet;
  const auto segments = wal::list_segments(parts_.environment.files, quiet, parts_.source.wal_dir);
  if (segments.ok() && !segments->empty())
    parts_.source.needed_index = std::max(segments->front().first_index, Index(1));
}

void Uploader::start() {
  parts_.log.executor.post([this] { begin_round(); });
}

void Uploader::finish(Task done) {
  parts_.log.executor.post([this, done = std::move(done)]() mutable {
    finished_ = std::move(done);
    if (rounds_ == 0) return finished_();
    if (timer_ == 0) return;
    parts_.log.executor.cancel(timer_);
    begin_round();
  });
}

Uploader::State Uploader::state() {
  const MutexLock lock(mutex_);
  State state = state_;
  state.age = parts_.log.executor.now() - restorable_at_;
  restorable_.set(state.is_restorable ? 1 : 0);
  age_.set(env::in_seconds(state.age));
  for (const std::string& error : errors_)
    if (state.error.empty()) state.error = error;
  return state;
}

void Uploader::report(Work work, const absl::Status& status) {
  if (absl::IsCancelled(status)) return;
  const MutexLock lock(mutex_);
  const bool was_failing = !std::exchange(errors_[static_cast<size_t>(work)], message(status)).empty();
  if (status.ok()) return was_failing ? log_.info("the backup works again") : void();
  failures_.increment();
  const env::Instant now = parts_.log.executor.now();
  if (was_failing && now < next_warning_) return;
  next_warning_ = now + std::chrono::minutes(1);
  log_.warn("the backup has failed, and will be tried again", {{"error", message(status)}});
}

bool Uploader::leads() const { return parts_.source.member.leader() == parts_.source.member.member_id(); }

void Uploader::on_unreadable_wal() {
  if (round_began_ < next_scrub_request_) return;
  next_scrub_request_ = round_began_ + std::chrono::hours(1);
  parts_.request_scrub();
}

bool Uploader::needs_heartbeat() const {
  return !base_ || round_began_ - head_seen_ >= kHeartbeatRounds * options_.interval;
}

// --- a round ---

// The store is read before the member. So a head beyond the Raft log of a member that is up to date is another
// cluster's.
void Uploader::begin_round() {
  timer_ = 0;
  round_began_ = parts_.log.executor.now();
  is_last_round_ = static_cast<bool>(finished_);
  committed_ = parts_.source.member.committed();
  ++rounds_;
  if (const consensus::Fence fence = parts_.source.member.fence(); fence != consensus::Fence::none) {
    owns_head_ = false;  // so it prunes nothing
    return end_round(absl::FailedPreconditionError(fmt::format("this member is fenced: {}", describe(fence))), {});
  }
  if (const absl::Status status = read_store(); !status.ok()) return end_round(status, {});
  // New entries are worth saving even without a quorum. All else needs a member that is up to date.
  const bool has_entries = has_head_ && recorder_.last_index() > head_.end.index;
  if ((has_entries && waited_rounds_ < kGapGraceRounds) || !parts_.source.member.leader() || is_last_round_)
    return capture(false);
  parts_.source.reader.wait_read({.reply_on = &parts_.log.executor},
                                 [this](const absl::Status& status) { capture(status.ok()); });
}

absl::Status Uploader::read_store() {
  if (has_head_) RETURN_IF_ERROR(follow_head());
  const bool looks_around = !has_head_ || has_failed_ || waited_rounds_ > 0 || rounds_ % options_.audit_rounds == 0;
  if (looks_around) {
    auto ids = list_timelines(parts_.log.store);
    RETURN_IF_ERROR(ids.status());
    std::erase_if(*ids, [this](const TimelineId& id) { return id.cluster != parts_.source.member.cluster_id(); });
    // In a directory store, a timeline's directory exists before its first object, even if that upload failed.
    for (; !ids->empty() && ids->back().number != newest_number_; ids->pop_back()) {
      const auto timeline = read_timeline(parts_.log.store, ids->back());
      RETURN_IF_ERROR(timeline.status());
      if (timeline->head || !timeline->faults.empty()) break;
    }
    const uint64_t newest = ids->empty() ? 0 : ids->back().number;
    if (std::exchange(newest_number_, newest) != newest) leave_timeline();
    const std::vector<ObjectHeader> before = std::exchange(candidates_, {});
    for (size_t i = 0; !has_head_ && i < std::min(ids->size(), kCandidatesMax); ++i) {
      const auto timeline = read_timeline(parts_.log.store, (*ids)[ids->size() - 1 - i]);
      RETURN_IF_ERROR(timeline.status());
      if (const std::optional<ObjectHeader>& head = timeline->head; head && head->kind == ObjectKind::log &&
                                                                    head->sequence == timeline->last_sequence &&
                                                                    head->key_id == options_.key.id())
        candidates_.push_back(*head);
    }
    if (candidates_ != before || has_failed_) candidates_moved_round_ = rounds_;
  }
  // Another member may have made the snapshot that seems to be due.
  if (has_head_ && (looks_around || !base_ || is_snapshot_due())) return find_base();
  return absl::OkStatus();
}

absl::Status Uploader::follow_head() {
  absl::StatusOr<ObjectHeader> found = read_header(parts_.log.store, head_.name());
  bool is_sound = found.ok() && *found == head_;
  while (is_sound) {
    found = read_header(parts_.log.store, name_of(head_.timeline, ObjectKind::log, head_.sequence + 1));
    if (absl::IsNotFound(found.status())) return absl::OkStatus();
    is_sound = found.ok() && found->follows(head_) && found->key_id == head_.key_id;
    if (!is_sound) break;
    set_head(*found);
    reader_.reset();
  }
  if (!is_lost(found.status()) && !absl::IsUnimplemented(found.status())) RETURN_IF_ERROR(found.status());
  log_.warn("the end of the backup was deleted, damaged or replaced", {{"object", head_.name()}});
  if (absl::IsNotFound(found.status())) lose_base();
  leave_timeline();
  return absl::OkStatus();
}

absl::Status Uploader::find_base() {
  const auto sequences = list_sequences(parts_.log.store, head_.timeline, ObjectKind::snapshot);
  RETURN_IF_ERROR(sequences.status());
  absl::StatusOr<ObjectHeader> header = absl::NotFoundError("");
  if (!sequences->empty() && sequences->back() >= lost_sequence_)
    header = read_header(parts_.log.store, name_of(head_.timeline, ObjectKind::snapshot, sequences->back()));
  if (!is_lost(header.status())) RETURN_IF_ERROR(header.status());
  if (header.ok() && header->began == head_.began)
    base_ = *header;
  else if (base_)
    lose_base();
  return absl::OkStatus();
}

void Uploader::set_head(const ObjectHeader& head) {
  if (head.timeline != head_.timeline)
    clock_step_sequence_ = 0;
  else if (head.reached.time + kClockSkewMax < head_.reached.time)
    clock_step_sequence_ = head.sequence;
  head_ = head;
  has_head_ = true;
  owns_head_ = false;
  head_seen_ = round_began_;
  waited_rounds_ = 0;
  parts_.source.needed_index = head.end.index - 1;
}

void Uploader::lose_base() {
  // After a long pause of this member, the others' retention has deleted what it knew.
  const env::Duration age(parts_.environment.clock.unix_nanoseconds() - head_.reached.time);
  if (options_.retention == env::Duration() || age < options_.retention) losses_.increment();
  base_.reset();
  const MutexLock lock(mutex_);
  state_.is_restorable = false;
}

void Uploader::leave_timeline() {
  has_head_ = owns_head_ = false;
  waited_rounds_ = lost_sequence_ = next_audit_round_ = 0;
  reader_.reset();
  base_.reset();
}

void Uploader::capture(bool is_current) {
  env::Executor& lane = parts_.log.executor;
  const bool has_snapshot = is_snapshot_due() && !has_failed_ && !is_last_round_;
  ApplyRecorder::SnapshotDone on_snapshot;
  if (has_snapshot) {
    CHECK(!is_bulk_busy_);
    is_bulk_busy_ = true;
    on_snapshot = [this, &lane](const absl::StatusOr<consensus::BackendSnapshots::Opened>& found) {
      absl::StatusOr<OpenedSnapshot> opened;
      if (found.ok())
        opened.emplace(std::make_shared<GuardedSnapshot>(parts_.source, parts_.environment.files, *found))->watch();
      else
        opened = found.status();
      lane.post([this, opened = std::move(opened)]() mutable {
        pending_.opened = std::move(opened);
        start_snapshot();
      });
    };
  }
  const auto on_captured = [this, &lane, is_current, has_snapshot](Capture captured) {
    lane.post([this, is_current, has_snapshot, captured = std::move(captured)] {
      const absl::Status status = captured.index ? write_store(captured, is_current, has_snapshot) : absl::OkStatus();
      if (has_snapshot) {
        const bool is_logged =
            owns_head_ && head_.end.index == captured.index && head_seen_ == round_began_ && status.ok();
        pending_.header = is_logged ? absl::StatusOr<ObjectHeader>(head_) : absl::CancelledError("");
        start_snapshot();
      }
      end_round(status, captured);
    });
  };
  recorder_.capture(has_head_ ? head_.end.index : Index(0), committed_, on_captured, std::move(on_snapshot));
}

absl::Status Uploader::write_store(const Capture& captured, bool is_current, bool has_snapshot) {
  if (!has_head_) {
    RETURN_IF_ERROR(find_timeline(captured, is_current));
    if (!has_head_ || owns_head_) return absl::OkStatus();
  }
  if (captured.index < head_.end.index) {
    if (is_current) leave_timeline();
    return absl::OkStatus();
  }
  if (captured.index == head_.end.index && !has_snapshot && !(is_current && needs_heartbeat())) return absl::OkStatus();
  if (head_seen_ != round_began_) ++waited_rounds_;
  const uint64_t grace_rounds = leads() || owns_head_ || is_last_round_ ? 0 : kFollowerGraceRounds;
  if (waited_rounds_ < grace_rounds) return absl::OkStatus();
  if (grace_rounds > 0) coverage_probe<"backup.follower_takes_over">();

  const Match match = reader_ != nullptr ? Match::same : compare(head_, captured);
  if (match == Match::other) {
    log_.warn("a copy of this cluster has continued its backup", {{"history", head_.timeline.text()}});
    leave_timeline();
    return absl::OkStatus();
  }
  absl::Status status = absl::OutOfRangeError("this member's log doesn't reach back to the end of the backup");
  if (match == Match::same) {
    do status = append(captured);
    while (status.ok() && head_.end.index < captured.index);
  }
  if (!status.ok()) reader_.reset();
  if (!absl::IsOutOfRange(status) || !is_current || waited_rounds_ <= grace_rounds + kGapGraceRounds) return status;
  coverage_probe<"backup.gap">();
  log_.warn("the backup has a gap, because no member could continue it",
            {{"history", head_.timeline.text()}, {"ends-with", head_.reached.text()}, {"error", message(status)}});
  return begin_timeline(captured);
}

absl::Status Uploader::find_timeline(const Capture& captured, bool is_current) {
  const uint64_t default_grace_rounds = leads() ? 0 : kFollowerGraceRounds;
  uint64_t grace_rounds = default_grace_rounds;
  for (const ObjectHeader& candidate : candidates_) {
    const bool is_ahead = candidate.end.index > captured.index;
    if (is_ahead && !is_current) return absl::OkStatus();
    const Match match = is_ahead ? Match::other : compare(candidate, captured);
    if (match == Match::same) {
      log_.info("found this cluster's backup", {{"history", candidate.timeline.text()}});
      set_head(candidate);
      return find_base();
    }
    // While its head moves, another member may be uploading a backlog, which ends within this member's Raft log.
    const bool is_moving = rounds_ < candidates_moved_round_ + kFollowerGraceRounds + kGapGraceRounds;
    if (match == Match::unknown)
      grace_rounds = default_grace_rounds + kGapGraceRounds + (is_moving ? options_.audit_rounds : 0);
  }
  return is_current && waited_rounds_++ >= grace_rounds ? begin_timeline(captured) : absl::OkStatus();
}

absl::Status Uploader::begin_timeline(const Capture& captured) {
  waited_rounds_ = 0;  // if the store refuses this, it has also refused the others
  const absl::StatusOr<LogPosition> position = seek(captured.index, captured);
  reader_.reset();
  RETURN_IF_ERROR(position.status());
  RETURN_IF_ERROR(write_log({.timeline = {parts_.source.member.cluster_id(), newest_number_ + 1},
                             .key_id = options_.key.id(),
                             .began = captured.restore_point,
                             .previous = *position,
                             .end = *position,
                             .reached = captured.restore_point},
                            {}, {}));
  ++newest_number_;
  base_.reset();
  lost_sequence_ = 0;
  log_.info("began a new history of the backup", {{"history", head_.timeline.text()}});
  return absl::OkStatus();
}

// Leaves reader_ after the head if it is the same.
Uploader::Match Uploader::compare(const ObjectHeader& head, const Capture& captured) {
  const absl::StatusOr<LogPosition> position = seek(head.end.index, captured);
  if (position.ok() && *position == head.end) return Match::same;
  reader_.reset();
  return position.ok() ? Match::other : Match::unknown;
}

absl::StatusOr<LogPosition> Uploader::seek(Index index, const Capture& captured) {
  entries_.clear();
  reader_ = std::make_unique<wal::CommittedEntries>(parts_.environment.files, parts_.source.wal_dir, index - 1);
  const auto piece = reader_->next(1, captured.index, captured.term);
  if (!piece.ok()) on_unreadable_wal();
  RETURN_IF_ERROR(piece.status());
  if (piece->entries.empty()) return absl::NotFoundError("the log ends too early");
  return position_of(piece->entries.front(), options_.key);
}

// Writes one object. OutOfRange if this member can't read the entries.
absl::Status Uploader::append(const Capture& captured) {
  ObjectHeader header = head_;
  ++header.sequence;
  header.previous = head_.end;
  std::string bytes;
  while (header.end == header.previous && header.end.index < captured.index) {
    if (entries_.empty()) {
      auto piece = reader_->next(kEntriesReadBytes, captured.index, captured.term);
      if (!piece.ok()) return make_status(absl::StatusCode::kOutOfRange, message(piece.status()));
      CHECK(!piece->entries.empty());
      std::ranges::move(piece->entries, std::back_inserter(entries_));
    }
    const raft::Entry& entry = entries_.front();
    encode_entry(entry, bytes);
    if (entry.index == captured.index || (bytes.size() >= options_.object_bytes && is_request(entry)))
      header.end = position_of(entry, options_.key);
    entries_.pop_front();
  }
  header.log_bytes += bytes.size();
  const auto first = std::ranges::upper_bound(captured.time_index, header.previous.index, {}, &TimeIndexEntry::index);
  auto end = std::ranges::upper_bound(captured.time_index, header.end.index, {}, &TimeIndexEntry::index);
  if (end == captured.time_index.end()) {
    header.reached = {std::max(captured.restore_point.time, captured.keeps_up ? 0 : head_.reached.time),
                      captured.restore_point.revision};
  } else {
    coverage_probe<"backup.round_in_several_objects">();
    if (end != first) header.reached = std::prev(end)->restore_point;
    ++end;
  }
  return write_log(header, {first, end}, bytes);
}

absl::Status Uploader::write_log(ObjectHeader header, std::span<const TimeIndexEntry> time_index,
                                 std::string_view entries) {
  parts_.environment.secrets.fill(header.salt.data(), sizeof header.salt);
  auto writer = ObjectWriter::create(parts_.log.store, options_.key, header);
  RETURN_IF_ERROR(writer.status());
  std::string bytes;
  encode_time_index(time_index, bytes);
  RETURN_IF_ERROR(writer->write_frame(bytes));
  if (!entries.empty()) RETURN_IF_ERROR(writer->write_frame(entries));
  const absl::Status status = writer->finish();
  if (!absl::IsAlreadyExists(status) || read_header(parts_.log.store, header.name()).value_or(ObjectHeader()) != header)
    RETURN_IF_ERROR(status);
  uploaded_bytes_.add(static_cast<double>(writer->stored_bytes()));
  set_head(header);
  owns_head_ = true;
  return absl::OkStatus();
}

void Uploader::end_round(const absl::Status& status, const Capture& captured) {
  env::Executor& lane = parts_.log.executor;
  // Another member was faster. That is no failure unless it happens again at once.
  const bool has_lost_race = absl::IsAlreadyExists(status) && !has_failed_;
  if (has_lost_race) coverage_probe<"backup.race_lost">();
  if (!has_lost_race) report(Work::log, status);
  has_failed_ = !status.ok();
  if (!owns_head_ && !is_bulk_busy_ && base_)  // these are another member's jobs now
    for (const Work work : {Work::snapshot, Work::audit}) report(work, absl::OkStatus());
  {
    const MutexLock lock(mutex_);
    state_.timeline = has_head_ ? head_.timeline.text() : "";
    if (!owns_head_) state_.diverged_timeline.clear();
    if (base_) {
      const env::Duration age(std::max<int64_t>(lane.clock().unix_nanoseconds() - head_.reached.time, 0));
      const bool has_all = captured.index == head_.end.index && captured.keeps_up;
      // The head's time may be from a clock that is ahead.
      const env::Instant at = has_all ? round_began_ : std::min(lane.now() - age, head_seen_);
      restorable_at_ = std::exchange(state_.is_restorable, true) ? std::max(restorable_at_, at) : at;
    }
  }
  if (is_last_round_ && !has_lost_race) return finished_();
  const bool lacks_snapshot = !base_ && !has_failed_ && is_snapshot_due();
  // A store that refuses writes may be full.
  const bool prunes = owns_head_ || (has_failed_ && captured.index);
  if (prunes && base_ && !is_bulk_busy_ && rounds_ >= next_audit_round_) start_audit();
  env::Duration pause = options_.interval;
  if (status.ok() && !captured.index) pause = std::min<env::Duration>(pause, std::chrono::seconds(1));  // it starts
  if (finished_ || has_lost_race || lacks_snapshot) pause = {};
  timer_ = lane.post_at(round_began_ + pause, [this] { begin_round(); });
}

// --- snapshots and deletions ---

bool Uploader::is_snapshot_due() const {
  if (!owns_head_ || is_bulk_busy_ || rounds_ < next_snapshot_round_) return false;
  if (!base_ || base_->sequence < clock_step_sequence_) return true;
  const auto database_bytes = static_cast<uint64_t>(parts_.source.member.db_size_in_use());
  const env::Duration age(std::abs(head_.reached.time - base_->reached.time));
  return head_.log_bytes > base_->log_bytes + std::max(database_bytes, options_.snapshot_log_bytes) ||
         age > kSnapshotAgeMax || (options_.retention > env::Duration() && age > options_.retention);
}

void Uploader::start_snapshot() {
  if (!pending_.opened || !pending_.header) return;
  absl::StatusOr<OpenedSnapshot> opened = *std::move(pending_.opened);
  const absl::StatusOr<ObjectHeader> header = *pending_.header;
  pending_ = {};
  if (!header.ok() || !opened.ok()) return on_snapshot_ended(header.ok() ? opened.status() : header.status());
  parts_.bulk.executor.post([this, header = *header, opened = *std::move(opened)] {
    parts_.log.executor.post([this, status = write_snapshot(header, *opened)] { on_snapshot_ended(status); });
  });
}

absl::Status Uploader::write_snapshot(ObjectHeader header, GuardedSnapshot& snapshot) {
  header.kind = ObjectKind::snapshot;
  parts_.environment.secrets.fill(header.salt.data(), sizeof header.salt);
  const env::Instant began = parts_.bulk.executor.now();
  auto writer = ObjectWriter::create(parts_.bulk.store, options_.key, header);
  RETURN_IF_ERROR(writer.status());
  std::string piece(std::min<uint64_t>(kPieceBytes, snapshot.bytes()), '\0');
  absl::StatusOr<size_t> size;
  while ((size = snapshot.read(piece)).value_or(0) != 0) RETURN_IF_ERROR(writer->write_frame({piece.data(), *size}));
  RETURN_IF_ERROR(size.status());
  // Only the writer of the log object uses this name.
  if (const absl::Status status = writer->finish(); !absl::IsAlreadyExists(status)) RETURN_IF_ERROR(status);
  uploaded_bytes_.add(static_cast<double>(writer->stored_bytes()));
  log_.info("uploaded a snapshot to the backup", {{"object", header.name()},
                                                  {"bytes", snapshot.bytes()},
                                                  {"stored-bytes", writer->stored_bytes()},
                                                  {"took", env::in_seconds(parts_.bulk.executor.now() - began)}});
  return absl::OkStatus();
}

// An open snapshot makes the database grow, so failed snapshots are retried with backoff.
void Uploader::on_snapshot_ended(const absl::Status& status) {
  CHECK(is_bulk_busy_);
  is_bulk_busy_ = false;
  report(Work::snapshot, status);
  if (!absl::IsCancelled(status)) snapshot_failures_ = status.ok() ? 0 : snapshot_failures_ + 1;
  next_snapshot_round_ = rounds_ + 1 + std::min(snapshot_failures_ * snapshot_failures_, options_.audit_rounds);
  if (status.ok()) next_audit_round_ = 0;
}

// The probe has the name of an incomplete upload, so that it expires if it can't be removed now.
absl::Status Uploader::check_conditional_writes(const TimelineId& timeline) {
  const std::string name =
      fmt::format("{}{}{}", name_of(timeline, ObjectKind::log, 0), kPartialSuffix, parts_.environment.random.next());
  absl::Status status;
  for (int i = 0; i < 2 && status.ok(); ++i) {
    const auto upload = parts_.bulk.store.create(name);
    status = upload.ok() ? (*upload)->finish() : upload.status();
  }
  parts_.bulk.store.remove(name).IgnoreError();
  if (status.ok())
    return failed_precondition("the store ignores If-None-Match, so a change of leader can break the backup");
  has_conditional_writes_ = absl::IsAlreadyExists(status);
  return has_conditional_writes_ ? absl::OkStatus() : status;
}

absl::Status Uploader::check_for_diverged_timeline(const StoredTimeline& timeline) {
  const absl::StatusOr<std::string> diverged_timeline = find_diverged_timeline(parts_.bulk.store, timeline);
  RETURN_IF_ERROR(diverged_timeline.status());
  const MutexLock lock(mutex_);
  const bool has_changed = state_.diverged_timeline != *diverged_timeline;
  state_.diverged_timeline = *diverged_timeline;
  if (has_changed && !diverged_timeline->empty())
    log_.warn("the backup has another history that may be the latest, so a restore must name this cluster's",
              {{"history", timeline.id.text()}, {"other-history", *diverged_timeline}});
  return absl::OkStatus();
}

void Uploader::start_audit() {
  CHECK(!is_bulk_busy_);
  is_bulk_busy_ = true;
  next_audit_round_ = rounds_ + options_.audit_rounds;
  // A clock that has jumped ahead must not make everything expire.
  const int64_t now =
      std::min(parts_.environment.clock.unix_nanoseconds(), clock_offset_ + parts_.log.executor.now().nanoseconds);
  const int64_t cutoff = options_.retention > env::Duration() ? now - options_.retention.count() : -1;
  parts_.bulk.executor.post([this, id = head_.timeline, cutoff] {
    const absl::StatusOr<StoredTimeline> timeline = read_timeline(parts_.bulk.store, id);
    absl::Status status = timeline.ok() ? delete_expired(parts_.bulk.store, *timeline, cutoff) : timeline.status();
    if (status.ok() && !has_conditional_writes_) status = check_conditional_writes(id);
    if (status.ok()) status = check_for_diverged_timeline(*timeline);
    report(Work::audit, status);
    const uint64_t gap = timeline.ok() ? timeline->last_gap_after(0).value_or(0) : 0;
    parts_.log.executor.post([this, id, gap] {
      CHECK(is_bulk_busy_);
      is_bulk_busy_ = false;
      if (!base_ || base_->timeline != id || gap <= base_->sequence) return;
      log_.warn("an object of the backup is missing; making a new snapshot",
                {{"object", name_of(id, ObjectKind::log, gap)}});
      lost_sequence_ = gap;
      lose_base();
    });
  });
}

}  // namespace holdfast::backup
