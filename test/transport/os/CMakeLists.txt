holdfast_test(os_test
  SOURCES file_owner_test.cc posix_file_system_test.cc process_test.cc prometheus_metrics_test.cc resources_test.cc
          storage_check_test.cc thread_executor_test.cc zap_logger_test.cc
  DEPENDS os)
