#include "wal/replay.h"

#include <algorithm>

#include "base/errors.h"
#include "fmt/format.h"
#include "wal/decoder.h"
#include "wal/parity.h"
#include "wal/record.h"
#include "wal/wal.h"

namespace holdfast::wal {

absl::Status Tail::append(raft::Entry entry, const Decoder& decoder) {
  if (entry.index <= from_.index) {
    // This entry restarts the log at or before the snapshot, so drop the entries after it. etcd keeps them: after a
    // restart they follow the snapshot, and their terms make the member vote for candidates that lack entries that it
    // has acknowledged.
    entries_.clear();
    term_at_from_ = entry.index == from_.index ? std::optional(entry.term) : std::nullopt;
    return absl::OkStatus();
  }
  const uint64_t offset = entry.index - from_.index - 1;
  if (offset > entries_.size()) {
    return fault_status(Fault::slice_out_of_range,
                        fmt::format("wal: slice bounds out of range, snapshot[Index: {}, Term: {}], current "
                                    "entry[Index: {}, Term: {}], len(ents): {}: {}",
                                    from_.index.value, from_.term.value, entry.index.value, entry.term.value,
                                    entries_.size(), decoder.position()));
  }
  entries_.resize(offset);
  if (!entries_.empty() && entry.term < entries_.back().term)
    return fault_status(Fault::corrupt,
                        fmt::format("wal: term of entry is lower than that of the one before: {}", decoder.position()));
  entries_.push_back(std::move(entry));
  return absl::OkStatus();
}

// A received snapshot replaces a log that doesn't lead up to it. If the member took the snapshot itself, the log
// contains the snapshot's last entry.
void Tail::on_snapshot() {
  if (term_at_from_ != from_.term) entries_.clear();
  term_at_from_ = from_.term;
}

Tail Tail::behind(const SnapshotRecord& snapshot) const {
  Tail tail(snapshot);
  tail.term_at_from_ = snapshot.term;
  const uint64_t last = snapshot.index - from_.index - 1;  // position of the last entry that the snapshot contains
  if (last < entries_.size() && entries_[last].term == snapshot.term)
    tail.entries_.assign(entries_.begin() + static_cast<ptrdiff_t>(last) + 1, entries_.end());
  return tail;
}

NewestTail::NewestTail(Index first) : counts_(std::max(first, Index(1)) - 1) {
  counting_.emplace(SnapshotRecord{counts_, Term(0), {}});
}

void NewestTail::append(raft::Entry entry, const Decoder& decoder) {
  std::erase_if(noted_, [&](Tail& tail) { return !tail.append(entry, decoder).ok(); });
  if (counting_ && !counting_->append(std::move(entry), decoder).ok()) counting_.reset();
}

void NewestTail::on_malformed_entry() {
  counting_.reset();
  noted_.clear();
}

void NewestTail::on_snapshot(const SnapshotRecord& snapshot, Index committed) {
  if (counting_ && counting_->is_of(snapshot)) return counting_->on_snapshot();
  for (Tail& tail : noted_)
    if (tail.is_of(snapshot)) return tail.on_snapshot();
  if (snapshot.index <= counts_) return;
  if (std::optional<Tail> tail = behind_nearest(snapshot)) noted_.push_back(*std::move(tail));
  if (noted_.size() > kNotedMax) noted_.erase(noted_.begin());
  on_committed(committed);
}

std::optional<Tail> NewestTail::behind_nearest(const SnapshotRecord& snapshot) const {
  const Tail* nearest = counting_ ? &*counting_ : nullptr;
  for (const Tail& tail : noted_)
    if (tail.from().index < snapshot.index && (!nearest || tail.from().index > nearest->from().index)) nearest = &tail;
  return nearest ? std::optional(nearest->behind(snapshot)) : std::nullopt;
}

void NewestTail::on_committed(Index committed) {
  for (Tail& tail : noted_) {
    if (tail.from().index > committed || tail.from().index <= counts_) continue;
    counts_ = tail.from().index;
    counting_ = std::move(tail);
  }
  std::erase_if(noted_, [this](const Tail& tail) { return tail.from().index <= counts_; });
}

std::optional<Tail> NewestTail::take(const SnapshotRecord& newest) {
  if (!counting_ || !counting_->is_of(newest)) return std::nullopt;
  return std::exchange(counting_, std::nullopt);
}

namespace {

absl::Status corrupt(const absl::Status& reason, const Decoder& decoder) {
  return fault_status(Fault::corrupt, fmt::format("wal: {}: {}", message(reason), decoder.position()));
}

absl::Status corrupt(std::string_view reason, const Decoder& decoder) {
  return fault_status(Fault::corrupt, fmt::format("wal: {}: {}", reason, decoder.position()));
}

}  // namespace

Replay::Replay(const std::vector<SegmentName>& run, Index guess) : keep_(Entries::kept), tail_(SnapshotRecord{}) {
  for (size_t i = 0; i < run.size(); ++i)
    if (run[i].first_index <= guess) skipped_segments_ = i;
  newest_tail_.emplace(run[skipped_segments_].first_index);
}

bool Replay::skips_entries(const Decoder& decoder) const {
  return keep_ == Entries::skipped || decoder.segment() < skipped_segments_;
}

absl::Status Replay::read_all(Decoder& decoder) {
  Record record;
  for (;;) {
    const absl::StatusOr<bool> more = decoder.next(record);
    if (!more.ok()) return more.status();
    if (!*more) return absl::OkStatus();
    RETURN_IF_ERROR(apply(record, decoder));
  }
}

absl::Status Replay::found() const {
  if (snapshot_seen_) return absl::OkStatus();
  return fault_status(Fault::snapshot_not_found, fmt::format("wal: snapshot not found: index {}, term {}",
                                                             tail_.from().index.value, tail_.from().term.value));
}

absl::Status Replay::run(Decoder& decoder) {
  RETURN_IF_ERROR(read_all(decoder));
  return found();
}

absl::Status Replay::scan(Decoder& decoder) {
  absl::Status status = read_all(decoder);
  if (fault_of(status) != Fault::torn_tail) return status;
  tear_ = std::move(status);
  return absl::OkStatus();
}

absl::Status Replay::run_to_tear(Decoder& decoder) {
  RETURN_IF_ERROR(scan(decoder));
  return found();
}

absl::Status Replay::apply(const Record& record, const Decoder& decoder) {
  ends_in_torn_sync_point_ = false;
  switch (record.type) {
    case RecordType::crc:
      if (const std::optional<SyncPoint> point = decode_sync_point(record.data))
        salt_ = point->salt;
      else
        ends_in_torn_sync_point_ = !record.data.empty();
      return absl::OkStatus();
    case RecordType::metadata:
      if (metadata_seen_ && metadata_ != record.data) {
        return fault_status(Fault::metadata_conflict,
                            fmt::format("wal: conflicting metadata found: {}", decoder.position()));
      }
      metadata_seen_ = true;
      metadata_ = record.data;
      return absl::OkStatus();
    case RecordType::state: {
      const absl::StatusOr<raft::HardState> state = decode_state(record.data);
      if (!state.ok()) return corrupt(state.status(), decoder);
      state_ = *state;
      if (newest_tail_) newest_tail_->on_committed(state_.commit);
      return absl::OkStatus();
    }
    case RecordType::entry:
      return skips_entries(decoder) ? absl::OkStatus() : apply_entry(record.data, decoder);
    case RecordType::snapshot: {
      const absl::StatusOr<SnapshotRecord> snapshot = decode_snapshot(record.data);
      if (!snapshot.ok()) return corrupt(snapshot.status(), decoder);
      return apply_snapshot(*snapshot);
    }
  }
  return corrupt("unexpected block type", decoder);
}

absl::Status Replay::apply_entry(std::string_view data, const Decoder& decoder) {
  absl::StatusOr<raft::Entry> entry = decode_entry(data);
  if (!entry.ok()) {
    if (!newest_tail_) return corrupt(entry.status(), decoder);
    newest_tail_->on_malformed_entry();  // it may be before the newest committed snapshot
    return absl::OkStatus();
  }
  last_index_ = entry->index;
  if (omits_payload_ && omits_payload_(*entry)) entry->data = {};
  if (!newest_tail_) return tail_.append(*std::move(entry), decoder);
  newest_tail_->append(*std::move(entry), decoder);
  return absl::OkStatus();
}

absl::Status Replay::apply_snapshot(const SnapshotRecord& snapshot) {
  last_index_ = std::max(last_index_, snapshot.index);
  snapshots_.push_back(snapshot);
  if (newest_tail_) newest_tail_->on_snapshot(snapshot, state_.commit);
  if (!has_from_) return absl::OkStatus();
  const SnapshotRecord& from = tail_.from();
  if (snapshot.index != from.index) return absl::OkStatus();
  if (snapshot.term != from.term) {
    return fault_status(Fault::snapshot_mismatch,
                        fmt::format("wal: snapshot mismatch: index {} has term {}, expected {}", snapshot.index.value,
                                    snapshot.term.value, from.term.value));
  }
  tail_.on_snapshot();
  snapshot_seen_ = true;
  return absl::OkStatus();
}

absl::StatusOr<std::vector<SnapshotRecord>> Replay::valid_snapshots(const SegmentName& first) const {
  std::vector<SnapshotRecord> valid = snapshots_;
  std::erase_if(valid, [this](const SnapshotRecord& snapshot) { return snapshot.index > state_.commit; });
  // Segments are only purged after a later snapshot was recorded durably. So if the beginning of the WAL was purged and
  // no committed snapshot is found, the WAL is corrupt, not torn, and there is no snapshot to start from.
  if (valid.empty() && !tear_.ok() && first.first_index > Index(0)) return fault_status(Fault::corrupt, message(tear_));
  return valid;
}

std::optional<std::vector<raft::Entry>> Replay::take_entries_after(const SnapshotRecord& newest) {
  for (const SnapshotRecord& snapshot : snapshots_)
    if (snapshot.index == newest.index && snapshot.term != newest.term) return std::nullopt;
  std::optional<Tail> tail = newest_tail_->take(newest);
  if (!tail) return std::nullopt;
  return tail->take_entries();
}

SnapshotRecord newest_of(const std::vector<SnapshotRecord>& snapshots) {
  SnapshotRecord newest;
  for (const SnapshotRecord& snapshot : snapshots)
    if (snapshot.index > newest.index) newest = {snapshot.index, snapshot.term, {}};
  return newest;
}

// Functions that read a WAL without opening it for writing.

namespace {

struct OpenSegments {
  std::vector<std::unique_ptr<env::File>> files;
  std::vector<Decoder::Source> sources;
};

absl::StatusOr<OpenSegments> open_for_read(env::FileSystem& files, const std::string& directory,
                                           const std::vector<SegmentName>& names) {
  OpenSegments open;
  for (const SegmentName& name : names) {
    const std::string path = directory + "/" + name.text();
    auto file = open_restored(files, path);
    if (!file.ok()) return file.status();
    open.sources.push_back({path, file->get()});
    open.files.push_back(*std::move(file));
  }
  return open;
}

}  // namespace

absl::StatusOr<bool> exists(env::FileSystem& files, const std::string& directory) {
  const auto names = files.list(directory);
  if (absl::IsNotFound(names.status())) return false;
  if (!names.ok()) return names.status();
  return std::any_of(names->begin(), names->end(), [](const std::string& name) { return name.ends_with(".wal"); });
}

absl::StatusOr<std::vector<SnapshotRecord>> valid_snapshot_entries(const WalEnvironment& environment,
                                                                   const std::string& directory) {
  RETURN_IF_ERROR(settle_tail(environment.files, environment.logger, directory));
  const auto names = list_segments(environment.files, environment.logger, directory);
  if (!names.ok()) return names.status();
  const std::vector<SegmentName> run = newest_run(*names);
  const auto open = open_for_read(environment.files, directory, run);
  if (!open.ok()) return open.status();
  Decoder decoder(open->sources);
  Replay replay;
  RETURN_IF_ERROR(replay.scan(decoder));
  return replay.valid_snapshots(run.front());
}

absl::StatusOr<SnapshotRecord> newest_snapshot_entry(const WalEnvironment& environment, const std::string& directory) {
  const auto snapshots = valid_snapshot_entries(environment, directory);
  if (!snapshots.ok()) return snapshots.status();
  return newest_of(*snapshots);
}

namespace {

// Replays the WAL from the segment that contains `from`.
absl::StatusOr<Replay> replay_from(const WalEnvironment& environment, const std::string& directory,
                                   const SnapshotRecord& from, Replay::Entries entries,
                                   const OmitsPayload& omits_payload = {}) {
  const auto names = segments_from(environment.files, environment.logger, directory, from.index);
  if (!names.ok()) return names.status();
  const auto open = open_for_read(environment.files, directory, *names);
  if (!open.ok()) return open.status();
  Decoder decoder(open->sources);
  Replay replay(from, entries);
  replay.omit_payloads(omits_payload);
  RETURN_IF_ERROR(replay.run_to_tear(decoder));
  return replay;
}

}  // namespace

absl::StatusOr<raft::HardState> verify(const WalEnvironment& environment, const std::string& directory,
                                       const SnapshotRecord& from) {
  const auto replay = replay_from(environment, directory, from, Replay::Entries::skipped);
  if (!replay.ok()) return replay.status();
  return replay->hard_state();
}

absl::StatusOr<std::vector<raft::Entry>> read_entries(const WalEnvironment& environment, const std::string& directory,
                                                      const SnapshotRecord& from, const OmitsPayload& omits_payload) {
  auto replay = replay_from(environment, directory, from, Replay::Entries::kept, omits_payload);
  if (!replay.ok()) return replay.status();
  return replay->take_entries();
}

absl::StatusOr<Metadata> read_metadata(const WalEnvironment& environment, const std::string& directory) {
  const auto names = list_segments(environment.files, environment.logger, directory);
  if (!names.ok()) return names.status();
  for (const SegmentName& name : *names) {
    const auto open = open_for_read(environment.files, directory, {name});
    if (absl::IsNotFound(open.status())) continue;  // purged meanwhile
    RETURN_IF_ERROR(open.status());
    Decoder decoder(open->sources);
    absl::StatusOr<bool> more;
    for (Record record; (more = decoder.next(record)).value_or(false);)
      if (record.type == RecordType::metadata) return decode_metadata(record.data);
    if (absl::IsUnknown(more.status())) return more.status();
  }
  return absl::DataLossError("no segment in " + directory + " has readable metadata");
}

}  // namespace holdfast::wal
