holdfast_library(limits
  SOURCES client_id.cc memory_budget.cc stop_token.cc
  DEPENDS base env
  PACKAGES absl::status)
