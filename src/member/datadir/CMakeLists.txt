holdfast_library(datadir PROFILE cold
  SOURCES attached_files.cc bootstrap.cc cluster_identity.cc data_check.cc data_format.cc file_names.cc
          kept_databases.cc member_identity.cc member_records.cc snapshot_import.cc takeover.cc
  DEPENDS base env raft membership wal backend mvcc api apply cluster
  PACKAGES absl::cord absl::flat_hash_map absl::flat_hash_set absl::strings OpenSSL::Crypto)
