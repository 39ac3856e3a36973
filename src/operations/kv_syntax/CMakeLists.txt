holdfast_library(kv_syntax PROFILE cold
  SOURCES kv_requests.cc txn_script.cc
  DEPENDS base env client cli proto
  PACKAGES absl::strings)
