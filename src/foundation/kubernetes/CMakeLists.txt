holdfast_library(kubernetes PROFILE cold
  SOURCES kubernetes_object.cc value_text.cc
  DEPENDS base json
  PACKAGES absl::strings)
