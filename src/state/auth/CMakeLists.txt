holdfast_library(auth
  SOURCES auth_store.cc etcd_order.cc json_web_tokens.cc password.cc permissions.cc tokens.cc
  DEPENDS base env limits json
  PACKAGES absl::btree absl::flat_hash_map absl::hash absl::status absl::statusor OpenSSL::Crypto PkgConfig::NETTLE)
