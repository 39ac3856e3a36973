#include "wal/sync_point.h"

#include <algorithm>

#include "base/crc32c.h"
#include "base/errors.h"
#include "base/wire.h"

namespace holdfast::wal {

namespace {

constexpr size_t kWitnessBytes = 512;  // one sector, so that it is written atomically

// The numbers of a sync point, in their stored order. Each is a varint, and so is the checksum that follows them.
auto fields_of(auto& p) {
  return std::array{&p.salt,
                    &p.position.sequence,
                    &p.position.offset,
                    &p.state.term.value,
                    &p.state.vote.value,
                    &p.state.commit.value,
                    &p.last.term.value,
                    &p.last.index.value,
                    &p.before_term.term.value,
                    &p.before_term.index.value};
}

}  // namespace

void encode(const SyncPoint& point, std::string& out) {
  out.clear();
  wire::Writer writer(out);
  for (const uint64_t* field : fields_of(point)) writer.varint(*field);
  writer.varint(crc32c(out));
}

std::optional<SyncPoint> decode_sync_point(std::string_view payload) {
  SyncPoint point;
  std::string_view rest = payload;
  for (uint64_t* field : fields_of(point))
    if (!wire::consume_varint(rest, *field)) return std::nullopt;
  payload.remove_suffix(rest.size());
  uint64_t checksum = 0;
  if (!wire::consume_varint(rest, checksum) || checksum != crc32c(payload)) return std::nullopt;
  return point;
}

std::string encode(const Witness& witness) {
  std::string point, bytes;
  encode(witness.point, point);
  wire::Writer writer(bytes);
  writer.put_bytes(1, point);
  writer.put_bytes(2, witness.metadata);
  writer.put_uint64(3, crc32c(witness.metadata));
  // If the file grew with the record, a power failure could keep the old length, and cut the record short.
  bytes.resize(kWitnessBytes);
  return bytes;
}

absl::StatusOr<std::optional<Witness>> read_witness(env::FileSystem& files, const std::string& path) {
  if (path.empty()) return std::nullopt;
  char bytes[kWitnessBytes] = {};
  const auto file = files.open(path, env::OpenMode::read);
  const absl::Status status = file.ok() ? (*file)->read_at(0, bytes, sizeof bytes).status() : file.status();
  if (absl::IsNotFound(status) || absl::IsDataLoss(status)) return std::nullopt;
  RETURN_IF_ERROR(status);
  wire::Reader reader({bytes, sizeof bytes});
  wire::Field payload, metadata, checksum;
  if (!reader.next(payload) || !reader.next(metadata) || !reader.next(checksum)) return std::nullopt;
  const std::optional<SyncPoint> point = decode_sync_point(payload.bytes);
  if (!point || checksum.varint != crc32c(metadata.bytes)) return std::nullopt;
  return Witness{*point, std::string(metadata.bytes)};
}

void TermHistory::on_entry(EntryId id) {
  if (!empty() && id == EntryId{last().term, last().index + 1}) {
    term_ends_.back() = id;
    return;
  }
  if (empty() || id.index <= first_ || id.index > last().index + 1) {
    first_ = id.index;
    term_ends_ = {id};
    return;
  }
  while (term_ends_.size() > 1 && before_term().index + 1 >= id.index) term_ends_.pop_back();
  term_ends_.back().index = id.index - 1;
  if (last().term == id.term) term_ends_.pop_back();
  term_ends_.push_back(id);
}

void TermHistory::on_commit(Index commit) {
  if (!snapshot_ || snapshot_->index > commit) return;
  const EntryId snapshot = *snapshot_;
  snapshot_.reset();
  if (empty() || snapshot.index < first_) return;
  const auto end = std::ranges::lower_bound(term_ends_, snapshot.index, {}, &EntryId::index);
  if (end == term_ends_.end() || end->term != snapshot.term) *this = TermHistory(snapshot);
}

}  // namespace holdfast::wal
