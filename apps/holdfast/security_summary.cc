#include "apps/holdfast/security_summary.h"

#include <algorithm>
#include <vector>

#include "fmt/format.h"
#include "fmt/ranges.h"
#include "tls/certificate_issuer.h"

namespace holdfast::app {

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
  if (std::ranges::any_of(urls, is_remote_and_plain)) return {.how = "no TLS", .is_exposed = true};
  if (std::ranges::none_of(urls, &Url::is_tls)) return {.how = "no TLS, on this machine only"};
  const std::string but = std::ranges::all_of(urls, &Url::is_tls) ? "" : ", and no TLS on this machine";
  const bool is_remote = !std::ranges::all_of(urls, is_local);
  const bool names_some = restricts_names(tls);
  if (tls.auto_tls && tls.empty())
    return {.how = fmt::format("self-signed TLS that verifies nobody{}{}",
                               names_some || tls.requires_certificates() ? ", whatever the other TLS settings say" : "",
                               but),
            .is_exposed = is_remote};
  if (!tls.requires_certificates())
    return {.how = fmt::format(
                "TLS, but no certificate is asked for{}{}",
                names_some || !tls.crl_file.empty() ? ", so allowed names and revocations have no effect" : "", but),
            .is_exposed = is_remote};
  if (tls.trusted_ca_file.empty() && !names_some)
    return {.how = "TLS with any certificate of the system's CAs" + but, .is_exposed = is_remote};
  return {.how = "mutual TLS" + but, .is_closed = but.empty()};
}

PortSecurity protection_of_peer_port(const config::ServerConfig& config, const LoadedTls& loaded) {
  const std::vector<Url>& urls = config.listen_peer_urls;
  if (urls.empty()) return {.how = "none", .is_closed = true};
  PortSecurity peers = protection_of(urls, config.peer_tls);
  if (peers.is_exposed || restricts_names(config.peer_tls)) return peers;
  auto certificates = loaded.state().certificates;
  if (!tls::is_any_trusted_by(certificates["trusted-ca-file"], certificates["peer-trusted-ca-file"])) return peers;
  return {.how = "mutual TLS, but it trusts the clients' CA", .is_exposed = !std::ranges::all_of(urls, is_local)};
}

}  // namespace

std::optional<cluster::Finding> check_peer_port(const config::ServerConfig& config, const LoadedTls& loaded) {
  const PortSecurity peers = protection_of_peer_port(config, loaded);
  if (peers.is_closed) return std::nullopt;
  return cluster::Finding{
      cluster::Severity::warning, "peer-port-open",
      fmt::format("Auth is on, but the peer port of {} isn't limited to members: {}.", config.name, peers.how),
      "Whoever can use that port can read and change all keys, regardless of users and roles.",
      "Use mutual TLS with a CA that signs only members, or with --peer-cert-allowed-cn. For a single member, set "
      "--listen-peer-urls=none."};
}

SecuritySummary describe_security(const config::ServerConfig& config, UsersAndRoles users, const LoadedTls& loaded) {
  std::vector<Url> client_urls = config.listen_client_urls;
  client_urls.insert(client_urls.end(), config.listen_client_http_urls.begin(), config.listen_client_http_urls.end());
  const config::TlsFiles& client_tls = config.client_tls;
  const PortSecurity clients = protection_of(client_urls, client_tls);
  const PortSecurity peers = protection_of_peer_port(config, loaded);

  std::vector<std::string> safe, open;
  // With passwords, a client needs no certificate. With --client-cert-auth, any certificate names a user.
  const bool logins_suffice = users == UsersAndRoles::on && !client_tls.client_cert_auth && !client_tls.empty() &&
                              std::ranges::all_of(client_urls, &Url::is_tls);
  (clients.is_closed || logins_suffice ? safe : open).push_back(fmt::format("client port ({})", clients.how));
  (peers.is_closed ? safe : open).push_back(fmt::format("peer port ({})", peers.how));
  if (!config.listen_metrics_urls.empty()) {
    const PortSecurity metrics = protection_of(config.listen_metrics_urls, client_tls);
    (metrics.is_closed ? safe : open).push_back(fmt::format("metrics port ({})", metrics.how));
  }
  if (users == UsersAndRoles::on && !peers.is_closed)
    open.emplace_back("keys (the peer port bypasses users and roles)");
  if (users == UsersAndRoles::on && peers.is_closed) safe.emplace_back("keys (users and roles)");
  if (users == UsersAndRoles::off) open.emplace_back("keys (auth is off, so each client can change all)");
  if (users == UsersAndRoles::administrator_without_password)
    open.emplace_back("keys (an administrator's password is empty)");
  if (!config.backup_url.empty())
    config.backup_key_file.empty() ? open.emplace_back("backup (unencrypted)")
                                   : safe.emplace_back("backup (encrypted)");

  const auto list = [](const std::vector<std::string>& parts) {
    return parts.empty() ? "nothing" : fmt::format("{}", fmt::join(parts, ", "));
  };
  return {fmt::format("protected: {}; open: {}{}", list(safe), list(open),
                      users == UsersAndRoles::unknown ? "; not checked: whether auth is on" : ""),
          peers.is_exposed || (clients.is_exposed && !logins_suffice) ||
              users == UsersAndRoles::administrator_without_password};
}

}  // namespace holdfast::app
