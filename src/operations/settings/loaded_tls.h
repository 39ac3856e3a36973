// LoadedTls holds the tls::CredentialLoaders of a member or proxy, and describes what they have loaded, for findings,
// metrics and `holdfast check`. Self-signed certificates of --auto-tls aren't included, because nobody verifies them.
// The const methods are thread-safe, and reload changed files.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "config/config.h"
#include "env/metrics.h"
#include "tls/tls.h"
#include "tls/tls_errors.h"

namespace holdfast::settings {

class LoadedTls {
 public:
  // Covers the ports of `config` that use TLS, and the connections to peers. `log` must outlive the loaders.
  LoadedTls(const config::ServerConfig& config, Logger& log);
  // Adds other files, with the flags that name them. The result is shared with the caller's connections.
  std::shared_ptr<tls::CredentialLoader> add(tls::CredentialFiles files, std::string certificate_flag,
                                             std::string authorities_flag, tls::TlsSide side);

  // Makes a listener or client use the loader for its files, if there is one.
  void attach(auto& options) const {
    for (const Entry& entry : entries_)
      if (entry.loader->files() == options.files()) options.loader = entry.loader;
  }

  struct State {
    absl::Status error;  // of a key pair or CA file, which would prevent a start
    // Why handshakes fail: an unusable revocation list, or a certificate that Go refuses. etcd starts with these, too.
    absl::Status handshake_error;
    uint64_t failed_loads = 0;
    // Both by flag, such as "peer-cert-file".
    std::map<std::string, tls::Certificates> certificates;
    std::map<std::string, tls::Validity> validities;  // of the certificate whose expiry will break handshakes
    // By the flag of the CAs; null without a list. Shared with the loaders.
    std::map<std::string, std::shared_ptr<const tls::SerialNumbers>> revoked;
  };
  State state() const;
  absl::Status check_at_startup() const;  // returns State::error, and logs State::handshake_error
  void reload() const;                    // the loaders log any errors
  // `metrics` must be a new registry for each scrape.
  void export_to(env::Metrics& metrics) const;

 private:
  struct Entry {
    std::shared_ptr<tls::CredentialLoader> loader;  // shared with listeners and clients
    std::string certificate_flag, authorities_flag;
    tls::TlsSide side;
  };

  Logger& log_;
  std::vector<Entry> entries_;
};

}  // namespace holdfast::settings
