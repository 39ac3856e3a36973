holdfast_library(mvcc
  SOURCES change_plan.cc compactor.cc index_snapshot.cc key_counter.cc key_index.cc key_tree.cc key_value.cc
          key_versions.cc pin.cc store.cc store_core.cc usage.cc
  DEPENDS base env limits backend
  PACKAGES absl::btree absl::flat_hash_map absl::flat_hash_set absl::hash absl::inlined_vector absl::status
           absl::statusor)
