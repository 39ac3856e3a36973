#include "base/pieces.h"

#include <utility>

#include "base/errors.h"

namespace holdfast {

absl::Status response_has_changed() { return absl::InternalError("the response has changed while it was being sent"); }

absl::Status Pieces::read(std::string& out) {
  const size_t left = size(), before = out.size();
  absl::Status status = produce(out);
  if (status.ok() && (size() > left || out.size() - before != left - size())) status = response_has_changed();
  if (!status.ok()) out.resize(before);
  return status;
}

absl::StatusOr<std::string> read_whole(Pieces& pieces) {
  std::string whole;
  whole.reserve(pieces.size());
  while (pieces.size() != 0) RETURN_IF_ERROR(pieces.read(whole));
  return whole;
}

void JoinedPieces::append(std::string bytes) {
  if (bytes.empty()) return;
  size_ += bytes.size();
  memory_bytes_ += sizeof(Part) + bytes.size();
  parts_.push_back({std::move(bytes), nullptr});
}

void JoinedPieces::append(std::unique_ptr<Pieces> pieces) {
  if (pieces->size() == 0) return;
  size_ += pieces->size();
  memory_bytes_ += sizeof(Part) + pieces->memory_bytes();
  parts_.push_back({{}, std::move(pieces)});
}

absl::Status JoinedPieces::produce(std::string& out) {
  const size_t before = out.size();
  Part& part = parts_.front();
  if (part.pieces == nullptr) {
    out += part.bytes;
  } else if (absl::Status status = part.pieces->read(out); !status.ok()) {
    return status;
  }
  if (part.pieces == nullptr || part.pieces->size() == 0) parts_.pop_front();
  size_ -= out.size() - before;
  return absl::OkStatus();
}

}  // namespace holdfast
