holdfast_library(tls
  SOURCES certificate_chain.cc certificate_issuer.cc certificate_names.cc name_constraints.cc tls.cc tls_files.cc
  DEPENDS base limits
  PACKAGES OpenSSL::SSL OpenSSL::Crypto absl::strings)
