holdfast_library(startup PROFILE cold
  SOURCES auto_finder.cc bootstrap.cc cluster_finder.cc data_check.cc data_format.cc data_owner.cc database_fetcher.cc
          discovery.cc member_identity.cc member_records.cc snapshot_import.cc takeover.cc
  DEPENDS base env limits json raft auth membership wal backend mvcc api apply cluster
  PACKAGES absl::cord absl::flat_hash_map absl::flat_hash_set absl::strings OpenSSL::Crypto)
