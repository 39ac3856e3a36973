holdfast_library(server
  SOURCES admission.cc auth_change_check.cc auth_precheck.cc authenticator.cc costly_writes.cc downgrades.cc
          leader_transfer.cc lease_requests.cc long_reads.cc membership_changes.cc mixed_cluster.cc range_stream.cc response_header.cc
          v3_server.cc v3_server_auth.cc v3_server_cluster.cc v3_server_leases.cc v3_server_maintenance.cc
          v3_server_reads.cc
  DEPENDS base env limits raft lease auth membership wal backend mvcc watch api apply cluster datadir consensus proto
  PACKAGES absl::flat_hash_map absl::flat_hash_set absl::strings OpenSSL::Crypto)
