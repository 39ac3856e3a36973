holdfast_library(monitor
  SOURCES cluster_history.cc traffic.cc usage_messages.cc
  DEPENDS base env limits json mvcc apply cluster consensus proto)
