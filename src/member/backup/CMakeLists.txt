holdfast_library(backup
  SOURCES apply_recorder.cc backup_health.cc catalog.cc guarded_snapshot.cc key_file.cc log_appender.cc manifestless_format.cc
          manifestless_import.cc object_format.cc object_store.cc
          cluster_restore.cc ownership.cc repository.cc repository_writer.cc restore.cc timeline_audit.cc uploader.cc
  DEPENDS base env json raft wal backend mvcc api apply cluster recovery consensus jobs
  PACKAGES absl::status absl::statusor absl::strings OpenSSL::Crypto PkgConfig::ZSTD)
