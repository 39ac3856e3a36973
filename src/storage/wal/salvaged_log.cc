#include "wal/salvaged_log.h"

#include <algorithm>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "wal/decoder.h"
#include "wal/parity.h"

namespace holdfast::wal {

bool LogFragments::merge(LogFragments other) {
  const size_t before = entries.size() + before_term.size();
  entries.merge(other.entries);
  before_term.merge(other.before_term);
  return entries.size() + before_term.size() != before;
}

LogFragments::Trace LogFragments::trace(EntryId base, EntryId last) const {
  std::vector<raft::Entry> log;
  EntryId at = last;
  while (at.index > base.index && at.term >= base.term) {
    const auto entry = entries.find({at.index, at.term});
    if (entry == entries.end()) return {.missing = at.index, .entries = {}};
    log.push_back(entry->second);
    at.index = at.index - 1;
    const auto before = before_term.find(at.term);
    if (!at.index) {
      at = {};
    } else if (before != before_term.end()) {
      if (before->second.index == at.index) at = before->second;
    } else if (at.index == base.index && at != base) {
      return {.missing = at.index + 1, .entries = {}};  // it isn't known whether this entry follows the base
    }
  }
  if (at != base) return {};
  std::ranges::reverse(log);
  return {.missing = {}, .entries = std::move(log)};
}

namespace {

// Reads a segment through a small window. Unreadable sectors read as 0xff, which no interrupted write leaves.
class SegmentReader {
 public:
  SegmentReader(std::unique_ptr<env::File> file, uint64_t size) : file_(std::move(file)), size_(size) {}

  env::File* file() const { return file_.get(); }
  uint64_t size() const { return size_; }
  // The result is valid until the next call. Repeating a call doesn't read the file again.
  std::string_view bytes_at(uint64_t offset, uint64_t length) {
    CHECK(offset + length <= size_);
    if (offset < window_offset_ || offset + length > window_offset_ + window_.size()) {
      window_offset_ = offset - offset % kWindowBytes;
      const uint64_t end = (offset + length + kWindowBytes - 1) / kWindowBytes * kWindowBytes;
      window_.assign(std::min(end, size_) - window_offset_, '\0');
      if (failure.ok()) failure = fill_window();
    }
    return std::string_view(window_).substr(offset - window_offset_, length);
  }
  // A large range is first checked in pieces, so that a false length can't enlarge the window.
  bool has_crc(uint64_t offset, uint64_t length, uint32_t before, uint32_t expected) {
    if (length > 2 * kWindowBytes) {
      uint32_t crc = before;
      for (uint64_t done = 0; done < length; done += kWindowBytes)
        crc = crc32c_extend(crc, bytes_at(offset + done, std::min(kWindowBytes, length - done)));
      if (crc != expected) return false;
    }
    return crc32c_extend(before, bytes_at(offset, length)) == expected;
  }
  uint64_t size_without_trailing_zeros() {
    for (uint64_t end = size_; end != 0;) {
      const uint64_t begin = (end - 1) / kWindowBytes * kWindowBytes;
      if (const size_t used = without_trailing_zeros(bytes_at(begin, end - begin)).size()) return begin + used;
      end = begin;
    }
    return 0;
  }

  absl::Status unreadable;  // the error of an unreadable sector
  absl::Status failure;     // any other I/O error, after which all results are meaningless

 private:
  static constexpr uint64_t kWindowBytes = 1 << 20;

  absl::Status fill_window() {
    absl::Status whole = file_->read_at(window_offset_, window_.data(), window_.size()).status();
    if (!absl::IsDataLoss(whole)) return whole;
    for (size_t at = 0; at < window_.size(); at += kSectorBytes) {
      const size_t length = std::min<size_t>(kSectorBytes, window_.size() - at);
      const absl::Status status = file_->read_at(window_offset_ + at, &window_[at], length).status();
      if (!absl::IsDataLoss(status)) RETURN_IF_ERROR(status);
      unreadable.Update(status);
      if (!status.ok()) window_.replace(at, length, length, '\xff');
    }
    return absl::OkStatus();
  }

  std::unique_ptr<env::File> file_;
  uint64_t size_;
  std::string window_;
  uint64_t window_offset_ = 0;
};

// A record whose data hasn't been read yet. Its size may be corrupt, or part of a client's value.
struct FramedRecord {
  RecordType type;
  uint32_t crc;
  uint64_t offset, end;  // of its frame and of the next one
  uint64_t data_offset, data_bytes;
};

// Recognizes an fsync in records from etcd or Holdfast 0.1.0, which write no sync points. They call fsync after entries
// and their hard state, so a further entry belongs to a second batch.
class BatchDetector {
 public:
  void add(RecordType type) {
    if (!has_two() && type == (matched_ == 1 ? RecordType::state : RecordType::entry)) ++matched_;
  }
  bool has_two() const { return matched_ == 3; }

 private:
  int matched_ = 0;
};

// The result of a search for proof that a bad record was durable.
struct DurableRecord {
  // The offset where the search ended. The result also applies to the other bad records before it.
  uint64_t found_at = 0;
  // The offset of the next verifiable record, and the CRC before it.
  std::optional<std::pair<uint64_t, uint32_t>> resume;
  bool trusted_batches = false;  // Salvager::trusts_batches() during the search
};

// Reads segments in order, and continues after each invalid record.
class Salvager {
 public:
  Salvager(env::FileSystem& files, const std::string& directory) : files_(files), directory_(directory) {}

  absl::Status read(const SegmentName& name, bool is_last, std::string_view suffix = {});
  void apply_witness(const Witness& witness);
  SalvagedLog finish();

  SalvagedLog log;
  Position witnessed;  // everything before it was durable, if the salt is `witness_salt`
  uint64_t witness_salt = 0;
  Collected collected;
  size_t highest_bytes_max = SIZE_MAX;  // the lowest indexes are dropped while the others take this much memory

 private:
  std::optional<FramedRecord> record_at(uint64_t offset);
  std::string_view data_of(const FramedRecord& record) {
    return segment_->bytes_at(record.data_offset, record.data_bytes);
  }
  bool follows(const FramedRecord& record, uint32_t crc) {
    if (record.type == RecordType::crc) return record.crc == crc;
    return segment_->has_crc(record.data_offset, record.data_bytes, crc, record.crc);
  }
  std::optional<SyncPoint> sync_point_in(const FramedRecord& record);
  bool trusts_batches() const { return log.salt == 0 || since_sync_point_.has_two(); }  // the writer has no sync points
  bool is_followed_by_fsync(uint64_t& offset, uint32_t crc);
  DurableRecord find_durable_record(uint64_t from);
  absl::Status take(const FramedRecord& record);
  void collect(raft::Entry entry);
  void take(const SyncPoint& point);
  void take(const raft::HardState& state);
  void note_position();
  void note_hole(std::string_view what);

  env::FileSystem& files_;
  const std::string& directory_;
  std::string path_;  // of the current segment
  std::unique_ptr<SegmentReader> segment_;
  uint64_t used_bytes_ = 0;  // only zeros follow
  Position at_;              // of the next record
  Position verified_;        // the end of the last valid record
  Position last_hole_;
  uint64_t search_budget_ = 0;  // bytes to checksum on trial; a client's value may imitate many large records
  std::optional<uint32_t> crc_;
  TermHistory terms_;  // since the last hole
  BatchDetector since_sync_point_;
  bool knows_state_ = true;
  bool may_be_stale_ = false;  // no sync point proves that the records after the last hole belong there
  bool follows_hole_ = false;  // no entry, snapshot or new commit index has been read since the last hole
  uint64_t collected_bytes_ = 0;
  size_t highest_bytes_ = 0;
  std::vector<SnapshotRecord> snapshots_;  // not yet committed
};

std::optional<FramedRecord> Salvager::record_at(uint64_t offset) {
  const uint64_t begin = offset + kFrameBytes;
  if (begin > segment_->size()) return std::nullopt;
  const std::optional<Frame> frame = decode_frame(wire::read_le64(&segment_->bytes_at(offset, kFrameBytes).front()));
  if (!frame) return std::nullopt;
  const uint64_t end = begin + frame->record_bytes + frame->pad_bytes;
  if (end > segment_->size()) return std::nullopt;

  constexpr uint64_t kHeaderBytesMax = 60;  // six varints
  constexpr uint64_t kDataTag = 0x1a;
  const std::string_view header = segment_->bytes_at(begin, std::min<uint64_t>(frame->record_bytes, kHeaderBytesMax));
  wire::Reader reader(header);
  wire::Field type, crc;
  if (!reader.next(type) || !reader.next(crc)) return std::nullopt;
  std::string_view rest = reader.rest();
  const std::optional<Record> record = parse_record(header.substr(0, header.size() - rest.size()));
  uint64_t tag = kDataTag, data_bytes = 0;
  if (!rest.empty() && !(wire::consume_varint(rest, tag) && wire::consume_varint(rest, data_bytes)))
    return std::nullopt;
  const uint64_t header_bytes = header.size() - rest.size();
  if (!record || tag != kDataTag || data_bytes != frame->record_bytes - header_bytes) return std::nullopt;
  return FramedRecord{record->type, record->crc, offset, end, begin + header_bytes, data_bytes};
}

std::optional<SyncPoint> Salvager::sync_point_in(const FramedRecord& record) {
  if (record.type != RecordType::crc || record.data_bytes > kSectorBytes) return std::nullopt;
  const auto point = decode_sync_point(data_of(record));
  const bool is_own =
      point && point->position == Position{at_.sequence, record.offset} && (log.salt == 0 || point->salt == log.salt);
  return is_own ? point : std::nullopt;
}

// Follows the CRC chain from `offset`, which it advances. Returns true if it finds proof of a later fsync. That also
// proves that the records aren't part of a client's value.
bool Salvager::is_followed_by_fsync(uint64_t& offset, uint32_t crc) {
  BatchDetector batches;
  for (auto next = record_at(offset); next && next->end - offset <= search_budget_; next = record_at(offset)) {
    search_budget_ -= next->end - offset;
    if (!follows(*next, crc)) break;
    if (sync_point_in(*next)) return true;
    batches.add(next->type);
    crc = next->crc;
    offset = next->end;
  }
  return trusts_batches() && batches.has_two() && offset >= used_bytes_;
}

// Searches for the next verifiable record that proves `from` to be durable.
DurableRecord Salvager::find_durable_record(uint64_t from) {
  uint64_t followed_to = 0;  // so that no chain is followed twice
  for (uint64_t offset = from; offset < used_bytes_; offset += kFrameBytes) {
    const std::optional<FramedRecord> found = record_at(offset);
    if (!found) continue;
    if (offset > from && sync_point_in(*found)) return {offset, {{offset, found->crc}}, trusts_batches()};
    if (offset < followed_to) continue;
    uint64_t end = found->end;
    if (is_followed_by_fsync(end, found->crc)) return {offset, {{found->end, found->crc}}, trusts_batches()};
    followed_to = end;
  }
  return {used_bytes_, std::nullopt, trusts_batches()};
}

void Salvager::note_hole(std::string_view what) {
  const std::string cause =
      !segment_ || segment_->unreadable.ok() ? "" : fmt::format(" ({})", message(segment_->unreadable));
  log.corruption.Update(fault_status(
      Fault::corrupt, fmt::format("wal: {}: in file '{}' at position: {}{}", what, path_, at_.offset, cause)));
  last_hole_ = at_;
  terms_ = {};
  knows_state_ = false;
  follows_hole_ = true;
}

void Salvager::note_position() {
  terms_.on_commit(log.state.commit);
  if (!terms_.empty()) log.last = terms_.last();
  if (terms_.before_term().index) log.fragments.before_term[log.last.term] = terms_.before_term();
  std::erase_if(snapshots_, [&](const SnapshotRecord& snapshot) {
    if (snapshot.index > log.state.commit) return false;
    if (snapshot.index > log.snapshot.index) log.snapshot = snapshot;
    return true;
  });
}

void Salvager::take(const SyncPoint& point) {
  log.salt = point.salt;
  since_sync_point_ = {};
  log.state = point.state;
  knows_state_ = true;
  may_be_stale_ = false;
  if (terms_.empty() || terms_.last() != point.last) terms_ = TermHistory(point.last);
  if (point.before_term.index) log.fragments.before_term[point.last.term] = point.before_term;
}

// A received snapshot replaces the log only with the next hard state, so the sync point between them still describes
// the old log. If the hole may have held such a snapshot, the last entry is unknown.
void Salvager::take(const raft::HardState& state) {
  const bool matches_leader = log.last.term == state.term && log.last.index >= state.commit;
  // A new segment repeats the previous hard state, which may have been in the hole.
  if (knows_state_ && state.commit > log.state.commit) {
    if (follows_hole_ && !matches_leader) terms_ = {};
    follows_hole_ = false;
  }
  log.state = state;
  knows_state_ = true;
}

void Salvager::collect(raft::Entry entry) {
  const auto memory_of = [](const raft::Entry& each) { return sizeof(each) + each.data.size(); };
  const size_t bytes = memory_of(entry);
  collected_bytes_ += entry.data.size();
  log.exceeds_bytes_max = collected_bytes_ > collected.bytes_max;
  if (log.exceeds_bytes_max || !log.fragments.add(std::move(entry))) return;
  highest_bytes_ += bytes;
  auto& entries = log.fragments.entries;
  while (highest_bytes_ > highest_bytes_max) {
    size_t lowest_bytes = 0;
    auto next = entries.begin();
    for (; next != entries.end() && next->second.index == entries.begin()->second.index; ++next)
      lowest_bytes += memory_of(next->second);
    if (highest_bytes_ - lowest_bytes < highest_bytes_max) break;
    highest_bytes_ -= lowest_bytes;
    entries.erase(entries.begin(), next);
  }
}

absl::Status Salvager::take(const FramedRecord& record) {
  // The checksum doesn't cover a record's type.
  constexpr uint64_t kMetadataOffset = 16;
  if ((record.type == RecordType::metadata) != (record.offset == kMetadataOffset))
    return absl::DataLossError("wrong type");
  log.end = LogEnd::intact;
  since_sync_point_.add(record.type);
  if (record.type == RecordType::crc) {
    if (const std::optional<SyncPoint> point = sync_point_in(record))
      take(*point);
    else if (record.data_bytes != 0)
      log.end = LogEnd::torn;  // unless another record follows
  } else if (record.type == RecordType::metadata) {
    if (!log.metadata.empty() && log.metadata != data_of(record))
      return fault_status(Fault::metadata_conflict, "wal: conflicting metadata found in " + path_);
    log.metadata = data_of(record);
  } else if (record.type == RecordType::entry) {
    absl::StatusOr<raft::Entry> entry = decode_entry(data_of(record));
    RETURN_IF_ERROR(entry.status());
    terms_.on_entry({entry->term, entry->index});
    follows_hole_ = false;
    if (entry->index >= collected.first && entry->index <= collected.last) collect(*std::move(entry));
  } else if (record.type == RecordType::state) {
    const absl::StatusOr<raft::HardState> state = decode_state(data_of(record));
    RETURN_IF_ERROR(state.status());
    take(*state);
  } else {
    absl::StatusOr<SnapshotRecord> snapshot = decode_snapshot(data_of(record));
    RETURN_IF_ERROR(snapshot.status());
    terms_.on_snapshot({snapshot->term, snapshot->index});
    follows_hole_ = false;
    snapshots_.push_back(*std::move(snapshot));
  }
  note_position();
  return absl::OkStatus();
}

absl::Status Salvager::read(const SegmentName& name, bool is_last, std::string_view suffix) {
  const std::string path = fmt::format("{}/{}{}", directory_, name.text(), suffix);
  auto file = open_restored(files_, path);
  RETURN_IF_ERROR(file.status());
  const absl::StatusOr<uint64_t> size = (*file)->size();
  RETURN_IF_ERROR(size.status());
  segment_ = std::make_unique<SegmentReader>(*std::move(file), *size);
  used_bytes_ = segment_->size_without_trailing_zeros();
  search_budget_ = 8 * *size;
  const std::optional<FramedRecord> header = record_at(0);
  if (name.sequence != at_.sequence + 1) {
    terms_ = {};  // if a needed segment is missing, LogFragments::trace() notices
  } else if (crc_ && header && header->crc != *crc_) {
    note_hole("records are missing at the end");
    may_be_stale_ = log.salt != 0;  // or this is a copy of another segment's first sector
  }
  path_ = path;
  at_ = {name.sequence, 0};
  log.last_sequence = name.sequence;
  uint32_t crc = header ? header->crc : 0;
  uint64_t durable_to = is_last ? 0 : UINT64_MAX;
  DurableRecord durable;  // the last search; repeating it for each bad record would take quadratic time
  Decoder decoder({{path_, segment_->file()}});
  for (int records = 0; at_.offset < used_bytes_ || records < 2; ++records) {
    const std::optional<FramedRecord> next = record_at(at_.offset);
    absl::Status taken = next && follows(*next, crc) ? take(*next) : absl::DataLossError("");
    if (fault_of(taken) == Fault::metadata_conflict) return taken;
    if (taken.ok()) {
      crc = next->crc;
      at_.offset = next->end;
      verified_ = at_;
      continue;
    }
    if (at_.offset >= durable.found_at || durable.trusted_batches != trusts_batches())
      durable = find_durable_record(at_.offset);
    auto resume = durable.resume;
    if (resume) durable_to = std::max(durable_to, resume->first);
    const bool is_durable = at_.offset < durable_to || records < 2 || (log.salt == witness_salt && at_ < witnessed);
    const absl::StatusOr<bool> is_torn = is_durable ? false : decoder.is_torn_at(at_.offset, crc);
    RETURN_IF_ERROR(is_torn.status());
    if (*is_torn) {
      log.end = LogEnd::torn;
      break;
    }
    note_hole("a record that was written completely is corrupt");
    may_be_stale_ = !resume && log.salt != 0;  // a misdirected write may have put older records here
    if (next && (!resume || next->end <= resume->first)) resume = {next->end, next->crc};  // only its payload
    if (!resume || mutant("wal.salvage_ends_at_corruption")) {
      if (used_bytes_ > witnessed.offset + kSectorBytes) last_hole_.offset = used_bytes_;
      break;
    }
    std::tie(at_.offset, crc) = *resume;
  }
  crc_ = crc;
  return segment_->failure;
}

void Salvager::apply_witness(const Witness& witness) {
  // A corrupt WAL may have lost all its sync points. Otherwise, a different salt means that the WAL was replaced.
  const bool may_be_own = !log.corruption.ok() && (log.metadata.empty() || log.metadata == witness.metadata);
  if (log.salt == 0 ? !may_be_own && !witness.is_own : log.salt != witness.point.salt) return;
  log.metadata = witness.metadata;
  const Position position = witness.point.position;
  if (position < verified_) return;
  const bool has_later_hole = !log.corruption.ok() && last_hole_ > position;
  if (position > verified_) note_hole("records that were durable are missing");
  if (may_be_stale_ && log.end == LogEnd::torn) log.end = LogEnd::corrupt;
  if (!knows_state_) log.end = has_later_hole ? LogEnd::corrupt : LogEnd::truncated;
  take(witness.point);
  note_position();
  log.last_sequence = std::max(log.last_sequence, position.sequence);
}

SalvagedLog Salvager::finish() {
  if (!log.corruption.ok() && (!knows_state_ || may_be_stale_ || terms_.empty())) log.end = LogEnd::corrupt;
  if (log.last.index < log.snapshot.index || log.last.term < log.snapshot.term)
    log.last = {log.snapshot.term, log.snapshot.index};
  // A crash may have come between entries and their hard state.
  if (log.state.term < log.last.term) log.state = {.term = log.last.term, .commit = log.state.commit};
  return std::move(log);
}

}  // namespace

absl::StatusOr<SalvagedLog> salvage(env::FileSystem& files, const std::string& directory,
                                    const std::string& witness_path, uint64_t first_sequence, Collected collected) {
  NullLogger quiet;
  const auto names = list_segments(files, quiet, directory);
  RETURN_IF_ERROR(names.status());
  const auto stored = find_witness(files, directory, witness_path);
  RETURN_IF_ERROR(stored.status());
  const std::optional<Witness>& witness = *stored;
  Salvager salvager(files, directory);
  salvager.collected = collected;
  if (witness)
    std::tie(salvager.witnessed, salvager.witness_salt) = std::pair(witness->point.position, witness->point.salt);
  for (const SegmentName& name : *names) {
    if (name.sequence < first_sequence) continue;
    RETURN_IF_ERROR(salvager.read(name, name == names->back()));
    auto& entries = salvager.log.fragments.entries;
    entries.erase(entries.begin(), entries.lower_bound({salvager.log.snapshot.index, Term()}));
  }
  if (witness) salvager.apply_witness(*witness);
  return salvager.finish();
}

absl::StatusOr<LogFragments> read_fragments(env::FileSystem& files, const std::string& directory, Index first,
                                            Index last, size_t bytes_max) {
  NullLogger quiet;
  auto names = list_segments(files, quiet, directory);
  RETURN_IF_ERROR(names.status());
  std::string_view suffix;
  if (auto replaced = list_replaced_segments(files, directory);
      !replaced.empty() && last <= names->front().first_index) {
    names = std::move(replaced);
    suffix = kReplacedSuffix;
  }
  auto name = names->end() - 1;
  while (name != names->begin() && name->first_index >= last) --name;
  Salvager salvager(files, directory);
  salvager.collected = {first, last};
  salvager.highest_bytes_max = bytes_max;
  // A later segment may overwrite entries until they are committed.
  for (; name != names->end() && salvager.log.state.commit <= last; ++name)
    RETURN_IF_ERROR(salvager.read(*name, /*is_last=*/false, suffix));
  return std::move(salvager.log.fragments);
}

absl::Status visit_readable_entries(env::FileSystem& files, const std::string& directory,
                                    absl::FunctionRef<void(const raft::Entry&)> visit) {
  NullLogger quiet;
  const auto names = list_segments(files, quiet, directory);
  RETURN_IF_ERROR(names.status());
  const auto read = [&](const SegmentName& name, std::string_view suffix) {
    Salvager salvager(files, directory);
    absl::Status status = salvager.read(name, /*is_last=*/false, suffix);
    for (const auto& [id, entry] : salvager.log.fragments.entries) visit(entry);
    return status;
  };
  for (const SegmentName& name : *names) RETURN_IF_ERROR(read(name, ""));
  for (const SegmentName& name : list_replaced_segments(files, directory)) RETURN_IF_ERROR(read(name, kReplacedSuffix));
  return absl::OkStatus();
}

}  // namespace holdfast::wal
