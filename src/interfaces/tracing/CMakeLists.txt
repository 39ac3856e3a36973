holdfast_library(tracing
  SOURCES call_tracer.cc span_exporter.cc spans.cc
  DEPENDS base env api client consensus net http grpc rpc proto)
