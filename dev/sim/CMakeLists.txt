# The simulated disk. Crash tests of wal, backend and snapshots link it without the rest of the simulator.
holdfast_library(sim_disk
  SOURCES disk_node.cc sim_disk.cc
  DEPENDS base env
  PACKAGES absl::status absl::statusor fmt::fmt)

# Virtual time, processes, network and checkers, without server code.
holdfast_library(sim_world
  SOURCES checkers.cc kv_model.cc linearizability.cc network.cc scheduler.cc sim_process.cc
  DEPENDS base env raft
  PACKAGES absl::flat_hash_map absl::flat_hash_set fmt::fmt)

# Simulated machines that run complete members.
holdfast_library(sim
  SOURCES administrator.cc check_failed.cc cluster_run.cc history_file.cc knobs.cc kv_client.cc lease_simulation.cc
          library_client.cc machine.cc nemesis.cc nemesis_disks.cc peer_traffic.cc rights.cc simulation.cc
          slow_reading.cc watch_clients.cc workload.cc
  DEPENDS sim_world sim_disk base env raft auth membership wal backend mvcc api apply client startup consensus server proto
  PACKAGES absl::status absl::statusor absl::strings fmt::fmt)
set_source_files_properties(check_failed.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
