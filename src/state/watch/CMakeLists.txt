holdfast_library(watch
  SOURCES watch_catch_up.cc watch_events.cc watch_fanout.cc watch_feed.cc watch_hub.cc watch_matcher.cc
          watch_pieces.cc watch_sender.cc watch_sink.cc watcher_table.cc
  DEPENDS base env limits mvcc
  PACKAGES absl::btree absl::flat_hash_map absl::flat_hash_set absl::hash absl::inlined_vector)
