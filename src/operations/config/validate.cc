#include "config/validate.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/errors.h"
#include "base/quantities.h"
#include "base/text.h"
#include "config/config_file.h"
#include "config/flag_table.h"
#include "config/go_values.h"
#include "fmt/format.h"

namespace holdfast::config {

std::optional<std::string_view> openssl_cipher(std::string_view go_name) {
  static constexpr std::pair<std::string_view, std::string_view> kSuites[] = {
      {"TLS_AES_128_GCM_SHA256", ""},
      {"TLS_AES_256_GCM_SHA384", ""},
      {"TLS_CHACHA20_POLY1305_SHA256", ""},
      {"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "ECDHE-ECDSA-AES128-SHA"},
      {"TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "ECDHE-ECDSA-AES256-SHA"},
      {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "ECDHE-RSA-AES128-SHA"},
      {"TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", "ECDHE-RSA-AES256-SHA"},
      {"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"},
      {"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"},
      {"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"},
      {"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"},
      {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"},
      {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"},
      {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305"},
      {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "ECDHE-ECDSA-CHACHA20-POLY1305"},
      // Suites that Go calls insecure.
      {"TLS_RSA_WITH_RC4_128_SHA", "RC4-SHA"},
      {"TLS_RSA_WITH_3DES_EDE_CBC_SHA", "DES-CBC3-SHA"},
      {"TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"},
      {"TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"},
      {"TLS_RSA_WITH_AES_128_CBC_SHA256", "AES128-SHA256"},
      {"TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"},
      {"TLS_RSA_WITH_AES_256_GCM_SHA384", "AES256-GCM-SHA384"},
      {"TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "ECDHE-ECDSA-RC4-SHA"},
      {"TLS_ECDHE_RSA_WITH_RC4_128_SHA", "ECDHE-RSA-RC4-SHA"},
      {"TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "ECDHE-RSA-DES-CBC3-SHA"},
      {"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "ECDHE-ECDSA-AES128-SHA256"},
      {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", "ECDHE-RSA-AES128-SHA256"},
  };
  for (const auto& [name, openssl] : kSuites)
    if (name == go_name) return openssl;
  return std::nullopt;
}

namespace {

using Notices = std::vector<Notice>;

// etcd's limit, so that the loss of a leader is detected within a minute.
constexpr uint64_t kElectionTimeoutMsMax = 50'000;
// etcd logs a warning above this size, because a request is held in memory many times.
constexpr uint64_t kRecommendedRequestBytesMax = 10 * 1024 * 1024;
constexpr int64_t kSamplingRateMax = 1'000'000;

absl::Status refuse(std::string text) { return absl::InvalidArgumentError(std::move(text)); }

bool is_standard_stream(std::string_view output) {
  return output == "default" || output == "stderr" || output == "stdout";
}

absl::StatusOr<LogLevel> parse_log_level(std::string_view text) {
  constexpr std::array<std::pair<std::string_view, LogLevel>, 8> kLevels = {{{"debug", LogLevel::debug},
                                                                             {"info", LogLevel::info},
                                                                             {"", LogLevel::info},
                                                                             {"warn", LogLevel::warn},
                                                                             {"error", LogLevel::error},
                                                                             {"dpanic", LogLevel::panic},
                                                                             {"panic", LogLevel::panic},
                                                                             {"fatal", LogLevel::fatal}}};
  const std::string lower = ascii_lower(text);
  for (const auto& [name, level] : kLevels)
    if (lower == name) return level;
  return refuse(fmt::format("unrecognized level: {}", go_quote(text)));
}

absl::Status validate_rotation(ServerConfig& config) {
  const auto& outputs = config.log_outputs;
  const auto files = std::count_if(outputs.begin(), outputs.end(), [](const std::string& output) {
    return !is_standard_stream(output) && output != "systemd/journal";
  });
  if ((outputs.size() == 1 && files == 0) || files > 1)
    return refuse("--log-outputs requires a single file path when --log-rotate-config-json is defined");
  auto rotation = parse_log_rotation(config.log_rotation_config_json);
  if (!rotation.ok()) return rotation.status();
  config.resolved.log_rotation = *rotation;
  return absl::OkStatus();
}

// Listeners can bind only to addresses and localhost, not to host names.
absl::Status check_listen_urls(const std::vector<Url>& urls) {
  for (const Url& url : urls) {
    if (url.is_unix()) continue;
    const auto parts = split_host_port(url.host);
    if (!parts.ok()) return parts.status();
    if (parts->host != "localhost" && !is_ip_address(parts->host))
      return refuse(fmt::format("expected IP in URL for binding ({})", url.text()));
  }
  return absl::OkStatus();
}

absl::Status check_advertised_urls(const std::vector<Url>& urls) {
  for (const Url& url : urls) {
    if (url.is_unix()) continue;
    const auto parts = split_host_port(url.host);
    if (!parts.ok()) return parts.status();
    if (parts->host.empty()) return refuse(fmt::format("unexpected empty host ({})", url.text()));
  }
  return absl::OkStatus();
}

absl::Status check_urls(const ServerConfig& config) {
  for (const auto* urls : {&config.listen_peer_urls, &config.listen_client_urls, &config.listen_client_http_urls,
                           &config.listen_metrics_urls})
    if (auto status = check_listen_urls(*urls); !status.ok()) return status;
  if (auto status = check_advertised_urls(config.initial_advertise_peer_urls); !status.ok())
    return refuse(fmt::format("--initial-advertise-peer-urls {} must be \"host:port\" ({})",
                              go_quote(join_urls(config.initial_advertise_peer_urls)), std::string(status.message())));
  if (auto status = check_advertised_urls(config.advertise_client_urls); !status.ok())
    return refuse(
        fmt::format("--advertise-client-urls {} must be in the format \"host:port\", "
                    "\"unix:/path/to/socket\" or \"unixs:/path/to/socket\" ({})",
                    go_quote(join_urls(config.advertise_client_urls)), std::string(status.message())));
  return absl::OkStatus();
}

bool is_blank(const std::string& text) { return text.find_first_not_of(" \t\r\n") == std::string::npos; }

absl::Status check_bootstrap(ServerConfig& config) {
  const DiscoveryConfig& discovery = config.discovery;
  const std::string& state = config.initial_cluster_state;
  if (state != "new" && state != "existing" && state != "auto")
    return refuse(fmt::format("unexpected clusterState {}", go_quote(state)));
  config.resolved.cluster_state = state == "new"        ? ClusterState::fresh
                                  : state == "existing" ? ClusterState::existing
                                                        : ClusterState::automatic;
  if (state == "auto" && (!discovery.srv_domain.empty() || !discovery.endpoints.empty()))
    return refuse("--initial-cluster-state=auto needs --initial-cluster or --members-file, and no discovery");
  if (state == "auto" && config.max_learners < 1)
    return refuse("--initial-cluster-state=auto needs --max-learners of at least 1");
  if (!config.members_file.empty() && state != "auto")
    return refuse("--members-file needs --initial-cluster-state=auto");
  if (!config.members_file.empty() && config.explicitly_set.contains("initial-cluster"))
    return refuse("--members-file and --initial-cluster can't both be set");
  if (config.listen_peer_urls.empty() && (state != "new" || config.initial_cluster.contains(',') ||
                                          !discovery.srv_domain.empty() || !discovery.endpoints.empty()))
    return refuse("--listen-peer-urls=none is only for a single member with --initial-cluster-state=new");
  const int ways = static_cast<int>(!config.initial_cluster.empty()) + static_cast<int>(!discovery.srv_domain.empty()) +
                   static_cast<int>(!discovery.endpoints.empty());
  if (ways > 1)
    return refuse(
        "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", "
        "\"discovery-endpoints\" or \"discovery-srv\"");
  if (discovery.token.empty() != discovery.endpoints.empty())
    return refuse("both --discovery-token and --discovery-endpoints must be set");
  if (std::any_of(discovery.endpoints.begin(), discovery.endpoints.end(), is_blank))
    return refuse("--discovery-endpoints must not contain empty endpoints");
  if (std::ranges::any_of(discovery.endpoints, [](const std::string& endpoint) {
        return !endpoint.starts_with("unix") && endpoint.find_first_of("@?") != std::string::npos;
      }))
    return refuse(
        "--discovery-endpoints must not contain a user or parameters; use --discovery-user and --discovery-password");
  return absl::OkStatus();
}

// A setting that protects or records something must not be silently ineffective.
absl::Status check_access(ServerConfig& config) {
  for (auto* list : {&config.audit_read_prefixes, &config.audit_write_prefixes, &config.peer_tls.allowed_uris}) {
    std::erase(*list, "");
    for (const std::string& item : *list)
      if (item.starts_with(' '))
        return refuse(
            fmt::format("the prefix or URI {} begins with a space; separate items with commas only", go_quote(item)));
  }
  if (config.audit_key_log.empty() != (config.audit_read_prefixes.empty() && config.audit_write_prefixes.empty()))
    return refuse("set --audit-key-log together with --audit-read-prefixes or --audit-write-prefixes");
  if (!config.audit_key_log.empty() && (config.audit_log.empty() || config.audit_log == config.audit_key_log))
    return refuse("--audit-key-log needs --audit-log, with another file");
  if (const TlsFiles& peer = config.peer_tls;
      !peer.allowed_uris.empty() &&
      (peer.empty() || peer.trusted_ca_file.empty() || !std::ranges::all_of(config.listen_peer_urls, &Url::is_tls)))
    return refuse(
        "--peer-cert-allowed-uri needs --peer-cert-file, --peer-trusted-ca-file and https in --listen-peer-urls");
  const std::string& prefix = config.client_tls.user_uri_prefix;
  if (prefix.empty()) return absl::OkStatus();
  if (split_url(prefix).scheme.empty() || !prefix.ends_with('/'))
    return refuse("--client-cert-user-uri-prefix must have a scheme and end with a slash, as in spiffe://example.org/");
  return config.client_tls.client_cert_auth ? absl::OkStatus()
                                            : refuse("--client-cert-user-uri-prefix needs --client-cert-auth");
}

absl::Status check_timing(const ServerConfig& config) {
  const uint64_t heartbeat = config.heartbeat_interval_ms;
  const uint64_t election = config.election_timeout_ms;
  if (heartbeat == 0) return refuse("--heartbeat-interval must be >0 (set to 0ms)");
  if (election == 0) return refuse("--election-timeout must be >0 (set to 0ms)");
  if (heartbeat > election / 5)
    return refuse(fmt::format("--election-timeout[{}ms] should be at least as 5 times as --heartbeat-interval[{}ms]",
                              election, heartbeat));
  if (election > kElectionTimeoutMsMax)
    return refuse(fmt::format("--election-timeout[{}ms] is too long, and should be set less than {}ms", election,
                              kElectionTimeoutMsMax));
  return absl::OkStatus();
}

// etcd starts with negative durations. They turn gRPC keepalives off, and mostly select the default elsewhere.
absl::Status replace_negative_durations(ServerConfig& config, Notices& notices) {
  for (const ServerFlag& flag : flag_table()) {
    const auto* field = std::get_if<env::Duration& (*)(ServerConfig&)>(&flag.field);
    if (field == nullptr || (*field)(config) >= env::Duration::zero()) continue;
    const std::string given = go_duration((*field)(config));
    if (flag.name.starts_with("backup-") || flag.name == "scrub-interval")
      return refuse(fmt::format("--{} must not be negative (set to {})", flag.name, given));
    const std::string_view used = flag.name.starts_with("grpc-keepalive-") ? "0s" : flag.default_text;
    RETURN_IF_ERROR(set_from_text(flag, used, config));
    notices.push_back(
        {LogLevel::warn, "replaced a negative duration", {{"flag", flag.name}, {"given", given}, {"used", used}}});
  }
  return absl::OkStatus();
}

// Such small values come from a number that was meant in a larger unit. Those with which the member can't work are
// refused.
absl::Status check_units(ServerConfig& config, Notices& notices) {
  constexpr int64_t kQuotaBytesMin = 32 << 10;  // an empty database takes about as much
  constexpr uint64_t kRequestBytesMin = 128;
  if (config.quota_backend_bytes > 0 && config.quota_backend_bytes <= kQuotaBytesMin)
    return refuse(
        fmt::format("--quota-backend-bytes is {0} bytes, which leaves no room for data; add a unit, such as "
                    "{0}MiB or {0}GiB",
                    config.quota_backend_bytes));
  if (config.max_request_bytes > 0 && config.max_request_bytes <= kRequestBytesMin)
    return refuse(
        fmt::format("--max-request-bytes is {0} bytes, which hardly any request fits; add a unit, such as {0}MiB",
                    config.max_request_bytes));
  for (const ServerFlag& flag : flag_table()) {
    const auto* field = std::get_if<env::Duration& (*)(ServerConfig&)>(&flag.field);
    const env::Duration value = field != nullptr ? (*field)(config) : env::Duration::zero();
    if (value <= env::Duration::zero() || value >= std::chrono::milliseconds(1)) continue;
    const bool may_lack_unit = !config.config_file.empty();
    const std::string text = fmt::format(
        "--{} is only {}{}", flag.name, go_duration(value),
        may_lack_unit ? "; a plain number in the configuration file is in nanoseconds, so add a unit such as s or m"
                      : "");
    if (flag.name.ends_with("-timeout") || flag.name.ends_with("-check-time") || flag.name == "grpc-keepalive-interval")
      return refuse(text + "; it must be at least 1ms");
    if (may_lack_unit) notices.push_back({LogLevel::warn, text, {}});
  }
  return absl::OkStatus();
}

absl::Status check_backup(const ServerConfig& config) {
  if (config.restore_url().empty() && !config.restore_from_backup.empty())
    return refuse("--restore-from-backup needs --backup-url or --restore-source");
  if (config.restore_from_backup.empty() && !(config.restore_source + config.restore_key_file).empty())
    return refuse("--restore-source and --restore-key-file need --restore-from-backup");
  if (!config.backup_url.empty() && config.backup_key_file.empty() && !config.backup_unencrypted)
    return refuse(
        "--backup-url needs --backup-key-file, or --backup-unencrypted to store all keys and values in plain text");
  if (config.restore_url().empty() && !config.backup_key_file.empty())
    return refuse("--backup-key-file needs --backup-url");
  if (!config.restore_from_backup.empty() && config.initial_cluster_state != "auto")
    return refuse("--restore-from-backup needs --initial-cluster-state=auto");
  if (config.backup_interval < std::chrono::seconds(1) || config.backup_interval > std::chrono::hours(1))
    return refuse("--backup-interval must be from 1s to 1h");
  if (config.backup_retention != env::Duration() && config.backup_retention < 5 * config.backup_interval)
    return refuse("--backup-retention must be 0, or at least five times --backup-interval, such as 24h");
  return absl::OkStatus();
}

// A plain number is in hours or revisions, depending on the mode. Anything else is a duration (etcd embed/etcd.go
// parseCompactionRetention). In revision mode, etcd would take a duration's nanoseconds for revisions, and never compact.
absl::Status check_compaction(ServerConfig& config, Notices& notices) {
  config.auto_compaction_mode = ascii_lower(config.auto_compaction_mode);
  if (config.auto_compaction_mode.empty()) config.auto_compaction_mode = "periodic";  // as in etcd 3.5
  const std::string& mode = config.auto_compaction_mode;
  if (mode != "periodic" && mode != "revision")
    return refuse(fmt::format("unknown auto-compaction-mode {}", go_quote(mode)));
  Resolved& resolved = config.resolved;
  resolved.compaction_mode = mode == "periodic" ? CompactionMode::periodic : CompactionMode::revision;
  std::string_view retention = trim(config.auto_compaction_retention);
  if (retention.empty()) retention = "0";
  if (retention.starts_with('-'))
    return refuse(fmt::format("--auto-compaction-retention must not be negative (set to {})", retention));
  int64_t amount = 0;
  const bool is_number = std::all_of(retention.begin(), retention.end(), [](char c) { return c >= '0' && c <= '9'; });
  if (is_number) {
    // Always decimal, even with leading zeros.
    for (char c : retention)
      if (__builtin_mul_overflow(amount, int64_t{10}, &amount) ||
          __builtin_add_overflow(amount, int64_t{c - '0'}, &amount))
        return refuse(fmt::format("error parsing CompactionRetention: time: invalid duration {}", go_quote(retention)));
    constexpr int64_t kHour = 3'600'000'000'000, kPlausibleHoursMax = 999;
    if (mode == "periodic" && amount > kPlausibleHoursMax)
      notices.push_back({LogLevel::warn,
                         fmt::format("--auto-compaction-retention={} is in hours; for revisions, set "
                                     "--auto-compaction-mode=revision",
                                     retention),
                         {}});
    if (mode == "periodic" && __builtin_mul_overflow(amount, kHour, &amount))
      return refuse(fmt::format("error parsing CompactionRetention: time: invalid duration {}", go_quote(retention)));
  } else {
    const auto duration = parse_duration(retention);
    if (!duration.ok())
      return refuse(fmt::format("error parsing CompactionRetention: {}", std::string(duration.status().message())));
    amount = duration->count();
    if (mode == "revision" && amount != 0)
      return refuse(
          fmt::format("--auto-compaction-retention={} is a duration, but --auto-compaction-mode=revision needs a "
                      "number of revisions; set the mode to periodic, or the retention to a number",
                      retention));
  }
  resolved.compaction_period = env::Duration(mode == "periodic" ? amount : 0);
  resolved.compaction_revisions = mode == "revision" ? amount : 0;
  return absl::OkStatus();
}

absl::Status check_features(const ServerConfig& config, Notices& notices) {
  if (config.enable_distributed_tracing) {
    const int64_t rate = config.distributed_tracing_sampling_rate;
    constexpr std::string_view kText = "distributed tracing configurition is not valid: ({})";
    if (rate < 0) return refuse(fmt::format(kText, "tracing sampling rate must be positive"));
    if (rate > kSamplingRateMax)
      return refuse(fmt::format(kText, fmt::format("tracing sampling rate must be less than {}", kSamplingRateMax)));
  }
  const bool checkpoint = config.feature_gates.enabled(Feature::lease_checkpoint);
  const bool persist = config.feature_gates.enabled(Feature::lease_checkpoint_persist);
  if (checkpoint && !persist)
    notices.push_back({LogLevel::warn,
                       "Detected that checkpointing is enabled without persistence. Consider "
                       "enabling feature gate LeaseCheckpointPersist",
                       {}});
  if (persist && !checkpoint)
    return refuse(
        "enabling feature gate LeaseCheckpointPersist requires enabling feature gate "
        "LeaseCheckpoint");
  if (config.scrub_interval != env::Duration() && config.scrub_interval < std::chrono::seconds(1))
    return refuse("--scrub-interval must be 0, or at least 1s, such as 24h");
  if (config.compact_hash_check_time.count() <= 0)
    return refuse(
        fmt::format("--compact-hash-check-time must be >0 (set to {})", go_duration(config.compact_hash_check_time)));
  return absl::OkStatus();
}

absl::StatusOr<int> tls_version(const std::string& text) {
  if (text.empty()) return 0;
  if (text == "TLS1.2") return 12;
  if (text == "TLS1.3") return 13;
  return refuse(fmt::format("unexpected TLS version {} (must be one of: TLS1.2, TLS1.3)", go_quote(text)));
}

void warn_of_unwise_values(const ServerConfig& config, Notices& notices) {
  if (config.name == "default")
    notices.push_back({LogLevel::warn,
                       "it isn't recommended to use default name, please set a value for --name. "
                       "Note that etcd might run into issue when multiple members have the same "
                       "default name",
                       {{"name", config.name}}});
  if (config.discovery.fallback == "proxy")  // the default of etcd 3.5
    notices.push_back({LogLevel::warn, "there is no v2 proxy, so --discovery-fallback=proxy means exit", {}});
  if (config.max_request_bytes > kRecommendedRequestBytesMax)
    notices.push_back({LogLevel::warn,
                       "exceeded recommended request limit",
                       {{"max-request-bytes", config.max_request_bytes},
                        {"recommended-request-bytes", kRecommendedRequestBytesMax}}});
}

}  // namespace

absl::Status validate_logging(ServerConfig& config) {
  if (config.logger == "capnslog") return refuse("--logger=capnslog is removed in v3.5");
  if (config.logger != "zap") return refuse(fmt::format("unknown logger option {}", go_quote(config.logger)));
  auto& outputs = config.log_outputs;
  if (outputs.empty()) outputs = {"default"};
  const auto has = [&](std::string_view output) {
    return std::find(outputs.begin(), outputs.end(), output) != outputs.end();
  };
  if (outputs.size() > 1 && has("default")) return refuse("multi logoutput for \"default\" is not supported yet");
  if (has("")) return refuse("--log-outputs must not contain empty paths");
  if (config.enable_log_rotation)
    if (auto status = validate_rotation(config); !status.ok()) return status;
  const auto level = parse_log_level(config.log_level);
  if (!level.ok()) return level.status();
  config.resolved.log_level = *level;
  config.log_format = ascii_lower(config.log_format);
  if (config.log_format != "json" && config.log_format != "console" && !config.log_format.empty())
    return refuse(fmt::format("unknown log format: {}, supported values json, console", config.log_format));
  config.resolved.log_format = config.log_format == "console" ? LogFormat::console : LogFormat::json;
  return absl::OkStatus();
}

absl::Status validate_tls(const ServerConfig& config) {
  const auto lowest = tls_version(config.tls_min_version);
  if (!lowest.ok()) return lowest.status();
  const auto highest = tls_version(config.tls_max_version);
  if (!highest.ok()) return highest.status();
  if (*highest != 0 && *lowest > *highest)
    return refuse(fmt::format("min version ({}) is greater than max version ({})", config.tls_min_version,
                              config.tls_max_version));
  if (*lowest == 13 && !config.cipher_suites.empty())
    return refuse("cipher suites cannot be configured when only TLS1.3 is enabled");
  for (const std::string& suite : config.cipher_suites)
    if (!openssl_cipher(suite)) return refuse(fmt::format("unexpected TLS cipher suite {}", go_quote(suite)));
  return absl::OkStatus();
}

absl::Status validate(ServerConfig& config, Notices& notices) {
  if (auto status = check_urls(config); !status.ok()) return status;
  if (auto status = check_bootstrap(config); !status.ok()) return status;
  if (auto status = check_timing(config); !status.ok()) return status;
  if (!config.listen_client_urls.empty() && config.advertise_client_urls.empty())
    return refuse("--advertise-client-urls is required when --listen-client-urls is set explicitly");
  if (const absl::Status status = limits::check_flags(config.limits); !status.ok()) return status;
  // Each thread has a stack and two companion threads, so a typo could exhaust the machine.
  constexpr uint32_t kIoThreadsMax = 64;
  if (config.io_threads > kIoThreadsMax)
    return refuse(fmt::format("--io-threads must be at most {} (set to {})", kIoThreadsMax, config.io_threads));
  RETURN_IF_ERROR(check_units(config, notices));
  RETURN_IF_ERROR(check_backup(config));
  RETURN_IF_ERROR(check_access(config));
  if (auto status = check_compaction(config, notices); !status.ok()) return status;
  if (auto status = check_features(config, notices); !status.ok()) return status;
  RETURN_IF_ERROR(replace_negative_durations(config, notices));
  if (auto status = validate_tls(config); !status.ok()) return status;
  const auto audit_rotation = parse_log_rotation(config.audit_log_rotation_json);
  if (!audit_rotation.ok())
    return refuse(fmt::format("--audit-log-rotation-json: {}", std::string(audit_rotation.status().message())));
  config.resolved.audit_log_rotation = *audit_rotation;
  config.resolved.metrics =
      ascii_lower(config.metrics) == "extensive" ? MetricsDetail::extensive : MetricsDetail::basic;
  warn_of_unwise_values(config, notices);
  return absl::OkStatus();
}

}  // namespace holdfast::config
