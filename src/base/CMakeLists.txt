holdfast_library(base
  SOURCES check.cc crc32c.cc errors.cc log.cc pieces.cc random.cc shared_bytes.cc text.cc thresholds.cc wire.cc
  PACKAGES absl::function_ref absl::status absl::statusor absl::strings fmt::fmt-header-only)
# Programs that survive a failed CHECK define check_failed() themselves.
set_source_files_properties(check.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
