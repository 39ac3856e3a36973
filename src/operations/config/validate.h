// Validates the configuration and returns etcd's error texts (FLG-06; etcd embed/config.go Validate,
// config_logging.go). Validation also fills in config.resolved. openssl_cipher() maps Go's names of TLS cipher suites
// to OpenSSL's.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "config/command_line.h"
#include "config/config.h"

namespace holdfast::config {

// Maps Go's names of TLS cipher suites, which --cipher-suites takes as in etcd (client/pkg/tlsutil/cipher_suites.go),
// to OpenSSL's. Returns OpenSSL's name. The result is an empty string for suites of TLS 1.3, which can't be selected in
// Go, and nullopt for an unknown name.
std::optional<std::string_view> openssl_cipher(std::string_view go_name);

// Validates the log settings and fills the log part of config.resolved.
absl::Status validate_logging(ServerConfig& config);
// Validates all other settings and fills the rest of config.resolved. Appends warnings to `notices`.
absl::Status validate(ServerConfig& config, std::vector<Notice>& notices);
// Validates only the TLS versions and cipher suites.
absl::Status validate_tls(const ServerConfig& config);

}  // namespace holdfast::config
