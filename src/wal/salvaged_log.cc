#include "wal/salvaged_log.h"

#include <algorithm>

#include "base/crc32c.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "wal/decoder.h"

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

// Returns the file's bytes. Unreadable sectors are filled with 0xff, which no interrupted write leaves.
// `unreadable` gets the error of the first one.
absl::StatusOr<std::string> read_segment(env::File& file, absl::Status& unreadable) {
  const absl::StatusOr<uint64_t> size = file.size();
  RETURN_IF_ERROR(size.status());
  std::string bytes(*size, '\0');
  absl::Status whole = file.read_at(0, bytes.data(), bytes.size()).status();
  if (whole.ok()) return bytes;
  if (!absl::IsDataLoss(whole)) return whole;
  for (size_t at = 0; at < bytes.size(); at += kSectorBytes) {
    const size_t length = std::min<size_t>(kSectorBytes, bytes.size() - at);
    const absl::Status status = file.read_at(at, &bytes[at], length).status();
    if (!absl::IsDataLoss(status)) RETURN_IF_ERROR(status);
    unreadable.Update(status);
    if (!status.ok()) bytes.replace(at, length, length, '\xff');
  }
  return bytes;
}

// A record whose checksum hasn't been verified.
struct FramedRecord {
  Record record;
  uint64_t end = 0;  // offset of the next frame

  bool follows(uint32_t crc) const {
    return record.crc == (record.type == RecordType::crc ? crc : crc32c_extend(crc, record.data));
  }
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

 private:
  std::optional<FramedRecord> record_at(uint64_t offset) const;
  std::optional<SyncPoint> sync_point_in(const Record& record, uint64_t offset) const;
  bool is_followed_by_fsync(uint64_t& offset, uint32_t crc);
  std::optional<std::pair<uint64_t, uint32_t>> find_durable_record(uint64_t from);
  absl::Status take(const Record& record, uint64_t offset);
  void take(const SyncPoint& point);
  void note_position();
  void note_hole(std::string_view what);

  env::FileSystem& files_;
  const std::string& directory_;
  std::string path_, bytes_;  // of the current segment
  absl::Status unreadable_;   // likewise
  uint64_t used_bytes_ = 0;   // only zeros follow
  Position at_;               // of the next record
  Position verified_;         // the end of the last valid record
  Position last_hole_;
  uint64_t search_budget_ = 0;  // bytes to checksum on trial; a client's value may imitate many large records
  std::optional<uint32_t> crc_;
  TermHistory terms_;  // since the last hole
  BatchDetector since_sync_point_;
  bool knows_state_ = true;
  uint64_t collected_bytes_ = 0;
  std::vector<SnapshotRecord> snapshots_;  // not yet committed
};

std::optional<FramedRecord> Salvager::record_at(uint64_t offset) const {
  if (offset + kFrameBytes > bytes_.size()) return std::nullopt;
  const std::optional<Frame> frame = decode_frame(wire::read_le64(&bytes_[offset]));
  if (!frame) return std::nullopt;
  const uint64_t end = offset + kFrameBytes + frame->record_bytes + frame->pad_bytes;
  if (end > bytes_.size()) return std::nullopt;
  const auto record = parse_record(std::string_view(bytes_).substr(offset + kFrameBytes, frame->record_bytes));
  return record ? std::optional(FramedRecord{*record, end}) : std::nullopt;
}

std::optional<SyncPoint> Salvager::sync_point_in(const Record& record, uint64_t offset) const {
  const auto point = record.type == RecordType::crc ? decode_sync_point(record.data) : std::nullopt;
  const bool is_own =
      point && point->position == Position{at_.sequence, offset} && (log.salt == 0 || point->salt == log.salt);
  return is_own ? point : std::nullopt;
}

// Follows the CRC chain from `offset`, which it advances. Returns true if it finds proof of a later fsync. That also
// proves that the records aren't part of a client's value.
bool Salvager::is_followed_by_fsync(uint64_t& offset, uint32_t crc) {
  BatchDetector batches;
  for (auto next = record_at(offset); next && next->end - offset <= search_budget_; next = record_at(offset)) {
    search_budget_ -= next->end - offset;
    if (!next->follows(crc)) break;
    if (sync_point_in(next->record, offset)) return true;
    batches.add(next->record.type);
    crc = next->record.crc;
    offset = next->end;
  }
  return (log.salt == 0 || since_sync_point_.has_two()) && batches.has_two() && offset >= used_bytes_;
}

// Returns the offset of the next verifiable record that proves `from` to be durable, and the CRC before it.
std::optional<std::pair<uint64_t, uint32_t>> Salvager::find_durable_record(uint64_t from) {
  uint64_t followed_to = 0;  // so that no chain is followed twice
  for (uint64_t offset = from; offset < used_bytes_; offset += kFrameBytes) {
    const std::optional<FramedRecord> found = record_at(offset);
    if (!found) continue;
    if (offset > from && sync_point_in(found->record, offset)) return std::pair(offset, found->record.crc);
    if (offset < followed_to) continue;
    uint64_t end = found->end;
    if (is_followed_by_fsync(end, found->record.crc)) return std::pair(found->end, found->record.crc);
    followed_to = end;
  }
  return std::nullopt;
}

void Salvager::note_hole(std::string_view what) {
  const std::string cause = unreadable_.ok() ? "" : fmt::format(" ({})", message(unreadable_));
  log.corruption.Update(fault_status(
      Fault::corrupt, fmt::format("wal: {}: in file '{}' at position: {}{}", what, path_, at_.offset, cause)));
  last_hole_ = at_;
  terms_ = {};
  knows_state_ = false;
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
  if (terms_.empty() || terms_.last() != point.last) terms_ = TermHistory(point.last);
  if (point.before_term.index) log.fragments.before_term[point.last.term] = point.before_term;
}

absl::Status Salvager::take(const Record& record, uint64_t offset) {
  // The checksum doesn't cover a record's type.
  constexpr uint64_t kMetadataOffset = 16;
  if ((record.type == RecordType::metadata) != (offset == kMetadataOffset)) return absl::DataLossError("wrong type");
  log.end = LogEnd::intact;
  since_sync_point_.add(record.type);
  if (record.type == RecordType::crc) {
    if (const std::optional<SyncPoint> point = sync_point_in(record, offset))
      take(*point);
    else if (!record.data.empty())
      log.end = LogEnd::torn;  // unless another record follows
  } else if (record.type == RecordType::metadata) {
    if (!log.metadata.empty() && log.metadata != record.data)
      return fault_status(Fault::metadata_conflict, "wal: conflicting metadata found in " + path_);
    log.metadata = record.data;
  } else if (record.type == RecordType::entry) {
    absl::StatusOr<raft::Entry> entry = decode_entry(record.data);
    RETURN_IF_ERROR(entry.status());
    terms_.on_entry({entry->term, entry->index});
    if (entry->index >= collected.first && entry->index <= collected.last) {
      collected_bytes_ += entry->data.size();
      log.exceeds_bytes_max = collected_bytes_ > collected.bytes_max;
      if (!log.exceeds_bytes_max) log.fragments.add(*std::move(entry));
    }
  } else if (record.type == RecordType::state) {
    const absl::StatusOr<raft::HardState> state = decode_state(record.data);
    RETURN_IF_ERROR(state.status());
    log.state = *state;
    knows_state_ = true;
  } else {
    absl::StatusOr<SnapshotRecord> snapshot = decode_snapshot(record.data);
    RETURN_IF_ERROR(snapshot.status());
    terms_.on_snapshot({snapshot->term, snapshot->index});
    snapshots_.push_back(*std::move(snapshot));
  }
  note_position();
  return absl::OkStatus();
}

absl::Status Salvager::read(const SegmentName& name, bool is_last, std::string_view suffix) {
  const std::string path = fmt::format("{}/{}{}", directory_, name.text(), suffix);
  const auto file = files_.open(path, env::OpenMode::read);
  RETURN_IF_ERROR(file.status());
  std::string().swap(bytes_);
  unreadable_ = absl::OkStatus();
  absl::StatusOr<std::string> bytes = read_segment(**file, unreadable_);
  RETURN_IF_ERROR(bytes.status());
  bytes_ = *std::move(bytes);
  used_bytes_ = without_trailing_zeros(bytes_).size();
  search_budget_ = 8 * bytes_.size();
  const std::optional<FramedRecord> header = record_at(0);
  if (name.sequence != at_.sequence + 1) {
    terms_ = {};  // if a needed segment is missing, LogFragments::trace() notices
  } else if (crc_ && header && header->record.crc != *crc_) {
    note_hole("records are missing at the end");
  }
  path_ = path;
  at_ = {name.sequence, 0};
  log.last_sequence = name.sequence;
  uint32_t crc = header ? header->record.crc : 0;
  uint64_t durable_to = is_last ? 0 : UINT64_MAX;
  for (int records = 0; at_.offset < used_bytes_ || records < 2; ++records) {
    const std::optional<FramedRecord> next = record_at(at_.offset);
    absl::Status taken = next && next->follows(crc) ? take(next->record, at_.offset) : absl::DataLossError("");
    if (fault_of(taken) == Fault::metadata_conflict) return taken;
    if (taken.ok()) {
      crc = next->record.crc;
      at_.offset = next->end;
      verified_ = at_;
      continue;
    }
    std::optional<std::pair<uint64_t, uint32_t>> resume = find_durable_record(at_.offset);
    if (resume) durable_to = std::max(durable_to, resume->first);
    const bool is_durable = at_.offset < durable_to || records < 2 || (log.salt == witness_salt && at_ < witnessed);
    const absl::StatusOr<bool> is_torn =
        is_durable ? false : Decoder({{path_, file->get()}}).is_torn_at(at_.offset, crc);
    RETURN_IF_ERROR(is_torn.status());
    if (*is_torn) {
      log.end = LogEnd::torn;
      break;
    }
    note_hole("a record that was written completely is corrupt");
    if (next && (!resume || next->end <= resume->first)) resume = {next->end, next->record.crc};  // only its payload
    if (!resume) {
      if (used_bytes_ > witnessed.offset + kSectorBytes) last_hole_.offset = used_bytes_;
      break;
    }
    std::tie(at_.offset, crc) = *resume;
  }
  crc_ = crc;
  return absl::OkStatus();
}

void Salvager::apply_witness(const Witness& witness) {
  // A corrupt WAL may have lost all its sync points. Otherwise, a different salt means that the WAL was replaced.
  const bool may_be_own = !log.corruption.ok() && (log.metadata.empty() || log.metadata == witness.metadata);
  if (log.salt == 0 ? !may_be_own : log.salt != witness.point.salt) return;
  log.metadata = witness.metadata;
  const Position position = witness.point.position;
  if (position < verified_) return;
  const bool has_later_hole = !log.corruption.ok() && last_hole_ > position;
  if (position > verified_) note_hole("records that were durable are missing");
  if (!knows_state_) log.end = has_later_hole ? LogEnd::corrupt : LogEnd::truncated;
  take(witness.point);
  note_position();
  log.last_sequence = std::max(log.last_sequence, position.sequence);
}

SalvagedLog Salvager::finish() {
  if (!log.corruption.ok() && (!knows_state_ || terms_.empty())) log.end = LogEnd::corrupt;
  if (log.last.index < log.snapshot.index) log.last = {log.snapshot.term, log.snapshot.index};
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
  const auto stored = read_witness(files, witness_path);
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
  auto& entries = salvager.log.fragments.entries;
  salvager.collected = {first, last};
  // A later segment may overwrite entries until they are committed.
  for (; name != names->end() && salvager.log.state.commit <= last; ++name)
    RETURN_IF_ERROR(salvager.read(*name, /*is_last=*/false, suffix));
  size_t bytes = 0;
  auto lowest = entries.end();
  while (lowest != entries.begin() && bytes < bytes_max) bytes += sizeof(raft::Entry) + (--lowest)->second.data.size();
  if (lowest != entries.end()) entries.erase(entries.begin(), entries.lower_bound({lowest->second.index, Term()}));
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
