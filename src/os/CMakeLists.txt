holdfast_library(os
  SOURCES allocator.cc log_file.cc resources.cc posix_file_system.cc profile.cc prometheus_metrics.cc system.cc
          system_name_resolver.cc thread_executor.cc zap_logger.cc
  DEPENDS base env limits
  PACKAGES absl::flat_hash_map absl::status absl::statusor absl::strings fmt::fmt ZLIB::ZLIB resolv)
