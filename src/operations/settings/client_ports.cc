#include "settings/client_ports.h"

#include <algorithm>
#include <charconv>

#include "base/errors.h"
#include "base/permanent_error.h"
#include "base/text.h"
#include "config/validate.h"
#include "fmt/format.h"
#include "os/posix_file_system.h"
#include "settings/member_settings.h"

namespace holdfast::settings {

tls::TlsRestrictions tls_restrictions(const config::ServerConfig& config, const config::TlsFiles& files) {
  using Version = tls::TlsRestrictions::Version;
  tls::TlsRestrictions restrictions{
      .allowed_common_names = files.allowed_cns,
      .allowed_hostnames = files.allowed_hostnames,
      .allowed_uris = files.allowed_uris,
      .revocation_file = files.crl_file,
      .min_version = config.tls_min_version == "TLS1.3" ? Version::tls13 : Version::tls12,
      .max_version = config.tls_max_version == "TLS1.2" ? Version::tls12 : Version::tls13};
  std::string& ciphers = restrictions.cipher_list;
  for (const std::string& suite : config.cipher_suites)
    if (const std::string_view cipher = config::openssl_cipher(suite).value_or(""); !cipher.empty())
      ciphers.append(ciphers.empty() ? "" : ":").append(cipher);
  // Without a suite for TLS 1.2, Go accepts no such peer.
  if (!config.cipher_suites.empty() && ciphers.empty()) restrictions.min_version = Version::tls13;
  return restrictions;
}

tls::TlsServerOptions tls_settings(const config::ServerConfig& config, const config::TlsFiles& files) {
  tls::TlsServerOptions tls{.certificate_file = files.cert_file,
                            .key_file = files.key_file,
                            .trusted_ca_file = files.trusted_ca_file,
                            .restrictions = tls_restrictions(config, files),
                            .user_uri_prefix = files.user_uri_prefix};
  if (files.requires_certificates()) tls.client_certificate = tls::TlsServerOptions::ClientCertificate::required;
  return tls;
}

tls::TlsClientOptions peer_client_settings(const config::ServerConfig& config, const config::TlsFiles& files) {
  tls::TlsClientOptions tls;
  tls.certificate_file = files.client_cert_file.empty() ? files.cert_file : files.client_cert_file;
  tls.key_file = files.client_key_file.empty() ? files.key_file : files.client_key_file;
  tls.trusted_ca_file = files.trusted_ca_file;
  tls.restrictions = tls_restrictions(config, files);   // the responses to our calls carry raft messages too
  if (files.auto_tls && files.trusted_ca_file.empty())  // TLS-06: each member has its own self-signed certificate
    tls.verify = tls::TlsClientOptions::Verify::nothing;
  tls.protocols = tls::TlsClientOptions::Protocols::http1;
  return tls;
}

absl::StatusOr<config::TlsFiles> self_signed_files(env::FileSystem& files, Logger& log, const config::TlsFiles& given,
                                                   tls::SelfSignedUse use, const std::string& directory,
                                                   const std::vector<Url>& listen_urls, int64_t unix_seconds,
                                                   uint64_t years) {
  if (!given.auto_tls) return given;
  if (!given.empty()) {
    log.warn(use == tls::SelfSignedUse::peers ? "ignoring peer auto TLS since certs given"
                                              : "ignoring client auto TLS since certs given");
    config::TlsFiles kept = given;
    kept.auto_tls = false;
    return kept;
  }
  if (years == 0)
    return make_permanent(invalid_argument("selfSignedCertValidity is invalid,it should be greater than 0"));
  // As in etcd, the other given TLS settings are dropped. describe_security() shows the result.
  config::TlsFiles made;
  made.auto_tls = true;
  made.cert_file = directory + "/cert.pem";
  made.key_file = directory + "/key.pem";
  const auto has_certificate = files.exists(made.cert_file);
  const auto has_key = files.exists(made.key_file);
  if (!has_certificate.ok()) return has_certificate.status();
  if (!has_key.ok()) return has_key.status();
  if (*has_certificate && *has_key) return made;
  RETURN_IF_ERROR(files.create_directories(directory));
  std::vector<std::string> hosts;
  hosts.reserve(listen_urls.size());
  for (const Url& url : listen_urls) hosts.push_back(url.hostname());
  const tls::PemPair pair = tls::make_self_signed(hosts, use, unix_seconds, static_cast<int64_t>(years));
  log.warn("automatically generate certificates", {{"validity-years", years}});
  RETURN_IF_ERROR(os::write_private_file(made.cert_file, pair.certificate));
  log.info("created cert file", {{"path", made.cert_file}});
  RETURN_IF_ERROR(os::write_private_file(made.key_file, pair.key));
  log.info("created key file", {{"path", made.key_file}});
  return made;
}

http::BrowserPolicy browser_policy(const config::ServerConfig& config) {
  http::BrowserPolicy policy;
  if (config.explicitly_set.contains("cors")) {
    for (const std::string& origin : config.cors) {
      const std::string text = ascii_lower(origin);
      policy.origins.insert(text);
      if (text.ends_with(text.starts_with("https:") ? ":443" : ":80"))
        policy.origins.insert(text.substr(0, text.rfind(':')));
    }
  }
  if (config.explicitly_set.contains("host-whitelist"))
    for (const std::string& host : config.host_whitelist)
      if (!host.empty()) policy.trusted_hosts.insert(ascii_lower(host));
  for (const Url& url : config.advertise_client_urls) policy.own_hosts.insert(ascii_lower(url.hostname()));
  return policy;
}

namespace {

// TLS-09.
std::string address_of(const Url& url) { return url.is_unix() ? url.socket_path() : url.host; }

void add_url(const config::ServerConfig& config, const config::TlsFiles& tls, const Url& url, Port& port) {
  port.secure = port.secure || url.is_tls();
  port.insecure = port.insecure || !url.is_tls();
  if (url.is_tls()) {
    port.options.tls = tls_settings(config, tls);
    port.options.refusal_message = "rejected connection on client endpoint";
  }
  if (port.secure && port.insecure) port.options.plain_text_on_tls_port = net::ListenerOptions::PlainText::served;
}

absl::Status check_certificates(const config::TlsFiles& tls, const Url& url, Logger& log) {
  if (url.is_tls() && tls.empty())
    return make_permanent(invalid_argument(fmt::format(
        "TLS key/cert (--cert-file, --key-file) must be provided for client url {} with HTTPS scheme", url.text())));
  if (url.is_tls() && (tls.cert_file.empty() || tls.key_file.empty()))
    return make_permanent(invalid_argument(
        fmt::format("KeyFile and CertFile must both be present[key: {}, cert: {}]", tls.key_file, tls.cert_file)));
  if (url.is_tls() && tls.client_cert_file.empty() != tls.client_key_file.empty())
    return make_permanent(invalid_argument(
        fmt::format("ClientKeyFile and ClientCertFile must both be present or both absent: key: {}, cert: {}]",
                    tls.client_key_file, tls.client_cert_file)));
  if (url.is_tls()) return absl::OkStatus();
  if (!tls.empty())
    log.warn("scheme is http or unix while key and cert files are present; ignoring key and cert files",
             {{"client-url", url.text()}});
  if (tls.client_cert_auth)
    log.warn("scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
             {{"client-url", url.text()}});
  return absl::OkStatus();
}

Port* find(std::vector<Port>& ports, const Url& url) {
  const auto it =
      std::find_if(ports.begin(), ports.end(), [&](const Port& port) { return port.address == address_of(url); });
  return it == ports.end() ? nullptr : &*it;
}

absl::Status add(const config::ServerConfig& config, const config::TlsFiles& tls, const Url& url,
                 std::vector<Port>& ports) {
  Port* port = find(ports, url);
  if (port == nullptr) {
    auto opened = port_of(config, url);
    if (!opened.ok()) return opened.status();
    opened->http_options.max_body_bytes = std::max(opened->http_options.max_body_bytes, json_bytes_max(config));
    opened->http_options.browsers = std::make_shared<http::BrowserPolicy>(browser_policy(config));
    port = &ports.emplace_back(*std::move(opened));
  }
  add_url(config, tls, url, *port);
  return absl::OkStatus();
}

}  // namespace

absl::Status remove_socket_file(env::FileSystem& files, const net::ListenerOptions& options) {
  if (options.unix_path.empty()) return absl::OkStatus();
  absl::Status status = files.remove(options.unix_path);
  return status.code() == absl::StatusCode::kNotFound ? absl::OkStatus() : status;
}

absl::StatusOr<Port> port_of(const config::ServerConfig& config, const Url& url) {
  Port port;
  port.address = address_of(url);
  if (url.is_unix()) {
    port.options.unix_path = port.address;
    return port;
  }
  port.options.address = url.hostname() == "localhost" ? "127.0.0.1" : url.hostname();
  const std::string number = url.port();
  const auto parsed = std::from_chars(number.data(), number.data() + number.size(), port.options.port);
  if (parsed.ec != std::errc() || parsed.ptr != number.data() + number.size())
    return make_permanent(invalid_argument(fmt::format("invalid port in {}", url.text())));
  port.options.reuse_port = config.socket_reuse_port;
  port.options.reuse_address = true;
  return port;
}

absl::StatusOr<std::vector<Port>> client_ports(const config::ServerConfig& config, const config::TlsFiles& tls,
                                               Logger& log) {
  for (const auto* urls : {&config.listen_client_urls, &config.listen_client_http_urls})
    for (const Url& url : *urls) RETURN_IF_ERROR(check_certificates(tls, url, log));

  std::vector<Port> ports;
  for (const Url& url : config.listen_client_urls) RETURN_IF_ERROR(add(config, tls, url, ports));
  if (config.listen_client_http_urls.empty()) return ports;

  for (Port& port : ports) port.http = false;
  std::vector<Port> http_ports;
  for (const Url& url : config.listen_client_http_urls) {
    if (find(ports, url) != nullptr)
      return make_permanent(invalid_argument(fmt::format(
          "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {}", url.text())));
    RETURN_IF_ERROR(add(config, tls, url, http_ports));
  }
  for (Port& port : http_ports) {
    port.grpc = false;
    ports.push_back(std::move(port));
  }
  return ports;
}

absl::StatusOr<std::vector<Port>> metrics_ports(const config::ServerConfig& config, const config::TlsFiles& tls) {
  std::vector<Port> ports;
  for (const Url& url : config.listen_metrics_urls) {
    if (url.is_tls() && tls.empty())
      return make_permanent(
          invalid_argument("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"));
    RETURN_IF_ERROR(add(config, tls, url, ports));
    ports.back().grpc = false;
  }
  return ports;
}

bool metrics_name_prefixes(const config::ServerConfig& config, MetricsPort port, bool is_auth_enabled) {
  const bool keys_are_public = port == MetricsPort::client && !is_auth_enabled &&
                               (config.enable_grpc_gateway || config.listen_client_http_urls.empty());
  return (config.traffic_metrics == "always" && port != MetricsPort::proxy) ||
         (config.traffic_metrics == "auto" && keys_are_public);
}

}  // namespace holdfast::settings
