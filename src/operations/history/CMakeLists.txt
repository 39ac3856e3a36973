holdfast_library(history PROFILE cold
  SOURCES all_keys.cc cluster_past.cc key_history.cc key_selection.cc keys_at_revision.cc namespace_plan.cc undo.cc undo_writer.cc
  DEPENDS base env limits kubernetes client mvcc recovery backup offline proto
  PACKAGES absl::status absl::statusor)
