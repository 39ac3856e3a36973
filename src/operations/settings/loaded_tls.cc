#include "settings/loaded_tls.h"

#include <openssl/x509.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "settings/client_ports.h"
#include "tls/parsed_certificate.h"

namespace holdfast::settings {

namespace {

std::set<tls::Validity> validities_of(const tls::Certificates& certificates) {
  std::set<tls::Validity> all;
  for (const auto& each : certificates) all.insert(tls::validity_of(each.get()));
  return all;
}

// During a rotation, the file has two CAs. The one that has signed this process's certificate counts.
tls::Validity validity_of_issuer(const tls::Credentials& loaded) {
  if (loaded.authorities->all.size() == 1) return tls::validity_of(loaded.authorities->all.front().get());
  tls::Certificates issuers;
  for (const auto& each : loaded.authorities->all)
    if (loaded.pair != nullptr && tls::is_any_trusted_by({loaded.pair->chain.back()}, {each})) issuers.push_back(each);
  return *validities_of(issuers.empty() ? loaded.authorities->all : issuers).rbegin();
}

absl::Status check_leaf(X509* certificate, const std::string& flag, tls::TlsSide side) {
  const tls::ParsedCertificate leaf(certificate);
  const bool is_server = side == tls::TlsSide::server;
  const char* const defect = leaf.is_malformed || !leaf.has_usable_key
                                 ? "is malformed, or its key is too short or of an unsupported type"
                             : is_server && !leaf.may_be_server  ? "lacks the extended key usage serverAuth"
                             : !is_server && !leaf.may_be_client ? "lacks the extended key usage clientAuth"
                                                                 : nullptr;
  return defect == nullptr ? absl::OkStatus()
                           : invalid_argument(fmt::format("the certificate in --{} {}", flag, defect));
}

// Refuses only what every client refuses. Names and issuers depend on the other side, so SettingsWatch merely reports them.
absl::Status check_renewal(X509* certificate, const std::string& flag, tls::TlsSide side) {
  if (X509_cmp_current_time(X509_get0_notAfter(certificate)) < 0)
    return invalid_argument(fmt::format("the certificate in --{} has expired", flag));
  return check_leaf(certificate, flag, side);
}

}  // namespace

LoadedTls::LoadedTls(const config::ServerConfig& config, Logger& log) : log_(log) {
  for (const auto* urls : {&config.listen_client_urls, &config.listen_client_http_urls, &config.listen_metrics_urls})
    if (!config.client_tls.empty() && std::ranges::any_of(*urls, &Url::is_tls))
      add(tls_settings(config, config.client_tls).files(), "cert-file", "trusted-ca-file", tls::TlsSide::server);
  config::TlsFiles peer = config.peer_tls;
  if (peer.empty() || std::ranges::none_of(config.listen_peer_urls, &Url::is_tls)) return;
  peer.auto_tls = false;  // the given files take precedence
  add(tls_settings(config, peer).files(), "peer-cert-file", "peer-trusted-ca-file", tls::TlsSide::server);
  const bool is_sent = peer.requires_certificates() || !peer.client_cert_file.empty();  // when this member dials
  add(peer_client_settings(config, peer).files(),
      peer.client_cert_file.empty() ? "peer-cert-file" : "peer-client-cert-file", "peer-trusted-ca-file",
      is_sent ? tls::TlsSide::client : tls::TlsSide::server);
}

std::shared_ptr<tls::CredentialLoader> LoadedTls::add(tls::CredentialFiles files, std::string certificate_flag,
                                                      std::string authorities_flag, tls::TlsSide side) {
  const auto same = std::ranges::find(entries_, files, [](const Entry& each) { return each.loader->files(); });
  auto loader =
      same != entries_.end() ? same->loader : std::make_shared<tls::CredentialLoader>(std::move(files), &log_);
  loader->add_renewal_check([=](X509* leaf) { return check_renewal(leaf, certificate_flag, side); });
  entries_.push_back({loader, std::move(certificate_flag), std::move(authorities_flag), side});
  return loader;
}

absl::Status LoadedTls::check_at_startup() const {
  const State now = state();
  if (now.error.ok() && !now.handshake_error.ok())
    log_.error("TLS handshakes will fail until a file is replaced", {{"error", message(now.handshake_error)}});
  return now.error;
}

void LoadedTls::reload() const {
  for (const Entry& entry : entries_) entry.loader->load().IgnoreError();
}

LoadedTls::State LoadedTls::state() const {
  State state;
  std::set<const tls::CredentialLoader*> counted;
  for (const auto& [loader, certificate_flag, authorities_flag, side] : entries_) {
    const absl::StatusOr<tls::Credentials> loaded = loader->load();
    state.error.Update(loaded.ok() ? loaded->reload_error : loaded.status());
    if (!loaded.ok()) continue;
    state.handshake_error.Update(loaded->revocation_error);
    state.revoked.emplace(authorities_flag, loaded->revoked);
    if (counted.insert(loader.get()).second) state.failed_loads += loaded->failed_loads;
    if (loaded->pair != nullptr)
      state.handshake_error.Update(check_leaf(loaded->pair->chain.front().get(), certificate_flag, side));
    if (loaded->pair != nullptr && state.certificates.emplace(certificate_flag, loaded->pair->chain).second)
      state.validities[certificate_flag] = *validities_of(loaded->pair->chain).begin();
    if (!loader->files().authorities.value_or("").empty() &&
        state.certificates.emplace(authorities_flag, loaded->authorities->all).second)
      state.validities[authorities_flag] = validity_of_issuer(*loaded);
  }
  return state;
}

void LoadedTls::export_to(env::Metrics& metrics) const {
  const State now = state();
  metrics
      .counter("holdfast_tls_reload_failures_total",
               "Versions of certificate, key, CA and CRL files that couldn't be loaded.")
      .add(static_cast<double>(now.failed_loads));
  metrics.gauge("holdfast_tls_files_invalid", "1 while a certificate, key, CA or CRL file is unusable.")
      .set(now.error.ok() && now.handshake_error.ok() ? 0 : 1);
  for (const auto& [flag, validity] : now.validities)
    metrics
        .gauge("holdfast_tls_certificate_expiry_timestamp_seconds",
               "Unix time at which the certificate in use expires.", {{"flag", flag}})
        .set(static_cast<double>(validity.not_after));
}

}  // namespace holdfast::settings
