holdfast_library(cluster PROFILE cold
  SOURCES desired_members.cc identity_rules.cc incarnations.cc log_recovery_plan.cc member_status.cc membership_plan.cc
          remote_cluster.cc repair_messages.cc successor.cc
  DEPENDS base env limits json raft auth membership wal backend mvcc api
  PACKAGES absl::strings)
