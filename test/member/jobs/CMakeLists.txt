holdfast_test(jobs_test
  SOURCES auto_compactor_test.cc corruption_test.cc database_repair_test.cc purger_test.cc space_monitor_test.cc
          stall_monitor_test.cc time_keeper_test.cc version_monitor_test.cc
  DEPENDS jobs sim_disk)
