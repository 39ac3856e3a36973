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

void GrpcOutbox::push(OutMessage&& message, limits::SharedCharge charge) {
  const size_t size = message.size();
  if (message.pieces != nullptr) {
    CHECK(size != 0);
    unencoded_bytes_ += size;
    pieces_memory_ += message.pieces->memory_bytes();
  }
  Outgoing& last = messages_.emplace_back();
  write_message_prefix(last.prefix, size);
  last.prefix[0] = static_cast<char>(message.compressed);
  if (charge) charged_ += message.tail.size();
  last.message = std::move(message);
  last.charge = std::move(charge);
  bytes_ += sizeof last.prefix + size;
}

void GrpcOutbox::push_to_compress(OutMessage&& message, limits::SharedCharge charge) {
  if (message.pieces == nullptr) {
    unencoded_bytes_ += message.size();
    pieces_memory_ += message.size();
  }
  push(std::move(message), std::move(charge));
  messages_.back().to_compress = true;
}

void GrpcOutbox::avoid_costly_compression() {
  Outgoing& first = messages_[first_];
  if (!first.to_compress || compression_ != nullptr || (first.message.pieces == nullptr && !first.charge)) return;
  first.to_compress = false;
  if (first.message.pieces != nullptr) return;
  unencoded_bytes_ -= first.message.size();
  pieces_memory_ -= first.message.size();
}

absl::Status GrpcOutbox::compress_piece() {
  Outgoing& first = messages_[first_];
  OutMessage& message = first.message;
  if (compression_ == nullptr) {
    compression_ = std::make_unique<Compression>();
    compression_->size = message.size();
    compression_->part = std::move(message.head);
    // The result may be as large as the message.
    if (message.pieces != nullptr) pieces_memory_ += compression_->size - message.pieces->memory_bytes();
  }
  auto& [encoder, size, done, part, part_begin] = *compression_;
  if (message.pieces != nullptr && done == part_begin + part.size()) {
    part.clear();
    part_begin = done;
    RETURN_IF_ERROR(message.pieces->read(part));
  }
  const size_t at = done - part_begin;
  const std::string_view rest =
      at < part.size() ? std::string_view(part).substr(at) : message.tail.view().substr(at - part.size());
  const std::string_view piece = rest.substr(0, kDefaultPieceBytes);
  encoder.add(piece);
  done += piece.size();
  if (done < size) return absl::OkStatus();

  CHECK(done == size && size <= unencoded_bytes_ && size <= pieces_memory_);
  unencoded_bytes_ -= size;
  pieces_memory_ -= size;
  bytes_ -= size;
  if (std::exchange(first.charge, {})) charged_ -= message.tail.size();
  message = {.head = encoder.finish(), .compressed = true};
  bytes_ += message.size();
  write_message_prefix(first.prefix, message.size());
  first.prefix[0] = 1;
  first.to_compress = false;
  compression_ = nullptr;
  return absl::OkStatus();
}

absl::Status GrpcOutbox::read_piece() {
  if (messages_[first_].to_compress) return compress_piece();
  OutMessage& message = messages_[first_].message;
  pieces_memory_ -= message.pieces->memory_bytes();
  RETURN_IF_ERROR(message.pieces->read(message.head));
  CHECK(message.head.size() <= unencoded_bytes_);
  unencoded_bytes_ -= message.head.size();
  if (message.pieces->size() == 0) {
    message.pieces = nullptr;
  } else {
    pieces_memory_ += message.pieces->memory_bytes();
  }
  return absl::OkStatus();
}

size_t GrpcOutbox::bytes_before_piece(size_t enough) const {
  size_t bytes = messages_[first_].size() - first_offset_;
  for (size_t i = first_; bytes < enough && messages_[i].is_whole();) bytes += messages_[++i].size();
  return bytes;
}

size_t GrpcOutbox::overhead_of_first() const {
  const Outgoing& first = messages_[first_];
  const std::string& head = first.message.head;
  const size_t own = head.size() + (first.charge ? 0 : first.message.tail.size());
  return std::min(first_offset_, own) + head.capacity() - head.size();
}

void GrpcOutbox::take(size_t size, std::string& out) {
  CHECK(size + unencoded_bytes_ <= bytes_);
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
      if (first.charge && part.data() == first.message.tail.view().data()) charged_ -= piece.size();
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
      first.charge = {};
      const OutMessage sent = std::move(first.message);  // assigning an empty message would keep the memory
      ++first_;
      first_offset_ = 0;
    }
  }
  bytes_ -= size;
  announced_ = 0;
  INVARIANT(charged_ <= bytes_ && (first_ < messages_.size() || bytes_ == 0));
  if (dropped_ || first_ == messages_.size()) {
    dropped_ = false;
    drop();
  } else if (first_ > kSlotsKept && first_ * 2 > messages_.size()) {
    messages_.erase(messages_.begin(), messages_.begin() + static_cast<ptrdiff_t>(first_));
    first_ = 0;
  }
}

void GrpcOutbox::drop() {
  unencoded_bytes_ = pieces_memory_ = charged_ = 0;
  compression_ = nullptr;
  if (announced_ != 0) {
    for (Outgoing& outgoing : messages_) outgoing.charge = {};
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
