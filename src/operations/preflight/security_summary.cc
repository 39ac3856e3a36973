#include "preflight/security_summary.h"

#include <algorithm>
#include <vector>

#include "fmt/format.h"
#include "tls/certificate_issuer.h"

namespace holdfast::preflight {

namespace {

bool is_local(const Url& url) { return url.is_unix() || is_loopback_host(url.hostname()); }

// An empty name allows each certificate without a common name.
bool restricts_names(const config::TlsFiles& tls) {
  return (!tls.allowed_cns.empty() && std::ranges::count(tls.allowed_cns, "") == 0) || !tls.allowed_hostnames.empty() ||
         !tls.allowed_uris.empty();
}

struct PortSecurity {
  std::string how;
  bool is_closed = false;   // to whoever has no certificate
  bool is_exposed = false;  // to unauthenticated remote clients
};

// Describes the weakest of the URLs.
PortSecurity protection_of(const std::vector<Url>& urls, const config::TlsFiles& tls) {
  const auto is_remote_and_plain = [](const Url& url) { return !url.is_tls() && !is_local(url); };
  if (std::ranges::any_of(urls, is_remote_and_plain)) return {.how = "off", .is_exposed = true};
  if (std::ranges::none_of(urls, &Url::is_tls)) return {.how = "off (local connections only)"};
  const std::string but = std::ranges::all_of(urls, &Url::is_tls) ? "" : ", but off for local connections";
  const bool is_remote = !std::ranges::all_of(urls, is_local);
  const bool names_some = restricts_names(tls);
  if (tls.auto_tls && tls.empty())
    return {.how = fmt::format(
                "self-signed, without verification{}{}",
                names_some || tls.requires_certificates() ? ", regardless of the other TLS settings" : "", but),
            .is_exposed = is_remote};
  if (!tls.requires_certificates())
    return {.how = fmt::format(
                "on, without client certificates{}{}",
                names_some || !tls.crl_file.empty() ? ", so allowed names and revocations have no effect" : "", but),
            .is_exposed = is_remote};
  if (tls.trusted_ca_file.empty() && !names_some)
    return {.how = "on, but accepts any certificate from the system CAs" + but, .is_exposed = is_remote};
  return {.how = "mutual" + but, .is_closed = but.empty()};
}

PortSecurity protection_of_peer_port(const config::ServerConfig& config, const settings::LoadedTls& loaded) {
  const std::vector<Url>& urls = config.listen_peer_urls;
  if (urls.empty()) return {.how = "not needed (no peer port)", .is_closed = true};
  PortSecurity peers = protection_of(urls, config.peer_tls);
  if (peers.is_exposed || restricts_names(config.peer_tls)) return peers;
  auto certificates = loaded.state().certificates;
  if (!tls::is_any_trusted_by(certificates["trusted-ca-file"], certificates["peer-trusted-ca-file"])) return peers;
  return {.how = "mutual, but also trusts the client CA", .is_exposed = !std::ranges::all_of(urls, is_local)};
}

std::string describe_authentication(UsersAndRoles users, const PortSecurity& peers) {
  if (users == UsersAndRoles::unknown) return "not checked";
  if (users == UsersAndRoles::off) return "off (any client can read and write every key)";
  if (users == UsersAndRoles::administrator_without_password) return "on, but an administrator's password is empty";
  return peers.is_closed ? "on" : "on, but the peer port bypasses it";
}

}  // namespace

std::optional<cluster::Finding> check_peer_port(const config::ServerConfig& config, const settings::LoadedTls& loaded) {
  const PortSecurity peers = protection_of_peer_port(config, loaded);
  if (peers.is_closed) return std::nullopt;
  return cluster::Finding{
      cluster::Severity::warning, "peer-port-open",
      fmt::format("Authentication is enabled, but the peer port of {} isn't restricted to members. Peer TLS: {}.",
                  config.name, peers.how),
      "Anyone who can intercept peer traffic, or take a stopped member's address, can read and write every key.",
      "Use mutual TLS with a CA that signs only peer certificates, or with --peer-cert-allowed-cn. For a single "
      "member, set --listen-peer-urls=none."};
}

SecuritySummary describe_security(const config::ServerConfig& config, UsersAndRoles users,
                                  const settings::LoadedTls& loaded) {
  std::vector<Url> client_urls = config.listen_client_urls;
  client_urls.insert(client_urls.end(), config.listen_client_http_urls.begin(), config.listen_client_http_urls.end());
  const config::TlsFiles& client_tls = config.client_tls;
  const PortSecurity clients = protection_of(client_urls, client_tls);
  const PortSecurity peers = protection_of_peer_port(config, loaded);

  // With passwords, a client needs no certificate. With --client-cert-auth, any certificate names a user.
  const bool logins_suffice = users == UsersAndRoles::on && !client_tls.client_cert_auth && !client_tls.empty() &&
                              std::ranges::all_of(client_urls, &Url::is_tls);
  std::string text = fmt::format("Client TLS: {}; Peer TLS: {}", clients.how, peers.how);
  if (!config.listen_metrics_urls.empty())
    text += "; Metrics TLS: " + protection_of(config.listen_metrics_urls, client_tls).how;
  text += "; Authentication: " + describe_authentication(users, peers);
  if (!config.backup_url.empty())
    text += config.backup_key_file.empty() ? "; Backup: unencrypted" : "; Backup: encrypted";
  return {std::move(text), peers.is_exposed || (clients.is_exposed && !logins_suffice) ||
                               users == UsersAndRoles::administrator_without_password};
}

}  // namespace holdfast::preflight
