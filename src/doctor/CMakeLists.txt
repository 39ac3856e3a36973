holdfast_library(doctor PROFILE cold
  SOURCES diagnosis.cc member_diagnosis.cc
  DEPENDS base api cluster proto
  PACKAGES absl::strings)
