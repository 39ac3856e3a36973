holdfast_library(offline PROFILE cold
  SOURCES backup_checks.cc directory_check.cc file_usage.cc point_in_time.cc snapshot_restore.cc
  DEPENDS base env membership backend mvcc datadir recovery startup backup monitor
  PACKAGES absl::status absl::statusor)
