// lease_references() lists the leases that a log entry names, so that repair can reconstruct lost lease records.
#pragma once

#include <vector>

#include "api/raft_request.h"

namespace holdfast::api {

struct LeaseReference {
  LeaseId id;
  int64_t ttl = 0;  // in seconds; only for a grant
};
// Returns the one lease of a grant or a revocation, or the leases of all puts, in both branches of a transaction.
std::vector<LeaseReference> lease_references(const ParsedRequest& request);

}  // namespace holdfast::api
