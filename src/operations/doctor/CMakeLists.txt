holdfast_library(doctor PROFILE cold
  SOURCES diagnosis.cc finding_monitor.cc load_check.cc member_diagnosis.cc member_replacement.cc
          scrub_progress.cc state_comparison.cc survey_rules.cc
  DEPENDS base env client membership api cluster proto
  PACKAGES absl::strings)
