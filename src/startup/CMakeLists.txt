holdfast_library(startup
  SOURCES bootstrap.cc cluster_finder.cc data_check.cc database_fetcher.cc discovery.cc member_records.cc
          remote_cluster.cc repair_messages.cc snapshot_import.cc takeover.cc
  DEPENDS base env limits raft auth wal backend mvcc membership api apply
  PACKAGES absl::flat_hash_map absl::flat_hash_set absl::strings OpenSSL::Crypto)
