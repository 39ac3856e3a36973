#include "wal/wal.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "fmt/format.h"
#include "wal/decoder.h"
#include "wal/replay.h"
#include "wal/salvaged_log.h"

namespace holdfast::wal {

namespace {

constexpr env::Duration kSlowSync = std::chrono::seconds(1);
// Up to kSmallLogBytes, a WAL reserves kSmallTailBytes instead of two segments, if its disk has ample free space.
constexpr uint64_t kSmallLogBytes = 1 << 20, kSmallTailBytes = 4 << 20;
// For this long, free space isn't checked again.
constexpr env::Duration kAmpleSpaceTime = std::chrono::milliseconds(5);

std::string without_trailing_slashes(std::string path) {
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  return path;
}

absl::Status lock_segment(env::File& file, const std::string& path) {
  const absl::Status status = file.try_lock();
  if (!absl::IsUnavailable(status)) return status;
  return make_status(absl::StatusCode::kUnavailable,
                     fmt::format("wal: {} is in use by another process: {}", path, message(status)));
}

std::vector<Decoder::Source> sources_of(const std::string& directory, const std::vector<LockedSegment>& segments) {
  std::vector<Decoder::Source> sources;
  for (const LockedSegment& segment : segments)
    sources.push_back({directory + "/" + segment.name.text(), segment.file.get()});
  return sources;
}

}  // namespace

// MET-20.
struct Wal::Instruments {
  env::Histogram& sync_seconds;
  env::Histogram& write_seconds;
  env::Gauge& write_bytes;
};

Wal::Wal(const WalEnvironment& environment, const WalOptions& options, std::string directory, std::string metadata)
    : environment_(environment),
      options_(options),
      directory_(std::move(directory)),
      instruments_(new Instruments{
          environment.metrics.histogram("etcd_disk_wal_fsync_duration_seconds",
                                        "The latency distributions of fsync called by WAL.",
                                        env::exponential_buckets(0.001, 2, 14)),
          environment.metrics.histogram("etcd_disk_wal_write_duration_seconds",
                                        "The latency distributions of write called by WAL.",
                                        env::exponential_buckets(0.001, 2, 14)),
          environment.metrics.gauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.")}),
      preparer_(std::make_shared<SegmentPreparer>(environment.files, directory_, options.segment_bytes)),
      metadata_(std::move(metadata)) {
  // An existing WAL keeps its salt. Clients can't know either clock to the nanosecond.
  sync_point_.salt = (static_cast<uint64_t>(environment.clock.unix_nanoseconds()) ^
                      std::rotl(static_cast<uint64_t>(environment.clock.now().nanoseconds), 32)) |
                     1;
}

Wal::~Wal() {
  if (health_.ok()) preparer_->close();
}

absl::StatusOr<std::unique_ptr<Wal>> Wal::create(const WalEnvironment& environment, const WalOptions& options,
                                                 const std::string& directory, std::string_view metadata,
                                                 const raft::HardState& state, std::span<const raft::Entry> entries) {
  const std::string path = without_trailing_slashes(directory);
  const absl::StatusOr<bool> present = exists(environment.files, path);
  if (!present.ok()) return present.status();
  if (*present) return make_status(absl::StatusCode::kAlreadyExists, fmt::format("wal: {}: file already exists", path));
  if (!options.witness_path.empty()) RETURN_IF_ERROR(environment.files.remove_all(options.witness_path));
  const std::string temporary = fmt::format("{}/{}.tmp", path, SegmentName{}.text());
  std::unique_ptr<Wal> wal(new Wal(environment, options, path, std::string(metadata)));
  const absl::Status status = wal->create_in(temporary, {}, {}, state, entries);
  if (!status.ok()) {
    environment.logger.warn("failed to create a WAL", {{"dir-path", path}, {"error", message(status)}});
    wal->health_ = status;
    environment.files.remove(temporary).IgnoreError();
    return status;
  }
  return wal;
}

absl::Status Wal::rewrite(const WalEnvironment& environment, const WalOptions& options, const std::string& directory,
                          const SalvagedLog& old, const SnapshotRecord& base, const raft::HardState& state,
                          std::span<const raft::Entry> entries) {
  CHECK(state.commit >= base.index && state.commit <= base.index + entries.size());
  env::FileSystem& files = environment.files;
  Wal wal(environment, options, without_trailing_slashes(directory), old.metadata);
  if (old.salt != 0) wal.sync_point_.salt = old.salt;
  const auto names = list_segments(files, environment.logger, directory);
  RETURN_IF_ERROR(names.status());
  RETURN_IF_ERROR(wal.open_segments({names->back()}));  // for its lock
  // Readers ignore the segments before a gap in the sequence (newest_run()). The spare segment provides the space.
  RETURN_IF_ERROR(files.remove_all(wal.directory_ + "/1.tmp"));
  RETURN_IF_ERROR(wal.create_in(wal.directory_ + "/0.tmp", {old.last_sequence + 2, base.index}, base, state, entries));
  for (const SegmentName& name : *names) {
    const std::string path = wal.directory_ + "/" + name.text();
    RETURN_IF_ERROR(is_short_of_space(files, directory) ? files.remove(path)
                                                        : files.rename(path, path + std::string(kReplacedSuffix)));
  }
  RETURN_IF_ERROR(wal.sync_directory_timed(wal.directory_));
  return wal.close();
}

// Writes the first segment under a temporary name, so that the WAL appears as a whole. etcd renames the directory
// instead, which deletes the files in it, and fails for a mount point.
absl::Status Wal::create_in(const std::string& temporary, const SegmentName& name, const SnapshotRecord& base,
                            const raft::HardState& state, std::span<const raft::Entry> entries) {
  env::FileSystem& files = environment_.files;
  RETURN_IF_ERROR(files.create_directories(directory_));
  RETURN_IF_ERROR(sync_parent());
  auto file = files.open(temporary, env::OpenMode::create_or_open);
  if (!file.ok()) return file.status();
  RETURN_IF_ERROR(lock_segment(**file, temporary));
  RETURN_IF_ERROR((*file)->truncate(0));
  segments_.push_back({name, *std::move(file)});
  is_small_ = may_be_small(0);
  reserved_ = is_small_ ? kSmallTailBytes : options_.segment_bytes;
  RETURN_IF_ERROR(segments_.back().file->preallocate(reserved_));

  begin_segment();
  writer_.put(RecordType::snapshot, encode(base));
  terms_ = TermHistory({base.term, base.index});
  // The witness counts only if the salt survives, so the last sector must not have the only sync point.
  if (!entries.empty() && !options_.witness_path.empty()) {
    buffer({.term = state.term, .vote = state.vote, .commit = base.index}, {});
    add_sync_point();
  }
  buffer(state, entries);
  add_sync_point();  // it will be true by the time the segment has its name
  RETURN_IF_ERROR(flush_and_sync());
  if (name.sequence != 0) {  // it replaces other segments, so read it back
    RETURN_IF_ERROR(segments_.back().file->settle());
    Decoder decoder({{temporary, segments_.back().file.get()}});
    RETURN_IF_ERROR(Replay(base, Replay::Entries::skipped).run(decoder));
    if (decoder.last_offset() != written_) return fault_status(Fault::corrupt, "wal: a write was lost in " + temporary);
  }
  RETURN_IF_ERROR(files.rename(temporary, directory_ + "/" + name.text()));
  RETURN_IF_ERROR(sync_directory_timed(directory_));
  update_witness();
  return absl::OkStatus();
}

bool Wal::may_be_small(uint64_t used) const {
  return segments_.back().name.sequence == 0 && used <= kSmallLogBytes && options_.segment_bytes > kSmallTailBytes &&
         environment_.files.disk_space(directory_).value_or(env::DiskSpace()).has_ample_space();
}

// Returns false if a small WAL needs its full reserve now, and can't get it.
bool Wal::grow_reserve(uint64_t used) {
  if (!is_small_) return true;
  const env::Instant now = environment_.clock.now();
  if (used <= kSmallLogBytes && now < ample_space_until_) return true;
  if (may_be_small(used)) {
    ample_space_until_ = now + kAmpleSpaceTime;
    return true;
  }
  is_small_ = !segments_.back().file->preallocate(options_.segment_bytes).ok();
  if (!is_small_) reserved_ = options_.segment_bytes;
  return !is_small_;
}

std::optional<uint64_t> Wal::free_space_if_low() {
  if (!health_.ok() || options_.segment_bytes <= kSmallTailBytes) return std::nullopt;
  if (grow_reserve(tail_offset()) && (is_small_ || preparer_->has_file())) return std::nullopt;
  const absl::StatusOr<env::DiskSpace> space = environment_.files.disk_space(directory_);
  if (!space.ok() || space->has_ample_space()) return std::nullopt;
  // The database takes its share of the free space.
  return reserved_ - std::min(reserved_, tail_offset()) + space->available_bytes / 2;
}

// This process may not be allowed to read the parent. Then it hasn't created the directory either.
absl::Status Wal::sync_parent() {
  const absl::Status status = sync_directory_timed(env::parent_of(directory_));
  return absl::IsPermissionDenied(status) ? absl::OkStatus() : status;
}

absl::StatusOr<Wal::Opened> Wal::open(const WalEnvironment& environment, const WalOptions& options,
                                      const std::string& directory, const SnapshotRecord& from) {
  std::unique_ptr<Wal> wal(new Wal(environment, options, without_trailing_slashes(directory), ""));
  RETURN_IF_ERROR(wal->settle_tail());
  const auto names = segments_from(environment.files, environment.logger, wal->directory_, from.index);
  if (!names.ok()) return names.status();
  RETURN_IF_ERROR(wal->open_segments(*names));
  RETURN_IF_ERROR(wal->restore_tail());
  absl::StatusOr<Contents> contents = wal->read(from);
  if (!contents.ok()) return contents.status();
  return Opened{std::move(wal), {from.index, from.term, {}}, *std::move(contents)};
}

absl::StatusOr<Wal::Opened> Wal::open_repairing(const WalEnvironment& environment, const WalOptions& options,
                                                const std::string& directory, const SnapshotRecord& from) {
  absl::StatusOr<Opened> opened = open(environment, options, directory, from);
  if (opened.ok() || fault_of(opened.status()) != Fault::torn_tail) return opened;
  RETURN_IF_ERROR(repair(environment, directory));
  environment.logger.info("repaired WAL", {{"error", message(opened.status())}});
  return open(environment, options, directory, from);
}

absl::StatusOr<Wal::Opened> Wal::open_newest(const WalEnvironment& environment, const WalOptions& options,
                                             const std::string& directory, Index guess,
                                             const OmitsPayload& omits_payload) {
  std::unique_ptr<Wal> wal(new Wal(environment, options, without_trailing_slashes(directory), ""));
  RETURN_IF_ERROR(wal->settle_tail());
  const auto names = list_segments(environment.files, environment.logger, wal->directory_);
  if (!names.ok()) return names.status();
  const std::vector<SegmentName> run = newest_run(*names);
  RETURN_IF_ERROR(wal->open_segments(run));
  RETURN_IF_ERROR(wal->restore_tail());
  Decoder decoder(sources_of(wal->directory_, wal->segments_));
  Replay replay(run, guess);
  replay.omit_payloads(omits_payload);
  RETURN_IF_ERROR(replay.scan(decoder));
  RETURN_IF_ERROR(wal->check_end(replay, decoder));
  const auto snapshots = replay.valid_snapshots(run.front());
  if (!snapshots.ok()) return snapshots.status();
  const SnapshotRecord from = newest_of(*snapshots);
  std::optional<std::vector<raft::Entry>> entries;
  if (!snapshots->empty() && wal->release_before(from.index)) entries = replay.take_entries_after(from);
  if (!entries) {
    wal.reset();
    if (guess > Index(0)) return open_newest(environment, options, directory, Index(0), omits_payload);
    return open_repairing(environment, options, directory, from);  // continues from there or returns the error
  }
  if (!replay.tear().ok()) {
    const LockedSegment& tail = wal->segments_.back();
    const TornTail torn{wal->directory_ + "/" + tail.name.text(), *tail.file, decoder.last_offset(), replay.tear()};
    RETURN_IF_ERROR(cut_tail_off(environment, wal->directory_, torn));
    coverage_probe<"wal.torn_tail_repaired">();
    environment.logger.info("repaired WAL", {{"error", message(replay.tear())}});
  }
  absl::StatusOr<Contents> contents = wal->resume_appending(replay, decoder, from, *std::move(entries));
  if (!contents.ok()) return contents.status();
  return Opened{std::move(wal), from, *std::move(contents)};
}

// Checks that the decoder has stopped at the real end of the WAL, and not at lost records.
absl::Status Wal::check_end(const Replay& replay, Decoder& decoder) const {
  if (mutant("wal.corruption_is_torn_tail")) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto witness, find_witness(environment_.files, directory_, options_.witness_path));
  const Position end{segments_.back().name.sequence, decoder.last_offset()};
  if (witness && (witness->is_own || witness->point.salt == replay.salt()) && witness->point.position > end)
    return fault_status(Fault::corrupt, "wal: durable records are missing after the one " + decoder.position());
  const absl::StatusOr<bool> is_clean = decoder.only_zeros_follow();
  if (!is_clean.ok() || (*is_clean && !replay.ends_in_torn_sync_point())) return is_clean.status();
  const absl::StatusOr<SalvagedLog> tail = salvage(environment_.files, directory_, {}, end.sequence, kNoEntries);
  return tail.ok() ? tail->corruption : tail.status();
}

void Wal::begin_segment() {
  writer_.put_crc();
  writer_.put(RecordType::metadata, metadata_);
  parity_.reset();
  // On a full disk, the records come first.
  constexpr uint64_t kWanted = kSlotsEnd + kBlockBytes;
  if (!writes_sync_points() || (reserved_ < kWanted && !segments_.back().file->preallocate(kWanted).ok())) return;
  reserved_ = std::max(reserved_, kWanted);
  parity_ = ParityWriter::begin_segment(writer_);
}

// Everything before the end of the buffer must be durable before the buffer becomes part of the WAL.
void Wal::add_sync_point() {
  if (!writes_sync_points()) return;
  terms_.on_commit(state_.commit);
  sync_point_ = {.salt = sync_point_.salt,
                 .position = {segments_.back().name.sequence, tail_offset()},
                 .state = state_,
                 .last = terms_.last(),
                 .before_term = terms_.before_term()};
  if (tail_offset() + SyncPoint::kRecordBytesMax > reserved_) return;  // an idle member must survive a full disk
  encode(sync_point_, encoded_sync_point_);
  writer_.put_crc(encoded_sync_point_);
}

// Copies the newest sync point, which must be true by now, without an fsync. A failure is ignored, because the member
// must keep running on a full disk.
void Wal::update_witness() {
  if (!writes_sync_points()) return;
  if (witness_ == nullptr)
    witness_ = environment_.files.open(options_.witness_path, env::OpenMode::create_or_open).value_or(nullptr);
  if (witness_ != nullptr) witness_->write_at(0, encode(Witness{sync_point_, metadata_})).IgnoreError();
}

absl::Status Wal::end_batch() {
  RETURN_IF_ERROR(flush_and_sync());
  add_sync_point();
  update_witness();
  return absl::OkStatus();
}

absl::Status Wal::cut_after(uint64_t sequence) {
  const bool has_space = preparer_->has_file() || !is_short_of_space(environment_.files, directory_);
  return health_.ok() && has_space && segments_.back().name.sequence <= sequence ? cut() : health_;
}

absl::Status Wal::settle_tail() const {
  if (options_.fsync == Fsync::unsafe_no) return absl::OkStatus();
  return wal::settle_tail(environment_.files, environment_.logger, directory_);
}

absl::Status Wal::restore_tail() const {
  ASSIGN_OR_RETURN(const bool is_restored, restore_sectors(*segments_.back().file));
  if (!is_restored) return absl::OkStatus();
  coverage_probe<"wal.sectors_restored">();
  environment_.logger.info("restored the end of the WAL from its parity", {{"path", directory_ + "/" + tail_name()}});
  return absl::OkStatus();
}

absl::Status Wal::open_segments(const std::vector<SegmentName>& names) {
  for (const SegmentName& name : names) {
    const std::string path = directory_ + "/" + name.text();
    auto file = environment_.files.open(path, env::OpenMode::read_write);
    if (!file.ok()) return file.status();
    RETURN_IF_ERROR(lock_segment(**file, path));
    segments_.push_back({name, *std::move(file)});
  }
  return absl::OkStatus();
}

// Keeps the segments that segments_from() would return. Returns false if there are none.
bool Wal::release_before(Index index) {
  const auto last = std::find_if(segments_.rbegin(), segments_.rend(),
                                 [&](const LockedSegment& s) { return s.name.first_index <= index; });
  if (last == segments_.rend()) return false;
  segments_.erase(segments_.begin(), last.base() - 1);
  return true;
}

absl::StatusOr<Contents> Wal::read(const SnapshotRecord& from) {
  Decoder decoder(sources_of(directory_, segments_));
  Replay replay(from, Replay::Entries::kept);
  RETURN_IF_ERROR(replay.run(decoder));
  return resume_appending(replay, decoder, from, replay.take_entries());
}

absl::StatusOr<Contents> Wal::resume_appending(const Replay& replay, const Decoder& decoder, const SnapshotRecord& from,
                                               std::vector<raft::Entry> entries) {
  metadata_ = replay.metadata();
  state_ = replay.hard_state();
  last_index_ = replay.last_index();
  RETURN_IF_ERROR(begin_append(decoder.last_offset(), decoder.crc()));
  // Sync both directories: the names that a killed process has created may not be on disk yet, and without them
  // everything that is saved from here on would be lost.
  RETURN_IF_ERROR(sync_directory_timed(directory_));
  RETURN_IF_ERROR(sync_parent());
  if (replay.salt() != 0) sync_point_.salt = replay.salt();
  terms_ = TermHistory({from.term, from.index});
  for (const raft::Entry& entry : entries) terms_.on_entry({entry.term, entry.index});
  add_sync_point();
  env::File& tail = *segments_.back().file;
  if (writes_sync_points()) {
    ASSIGN_OR_RETURN(parity_, ParityWriter::resume(tail, written_));
  }
  // The member may acknowledge the last batch without writing again, although a crash has come before its slot.
  if (parity_) RETURN_IF_ERROR(begin_writing());
  if (parity_) {
    // A full disk may refuse even to overwrite, and a member must still start.
    if (absl::Status s = parity_->end_batch(tail, sync_point_); !s.ok() && !absl::IsResourceExhausted(s)) return s;
  }
  // So that a crash can't mix the bytes that were replaced with new records.
  if (options_.fsync == Fsync::yes) RETURN_IF_ERROR(tail.sync());
  update_witness();
  return Contents{metadata_, state_, std::move(entries)};
}

// Replaces everything after the last valid record with zeros (WAL-11). A torn write may have left valid data after a
// sector that it didn't reach. Once new records reach that place, it would be read as records.
absl::Status Wal::begin_append(uint64_t offset, uint32_t crc) {
  env::File& tail = *segments_.back().file;
  const absl::StatusOr<uint64_t> size = tail.size();
  if (!size.ok()) return size.status();
  const bool keeps_space = is_short_of_space(environment_.files, directory_);
  const absl::Status zeroed = keeps_space ? zero_from(tail, offset) : absl::OkStatus();
  RETURN_IF_ERROR(!keeps_space || absl::IsResourceExhausted(zeroed) ? tail.truncate(offset) : zeroed);
  // On a full disk, a member must still start and serve reads.
  const bool was_small = *size == kSmallTailBytes && options_.segment_bytes > kSmallTailBytes;
  is_small_ = may_be_small(offset) || (was_small && keeps_space);
  const uint64_t wanted = is_small_ ? kSmallTailBytes : options_.segment_bytes;
  const absl::Status reserved = tail.preallocate(std::max(*size, wanted));
  if (!absl::IsResourceExhausted(reserved)) RETURN_IF_ERROR(reserved);
  reserved_ = wanted;
  if (!reserved.ok()) reserved_ = tail.preallocate(*size).ok() ? *size : offset;
  written_ = zeroed_ = offset;
  writer_ = RecordWriter(crc);
  return absl::OkStatus();
}

void Wal::buffer(const raft::HardState& state, std::span<const raft::Entry> entries) {
  for (const raft::Entry& entry : entries) {
    writer_.put_entry(entry);
    terms_.on_entry({entry.term, entry.index});
  }
  if (!entries.empty()) last_index_ = entries.back().index;
  if (!state.empty()) {
    state_ = state;
    raft::HardState written = state;
    if (mutant("wal.forgets_vote")) written.vote = {};
    writer_.put(RecordType::state, encode(written));
  }
}

// The last write of a segment goes beyond its reserved space. If the disk has no free space for that, the next segment
// begins early.
absl::Status Wal::make_space_for(std::span<const raft::Entry> entries) {
  constexpr uint64_t kEntryHeaderBytesMax = 64, kOtherRecordsBytesMax = 512;  // a hard state, a snapshot, sync points
  uint64_t end = tail_offset() + kOtherRecordsBytesMax;
  for (const raft::Entry& entry : entries) end += kEntryHeaderBytesMax + entry.data.size();
  grow_reserve(end);
  if (end <= reserved_) return absl::OkStatus();
  const absl::Status status = segments_.back().file->preallocate(end);
  if (absl::IsResourceExhausted(status)) return cut();
  if (!status.ok()) return poison(status);
  reserved_ = end;
  return absl::OkStatus();
}

absl::Status Wal::save(const raft::HardState& state, std::span<const raft::Entry> entries, Sync sync) {
  if (!health_.ok()) return health_;
  if (state.empty() && entries.empty()) return absl::OkStatus();
  const bool must_sync = sync == Sync::always || !entries.empty() ||
                         (!state.empty() && (state.term != state_.term || state.vote != state_.vote));
  // A segment from etcd or from a restore has no slots.
  if (must_sync && !parity_ && writes_sync_points()) RETURN_IF_ERROR(cut_after(segments_.back().name.sequence));
  RETURN_IF_ERROR(make_space_for(entries));
  // A large batch is written in parts, so that its buffer is reused while it is in the processor's cache.
  for (constexpr size_t kPartBytes = 512 << 10; entries.size() > 1; entries = entries.subspan(1)) {
    buffer({}, entries.first(1));
    if (writer_.buffered().size() >= kPartBytes) RETURN_IF_ERROR(flush());
  }
  buffer(state, entries);
  if (tail_offset() >= options_.segment_bytes) return cut();
  if (must_sync) return end_batch();
  if (writer_.buffered().size() <= options_.buffered_bytes_max) return absl::OkStatus();
  coverage_probe<"wal.buffer_full">();
  return flush();
}

absl::Status Wal::save_snapshot(const SnapshotRecord& snapshot) {
  if (!health_.ok()) return health_;
  if (!snapshot.conf_state && snapshot.index > Index(0)) {
    return make_status(absl::StatusCode::kInvalidArgument, "Saved (not-initial) snapshot is missing ConfState");
  }
  writer_.put(RecordType::snapshot, encode(snapshot));
  last_index_ = std::max(last_index_, snapshot.index);
  terms_.on_snapshot({snapshot.term, snapshot.index});
  return end_batch();
}

absl::Status Wal::save_received(const SnapshotRecord& snapshot, const raft::HardState& state,
                                std::span<const raft::Entry> entries) {
  RETURN_IF_ERROR(save_snapshot(snapshot));
  raft::HardState first = state;
  if (!state.empty()) first.commit = std::min(state.commit, snapshot.index);
  // Always sync, even if only the commit index has changed: a response follows, and it promises that the snapshot is
  // committed on disk.
  RETURN_IF_ERROR(save(first, {}, Sync::always));
  if (entries.empty() && first == state) return absl::OkStatus();
  return save(state, entries, Sync::always);
}

absl::Status Wal::sync() {
  if (!health_.ok()) return health_;
  return end_batch();
}

absl::Status Wal::poison(absl::Status status) {
  if (health_.ok()) {
    health_ = std::move(status);
    environment_.logger.error("WAL failed; nothing more is written", {{"error", message(health_)}});
  }
  return health_;
}

absl::Status Wal::begin_writing() {
  if (has_written_ || !options_.before_first_write) return absl::OkStatus();
  has_written_ = true;
  const absl::Status status = options_.before_first_write();
  return status.ok() ? status : poison(status);
}

absl::Status Wal::flush() {
  const std::string_view bytes = writer_.buffered();
  if (bytes.empty()) return absl::OkStatus();
  RETURN_IF_ERROR(begin_writing());
  const env::Instant start = environment_.clock.now();
  const absl::Status status = segments_.back().file->write_at(written_, bytes);
  instruments_->write_seconds.observe(env::in_seconds(environment_.clock.now() - start));
  if (!status.ok()) return poison(status);
  instruments_->write_bytes.add(static_cast<double>(bytes.size()));
  if (parity_) parity_->add(bytes);
  written_ += bytes.size();
  writer_.clear();
  return zero_ahead(bytes.size());
}

// Writes zeros ahead of the records, which makes later syncs cheaper. It doesn't change the contents of the file, not
// even after a crash.
absl::Status Wal::zero_ahead(size_t last_write_bytes) {
  constexpr size_t kLargeWriteBytes = 64 << 10;  // writing so much twice costs more than it saves
  if (written_ <= zeroed_ || last_write_bytes >= kLargeWriteBytes || options_.zero_ahead_bytes == 0 ||
      options_.fsync == Fsync::unsafe_no)
    return absl::OkStatus();
  const uint64_t end = std::min(written_ + options_.zero_ahead_bytes, options_.segment_bytes);
  zeroed_ = std::max(written_, end);
  if (written_ >= end) return absl::OkStatus();
  // Linux caches a large write in large folios, and each later sync of a few bytes would handle a whole one.
  const std::string zeros(std::max<size_t>(std::bit_floor(last_write_bytes), 4 << 10), '\0');
  absl::Status status;
  for (uint64_t at = written_, next = 0; at < end && status.ok(); at = next) {
    next = std::min((at / zeros.size() + 1) * zeros.size(), end);
    status = segments_.back().file->write_at(at, {zeros.data(), next - at});
  }
  // If no space could be reserved, the disk may be too full for the zeros but not for records.
  if (status.ok() || absl::IsResourceExhausted(status)) return absl::OkStatus();
  return poison(status);
}

absl::Status Wal::flush_and_sync() {
  RETURN_IF_ERROR(flush());
  if (options_.fsync == Fsync::unsafe_no) return absl::OkStatus();
  if (parity_)
    if (absl::Status s = parity_->end_batch(*segments_.back().file, sync_point_); !s.ok()) return poison(s);
  if (mutant("wal.ack_before_sync")) return absl::OkStatus();
  const env::Instant start = environment_.clock.now();
  const absl::Status status = segments_.back().file->sync_data();
  const env::Duration took = environment_.clock.now() - start;
  instruments_->sync_seconds.observe(env::in_seconds(took));
  if (!status.ok()) return poison(status);
  if (took > kSlowSync) {
    environment_.logger.warn("slow fdatasync",
                             {{"took", fmt::format("{:.9g}s", env::in_seconds(took))}, {"expected-duration", "1s"}});
  }
  return absl::OkStatus();
}

absl::Status Wal::sync_directory_timed(const std::string& path) {
  if (options_.fsync == Fsync::unsafe_no) return absl::OkStatus();
  const env::Instant start = environment_.clock.now();
  const absl::Status status = environment_.files.sync_directory(path);
  instruments_->sync_seconds.observe(env::in_seconds(environment_.clock.now() - start));
  return status;
}

// Closes the tail and starts the next segment. The new file gets its name only when its header is durable. So after a
// crash there is either the complete old tail alone, or both segments.
absl::Status Wal::cut() {
  coverage_probe<"wal.segment_cut">();
  witness_.reset();  // in case the file was deleted
  RETURN_IF_ERROR(flush());
  if (absl::Status s = segments_.back().file->truncate(written_); !s.ok()) return poison(s);
  RETURN_IF_ERROR(flush_and_sync());

  absl::StatusOr<SegmentPreparer::Prepared> next = preparer_->take();
  if (!next.ok()) return poison(next.status());
  const SegmentName name{segments_.back().name.sequence + 1, last_index_ + 1};
  const std::string path = directory_ + "/" + name.text();
  segments_.push_back({name, std::move(next->file)});
  written_ = zeroed_ = 0;
  reserved_ = next->reserved_bytes;
  is_small_ = false;
  begin_segment();
  if (!state_.empty()) writer_.put(RecordType::state, encode(state_));
  add_sync_point();  // it will be true by the time the segment has its name
  RETURN_IF_ERROR(flush_and_sync());

  if (absl::Status s = environment_.files.rename(next->path, path); !s.ok()) return poison(s);
  if (absl::Status s = sync_directory_timed(directory_); !s.ok()) return poison(s);
  update_witness();
  environment_.logger.info("created a new WAL segment", {{"path", path}});
  return absl::OkStatus();
}

// Keeps the last segment that begins before `index`, because it may contain that entry.
void Wal::release_lock_to(Index index) {
  const auto first_not_before = std::find_if(segments_.begin(), segments_.end(),
                                             [&](const LockedSegment& s) { return s.name.first_index >= index; });
  if (first_not_before == segments_.begin()) return;
  segments_.erase(segments_.begin(), first_not_before - 1);
}

absl::Status Wal::close() {
  preparer_->close();
  if (!health_.ok()) return health_;
  // Keep the segments locked until the Wal is destroyed. Otherwise a purge during the shutdown could delete segments
  // that the next start needs.
  absl::Status status = end_batch();
  if (status.ok()) status = flush();
  if (health_.ok()) health_ = absl::FailedPreconditionError("wal: closed");
  return status;
}

}  // namespace holdfast::wal
