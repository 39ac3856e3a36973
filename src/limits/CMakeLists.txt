holdfast_library(limits
  SOURCES client_id.cc client_quota.cc in_flight_limit.cc limit_table.cc memory_budget.cc stop_token.cc
  DEPENDS base env
  PACKAGES absl::status)
