holdfast_library(kubernetes PROFILE cold
  SOURCES kubernetes_object.cc object_keys.cc value_text.cc
  DEPENDS base json
  PACKAGES absl::strings)
