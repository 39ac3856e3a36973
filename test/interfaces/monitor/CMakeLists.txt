holdfast_test(monitor_test
  SOURCES traffic_test.cc
  DEPENDS monitor)
