#include "wal/segment_scrub.h"

#include <algorithm>
#include <tuple>

#include "base/errors.h"
#include "wal/segments.h"
#include "wal/sync_point.h"

namespace holdfast::wal {

absl::StatusOr<std::unique_ptr<SegmentScrub>> SegmentScrub::open(env::FileSystem& files, const std::string& directory,
                                                                 const std::string& witness_path, uint64_t sequence) {
  const auto witness = read_witness(files, witness_path);  // first, so that its segment is listed
  RETURN_IF_ERROR(witness.status());
  return open(files, directory, witness->value_or(Witness()).point.position, sequence);
}

absl::StatusOr<std::unique_ptr<SegmentScrub>> SegmentScrub::open(env::FileSystem& files, const std::string& directory,
                                                                 Position end, uint64_t sequence) {
  NullLogger quiet;
  const auto all = list_segments(files, quiet, directory);
  RETURN_IF_ERROR(all.status());
  std::unique_ptr<SegmentScrub> scrub = std::make_unique<SegmentScrub>();
  std::vector<Decoder::Source> sources;
  for (const SegmentName& name : newest_run(*all)) {
    if (name.sequence < sequence || sources.size() == 2) continue;
    const std::string path = directory + "/" + name.text();
    auto file = files.open(path, env::OpenMode::read_uncached);
    RETURN_IF_ERROR(file.status());
    if (sources.empty()) std::tie(scrub->sequence_, scrub->path_) = std::tie(name.sequence, path);
    sources.push_back({path, scrub->files_.emplace_back(*std::move(file)).get()});
  }
  if (sources.empty()) return nullptr;
  scrub->last_sequence_ = all->back().sequence;
  if (end.sequence == scrub->sequence_) scrub->end_ = end.offset;
  if (end.sequence > scrub->sequence_ || sources.size() == 2) scrub->end_ = UINT64_MAX;
  scrub->decoder_ = std::make_unique<Decoder>(std::move(sources));
  return scrub;
}

absl::StatusOr<bool> SegmentScrub::step(size_t bytes) {
  const uint64_t begin = decoder_->last_offset();
  while (decoder_->segment() == 0 && decoder_->last_offset() < end_) {
    if (decoder_->last_offset() - begin >= bytes) return false;
    Record record;
    const absl::StatusOr<bool> more = decoder_->next(record);
    if (!more.ok() && !absl::IsDataLoss(more.status())) return more.status();
    if (!more.ok()) return fault_status(Fault::corrupt, message(more.status()));
    if (!*more)
      return fault_status(Fault::corrupt, "wal: durable records are missing after the one " + decoder_->position());
    // The checksum doesn't cover a record's type.
    const absl::Status decoded = record.type == RecordType::entry      ? decode_entry(record.data).status()
                                 : record.type == RecordType::state    ? decode_state(record.data).status()
                                 : record.type == RecordType::snapshot ? decode_snapshot(record.data).status()
                                                                       : absl::OkStatus();
    if (!decoded.ok()) return fault_status(Fault::corrupt, "wal: malformed record " + decoder_->position());
  }
  return true;
}

}  // namespace holdfast::wal
