holdfast_library(limits
  SOURCES client_id.cc client_quota.cc in_flight_limit.cc limit_table.cc memory_budget.cc prefix_rules.cc
          stop_token.cc write_flows.cc write_room.cc
  DEPENDS base env
  PACKAGES absl::inlined_vector absl::status absl::statusor absl::strings)
