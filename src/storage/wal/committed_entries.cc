#include "wal/committed_entries.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/mutant.h"
#include "fmt/format.h"

namespace holdfast::wal {

namespace {
size_t bytes_of(const raft::Entry& entry) { return sizeof entry + entry.data.size(); }
}  // namespace

absl::Status CommittedEntries::missing() const {
  return absl::NotFoundError(fmt::format("wal: the files in {} lack entry {}", directory_, after_.value + 1));
}

absl::Status CommittedEntries::open() {
  NullLogger quiet;
  const auto segments = segments_from(files_, quiet, directory_, after_);
  if (!segments.ok()) return missing();
  segments_.assign(segments->begin(), segments->end());
  entries_.clear();
  after_term_.reset();
  previous_crc_.reset();
  committed_ = Index(0);
  committed_bytes_ = 0;
  return open_segment();
}

// The files are listed first: a segment that has a successor is complete.
absl::Status CommittedEntries::refresh() {
  if (!decoder_) return open();
  NullLogger quiet;
  const auto segments = list_segments(files_, quiet, directory_);
  RETURN_IF_ERROR(segments.status());
  for (const SegmentName& name : *segments)
    if (name.sequence == segments_.back().sequence + 1) segments_.push_back(name);
  return decoder_->refresh();
}

absl::Status CommittedEntries::open_segment() {
  decoder_.reset();
  const std::string path = directory_ + "/" + segments_.front().text();
  auto file = files_.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  file_ = *std::move(file);
  decoder_.emplace(std::vector<Decoder::Source>{{path, file_.get()}});
  return absl::OkStatus();
}

// Returns false at the end of what had been written. There, an error may come from a write that is under way.
absl::StatusOr<bool> CommittedEntries::read_record() {
  CHECK(decoder_.has_value());
  Decoder& decoder = *decoder_;
  Record record;
  absl::StatusOr<bool> more = decoder.next(record);
  if (more.value_or(false)) {
    RETURN_IF_ERROR(take(record));
    return true;
  }
  if (segments_.size() == 1) return false;
  if (!more.ok()) return more;
  previous_crc_ = decoder.crc();
  segments_.pop_front();
  RETURN_IF_ERROR(open_segment());
  return true;
}

absl::Status CommittedEntries::take(const Record& record) {
  if (record.type == RecordType::crc && record.data.empty() && previous_crc_.value_or(record.crc) != record.crc)
    return fault_status(Fault::corrupt, fmt::format("wal: records are missing before {}", segments_.front().text()));
  if (record.type == RecordType::entry) {
    absl::StatusOr<raft::Entry> entry = decode_entry(record.data);
    return entry.ok() ? take_entry(*std::move(entry)) : entry.status();
  }
  if (record.type == RecordType::state) {
    const absl::StatusOr<raft::HardState> state = decode_state(record.data);
    if (state.ok()) commit_to(state->commit);
    return state.status();
  }
  if (record.type != RecordType::snapshot) return absl::OkStatus();
  const absl::StatusOr<SnapshotRecord> snapshot = decode_snapshot(record.data);
  if (snapshot.ok()) take_snapshot(*snapshot);
  return snapshot.status();
}

absl::Status CommittedEntries::take_entry(raft::Entry entry) {
  if (entry.index <= committed_) return absl::OkStatus();
  if (entry.index <= after_) {
    entries_.clear();
    after_term_ = entry.index == after_ ? std::optional(entry.term) : std::nullopt;
    return absl::OkStatus();
  }
  const uint64_t offset = entry.index - after_ - 1;
  if (!after_term_ || offset > entries_.size()) return missing();
  if (offset < entries_.size()) coverage_probe<"wal.overwritten_entry_skipped">();
  entries_.resize(offset);
  entries_.push_back(std::move(entry));
  if (mutant("wal.reads_overwritten_entries")) commit_to(entries_.back().index);
  return absl::OkStatus();
}

// A received snapshot replaces a log that doesn't lead up to it. The hard state after it says nothing about that log.
void CommittedEntries::take_snapshot(const SnapshotRecord& snapshot) {
  if (snapshot.index < after_ || snapshot.index <= committed_ || confirm(snapshot.index, snapshot.term)) return;
  entries_.resize(committed_ > after_ ? committed_ - after_ : 0);
  if (committed_ >= after_) return;
  after_term_ = snapshot.index == after_ ? std::optional(snapshot.term) : std::nullopt;
}

// Returns true if the log has this committed entry, and with it all before.
bool CommittedEntries::confirm(Index index, Term term) {
  if (!after_term_ || index < after_ || index - after_ > entries_.size()) return false;
  if (term != (index == after_ ? *after_term_ : entries_[index - after_ - 1].term)) return false;
  commit_to(index);
  return true;
}

void CommittedEntries::commit_to(Index index) {
  if (!after_term_ || index < after_) return;
  committed_ = std::max(committed_, after_);
  for (; committed_ < index && committed_ - after_ < entries_.size(); committed_ = committed_ + 1)
    committed_bytes_ += bytes_of(entries_[committed_ - after_]);
}

absl::StatusOr<CommittedEntries::Piece> CommittedEntries::next(size_t bytes, Index known_index, Term known_term) {
  for (bool is_fresh = false; committed_bytes_ < bytes;) {
    if (is_at_end_ && committed_bytes_ != 0) break;
    if (is_at_end_ && is_fresh) {
      if (known_index > after_) return missing();
      return Piece();
    }
    if (is_at_end_) is_fresh = true;
    if (is_at_end_ || !decoder_) RETURN_IF_ERROR(refresh());
    is_at_end_ = false;
    const absl::StatusOr<bool> more = read_record();
    if (!more.ok()) return more.status();
    if (*more) continue;
    confirm(known_index, known_term);
    is_at_end_ = true;
  }
  Piece piece{after_, after_term_.value_or(Term(0)), {}};
  for (size_t taken = 0; after_ < committed_ && (taken == 0 || taken + bytes_of(entries_.front()) <= bytes);) {
    taken += bytes_of(entries_.front());
    committed_bytes_ -= bytes_of(entries_.front());
    after_ = entries_.front().index;
    after_term_ = entries_.front().term;
    piece.entries.push_back(std::move(entries_.front()));
    entries_.pop_front();
  }
  return piece;
}

}  // namespace holdfast::wal
