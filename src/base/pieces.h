// Pieces is a byte stream of known length that is generated lazily in chunks ("pieces"), so that it is never in memory
// as a whole. Large responses have this form on their way from the store to a connection (docs/decisions/0060).
// JoinedPieces concatenates strings and other Pieces.
//
// May be used from any thread, but not concurrently.
#pragma once

#include <cstddef>
#include <list>
#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/thresholds.h"

namespace holdfast {

// The usual size of a piece. One that ends with a large value is larger.
inline constexpr size_t kDefaultPieceBytes = Thresholds().piece_bytes;
// The memory that a reader should charge for its current piece: more than a piece with the largest default value.
inline constexpr size_t kPieceBytesCounted = 2 * 1024 * 1024;

class Pieces {
 public:
  virtual ~Pieces() = default;
  // The bytes that haven't been read.
  virtual size_t size() const = 0;
  // About how much memory this object occupies.
  virtual size_t memory_bytes() const = 0;
  // Appends the next piece, which may be empty. Takes about a millisecond at most. Must not be called if size() is 0,
  // or after an error. An error means that the rest is lost; it is meant for the client. Without an error, size() has
  // dropped by exactly the appended bytes.
  absl::Status read(std::string& out);

 private:
  // Implements read(), which checks the size.
  virtual absl::Status produce(std::string& out) = 0;
};

// Returns the error for a response that differs from what was measured: INTERNAL, because that is a bug.
absl::Status response_has_changed();

// Reads all that is left.
absl::StatusOr<std::string> read_whole(Pieces& pieces);

// Concatenates strings and other Pieces.
class JoinedPieces final : public Pieces {
 public:
  void append(std::string bytes);
  void append(std::unique_ptr<Pieces> pieces);

  size_t size() const override { return size_; }
  size_t memory_bytes() const override { return memory_bytes_; }

 private:
  absl::Status produce(std::string& out) override;

  struct Part {
    std::string bytes;
    std::unique_ptr<Pieces> pieces;  // instead of `bytes`, if not null
  };
  std::list<Part> parts_;  // none is empty
  size_t size_ = 0;
  size_t memory_bytes_ = 0;
};

}  // namespace holdfast
