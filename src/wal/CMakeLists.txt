holdfast_library(wal
  SOURCES committed_entries.cc decoder.cc record.cc replay.cc segments.cc snap_file.cc wal.cc
  DEPENDS base env raft
  PACKAGES absl::cord absl::status absl::statusor)
