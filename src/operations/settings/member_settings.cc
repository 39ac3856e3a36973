#include "settings/member_settings.h"

#include <algorithm>
#include <climits>
#include <cstdlib>

#include "api/quota.h"
#include "auth/tokens.h"
#include "base/errors.h"
#include "base/permanent_error.h"
#include "base/quantities.h"
#include "cluster/desired_members.h"
#include "cluster/member_status.h"
#include "config/secrets.h"
#include "env/text_file.h"
#include "fmt/format.h"
#include "http/http.h"
#include "limits/prefix_rules.h"
#include "membership/initial_cluster.h"
#include "membership/version.h"
#include "os/mounts.h"
#include "os/posix_file_system.h"
#include "os/resources.h"
#include "peer/stream_codec.h"
#include "settings/client_ports.h"
#include "startup/discovery.h"

namespace holdfast::settings {

namespace {

// Allowance for gRPC's framing and metadata in a request (GEN-02).
constexpr uint64_t kGrpcOverheadBytes = 512 * 1024;
// Largest body of a peer's request about leases (64 KiB, limited there), members, hashes or versions.
constexpr size_t kPeerQuestionBytesMax = 128 * 1024;
// Longest pause between two reads of a received snapshot: the time that its sender waits, too.
constexpr env::Duration kSnapshotStallMax = std::chrono::seconds(60);

template <class T>
T or_default(T value, T fallback) {
  return value == T{} ? fallback : value;
}

cluster::AutoCompaction auto_compaction(const config::Resolved& resolved) {
  using Mode = cluster::AutoCompaction::Mode;
  if (resolved.compaction_mode == config::CompactionMode::periodic)
    return {resolved.compaction_period.count() > 0 ? Mode::periodic : Mode::off, resolved.compaction_period, 0};
  return {resolved.compaction_revisions > 0 ? Mode::revision : Mode::off, {}, resolved.compaction_revisions};
}

}  // namespace

absl::StatusOr<cluster::MemberConfig> member_settings(const config::ServerConfig& config) {
  cluster::MemberConfig member = cluster::default_server_config();
  member.name = config.name;
  member.data_dir = config.data_dir;
  member.wal_dir = config.wal_dir;
  auto cluster = membership::parse_initial_cluster(config.initial_cluster);
  if (const std::string shown = without_url_secrets(config.initial_cluster);
      !cluster.ok() && shown != config.initial_cluster)
    return invalid_argument(fmt::format("--initial-cluster={} must have URLs without users or parameters", shown));
  if (!cluster.ok()) return cluster.status();
  member.initial_cluster = *std::move(cluster);
  member.initial_cluster_token = config.initial_cluster_token;
  if (!config.discovery.endpoints.empty()) {
    // Contains only this member until discovery has found the others.
    member.initial_cluster = {{config.name, url_texts(config.initial_advertise_peer_urls)}};
    member.initial_cluster_token = config.discovery.token;
  }
  const config::ClusterState state = config.resolved.cluster_state;
  member.initial_cluster_state = state == config::ClusterState::automatic  ? cluster::ClusterState::automatic
                                 : state == config::ClusterState::existing ? cluster::ClusterState::existing
                                                                           : cluster::ClusterState::fresh;
  member.founded_file = config.founded_file;
  if (!config.members_file.empty()) {
    member.read_members_file = [path = config.members_file] {
      constexpr uint64_t kBytesMax = 64 << 10;
      os::PosixFileSystem files;
      return env::read_text_file(files, path, kBytesMax);
    };
    // For the checks and repairs at startup.
    member.initial_cluster =
        cluster::parse_members_file(member.read_members_file().value_or("")).value_or(membership::InitialCluster());
  }
  if (!config.prefix_quotas_file.empty()) {
    member.read_prefix_rules = [path = config.prefix_quotas_file] {
      constexpr uint64_t kBytesMax = 1 << 20;
      os::PosixFileSystem files;
      return env::read_text_file(files, path, kBytesMax);
    };
    const absl::StatusOr<std::string> text = member.read_prefix_rules();
    if (const absl::Status status = text.ok() ? limits::PrefixRules::parse(*text).status() : text.status();
        !status.ok())
      return invalid_argument(fmt::format("--prefix-quotas-file: {}", message(status)));
    member.first_prefix_rules = *text;
  }
  member.leader_priority = config.leader_priority;
  member.advertise_peer_urls = url_texts(config.initial_advertise_peer_urls);
  member.advertise_client_urls = url_texts(config.advertise_client_urls);
  member.has_peer_port = !config.listen_peer_urls.empty();
  member.strict_reconfig_check = config.strict_reconfig_check;
  member.max_learners = static_cast<int>(config.max_learners);
  if (!config.restore_from_backup.empty())
    member.restore_from_backup = config.restore_from_backup + " from " + cluster::token_digest(config.restore_url());
  member.learner_serves_clients = config.learner_serves_clients;
  if (!config.max_cluster_version.empty()) {
    const auto version = membership::parse_version_or_major_minor(config.max_cluster_version);
    if (!version || membership::is_too_old_for_a_peer(*version) || version->without_patch() > membership::own_version())
      return make_permanent(invalid_argument(
          fmt::format("--max-cluster-version must be a version from {} to {}, and not \"{}\"",
                      membership::kOldestPeerVersion, membership::kEtcdVersion, config.max_cluster_version)));
    member.max_cluster_version = version->without_patch().to_string();
  }
  member.force_new_cluster = config.force_new_cluster;
  member.downgrade_check_time = config.downgrade_check_time;
  member.heartbeat_interval = std::chrono::milliseconds(config.heartbeat_interval_ms);
  member.election_ticks = static_cast<int>(config.election_ticks());
  member.initial_election_tick_advance = config.initial_election_tick_advance;
  member.pre_vote = config.pre_vote;
  member.snapshot_count = config.snapshot_count;
  member.snapshot_catchup_entries = config.snapshot_catchup_entries;
  member.max_snapshots = static_cast<int>(config.max_snapshots);
  member.max_wals = static_cast<int>(config.max_wals);
  member.unsafe_no_fsync = config.unsafe_no_fsync;
  member.time_proposals = config.enable_distributed_tracing;
  member.quota_backend_bytes = config.quota_backend_bytes;
  member.scrub_interval = config.scrub_interval;
  member.quota_like_etcd = config.quota_like_etcd;
  // A lower value than the default requests earlier snapshots.
  member.catches_up_from_files = member.snapshot_catchup_entries >= cluster::MemberConfig().snapshot_catchup_entries;
  member.backend_batch_interval = or_default(config.backend_batch_interval, member.backend_batch_interval);
  if (config.backend_batch_interval > env::Duration::zero()) member.backend_small_batch_bytes = 0;
  constexpr int64_t kPartOfQuota = 1024;  // the quota doesn't count a batch before its commit
  if (config.quota_backend_bytes > 0)
    member.backend_small_batch_bytes =
        std::min(member.backend_small_batch_bytes, static_cast<size_t>(config.quota_backend_bytes / kPartOfQuota));
  if (config.backend_batch_limit > 0) member.backend_batch_limit = static_cast<size_t>(config.backend_batch_limit);
  member.bootstrap_defragment_threshold_bytes = config.bootstrap_defrag_threshold_megabytes << 20;
  member.paces_compaction =
      config.compaction_batch_limit <= 0 && config.compaction_sleep_interval <= env::Duration::zero();
  if (config.compaction_batch_limit > 0)
    member.compaction_batch_limit = static_cast<int>(config.compaction_batch_limit);
  member.compaction_sleep_interval = or_default(config.compaction_sleep_interval, member.compaction_sleep_interval);
  member.auto_compaction = auto_compaction(config.resolved);
  member.corruption_checks = {
      config.feature_gates.enabled(config::Feature::initial_corrupt_check), config.corrupt_check_time,
      config.feature_gates.enabled(config::Feature::compact_hash_check), config.compact_hash_check_time};
  member.max_request_bytes = config.max_request_bytes;
  member.max_txn_ops = static_cast<int>(config.max_txn_ops);
  member.warning_apply_duration = config.warning_apply_duration;
  member.priority_requests = config.feature_gates.enabled(config::Feature::priority_request);
  member.lease_checkpoints = config.feature_gates.enabled(config::Feature::lease_checkpoint);
  member.lease_checkpoint_persist = config.feature_gates.enabled(config::Feature::lease_checkpoint_persist);
  member.fast_lease_keep_alive = config.feature_gates.enabled(config::Feature::fast_lease_keep_alive);
  member.mount_points = [data = member.data_dir, wal = member.wal_path()] {
    return env::MountPoints{os::mount_point_of(data), os::mount_point_of(wal)};
  };
  return member;
}

os::RotationSettings rotation_settings(const config::LogRotation& flags) {
  return {static_cast<uint64_t>(flags.size_megabytes_max > 0 ? flags.size_megabytes_max : 100) << 20,
          flags.age_days_max, flags.backups_max, flags.local_time, flags.compress};
}

absl::Status read_auth_settings(const config::ServerConfig& config, env::FileSystem& files, Logger& log,
                                cluster::MemberConfig& member) {
  member.bcrypt_cost = static_cast<int>(std::min<uint64_t>(config.bcrypt_cost, INT_MAX));
  member.auth_token_ttl = std::chrono::seconds(std::min<uint64_t>(config.auth_token_ttl_seconds, UINT32_MAX));
  if (!config.root_password_file.empty()) {
    const auto password = config::read_password_file(files, config.root_password_file);
    if (!password.ok()) return invalid_argument(fmt::format("--root-password-file: {}", message(password.status())));
    if (config.auth_token.empty() && !config.client_tls.client_cert_auth)
      return make_permanent(
          invalid_argument("--root-password-file needs --auth-token or --client-cert-auth, or nobody could log in"));
    member.root_password = password->text;
  }
  const auto invalid = [](const absl::Status& reason) {
    return invalid_argument(fmt::format("--auth-token: {}", message(reason)));
  };
  auto settings = auth::parse_token_settings(config.auth_token);
  if (!settings.ok()) return invalid(settings.status());
  member.auth_token_type = settings->type;
  if (settings->type != "jwt") return absl::OkStatus();
  constexpr uint64_t kKeyFileBytesMax = 1 << 20;
  // Such a secret is the file's exact bytes, also for etcd members and for whoever else issues tokens.
  const bool is_hmac = std::ranges::any_of(settings->options, [](const auto& option) {
    return option.first == "sign-method" && option.second.starts_with("HS");
  });
  for (const auto& [name, value] : settings->options) {
    if (name == "sign-method") {
      member.jwt.sign_method = value;
    } else if (name == "ttl") {
      if (value.empty()) continue;
      const auto ttl = parse_duration(value);
      if (!ttl.ok()) return invalid(ttl.status());
      if (*ttl < env::Duration::zero()) return invalid(invalid_argument("ttl must not be negative"));
      member.jwt.ttl = *ttl;
    } else if (name == "pub-key" || name == "priv-key") {
      if (value.empty()) continue;
      auto key = (is_hmac ? env::read_file : env::read_text_file)(files, value, kKeyFileBytesMax);
      if (!key.ok()) return invalid(key.status());
      (name == "pub-key" ? member.jwt.public_key : member.jwt.private_key) = *std::move(key);
    } else {
      log.warn("unknown JWT options", {{"keys", std::vector<std::string>{name}}});
    }
  }
  return absl::OkStatus();
}

absl::Status read_test_thresholds(Logger& log, cluster::MemberConfig& member) {
  const char* const value = std::getenv("HOLDFAST_TEST_THRESHOLDS");
  if (value == nullptr) return absl::OkStatus();
  if (std::string_view(value) != "small")
    return invalid_argument(fmt::format("HOLDFAST_TEST_THRESHOLDS is \"{}\", but must be \"small\" or unset", value));
  log.warn("HOLDFAST_TEST_THRESHOLDS=small makes this member slow; use it only in tests");
  member.thresholds = Thresholds::small();
  // See rpc::WatchService::Options.
  member.thresholds.watch_outbox_bytes += std::max(grpc::kOutboxLowWaterBytes, http::kHttpOutboxLowWater);
  // The settings that no flag can lower.
  member.raft_max_size_per_message = 4096;
  member.raft_max_inflight_messages = 16;
  member.wal_segment_bytes = 256 << 10;
  member.wal_zero_ahead_bytes = 16 << 10;
  return absl::OkStatus();
}

grpc::GrpcOptions grpc_settings(const config::ServerConfig& config, const limits::Limits& limits) {
  grpc::GrpcOptions options;
  options.unfinished_requests = limits.unfinished_requests;
  options.cancelled_calls = limits.cancelled_calls;
  options.compressed_response = limits.compressed_response;
  options.max_receive_message_bytes = config.max_request_bytes + kGrpcOverheadBytes;
  options.max_concurrent_streams = config.max_concurrent_streams;
  options.waiting_methods = {"/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign", "/v3electionpb.Election/Observe",
                             "/grpc.health.v1.Health/Watch"};
  options.keepalive.min_ping_interval = config.grpc_keepalive_min_time;
  if (config.grpc_keepalive_interval.count() > 0 && config.grpc_keepalive_timeout.count() > 0) {
    options.keepalive.ping_after_idle = config.grpc_keepalive_interval;
    options.keepalive.ping_timeout = config.grpc_keepalive_timeout;
  }
  return options;
}

size_t json_bytes_max(const config::ServerConfig& config) {
  return (config.max_request_bytes + kGrpcOverheadBytes) / 3 * 4 + kGrpcOverheadBytes;
}

absl::StatusOr<net::ListenerOptions> peer_listener_settings(const config::ServerConfig& config, const Url& url,
                                                            const config::TlsFiles& files) {
  auto port = port_of(config, url);
  if (!port.ok()) return port.status();
  net::ListenerOptions options = std::move(port->options);
  if (url.is_tls()) {
    if (files.empty())
      return make_permanent(invalid_argument(
          fmt::format("cannot listen on TLS for {}: KeyFile and CertFile are not presented; set --peer-cert-file and "
                      "--peer-key-file",
                      port->address)));
    tls::TlsServerOptions& tls = options.tls.emplace(tls_settings(config, files));
    // TLS-05. A client of a unix socket has no address to check.
    if (!files.skip_client_san_verification && !url.is_unix())
      tls.client_address = tls::TlsServerOptions::ClientAddress::named;
    options.refusal_message = "rejected connection on peer endpoint";
  }
  options.write_timeout = config.raft_write_timeout;
  options.first_bytes_timeout = config.raft_read_timeout;
  return options;
}

http::HttpOptions peer_http_settings(const config::ServerConfig& config) {
  // Messages and snapshots are read in pieces with their own limits. Other bodies are short.
  return {.max_body_bytes = kPeerQuestionBytesMax,
          .read_header_timeout = config.raft_read_timeout,
          .idle_timeout = config.raft_read_timeout,
          .read_body_timeout = kSnapshotStallMax};
}

peer::TransportSettings transport_settings(const config::ServerConfig& config, const cluster::MemberConfig& member,
                                           const config::TlsFiles& files, const PeerDialling& dialling, Logger& log) {
  peer::TransportSettings settings;
  settings.memory_bytes = os::available_memory();
  settings.dial_timeout = std::chrono::seconds(1) + member.election_timeout();
  settings.read_timeout = config.raft_read_timeout;
  settings.write_timeout = config.raft_write_timeout;
  settings.snap_dir = member.snap_dir();
  settings.received_snapshots = member.limits.received_snapshots;
  settings.local_address = dialling.local_address;
  settings.tls = peer_client_settings(config, files);
  settings.tls.server_name = dialling.tls_name;
  settings.tls.loader = std::make_shared<tls::CredentialLoader>(settings.tls.files(), &log);  // shared by all dials
  return settings;
}

namespace {

absl::Status failed(std::string_view why) {
  return make_status(absl::StatusCode::kFailedPrecondition, fmt::format("error setting up initial cluster: {}", why));
}

}  // namespace

client::Options discovery_connection(const config::DiscoveryConfig& discovery) {
  client::Options connection;
  connection.endpoints = discovery.endpoints;
  connection.dial_timeout = discovery.dial_timeout;
  connection.keep_alive_time = discovery.keepalive_time;
  connection.keep_alive_timeout = discovery.keepalive_timeout;
  connection.user = discovery.user;
  connection.password = discovery.password;
  if (const size_t colon = connection.user.find(':'); connection.password.empty() && colon != std::string::npos) {
    connection.password = connection.user.substr(colon + 1);
    connection.user.resize(colon);
  }
  const bool has_files = !discovery.cert_file.empty() || !discovery.key_file.empty() || !discovery.ca_file.empty();
  if (has_files || !discovery.insecure_transport || discovery.insecure_skip_tls_verify)
    connection.tls = client::TlsOptions{.ca_file = discovery.ca_file,
                                        .certificate_file = discovery.cert_file,
                                        .key_file = discovery.key_file,
                                        .server_name = discovery.server_name,
                                        .verify_server = !discovery.insecure_skip_tls_verify};
  return connection;
}

absl::Status find_initial_cluster_by_dns(const config::ServerConfig& config, env::NameResolver& names, Logger& log,
                                         cluster::MemberConfig& settings, std::string& peer_tls_name) {
  auto text = startup::initial_cluster_from_dns(names, log, config.discovery.srv_domain, config.discovery.srv_name,
                                                config.name, settings.advertise_peer_urls);
  if (!text.ok()) return failed(message(text.status()));
  auto cluster = membership::parse_initial_cluster(*text);
  if (!cluster.ok()) return failed(message(cluster.status()));
  settings.initial_cluster = *std::move(cluster);
  // Certificates of public authorities contain the domain.
  for (const auto& [name, urls] : settings.initial_cluster)
    for (const std::string& url : urls)
      if (split_url(url).is_tls() && config.peer_tls.trusted_ca_file.empty())
        peer_tls_name = config.discovery.srv_domain;
  return absl::OkStatus();
}

void export_constant_metrics(const config::ServerConfig& config, MemberId id, env::Metrics& metrics) {
  const auto one = [&](const char* name, const char* help, env::Labels labels) {
    metrics.gauge(name, help, std::move(labels)).set(1);
  };
  one("etcd_server_version", "Which version is running. 1 for 'server_version' label.",
      {{"server_version", std::string(membership::kEtcdVersion)}});
  one("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label.",
      {{"server_id", hex_id(id.value)}});
  // Metrics that always stay 0, as in etcd: those of the former v2 store (MET-32), and of the gRPC proxy, which etcd's
  // binary contains (MET-36).
  metrics.counter("etcd_debugging_store_expires_total", "Total number of expired keys.");
  metrics.counter("etcd_debugging_store_watch_requests_total",
                  "Total number of incoming watch requests (new or reestablished).");
  metrics.gauge("etcd_debugging_store_watchers", "Count of currently active watchers.");
  metrics.gauge("etcd_grpc_proxy_cache_hits_total", "Total number of cache hits");
  metrics.gauge("etcd_grpc_proxy_cache_keys_total", "Total number of keys/ranges cached");
  metrics.gauge("etcd_grpc_proxy_cache_misses_total", "Total number of cache misses");
  metrics.counter("etcd_grpc_proxy_events_coalescing_total", "Total number of events coalescing");
  metrics.gauge("etcd_grpc_proxy_watchers_coalescing_total", "Total number of current watchers coalescing");
  const int64_t quota = api::Quota(config.quota_backend_bytes).limit_bytes();
  metrics.gauge("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.")
      .set(static_cast<double>(quota));
  for (const config::FeatureGates::Shown& feature : config.feature_gates.shown())
    metrics
        .gauge("etcd_server_feature_enabled", "Whether or not a feature is enabled.",
               {{"name", std::string(feature.name)}, {"stage", std::string(config::to_string(feature.stage))}})
        .set(feature.enabled ? 1 : 0);
}

}  // namespace holdfast::settings
