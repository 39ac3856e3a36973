holdfast_library(peer
  SOURCES dialer.cc headers.cc lease_forwarder.cc member_gate.cc peer.cc peer_endpoints.cc peer_status.cc
          raft_endpoints.cc raft_transport.cc remote_calls.cc snapshot_receiver.cc snapshots.cc stream_codec.cc streams.cc
  DEPENDS base env limits json raft auth membership mvcc cluster consensus server startup tls net http
  PACKAGES absl::strings OpenSSL::Crypto)
