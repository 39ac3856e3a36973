// RepairSource serves the requests of a member that repairs its WAL or its database: it sends log entries, records, or
// a whole snapshot in pieces (cluster/repair_messages.h). Each member can have one snapshot open. Thread-safe.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "cluster/repair_messages.h"
#include "consensus/member_info.h"
#include "consensus/snapshot.h"

namespace holdfast::consensus {

class RepairSource {
 public:
  struct Parts {
    env::Executor& apply;
    env::Executor& bulk;
    apply::StateMachine& machine;
    const MemberInfo& member;
    BackendSnapshots& snapshots;
    Logger& log;
    RaftOwner& raft;
    env::FileSystem& files;
    const cluster::MemberConfig& config;
  };
  explicit RepairSource(Parts parts) : parts_(parts) {}

  // Handles an encoded RepairRequest. Calls `done` with the encoded RepairResponse, on any thread. If the member stops,
  // it may not be called.
  using Done = UniqueFunction<void(absl::StatusOr<std::string>)>;
  void respond(std::string_view request, Done done);
  // Makes later requests for records or for a new snapshot fail. Call it on the apply executor, before the backend is
  // closed.
  void stop() { stopped_ = true; }

 private:
  struct Session {
    bool is_unread() const { return body != nullptr && piece.empty(); }

    Index index;
    std::string description;  // the response to the request that has opened it
    std::unique_ptr<SnapshotBody> body;
    uint64_t offset = 0;  // of `piece`, which was sent last
    std::string piece = {};
    env::Instant used;
  };
  bool begin_request(MemberId member);
  void end_request(MemberId member);
  cluster::LogSummary summarize_log() const;
  void read_entries(cluster::RepairRequest request, Done done);
  void open(const cluster::RepairRequest& request, Done done);
  std::string read_records(backend::Backend& backend, int64_t revision, const cluster::RepairRequest& request) const;
  absl::StatusOr<std::string> read_piece(const cluster::RepairRequest& request);
  void close_when_idle(MemberId member);

  const Parts parts_;
  bool stopped_ = false;                  // used on the apply executor
  std::map<MemberId, Session> sessions_;  // used on the bulk executor
  Mutex mutex_;
  std::set<MemberId> busy_ ABSL_GUARDED_BY(mutex_);  // members whose request is being served
};

}  // namespace holdfast::consensus
