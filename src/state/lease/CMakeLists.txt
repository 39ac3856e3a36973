holdfast_library(lease
  SOURCES lessor.cc
  DEPENDS base env
  PACKAGES absl::btree absl::flat_hash_map absl::flat_hash_set absl::hash absl::status absl::statusor)
