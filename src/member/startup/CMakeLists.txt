holdfast_library(startup PROFILE cold
  SOURCES auto_finder.cc cluster_finder.cc copy_check.cc data_repair.cc database_fetcher.cc discovery.cc
          forced_start.cc repair_peers.cc start_plan.cc
  DEPENDS base env limits json raft auth lease membership wal backend mvcc api apply cluster datadir consensus
  PACKAGES absl::cord absl::flat_hash_map absl::flat_hash_set absl::strings OpenSSL::Crypto)
