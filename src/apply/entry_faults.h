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

// The same for an entry that hasn't been proposed yet. Also rejects commands that would crash a member of this version.
// It doesn't apply this member's limits for a request's size and cost: the member that forwards it has applied its own,
// and its client would get no response.
std::string_view find_fault(const raft::Entry& proposed);

// Removes such entries from a proposal that another member forwards
// (MsgProp), and logs the first. Returns false if no entry is left.
bool keep_valid_entries(raft::Message& proposal, Logger& log);

}  // namespace holdfast::apply
