holdfast_library(backup
  SOURCES apply_recorder.cc catalog.cc guarded_snapshot.cc object_format.cc object_store.cc restore.cc uploader.cc
  DEPENDS base env raft wal backend mvcc api apply cluster recovery consensus
  PACKAGES absl::status absl::statusor absl::strings OpenSSL::Crypto PkgConfig::ZSTD)
