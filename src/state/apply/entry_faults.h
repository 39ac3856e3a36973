// Finds Raft log entries that no member can apply. Garbage can reach the log through an open peer port. A leader
// rejects such entries when another member forwards them, and every member skips those that are in the log already.
// etcd members panic on them, and again after every restart.
#pragma once

#include <string_view>

#include "base/log.h"
#include "raft/raftpb.h"

namespace holdfast::api {
class ParsedRequest;
}

namespace holdfast::apply {

// Returns why no member can apply this command, or "" if it is valid. The result is the same on all members.
std::string_view find_fault(const api::ParsedRequest& request);

// Returns why a forwarded entry must not be appended to the Raft log, or "" if it is valid. Stricter than the overload
// above: it also rejects malformed conf changes, entries too large to replicate, and commands that would crash a member
// of this version. It doesn't enforce this member's configured limits on size and cost: the forwarding member has
// enforced its own, and the client of a dropped entry gets no response.
std::string_view find_fault(const raft::Entry& proposed);

// Removes the entries that find_fault() rejects from a proposal that another member has forwarded (MsgProp), and logs
// the first of them. Returns false if no entry is left.
bool keep_valid_entries(raft::Message& proposal, Logger& log);

}  // namespace holdfast::apply
