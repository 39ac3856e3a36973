holdfast_library(s3 PROFILE cold
  SOURCES aws_credentials.cc aws_http.cc azure_container.cc remote_store.cc restore_store.cc s3_bucket.cc s3_store.cc
          service_error.cc store_probe.cc
  DEPENDS base env json backup net http
  PACKAGES absl::status absl::statusor absl::strings absl::time OpenSSL::Crypto PkgConfig::EXPAT)
