holdfast_test(watch_test
  SOURCES watch_hub_test.cc watch_matcher_test.cc watch_model_test.cc watch_threads_test.cc
  DEPENDS watch os proto)
