// ServerConfig is the configuration of a `holdfast` server: the values of etcd 3.7.4's flags (F-001..F-104) as a plain
// struct. flag_table.cc alone defines which flag sets which field, with its default, unit and help; default_config() in
// flag_table.h returns the defaults. Durations are in nanoseconds (env::Duration) and sizes in bytes, unless a name
// says otherwise. The flag's help explains what zero or empty means.
//
// The lower layers don't use this struct: settings/member_settings.h converts it into their own options.
//
// find_local_address() chooses the source address of a member's connections to its peers.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/log.h"
#include "base/url.h"
#include "config/feature_gates.h"
#include "env/clock.h"
#include "limits/limit_table.h"

namespace holdfast::config {

enum class ClusterState : uint8_t { fresh, existing, automatic };  // "new", "existing", "auto"
enum class CompactionMode : uint8_t { periodic, revision };
enum class LogFormat : uint8_t { json, console };
enum class MetricsDetail : uint8_t { basic, extensive };

// TLS settings of the client port (flags without prefix) or of the peer port (--peer-...).
struct TlsFiles {
  std::string cert_file;
  std::string key_file;
  std::string client_cert_file;  // certificate for outgoing connections; empty: cert_file
  std::string client_key_file;
  std::string trusted_ca_file;
  std::string crl_file;
  std::vector<std::string> allowed_cns;
  std::vector<std::string> allowed_hostnames;
  std::vector<std::string> allowed_uris;  // peer side only
  std::string user_uri_prefix;            // client side only
  bool client_cert_auth = false;
  bool skip_client_san_verification = false;  // peer side only
  bool auto_tls = false;

  bool empty() const { return cert_file.empty() && key_file.empty(); }
  bool requires_certificates() const { return client_cert_auth || !trusted_ca_file.empty(); }  // TLS-03
};

struct DiscoveryConfig {
  std::vector<std::string> endpoints;  // sorted
  std::string token;
  env::Duration dial_timeout{};
  env::Duration request_timeout{};
  env::Duration keepalive_time{};
  env::Duration keepalive_timeout{};
  bool insecure_transport = false;
  bool insecure_skip_tls_verify = false;
  std::string cert_file;
  std::string key_file;
  std::string ca_file;
  std::string server_name;  // that the certificate must have; empty: the endpoint's host
  std::string user;
  std::string password;
  std::string password_file;  // read_configuration() copies its content to `password`
  std::string fallback;
  std::string srv_domain;
  std::string srv_name;
};

struct LogRotation {
  int64_t size_megabytes_max = 0;  // 0: lumberjack's default of 100
  int64_t age_days_max = 0;        // 0: keep whatever its age
  int64_t backups_max = 0;         // 0: keep all
  bool local_time = false;
  bool compress = false;
};

// Values that validate() parses from the text fields of ServerConfig.
struct Resolved {
  ClusterState cluster_state = ClusterState::fresh;
  CompactionMode compaction_mode = CompactionMode::periodic;
  env::Duration compaction_period{};  // periodic mode; 0: off
  int64_t compaction_revisions = 0;   // revision mode; 0: off
  LogLevel log_level = LogLevel::info;
  LogFormat log_format = LogFormat::json;
  LogRotation log_rotation, audit_log_rotation;
  MetricsDetail metrics = MetricsDetail::basic;
};

struct ServerConfig {
  // Member
  std::string name;
  std::string data_dir;
  std::string wal_dir;  // empty: <data_dir>/member/wal
  uint64_t snapshot_count = 0;
  uint64_t snapshot_catchup_entries = 0;
  uint64_t max_snapshots = 0;  // files kept; 0: all
  uint64_t max_wals = 0;       // files kept; 0: all
  uint64_t heartbeat_interval_ms = 0;
  uint64_t election_timeout_ms = 0;
  bool initial_election_tick_advance = false;
  std::vector<Url> listen_peer_urls;  // empty for "none"
  std::vector<Url> listen_client_urls;
  std::vector<Url> listen_client_http_urls;
  std::vector<Url> listen_metrics_urls;
  int64_t quota_backend_bytes = 0;  // 0: 2 GiB; negative: no quota
  bool quota_like_etcd = false;
  env::Duration scrub_interval{};
  std::string backend_bbolt_freelist_type;  // no effect: LMDB has no choice of free lists
  env::Duration backend_batch_interval{};   // 0: 100 ms, longer for small batches
  int64_t backend_batch_limit = 0;          // operations; 0: 10,000
  uint64_t max_txn_ops = 0;
  uint64_t max_request_bytes = 0;
  uint32_t max_concurrent_streams = 0;
  uint32_t io_threads = 0;  // 0: by the number of CPUs
  limits::Limits limits;    // a value of 0: the default
  env::Duration grpc_keepalive_min_time{};
  env::Duration grpc_keepalive_interval{};  // 0: no server pings
  env::Duration grpc_keepalive_timeout{};
  bool socket_reuse_port = false;
  bool socket_reuse_address = false;
  env::Duration raft_read_timeout{};
  env::Duration raft_write_timeout{};
  bool memory_mlock = false;
  FeatureGates feature_gates;

  // Clustering
  std::vector<Url> initial_advertise_peer_urls;
  std::vector<Url> advertise_client_urls;
  std::string initial_cluster;  // "name=url,name=url,..."
  std::string initial_cluster_state;
  std::string initial_cluster_token;
  std::string members_file;
  std::string founded_file;
  std::string prefix_quotas_file;
  uint64_t leader_priority = 0;
  DiscoveryConfig discovery;
  bool strict_reconfig_check = false;
  bool pre_vote = false;
  int64_t max_learners = 0;
  bool learner_serves_clients = false;
  std::string backup_url, backup_key_file, restore_from_backup, restore_source, restore_key_file;
  bool restore_old_users = false;
  const std::string& restore_url() const { return restore_source.empty() ? backup_url : restore_source; }
  bool backup_unencrypted = false;
  env::Duration backup_interval{}, backup_retention{};
  std::string max_cluster_version;
  std::string auto_compaction_mode;
  std::string auto_compaction_retention;
  std::string v2_deprecation;  // no effect

  // Security
  TlsFiles client_tls;
  TlsFiles peer_tls;
  uint64_t self_signed_cert_validity_years = 0;
  std::vector<std::string> cipher_suites;
  std::string tls_min_version;
  std::string tls_max_version;
  std::vector<std::string> cors;            // sorted; "*" allows all
  std::vector<std::string> host_whitelist;  // sorted; empty or "*" allows all
  std::string local_access_group;           // empty: all local accounts may connect
  std::string auth_token;
  uint64_t bcrypt_cost = 0;
  std::string root_password_file;
  uint64_t auth_token_ttl_seconds = 0;
  std::string audit_log, audit_key_log;
  std::vector<std::string> audit_read_prefixes, audit_write_prefixes;
  std::string audit_log_rotation_json;

  // Monitoring and logging
  bool enable_pprof = false;
  bool enable_console = false;  // if not in explicitly_set: for local browsers only
  std::string traffic_metrics;  // "auto", "always" or "never"
  uint32_t traffic_prefix_depth = 0;
  std::string metrics;
  bool enable_grpc_gateway = false;
  std::string logger;
  std::vector<std::string> log_outputs;  // sorted
  std::string log_level;
  std::string log_format;
  bool enable_log_rotation = false;
  std::string log_rotation_config_json;
  env::Duration warning_unary_request_duration{};
  env::Duration warning_apply_duration{};
  bool enable_distributed_tracing = false;
  std::string distributed_tracing_address;
  std::string distributed_tracing_service_name;
  std::string distributed_tracing_instance_id;
  int64_t distributed_tracing_sampling_rate = 0;  // spans per million

  // Background jobs
  env::Duration corrupt_check_time{};  // 0: off
  env::Duration compact_hash_check_time{};
  int64_t compaction_batch_limit = 0;              // revisions; 0: 1,000
  env::Duration compaction_sleep_interval{};       // 0: 10 ms
  env::Duration watch_progress_notify_interval{};  // 0: 10 min
  env::Duration downgrade_check_time{};
  uint64_t bootstrap_defrag_threshold_megabytes = 0;  // 0: off
  bool force_new_cluster = false;
  bool unsafe_no_fsync = false;

  // Source of the settings
  std::string config_file;
  std::set<std::string> explicitly_set;       // flag names given by flag, environment or file
  std::map<std::string, int> file_lines;      // by flag name
  std::vector<std::string> ignored_settings;  // given, but without effect; each with the reason

  Resolved resolved;

  uint64_t election_ticks() const { return election_timeout_ms / heartbeat_interval_ms; }
};

// Chooses the source address of a member's connections to its peers (feature gate SetMemberLocalAddr, FG-07; etcd
// server/embed/config.go InferLocalAddr). Returns the first IP address in --initial-advertise-peer-urls that is neither
// a loopback address nor unspecified (0.0.0.0, ::), and logs the result. Returns an empty string if there is none or
// the gate is off: then the system chooses.
std::string find_local_address(const ServerConfig& config, Logger& log);

}  // namespace holdfast::config
