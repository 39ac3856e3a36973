#include "preflight/settings_check.h"

#include <openssl/x509.h>

#include <algorithm>
#include <bit>
#include <filesystem>
#include <memory>
#include <set>

#include "api/quota.h"
#include "auth/tokens.h"
#include "base/errors.h"
#include "base/text.h"
#include "cluster/desired_members.h"
#include "cluster/member_status.h"
#include "config/flag_table.h"
#include "fmt/format.h"
#include "monitor.pb.h"
#include "os/resources.h"
#include "preflight/durable_paths.h"
#include "settings/client_ports.h"
#include "settings/member_backup.h"
#include "settings/member_settings.h"
#include "tls/certificate_issuer.h"
#include "tls/tls.h"

namespace holdfast::preflight {

namespace {

using cluster::Finding;
using cluster::Severity;

std::string flag_text(const config::ServerConfig& config, std::string_view flag) {
  return config::value_text(*config::find_flag(flag), config);
}

std::string fingerprint(std::string_view secret) {
  return secret.empty() ? "" : "fingerprint " + cluster::token_digest(secret).substr(0, 8);
}

std::string describe_tls(const std::vector<Url>& listened, const config::TlsFiles& tls) {
  if (std::ranges::none_of(listened, &Url::is_tls)) return "";
  return tls.requires_certificates() && !tls.empty() ? "TLS with client certificates"
                                                     : "TLS without client certificates";
}

std::string describe_compaction(const cluster::AutoCompaction& compaction) {
  const auto& [mode, period, revisions] = compaction;
  if (mode == cluster::AutoCompaction::Mode::off) return "";
  return mode == cluster::AutoCompaction::Mode::periodic ? go_duration(period) : fmt::format("{} revisions", revisions);
}

// Each member must apply what the largest one accepts. The value is rounded, because equal machines differ slightly.
std::string describe_memory() {
  const uint64_t mebibytes = std::bit_ceil(os::available_memory() >> 20);
  return mebibytes > 1024 ? "over 1024 MiB" : fmt::format("up to {} MiB", mebibytes);
}

// Returns the settings that only a restart changes.
std::map<std::string, std::string> fixed_settings(const config::ServerConfig& config,
                                                  const cluster::MemberConfig& member) {
  std::map<std::string, std::string> settings = {
      {"client TLS", describe_tls(config.listen_client_urls, config.client_tls)},
      {"peer TLS", describe_tls(config.listen_peer_urls, config.peer_tls)},
      {"--auth-token", member.auth_token_type == "jwt" ? "jwt " + member.jwt.sign_method : member.auth_token_type},
      {"--quota-backend-bytes", std::to_string(api::Quota(config.quota_backend_bytes).limit_bytes())},
      {"--auto-compaction-retention", describe_compaction(member.auto_compaction)},
      {"the memory limit", describe_memory()},
      {"--backup-url", fingerprint(trim(config.backup_url, "/"))}};
  for (const std::string flag : {"quota-like-etcd", "max-request-bytes", "max-txn-ops", "client-cert-user-uri-prefix"})
    settings["--" + flag] = flag_text(config, flag);
  // The values may differ from one machine to the next.
  for (const std::string flag : {"audit-log", "root-password-file", "client-cert-allowed-hostname",
                                 "peer-cert-allowed-cn", "peer-cert-allowed-hostname", "peer-cert-allowed-uri"})
    settings["--" + flag] = flag_text(config, flag).empty() ? "" : "set";
  // Only the member that receives a request audits its keys.
  for (const std::string flag : {"audit-read-prefixes", "audit-write-prefixes"})
    settings["--" + flag] = fingerprint(flag_text(config, flag));
  if (!member.jwt.public_key.empty())
    settings["the pub-key of --auth-token"] = fingerprint(trim(member.jwt.public_key, "\n"));
  if (!member.jwt.private_key.empty()) settings["the priv-key of --auth-token"] = fingerprint(member.jwt.private_key);
  if (config.backup_url.empty()) return settings;
  settings["--backup-retention"] = flag_text(config, "backup-retention");
  return settings;
}

std::vector<std::string> paths_of(const config::TlsFiles& tls) {
  return {tls.cert_file, tls.key_file, tls.client_cert_file, tls.client_key_file, tls.trusted_ca_file, tls.crl_file};
}

// A pipe can be read only once.
bool has_pipe(const std::vector<std::string>& paths) {
  std::error_code ignored;
  return std::ranges::any_of(paths, [&](const std::string& path) { return std::filesystem::is_other(path, ignored); });
}

std::string fingerprint(const tls::Certificates& certificates) {
  std::set<std::string> keys;
  for (const auto& certificate : certificates)
    if (const ASN1_BIT_STRING* key = X509_get0_pubkey_bitstr(certificate.get()))
      keys.emplace(reinterpret_cast<const char*>(ASN1_STRING_get0_data(key)), ASN1_STRING_length(key));
  return fingerprint(fmt::format("{}", fmt::join(keys, "")));
}

}  // namespace

std::vector<std::string> named_files(const config::ServerConfig& config) {
  std::vector<std::string> paths = {config.config_file, config.backup_key_file, config.root_password_file,
                                    config.discovery.password_file};
  for (const config::TlsFiles& tls : {config.client_tls, config.peer_tls})
    std::ranges::move(paths_of(tls), std::back_inserter(paths));
  if (const auto token = auth::parse_token_settings(config.auth_token); token.ok())
    for (const auto& [name, value] : token->options)
      if (name.ends_with("-key")) paths.push_back(value);
  std::erase(paths, "");
  return paths;
}

absl::StatusOr<cluster::MemberConfig> validate_settings(const config::ServerConfig& config, env::FileSystem& files,
                                                        const env::Clock& clock, Logger& log) {
  absl::StatusOr<cluster::MemberConfig> settings = settings::member_settings(config);
  RETURN_IF_ERROR(settings.status());
  RETURN_IF_ERROR(check_durable_paths(config, log));
  RETURN_IF_ERROR(settings::read_auth_settings(config, files, log, *settings));
  if (settings->auth_token_type == "jwt") RETURN_IF_ERROR(auth::JsonWebTokens::create(settings->jwt, clock).status());
  RETURN_IF_ERROR(settings::check_backup_settings(config, files, clock));
  return settings;
}

config::TlsFiles planned_files(config::TlsFiles given) {
  given.auto_tls = given.auto_tls && given.empty();
  return given.auto_tls ? config::TlsFiles{.cert_file = "cert.pem", .key_file = "key.pem", .auto_tls = true} : given;
}

std::vector<PlannedListener> plan_listeners(const config::ServerConfig& config, Logger& log,
                                            const std::function<void(const absl::Status&)>& on_error) {
  std::vector<PlannedListener> listeners;
  const auto expect = [&](const absl::Status& status) {
    if (!status.ok()) on_error(status);
    return status.ok();
  };
  const auto add = [&](PlannedListener listener, const config::TlsFiles& files) {
    if (listener.options.tls && !files.auto_tls)
      expect(tls::TlsContext::for_server(*listener.options.tls, log).status());
    listeners.push_back(std::move(listener));
  };
  const config::TlsFiles client_tls = planned_files(config.client_tls), peer_tls = planned_files(config.peer_tls);
  for (const Url& url : config.listen_peer_urls)
    if (const auto options = settings::peer_listener_settings(config, url, peer_tls); expect(options.status()))
      add({"peers", url.is_unix() ? url.socket_path() : url.host, *options}, peer_tls);
  if (const auto ports = settings::client_ports(config, client_tls, log); expect(ports.status()))
    for (const settings::Port& port : *ports) add({"clients", port.address, port.options}, client_tls);
  if (const auto ports = settings::metrics_ports(config, client_tls); expect(ports.status()))
    for (const settings::Port& port : *ports) add({"metrics", port.address, port.options}, client_tls);
  return listeners;
}

std::optional<Finding> check_stored_peer_url(const config::ServerConfig& config, MemberId self,
                                             const std::vector<membership::MemberRecord>& members) {
  const auto own = std::ranges::find(members, self, &membership::MemberRecord::id);
  const std::vector<std::string> advertised = url_texts(config.initial_advertise_peer_urls);
  if (own == members.end() || (config.listen_peer_urls.empty() && members.size() == 1)) return std::nullopt;
  const bool has_scheme = std::ranges::any_of(own->peer_urls, [&](const std::string& url) {
    return std::ranges::count(config.listen_peer_urls, split_url(url).is_tls(), &Url::is_tls) != 0;
  });
  const bool is_advertised = cluster::overlap(own->peer_urls, advertised);
  if (has_scheme && (is_advertised || !config.explicitly_set.contains("initial-advertise-peer-urls")))
    return std::nullopt;
  // Otherwise the flag may just be stale, or a proxy may terminate TLS.
  const bool is_unreachable = !has_scheme && members.size() > 1 &&
                              (!is_advertised || std::ranges::all_of(config.listen_peer_urls, &Url::is_tls));
  return Finding{
      is_unreachable ? Severity::critical : Severity::note, "peer-url-differs",
      fmt::format("The stored peer URL of {} is {}, but it advertises {} and listens on {}.", config.name,
                  fmt::join(own->peer_urls, ","), fmt::join(advertised, ","), flag_text(config, "listen-peer-urls")),
      "Its peers use the stored URL. If that is wrong for all members, the cluster loses its quorum.",
      fmt::format("If the stored URL is right, correct the flags. Otherwise run `holdfastctl member update {:x} "
                  "--peer-urls=URL`, which needs a quorum, before you change another member.",
                  self.value)};
}

SettingsWatch::SettingsWatch(const config::ServerConfig& config, const cluster::MemberConfig& member,
                             std::function<config::Outcome()> read_again, const settings::LoadedTls& loaded_tls,
                             env::FileSystem& files, const env::Clock& clock)
    : config_(config),
      read_again_(std::move(read_again)),
      loaded_tls_(loaded_tls),
      files_(files),
      clock_(clock),
      shared_(fixed_settings(config, member)),
      paths_(named_files(config)),
      can_read_again_(!has_pipe(paths_)) {
  check(0);
}

void SettingsWatch::check_handshakes(std::vector<Finding>& findings) {
  const auto add = [&](Severity severity, std::string_view reason) {
    findings.push_back({severity, "tls-fails",
                        fmt::format("New TLS connections to {} may fail: {}.", config_.name, reason),
                        "Existing connections continue.", "Replace the file. It is reloaded automatically."});
  };
  for (const auto& [flag, validity] : tls_.validities)
    if (validity.not_before > clock_.unix_nanoseconds() / 1'000'000'000)
      add(Severity::critical, fmt::format("by its clock, the certificate in --{} isn't valid yet", flag));
  if (!tls_.handshake_error.ok()) add(Severity::critical, message(tls_.handshake_error));
  for (const auto& [flag, chain] : tls_.certificates) {
    const std::string ca_flag = flag.starts_with("peer-") ? "peer-trusted-ca-file" : "trusted-ca-file";
    if (flag == ca_flag || !tls_.certificates.contains(ca_flag)) continue;
    if (!tls::is_any_trusted_by(chain, tls_.certificates.at(ca_flag))) {
      if (issued_by_own_ca_.contains(flag))
        add(Severity::warning,
            fmt::format(
                "the chain in --{} no longer leads to a CA in --{}; if that is intended, a restart clears this finding",
                flag, ca_flag));
      continue;
    }
    issued_by_own_ca_.insert(flag);
    if (const auto& revoked = tls_.revoked.at(ca_flag);
        revoked && revoked->contains(tls::serial_number(chain.front().get())))
      add(Severity::critical, fmt::format("the certificate in --{} is revoked", flag));
  }
  // A wrong name in a peer certificate makes the status requests fail.
  const auto served = tls_.certificates.find("cert-file");
  const auto is_accepted = [&](const Url& url) {
    return !url.is_tls() || url.is_unix() || tls::carries_name(served->second.front().get(), url.hostname());
  };
  if (served != tls_.certificates.end() && std::ranges::none_of(config_.advertise_client_urls, is_accepted))
    add(Severity::warning, "the certificate in --cert-file matches none of its --advertise-client-urls");
}

absl::Status SettingsWatch::predict_restart() {
  pending_.clear();
  config::Outcome next = read_again_();
  if (next.next != config::Outcome::Next::run) return invalid_argument(next.error);
  for (const std::string& path : named_files(next.config))
    if (std::ranges::count(paths_, path) == 0) paths_.push_back(path);
  // Otherwise the --initial-* flags matter only at the first start.
  const bool is_auto = config_.resolved.cluster_state == config::ClusterState::automatic ||
                       next.config.resolved.cluster_state == config::ClusterState::automatic;
  for (const config::ServerFlag& flag : config::flag_table())
    if (config::value_text(flag, next.config) != config::value_text(flag, config_) &&
        (is_auto || !flag.name.starts_with("initial-")) && flag.name != "force-new-cluster")
      pending_.push_back(fmt::format("--{}", flag.name));
  ignored_ = next.config.ignored_settings;
  forces_new_cluster_ = next.config.force_new_cluster;
  if (next.config.prefix_quotas_file == config_.prefix_quotas_file)
    next.config.prefix_quotas_file.clear();  // has its own finding
  NullLogger quiet;
  const auto member = validate_settings(next.config, files_, clock_, quiet);
  RETURN_IF_ERROR(member.status());
  for (const auto& [name, value] : fixed_settings(next.config, *member))
    if (shared_.contains(name) && shared_[name] != value && std::ranges::count(pending_, name) == 0)
      pending_.push_back(name);
  absl::Status status = settings::LoadedTls(next.config, quiet).state().error;
  plan_listeners(next.config, quiet, [&](const absl::Status& error) { status.Update(error); });
  return status;
}

std::vector<Finding> SettingsWatch::check(size_t member_count) {
  tls_ = loaded_tls_.state();
  for (const auto& [flag, certificates] : tls_.certificates)
    if (flag.ends_with("ca-file")) shared_["--" + flag] = fingerprint(certificates);
  for (const auto& [flag, serials] : tls_.revoked)
    shared_[flag.starts_with("peer-") ? "--peer-crl-file" : "--client-crl-file"] =
        serials == nullptr ? ""
        : serials->empty() ? "empty"
                           : fingerprint(fmt::format("{}", fmt::join(*serials, ",")));
  if (const auto stamps = tls::stamps_of(paths_); stamps != stamps_ || !error_.ok()) {
    stamps_ = stamps;
    error_ = tls_.error;
    if (can_read_again_) error_.Update(predict_restart());
  }
  std::vector<Finding> findings = diagnose_durable_paths(config_);
  for (const std::string& setting : ignored_)
    findings.push_back({Severity::warning, "setting-ignored", fmt::format("{} ignores {}.", config_.name, setting),
                        "The member doesn't behave as configured.",
                        "Correct or remove the setting, and restart the member."});
  check_handshakes(findings);
  if (forces_new_cluster_)
    findings.push_back(
        {member_count > 1 ? Severity::warning : Severity::note, "one-off-flag",
         fmt::format("{} has --force-new-cluster in its configuration.", config_.name),
         "Unless the last start had it too, a start without a running majority removes all other members.",
         "Remove the flag before the member restarts."});
  if (config_.unsafe_no_fsync)
    findings.push_back({Severity::warning, "no-fsync", fmt::format("{} runs with --unsafe-no-fsync.", config_.name),
                        "A power failure can lose acknowledged writes.",
                        "Remove the flag, unless the data is disposable."});
  if (!error_.ok())
    findings.push_back({Severity::critical, "config-invalid",
                        fmt::format("{} has an invalid configuration on disk: {}.", config_.name, message(error_)),
                        "It keeps its previous settings and certificates, but may fail to restart.",
                        "Correct the file before you restart the member."});
  else if (!pending_.empty() && !forces_new_cluster_)
    findings.push_back(
        {Severity::warning, "restart-needed",
         fmt::format("{} needs a restart to apply changes to {}.", config_.name, fmt::join(pending_, ", ")),
         "The previous values stay in effect until its next start.",
         "Undo the change, or restart one member at a time."});
  return findings;
}

void SettingsWatch::add_certificates(holdfastpb::InspectResponse& response) const {
  for (const auto& [flag, validity] : tls_.validities) {
    auto& certificate = *response.add_certificates();
    certificate.set_flag(flag);
    certificate.set_expires_in_s(validity.not_after - clock_.unix_nanoseconds() / 1'000'000'000);
    certificate.set_lifetime_s(validity.not_after - validity.not_before);
  }
}

}  // namespace holdfast::preflight
