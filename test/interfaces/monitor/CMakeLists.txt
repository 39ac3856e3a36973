holdfast_test(monitor_test
  SOURCES traffic_test.cc value_text_test.cc
  DEPENDS monitor)
