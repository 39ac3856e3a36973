holdfast_test(datadir_test
  SOURCES data_directory_test.cc defragmentation_test.cc file_names_test.cc log_start_test.cc member_records_test.cc
          unchecksummed_directory_test.cc
  DEPENDS datadir os sim_disk sim_world)
