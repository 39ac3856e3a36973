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
    records,  // of Bucket::key, with these `keys`
    open,  // a snapshot that has at least the entries up to `index`; reuses the member's previous one if still unread
    piece  // of the open snapshot at `index`, from `offset` on. Only the last piece can be requested again
  };
  ClusterId cluster;
  MemberId member;  // the requesting member
  Kind kind = Kind::records;
  std::vector<std::string> keys = {};
  Index index = Index(0);
  uint64_t offset = 0;
};

struct RepairResponse {
  // Keys and values. Records that are compacted or corrupt, or exceed the total size limit, are omitted.
  std::vector<std::pair<std::string, std::string>> records = {};
  std::string snapshot = {};  // an encoded raft::Snapshot
  uint64_t bytes = 0;         // of its bbolt file
  std::string piece = {};
};

std::string encode(const RepairRequest& request);
std::string encode(const RepairResponse& response);
// Both return nothing for a malformed message.
std::optional<RepairRequest> decode_repair_request(std::string_view bytes);
std::optional<RepairResponse> decode_repair_response(std::string_view bytes);

// Returns the counter of repairs of this kind: "record" or "database".
env::Counter& repairs_counter(env::Metrics& metrics, const char* kind);

}  // namespace holdfast::cluster
