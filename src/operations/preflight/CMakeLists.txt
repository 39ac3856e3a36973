holdfast_library(preflight PROFILE cold
  SOURCES backup_check.cc durable_paths.cc peer_check.cc security_summary.cc settings_check.cc start_check.cc start_error.cc
          sync_probe.cc
  DEPENDS base env wal backend auth membership api cluster datadir startup backup member tls net grpc os peer s3 config settings proto)
