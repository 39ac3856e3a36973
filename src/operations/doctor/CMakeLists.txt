holdfast_library(doctor PROFILE cold
  SOURCES diagnosis.cc finding_monitor.cc member_diagnosis.cc
  DEPENDS base env membership api cluster proto
  PACKAGES absl::strings)
