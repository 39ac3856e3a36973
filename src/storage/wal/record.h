// Encodes and decodes the records of etcd's write-ahead log (WAL-03..WAL-08; etcd server/storage/wal,
// walpb/record.proto).
//
//   segment  = frame* zero*                      every frame starts on a multiple of 8
//   frame    = length:8 (little endian) record pad
//              length: bits 0..55 size of record; bits 56..63: 0, or 0x80 | bytes of pad (0 to 7)
//   record   = 08 type  10 crc  [1a size data]   proto2 walpb.Record
//   crc      = CRC-32C over the data of this and all earlier records of the WAL.
//              A crc record repeats the previous record's crc, which doesn't cover its data. One without data begins
//              each segment. etcd ignores the data of the others: sync points (sync_point.h) and slots (parity.h).
//
// The payloads of state and snapshot records include their zero fields, as in etcd 3.4 to 3.7. Entries omit type 0, as
// in 3.7.
//
// RecordWriter frames records and keeps the running checksum. Fault classifies the errors about a WAL's contents.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/types.h"
#include "raft/raftpb.h"

namespace holdfast::wal {

// Faults that can be found in a WAL. Every error about the WAL's contents carries one of them besides its status code,
// so that callers needn't compare texts.
enum class Fault : uint8_t {
  none,
  file_not_found,      // "wal: file not found": there is no segment, or none for the snapshot
  not_continuous,      // a segment is missing in the sequence
  torn_tail,           // "unexpected EOF": the last write was interrupted; repair() may help
  corrupt,             // "walpb: crc mismatch" or an impossible record; the message names file and position
  metadata_conflict,   // "wal: conflicting metadata found"
  snapshot_mismatch,   // "wal: snapshot mismatch": same index, different term
  snapshot_not_found,  // "wal: snapshot not found"
  slice_out_of_range,  // "wal: slice bounds out of range": entries are missing
};

Fault fault_of(const absl::Status& status);
// Returns an error with this fault. The code is NotFound for file_not_found and snapshot_not_found, otherwise DataLoss.
absl::Status fault_status(Fault fault, std::string_view message);

enum class RecordType : uint8_t { metadata = 1, entry = 2, state = 3, crc = 4, snapshot = 5 };

// Records that a snapshot exists (walpb.Snapshot). conf_state is absent in logs of etcd before 3.5.
struct SnapshotRecord {
  Index index;
  Term term;
  std::optional<raft::ConfState> conf_state;

  bool operator==(const SnapshotRecord&) const = default;
};

// The member and cluster that the WAL belongs to (etcdserverpb.Metadata, WAL-07).
struct Metadata {
  MemberId node_id;
  ClusterId cluster_id;

  bool operator==(const Metadata&) const = default;
};

std::string encode(const Metadata& metadata);
absl::StatusOr<Metadata> decode_metadata(std::string_view bytes);

std::string encode(const raft::HardState& state);
std::string encode(const raft::ConfState& conf);
std::string encode(const SnapshotRecord& snapshot);

// Decode record payloads. They are stricter than protobuf, because a record's checksum doesn't cover its type: if the
// type byte of an entry is corrupt, it must not be read as a hard state. Errors: DataLoss with a short reason.
absl::StatusOr<raft::Entry> decode_entry(std::string_view data);
absl::StatusOr<raft::HardState> decode_state(std::string_view data);
absl::StatusOr<SnapshotRecord> decode_snapshot(std::string_view data);

constexpr uint64_t kSectorBytes = 512;  // the smallest unit that a disk writes as a whole
constexpr uint64_t kFrameBytes = 8;     // the length field

struct Frame {
  uint64_t record_bytes = 0;
  uint64_t pad_bytes = 0;
};
// Returns the length field for a record of this size, including the bits that describe its padding.
uint64_t encode_frame(uint64_t record_bytes);
// Returns nullopt if no writer produces this length field, that is, if it is corrupt.
std::optional<Frame> decode_frame(uint64_t field);

struct Record {
  RecordType type = RecordType::crc;
  uint32_t crc = 0;
  std::string_view data;  // points into the input
};
// Returns nullopt if the bytes don't have the form above or the type is unknown.
std::optional<Record> parse_record(std::string_view bytes);

// Encodes records as frames into its own buffer, and keeps the running checksum.
class RecordWriter {
 public:
  explicit RecordWriter(uint32_t crc = 0) : crc_(crc) {}

  void put(RecordType type, std::string_view data);
  void put_entry(const raft::Entry& entry);  // like put(RecordType::entry, encoded entry), but without an extra copy
  void put_crc(std::string_view sync_point = {});

  uint32_t crc() const { return crc_; }
  std::string_view buffered() const { return {buffer_.get(), size_}; }
  void clear();

 private:
  char* reserve(size_t bytes);
  char* begin_record(RecordType type, size_t data_bytes, bool has_data);
  void end_record(char* end);

  uint32_t crc_;
  std::unique_ptr<char[]> buffer_;
  size_t size_ = 0;
  size_t capacity_ = 0;
};

}  // namespace holdfast::wal
