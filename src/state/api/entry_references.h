// put_references() and lease_references() list the values and the leases that a log entry names, so that repair can
// reconstruct lost records.
#pragma once

#include <vector>

#include "api/raft_request.h"

namespace holdfast::api {

struct PutReference {
  std::string_view key, value;  // valid as long as the request
  LeaseId lease;
};
// Returns all puts, in both branches of a transaction. They may not have been executed.
std::vector<PutReference> put_references(const ParsedRequest& request);

struct LeaseReference {
  LeaseId id;
  int64_t ttl = 0;  // in seconds; only for a grant
};
// Returns the one lease of a grant or a revocation, or the leases of put_references().
std::vector<LeaseReference> lease_references(const ParsedRequest& request);

}  // namespace holdfast::api
