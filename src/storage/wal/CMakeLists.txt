holdfast_library(wal
  SOURCES committed_entries.cc decoder.cc parity.cc record.cc replay.cc salvaged_log.cc segment_scrub.cc segments.cc
          snap_file.cc sync_point.cc wal.cc
  DEPENDS base env raft
  PACKAGES absl::cord absl::status absl::statusor)
