holdfast_library(mvcc
  SOURCES compactor.cc index_snapshot.cc key_index.cc key_tree.cc key_value.cc key_versions.cc pin.cc store.cc
          store_core.cc usage.cc watch_events.cc watch_fanout.cc watch_feed.cc watch_hub.cc watch_matcher.cc watch_pieces.cc
          watch_scans.cc watch_sender.cc watch_sink.cc watcher_table.cc
  DEPENDS base env limits backend
  PACKAGES absl::btree absl::flat_hash_map absl::flat_hash_set absl::hash absl::inlined_vector absl::status
           absl::statusor)
