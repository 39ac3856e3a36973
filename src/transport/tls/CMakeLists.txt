holdfast_library(tls
  SOURCES certificate_chain.cc certificate_issuer.cc certificate_names.cc credentials.cc name_constraints.cc
          parsed_certificate.cc tls.cc tls_errors.cc
  DEPENDS base limits
  PACKAGES OpenSSL::SSL OpenSSL::Crypto absl::strings)
