// RepairRequest and RepairResponse are the messages with which a Holdfast member fetches log entries, records or a whole
// database from another one (docs/decisions/0115, 0116). They are encoded in protobuf's wire format, followed by a
// CRC-32C. The donate_*() functions build the responses, for running members and for those that are under repair.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "backend/engine.h"
#include "base/types.h"
#include "cluster/log_recovery_plan.h"
#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "env/metrics.h"

namespace holdfast::cluster {

inline constexpr env::Duration kRepairTimeout = std::chrono::seconds(10);

struct RepairRequest {
  static constexpr size_t kKeysMax = 64;
  enum class Kind : uint8_t {
    records,  // fetch the records of Bucket::key that are listed in `keys`
    // Open a snapshot of the database that includes at least the entries up to `index`. The requester's previous
    // snapshot is reused if it is recent enough and still unread.
    open,
    // Read the open snapshot, identified by its `index`, from `offset` on. Pieces must be read in order, and only the
    // most recent one can be requested again.
    piece,
    gaps,     // fetch the records in `gaps`
    summary,  // describe the Raft log
    entries,  // fetch the log entries from `first` to `index`
  };
  ClusterId cluster = {};
  MemberId member = {};  // the requesting member
  Kind kind = Kind::records;
  std::vector<std::string> keys = {};
  Index index = Index(0);
  uint64_t offset = 0;
  std::vector<backend::Gap> gaps = {};
  Index first = {};
  // Optional for Kind::summary: the requester's term, and an entry that it knows to be committed.
  Term term = {};
  raft::EntryId committed = {};
};

struct RepairResponse {
  // For Kind::records and Kind::gaps. Records that are compacted or corrupt, or exceed the total size limit, are
  // omitted.
  std::vector<backend::StoredRecord> records = {};
  std::string snapshot = {};         // for Kind::open: an encoded raft::Snapshot
  uint64_t bytes = 0;                // for Kind::open: the size of the snapshot's bbolt file
  std::string piece = {};            // for Kind::piece: the requested part of the bbolt file
  LogSummary summary = {};           // for Kind::summary
  wal::LogFragments fragments = {};  // for Kind::entries
};

std::string_view name(RepairRequest::Kind kind);

// What a donor knows about the member that a request names.
struct RepairRequester {
  bool is_donor;   // it has the donor's own ID
  bool is_member;  // in the donor's configuration
  // The donor has peers but no leader. It may lack the entry that added the requester, and have the only intact copy.
  bool may_be_new;
};
// Returns PermissionDenied unless the donor may serve the request (docs/decisions/0124). A summary contains no data.
absl::Status check_requester(RepairRequest::Kind kind, RepairRequester requester);

std::string encode(const RepairRequest& request);
std::string encode(const RepairResponse& response);
// Both return nothing for a malformed message.
std::optional<RepairRequest> decode_repair_request(std::string_view bytes);
std::optional<RepairResponse> decode_repair_response(std::string_view bytes);

// `done` runs on to.reply_on.
void send_repair_request(RemoteCluster& remote, const RemoteCluster::Request& to, const RepairRequest& request,
                         RemoteCluster::Done<RepairResponse> done);

// For Kind::records and Kind::gaps. `scan` must visit the verified records of a gap, ascending.
RepairResponse donate_records(const RepairRequest& request, const Thresholds& thresholds,
                              absl::FunctionRef<void(const backend::Gap&, backend::Visitor)> scan);
// For Kind::entries. Blocks on the disk.
absl::StatusOr<RepairResponse> donate_entries(env::FileSystem& files, const MemberConfig& config,
                                              const RepairRequest& request);

// Returns the counter of repairs of this kind: "record", "page", "database" or "wal".
env::Counter& repairs_counter(env::Metrics& metrics, const char* kind);

}  // namespace holdfast::cluster
