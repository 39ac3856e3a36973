holdfast_test(backend_test
  SOURCES backend_maintenance_test.cc backend_test.cc batch_test.cc bbolt_error_test.cc bbolt_test.cc
          lmdb_corruption_test.cc lmdb_engine_test.cc lmdb_error_test.cc lmdb_file_test.cc succession_test.cc
          threads_test.cc unchecksummed_file_test.cc
  DEPENDS backend os sim_disk)
