// GrpcOutbox is the send queue of one gRPC call: it holds messages until they are written as HTTP/2 DATA frames. Each
// message, including its shared tail (see OutMessage), is copied only once: into the connection's output buffer.
//
// Two kinds of message are encoded lazily, by read_piece(), once they reach the front of the queue: large messages that
// are serialized incrementally (Pieces), and messages that must be compressed.
//
// bytes() is the amount left to send, and ready_bytes() the leading part of it that is already encoded. memory_bytes()
// is what counts against the connection's memory limit. It excludes charged_bytes(): shared tails that a
// limits::SharedCharge already accounts for.
//
// Used on the connection's I/O thread.
#pragma once

#include <algorithm>
#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "grpc/grpc_call.h"
#include "grpc/grpc_wire.h"
#include "http/gzip.h"
#include "limits/memory_budget.h"

namespace holdfast::grpc {

class GrpcOutbox {
 public:
  size_t bytes() const { return bytes_; }  // including the messages' prefixes
  size_t messages() const { return messages_.size() - first_; }
  size_t charged_bytes() const { return charged_; }  // in tails with a SharedCharge
  // Memory used by the queued messages. A message in pieces counts with less than its size, and tails with a
  // SharedCharge don't count. `piece_bytes` is the allowance for the current piece.
  size_t memory_bytes(size_t piece_bytes = kPieceBytesCounted) const {
    size_t own = charged_ == 0 ? bytes_ : bytes_ - charged_ + messages() * sizeof(Outgoing);
    if (unencoded_bytes_ != 0) own = std::min(own, own - unencoded_bytes_ + pieces_memory_ + piece_bytes);
    return messages() == 0 ? own : own + overhead_of_first();
  }
  // The memory of the queue itself, which stays when it is empty.
  size_t slot_bytes() const { return messages_.capacity() * sizeof(Outgoing); }

  // True if read_piece() must be called before anything can be sent.
  bool needs_piece() const {
    if (unencoded_bytes_ == 0) return false;
    const Outgoing& first = messages_[first_];
    return first.to_compress || (first.message.pieces != nullptr && first.message.head.empty());
  }
  // Reads or compresses the next piece of the first message. After an error, the caller must drop().
  absl::Status read_piece();
  // Sends the first message uncompressed if it is in pieces or has a SharedCharge, because a compressed copy would need
  // additional memory. Does nothing once compression has begun.
  void avoid_costly_compression();
  // Returns how many bytes can be sent without another piece, at most `max`.
  size_t ready_bytes(size_t max) const {
    return std::min(max, unencoded_bytes_ == 0 ? bytes_ : bytes_before_piece(max));
  }

  // `charge` is empty, or accounts for the message's tail.
  void push(OutMessage&& message, limits::SharedCharge charge = {});
  // Compresses the message with gzip once it reaches the front of the queue. Until then, it counts with its full size.
  void push_to_compress(OutMessage&& message, limits::SharedCharge charge = {});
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
    OutMessage message;           // if it is in pieces, `head` is the current one
    limits::SharedCharge charge;  // must be destroyed before the tail is
    bool to_compress = false;
    // The bytes that can be sent now.
    size_t size() const { return to_compress ? 0 : sizeof prefix + message.head.size() + message.tail.size(); }
    bool is_whole() const { return !to_compress && message.pieces == nullptr; }
  };
  struct Compression {
    http::GzipEncoder encoder;
    size_t size = 0;        // of the message
    size_t done = 0;        // bytes of it that the encoder has
    std::string part;       // its head, or its current piece
    size_t part_begin = 0;  // in the message
  };

  size_t bytes_before_piece(size_t enough) const;
  // The first message's unused capacity, and its sent bytes: it keeps its memory until its last byte is sent.
  size_t overhead_of_first() const;
  absl::Status compress_piece();

  std::vector<Outgoing> messages_;
  size_t first_ = 0;         // the first message that isn't sent completely
  size_t first_offset_ = 0;  // sent bytes of it
  size_t bytes_ = 0;
  size_t unencoded_bytes_ = 0;                // the part of bytes_ not yet serialized or compressed
  size_t pieces_memory_ = 0;                  // memory counted for unencoded_bytes_
  size_t charged_ = 0;                        // the part of bytes_ that is in tails with a SharedCharge
  std::unique_ptr<Compression> compression_;  // of the first message, once it has begun
  size_t announced_ = 0;
  bool dropped_ = false;  // drop what follows the announced bytes
};

}  // namespace holdfast::grpc
