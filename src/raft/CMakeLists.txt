holdfast_library(raft
  SOURCES confchange.cc describe.cc election.cc follower.cc invariants.cc leader.cc quorum.cc raft.cc raft_config.cc
          raft_log.cc raftpb.cc raw_node.cc read_only.cc storage.cc tracker.cc
  DEPENDS base
  PACKAGES absl::function_ref absl::span absl::status absl::statusor absl::strings)
