// MemberDependencies and MemberShared hold what every component of a member needs: configuration, environment and
// executors, and the state that the components share. Member creates both before the components. RaftLog forwards
// raft's log messages to the member's logger.
#pragma once

#include "base/log.h"
#include "cluster/member_config.h"
#include "consensus/executors.h"
#include "consensus/member_view.h"
#include "consensus/peers.h"
#include "consensus/published_raft_state.h"
#include "consensus/snapshot.h"
#include "consensus/wait_table.h"
#include "datadir/bootstrap.h"
#include "raft/raft_config.h"
#include "wal/wal.h"

namespace holdfast::consensus {

// RaftLog writes raft's log messages to the server log.
class RaftLog : public raft::TextLogger {
 public:
  explicit RaftLog(holdfast::Logger& log) : log_(log) {}

  bool enabled(raft::LogLevel level) const override { return log_.enabled(translate(level)); }
  void write(raft::LogLevel level, std::string_view line) override {
    log_.write(translate(level), line, {}, "raft", 0);
  }

 private:
  static holdfast::LogLevel translate(raft::LogLevel level) {
    switch (level) {
      case raft::LogLevel::debug:
        return holdfast::LogLevel::debug;
      case raft::LogLevel::info:
        return holdfast::LogLevel::info;
      case raft::LogLevel::warning:
        return holdfast::LogLevel::warn;
      case raft::LogLevel::error:
        return holdfast::LogLevel::error;
      case raft::LogLevel::fatal:
        return holdfast::LogLevel::fatal;
    }
    return holdfast::LogLevel::info;
  }
  holdfast::Logger& log_;
};

struct MemberDependencies {
  wal::WalEnvironment wal_environment() const { return environment.for_wal(); }

  const cluster::MemberConfig config;
  const cluster::Environment environment;
  const Executors executors;
  Peers& peers;
  datadir::StoredLog log;  // the open WAL, its contents at startup, and the member and cluster IDs
};

// State that the components share. Each field is thread-safe as its own header describes.
struct MemberShared {
  explicit MemberShared(const MemberDependencies& dependencies)
      : request_metrics(dependencies.environment.metrics),
        waits(dependencies.environment.clock, request_metrics),
        ids(dependencies.log.member, dependencies.environment.random.next()),
        raft_log(dependencies.environment.log),
        view(dependencies.log.member, dependencies.log.cluster, raft_state, dependencies.config.learner_serves_clients),
        backend_snapshots(dependencies.executors.bulk, dependencies.environment.metrics),
        operations(dependencies.executors.apply, dependencies.executors.bulk, view, backend_snapshots) {}

  PublishedRaftState raft_state;
  RequestMetrics request_metrics;
  WaitTable waits;
  RequestIdGenerator ids;
  RaftLog raft_log;
  MemberView view;
  BackendSnapshots backend_snapshots;
  BackendOperations operations;
};

}  // namespace holdfast::consensus
