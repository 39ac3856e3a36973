holdfast_library(client
  SOURCES async_client.cc async_naming.cc async_session.cc balancer.cc candidate.cc client.cc encoding.cc key_prefix.cc
          lease_keeper.cc leasing.cc naming.cc requests.cc snapshot_hash.cc steps.cc txn.cc watcher.cc
  DEPENDS base env json proto
  PACKAGES absl::flat_hash_map absl::status absl::statusor protobuf::libprotobuf OpenSSL::Crypto)
