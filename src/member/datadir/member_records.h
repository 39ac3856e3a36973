// These functions reconcile the member records in a database written by etcd with the Raft configuration
// (docs/decisions/0089). Holdfast takes the voters from the records, so a wrong record means a wrong quorum.
//
// etcd 3.5.1 to 3.5.19 write only additions and removals there, and old restore tools leave other clusters' members in
// it (VD-36). Until 3.5, etcd itself reads the members from its v2 store, which is in the .snap file and in the log
// entries after it.
#pragma once

#include <span>

#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "raft/raftpb.h"

namespace holdfast::datadir {

// The message for the server log if a function here has returned true.
inline constexpr std::string_view kMembersCorrected =
    "corrected the member records that etcd had stored, by Raft's configuration and etcd's v2 store";

// What to do with a member of Raft's configuration for which there is no record at all.
enum class UnknownMember : uint8_t { refused, added_without_urls };

// Corrects the records in `engine` durably, and returns true if any was wrong. `entries` are the log entries after
// `snapshot` that the engine has applied. The snapshot may lack its data or its configuration. Errors:
// FailedPrecondition for an unknown member, DataLoss, those of the engine.
absl::StatusOr<bool> correct_members(backend::Engine& engine, const raft::Snapshot& snapshot,
                                     std::span<const raft::Entry> entries, UnknownMember unknown);

// Marks a member record as a voter if it says "learner" but the ConfState stored in the same database lists the member
// as a voter. Returns true if it changed a record. Earlier Holdfast versions imported such records from etcd.
absl::StatusOr<bool> correct_learners(backend::Engine& engine);

}  // namespace holdfast::datadir
