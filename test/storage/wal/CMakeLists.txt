holdfast_test(wal_test
  SOURCES committed_entries_test.cc parity_test.cc record_test.cc salvaged_log_test.cc snap_file_test.cc
          wal_corruption_test.cc wal_crash_test.cc wal_error_test.cc wal_files_test.cc wal_start_cases_test.cc
          wal_start_test.cc wal_test.cc
  DEPENDS wal sim_disk)
holdfast_test(wal_etcd_test SOURCES wal_etcd_test.cc DEPENDS wal os PARTS core)
