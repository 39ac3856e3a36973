holdfast_library(s3 PROFILE cold
  SOURCES aws_credentials.cc aws_http.cc s3_store.cc
  DEPENDS base env json backup net http
  PACKAGES absl::status absl::statusor absl::strings OpenSSL::Crypto PkgConfig::EXPAT)
