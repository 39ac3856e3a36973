// Queues the messages of one call until they are sent in HTTP/2 DATA frames. Each message, including its shared tail,
// is copied only once: into the connection's output buffer.
//
// Used on the connection's I/O thread.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string>
#include <vector>

#include "grpc/grpc_call.h"
#include "grpc/grpc_wire.h"

namespace holdfast::grpc {

class GrpcOutbox {
 public:
  size_t bytes() const { return bytes_; }  // including the messages' prefixes
  // The memory to count for them, which is less for messages in pieces.
  size_t memory_bytes() const {
    if (unread_ == 0) return bytes_;
    return std::min(bytes_, bytes_ - unread_ + pieces_memory_ + kPieceBytesCounted);
  }

  // True if read_piece() must be called before anything can be sent.
  bool needs_piece() const {
    return unread_ != 0 && messages_[first_].message.pieces != nullptr && messages_[first_].message.head.empty();
  }
  // After an error, the caller must drop().
  absl::Status read_piece();
  // Returns how many bytes can be sent without another piece, at most `max`.
  size_t ready_bytes(size_t max) const { return std::min(max, unread_ == 0 ? bytes_ : bytes_before_piece(max)); }

  void push(OutMessage&& message);
  // Reserves the next `size` bytes for a DATA frame (at most ready_bytes()). The next take() must be for this frame.
  void announce(size_t size) { announced_ = size; }
  // Appends the announced `size` bytes to `out` and removes the messages that are sent completely.
  void take(size_t size, std::string& out);
  // Drops all messages, except for the bytes of an announced frame: they must still be sent.
  void drop();
  // Drops everything at the end of the stream, including an announced frame.
  void close();

 private:
  struct Outgoing {
    char prefix[MessageReader::kPrefixBytes];
    OutMessage message;  // if it is in pieces, `head` is the current one
    size_t size() const { return sizeof prefix + message.head.size() + message.tail.size(); }
  };
  size_t bytes_before_piece(size_t enough) const;

  std::vector<Outgoing> messages_;
  size_t first_ = 0;         // the first message that isn't sent completely
  size_t first_offset_ = 0;  // sent bytes of it
  size_t bytes_ = 0;
  size_t unread_ = 0;         // the part of bytes_ that is still in Pieces
  size_t pieces_memory_ = 0;  // of those Pieces
  size_t announced_ = 0;
  bool dropped_ = false;  // drop what follows the announced bytes
};

}  // namespace holdfast::grpc
