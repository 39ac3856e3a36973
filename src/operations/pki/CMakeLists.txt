holdfast_library(pki PROFILE cold
  SOURCES certificate_directory.cc subject_names.cc
  DEPENDS base env tls
  PACKAGES absl::status absl::statusor)
