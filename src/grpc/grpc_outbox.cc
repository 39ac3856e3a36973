#include "grpc/grpc_outbox.h"

#include <string_view>
#include <utility>

#include "base/check.h"
#include "base/errors.h"

namespace holdfast::grpc {
namespace {

// close() frees a vector with a larger capacity, before the next call uses the outbox.
constexpr size_t kSlotsKept = 64;
// An empty outbox of an open stream frees a larger vector. A watch stream lives for weeks and must not keep the memory
// of one burst; a busy stream must not allocate all the time.
constexpr size_t kIdleSlotsKept = 512;

}  // namespace

void GrpcOutbox::push(OutMessage&& message) {
  const size_t size = message.size();
  if (message.pieces != nullptr) {
    CHECK(size != 0);
    unread_ += size;
    pieces_memory_ += message.pieces->memory_bytes();
  }
  Outgoing& last = messages_.emplace_back();
  write_message_prefix(last.prefix, size);
  last.prefix[0] = static_cast<char>(message.compressed);
  last.message = std::move(message);
  bytes_ += sizeof last.prefix + size;
}

absl::Status GrpcOutbox::read_piece() {
  OutMessage& message = messages_[first_].message;
  pieces_memory_ -= message.pieces->memory_bytes();
  RETURN_IF_ERROR(message.pieces->read(message.head));
  unread_ -= message.head.size();
  if (message.pieces->size() == 0) {
    message.pieces = nullptr;
  } else {
    pieces_memory_ += message.pieces->memory_bytes();
  }
  return absl::OkStatus();
}

size_t GrpcOutbox::bytes_before_piece(size_t enough) const {
  size_t bytes = messages_[first_].size() - first_offset_;
  for (size_t i = first_; bytes < enough && messages_[i].message.pieces == nullptr;) bytes += messages_[++i].size();
  return bytes;
}

void GrpcOutbox::take(size_t size, std::string& out) {
  size_t left = size;
  while (left != 0) {
    Outgoing& first = messages_[first_];
    size_t offset = first_offset_;
    for (std::string_view part : {std::string_view(first.prefix, sizeof first.prefix),
                                  std::string_view(first.message.head), first.message.tail.view()}) {
      if (offset >= part.size()) {
        offset -= part.size();
        continue;
      }
      std::string_view piece = part.substr(offset, left);
      out.append(piece);
      left -= piece.size();
      first_offset_ += piece.size();
      offset = 0;
      if (left == 0) break;
    }
    if (first_offset_ != first.size()) continue;
    if (first.message.pieces != nullptr) {
      first.message.head.clear();
      first_offset_ = sizeof first.prefix;
    } else {
      const OutMessage sent = std::move(first.message);  // assigning an empty message would keep the memory
      ++first_;
      first_offset_ = 0;
    }
  }
  bytes_ -= size;
  announced_ = 0;
  if (dropped_ || first_ == messages_.size()) {
    dropped_ = false;
    drop();
  } else if (first_ > kSlotsKept && first_ * 2 > messages_.size()) {
    messages_.erase(messages_.begin(), messages_.begin() + static_cast<ptrdiff_t>(first_));
    first_ = 0;
  }
}

void GrpcOutbox::drop() {
  unread_ = pieces_memory_ = 0;
  if (announced_ != 0) {
    bytes_ = announced_;
    dropped_ = true;
    return;
  }
  messages_.clear();
  if (messages_.capacity() > kIdleSlotsKept) messages_.shrink_to_fit();
  first_ = first_offset_ = bytes_ = 0;
}

void GrpcOutbox::close() {
  announced_ = 0;
  dropped_ = false;
  drop();
  if (messages_.capacity() > kSlotsKept) messages_.shrink_to_fit();
}

}  // namespace holdfast::grpc
