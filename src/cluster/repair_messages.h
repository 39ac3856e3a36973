// RepairRequest and RepairResponse are the messages with which a Holdfast member fetches intact records, or a whole
// database, from another one (docs/decisions/0096). They are encoded in protobuf's wire format, followed by a CRC-32C.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/types.h"
#include "env/metrics.h"

namespace holdfast::cluster {

struct RepairRequest {
  static constexpr size_t kKeysMax = 64;
  enum class Kind : uint8_t {
    records,  // fetch the records of Bucket::key that are listed in `keys`
    // Open a snapshot of the database that includes at least the entries up to `index`. The requester's previous
    // snapshot is reused if it is recent enough and still unread.
    open,
    // Read the open snapshot, identified by its `index`, from `offset` on. Pieces must be read in order, and only the
    // most recent one can be requested again.
    piece
  };
  ClusterId cluster;
  MemberId member;  // the requesting member
  Kind kind = Kind::records;
  std::vector<std::string> keys = {};
  Index index = Index(0);
  uint64_t offset = 0;
};

struct RepairResponse {
  // For Kind::records: keys and values. Records that are compacted or corrupt, or exceed the total size limit, are
  // omitted.
  std::vector<std::pair<std::string, std::string>> records = {};
  std::string snapshot = {};  // for Kind::open: an encoded raft::Snapshot
  uint64_t bytes = 0;         // for Kind::open: the size of the snapshot's bbolt file
  std::string piece = {};     // for Kind::piece: the requested part of the bbolt file
};

std::string encode(const RepairRequest& request);
std::string encode(const RepairResponse& response);
// Both return nothing for a malformed message.
std::optional<RepairRequest> decode_repair_request(std::string_view bytes);
std::optional<RepairResponse> decode_repair_response(std::string_view bytes);

// Returns the counter of repairs of this kind: "record" or "database".
env::Counter& repairs_counter(env::Metrics& metrics, const char* kind);

}  // namespace holdfast::cluster
