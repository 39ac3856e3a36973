holdfast_library(os
  SOURCES allocator.cc code_segments.cc crash_report.cc default_host.cc file_owners.cc hang_watch.cc journal.cc log_file.cc
          mounts.cc posix_file_system.cc posix_host_files.cc
          profile.cc prometheus_metrics.cc resources.cc storage_check.cc system.cc thread_executor.cc unix_groups.cc
          zap_logger.cc
  DEPENDS base env limits
  PACKAGES absl::flat_hash_map absl::status absl::statusor absl::strings ZLIB::ZLIB)

add_library(holdfast_static_program OBJECT EXCLUDE_FROM_ALL static_program.cc)
holdfast_use_profile(holdfast_static_program)
target_link_libraries(holdfast_static_program PRIVATE holdfast_os OpenSSL::Crypto)
