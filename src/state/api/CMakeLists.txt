holdfast_library(api
  SOURCES auditor.cc checks.cc command.cc etcd_rules.cc go_protobuf.cc quota.cc raft_request.cc request_text.cc
          request_views.cc routes.cc txn_meaning.cc
  DEPENDS base env limits auth membership proto
  PACKAGES absl::btree absl::flat_hash_set absl::status absl::statusor absl::strings)
