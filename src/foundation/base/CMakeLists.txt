holdfast_library(base
  SOURCES check.cc crc32c.cc decode_text.cc errors.cc invariants.cc log.cc pieces.cc quantities.cc quoting.cc random.cc
          shared_bytes.cc text.cc thresholds.cc url.cc wire.cc
  PACKAGES absl::function_ref absl::status absl::statusor absl::strings absl::time)
# Binaries that survive a failed CHECK define check_failed() themselves.
set_source_files_properties(check.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

if(HOLDFAST_COMPILE_FMT)
  target_sources(holdfast_base PRIVATE fmt_library.cc)
  set_source_files_properties(fmt_library.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
else()
  # LINK_ONLY omits the definition of FMT_SHARED, which the precompiled header doesn't have.
  target_link_libraries(holdfast_base INTERFACE $<LINK_ONLY:fmt::fmt>)
endif()
