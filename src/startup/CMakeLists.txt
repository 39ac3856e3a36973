holdfast_library(startup
  SOURCES bootstrap.cc cluster_finder.cc data_check.cc discovery.cc etcd_data.cc remote_cluster.cc
  DEPENDS base env limits raft auth wal backend mvcc membership apply
  PACKAGES absl::flat_hash_map absl::flat_hash_set absl::strings OpenSSL::Crypto)
