// MemberQueries is the interface for the read-only requests that diagnostics send to one member. Its methods block.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "doctor/report.h"

namespace holdfast::doctor {

class MemberQueries {
 public:
  virtual ~MemberQueries() = default;
  virtual absl::StatusOr<pb::StatusResponse> status(const std::string& endpoint) = 0;
  // A linearizable read that costs little.
  virtual absl::StatusOr<pb::RangeResponse> read(const std::string& endpoint) = 0;
  virtual absl::StatusOr<pb::AlarmResponse> alarms(const std::string& endpoint) = 0;
  virtual absl::StatusOr<pb::HashKVResponse> hash_keys(const std::string& endpoint, int64_t revision) = 0;
  // Queries all endpoints at the same time.
  using StateHashes = std::map<std::string, absl::StatusOr<holdfastpb::HashStateResponse>>;
  virtual StateHashes hash_state(const std::vector<std::string>& endpoints) = 0;
};

}  // namespace holdfast::doctor
