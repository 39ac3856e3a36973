holdfast_library(membership
  SOURCES cluster.cc initial_cluster.cc lineage.cc v2_store.cc version.cc
  DEPENDS base json raft
  PACKAGES absl::function_ref absl::status absl::statusor OpenSSL::Crypto)
