// Decoder reads the records of a write-ahead log (WAL) and verifies their checksums. It distinguishes the end of the
// WAL from a torn write and from corruption.
//
// A torn tail is what an interrupted write leaves at the end of the last segment (WAL-10): a record that is longer than
// the rest of the file, or an invalid record that covers a 512-byte sector of zeros. Disks write whole sectors, so the
// interrupted write didn't reach that sector. The decoder reports three cases as corruption that etcd accepts as a torn
// tail or as the end of the WAL. No interrupted write produces them, and truncating the WAL there would lose
// acknowledged entries:
//  - a wrong length field before a valid record, or one above 4 GiB, which no Protobuf message has;
//  - a zero length followed by other bytes in the same sector;
//  - a record with one flipped bit, found by the difference of the checksums.
//
// The decoder looks at one record. What it takes for a torn tail is corruption if a sync point follows (salvaged_log.h).
//
// cut_tail_off() truncates a segment at its torn record.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "env/file_system.h"
#include "wal/record.h"

namespace holdfast::wal {

class Decoder {
 public:
  struct Source {
    std::string path;
    env::File* file = nullptr;  // must outlive the decoder
  };
  explicit Decoder(std::vector<Source> sources) : sources_(std::move(sources)) {}

  // Reads the next record and checks it. Returns true if there is one; its data is valid until the next call. Returns
  // false at the end of the WAL. Errors: Fault::torn_tail, Fault::corrupt, or that of reading the file. Crc records are
  // returned too.
  absl::StatusOr<bool> next(Record& record);

  // Makes next() see what was appended to the current segment since its end was reached.
  absl::Status refresh();

  // Returns true if the rest of the current segment, after the last valid record, is all zeros.
  absl::StatusOr<bool> only_zeros_follow();
  // For a decoder of one segment that isn't used with next(): returns true if an interrupted write explains the invalid
  // record at `offset`. `crc` is the checksum of the records before it.
  absl::StatusOr<bool> is_torn_at(uint64_t offset, uint32_t crc);

  uint32_t crc() const { return crc_; }
  // Number of the current segment, from 0.
  size_t segment() const { return current_; }
  // Offset just past the last valid record in the current segment.
  uint64_t last_offset() const { return offset_; }
  // Returns the position of the last record, for errors about its content: "in file '...' at position: ...".
  std::string position() const;

 private:
  static constexpr size_t kReadBytes = 256 * 1024;

  absl::Status open_source();
  absl::StatusOr<bool> next_in_source(Record& record);
  absl::StatusOr<std::string_view> bytes_at(uint64_t offset, uint64_t size);
  absl::StatusOr<bool> end_of_source();
  absl::Status check_order(const Record& record);
  absl::Status failed_record(uint64_t field, std::string_view reason);
  absl::StatusOr<bool> has_other_length(uint64_t frame_length);
  bool flipped_bit(std::string_view record) const;
  bool has_zero_sector(std::string_view data) const;
  absl::Status corrupt(std::string_view reason) const;
  absl::Status torn(std::string_view reason) const;
  bool in_last() const { return current_ + 1 == sources_.size(); }

  std::vector<Source> sources_;
  size_t current_ = 0;
  bool opened_ = false;
  uint64_t size_ = 0;           // of the current file
  uint64_t offset_ = 0;         // of the next frame
  uint64_t record_offset_ = 0;  // of the last returned record
  uint64_t records_ = 0;        // records read from the current file
  uint32_t crc_ = 0;

  // The bytes of the current file from buffer_offset_ on. Not a std::string, which would be filled with zeros before
  // each read.
  std::string_view buffer() const { return {buffer_.get(), buffer_size_}; }
  std::unique_ptr<char[]> buffer_;
  size_t buffer_capacity_ = 0;
  size_t buffer_size_ = 0;
  uint64_t buffer_offset_ = 0;
};

std::string_view without_trailing_zeros(std::string_view bytes);

// Removes a torn tail, which an interrupted write has left at the end of the last segment (WAL-10).

struct WalEnvironment;

struct TornTail {
  std::string path;
  env::File& file;    // must be open for writing, and locked
  uint64_t offset;    // just past the last valid record
  absl::Status tear;  // the decoder's Fault::torn_tail error, for the server log
};
// Truncates the segment at the torn record and syncs it. If there is enough free space, a copy of the whole segment is
// kept as "{path}.broken".
absl::Status cut_tail_off(const WalEnvironment& environment, const std::string& directory, const TornTail& tail);

}  // namespace holdfast::wal
