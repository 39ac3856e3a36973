#include "config/flag_table.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "config/go_values.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

// Accessor for a field of a nested struct: at<&ServerConfig::client_tls, &TlsFiles::cert_file>.
template <auto... kPath>
constexpr auto at = +[](ServerConfig& config) -> auto& { return (config.*....*kPath); };

constexpr Support built = Support::built;
constexpr Support no_effect = Support::no_effect;

using C = ServerConfig;
using D = DiscoveryConfig;
using T = TlsFiles;

template <size_t kRow>
constexpr ServerFlag limit_flag() {
  constexpr limits::LimitRow row = limits::kLimitTable[kRow];
  return {row.flag, at<&C::limits, row.limit, &limits::Limit::value>, "0", row.unit, built, Group::limits, "",
          row.help};
}

// Columns: name, field, default, unit, support, group, key in the configuration file, help.
const ServerFlag kFlags[] = {
    {"name", at<&C::name>, "default", "", built, Group::member, "",
     "Name of this member, shown in server logs and member lists."},
    {"data-dir", at<&C::data_dir>, "", "", built, Group::member, "",
     "Data directory. The default is the member's name followed by .etcd."},
    {"wal-dir", at<&C::wal_dir>, "", "", built, Group::member, "",
     "Directory for the write-ahead log (WAL). The default is inside the data directory."},
    {"snapshot-count", at<&C::snapshot_count>, "10000", "entries", built, Group::raft, "",
     "Number of applied entries after which the member writes a snapshot and compacts its Raft log."},
    {"snapshot-catchup-entries", at<&C::snapshot_catchup_entries>, "5000", "entries", built, Group::raft, "",
     "Raft log entries to keep after a snapshot, so that slow followers can catch up without one."},
    {"max-snapshots", at<&C::max_snapshots>, "5", "files", built, Group::raft, "",
     "Snapshot files to keep (0: all). Deprecated since etcd 3.6."},
    {"max-wals", at<&C::max_wals>, "5", "files", built, Group::raft, "", "WAL segments to keep (0: all)."},
    {"heartbeat-interval", at<&C::heartbeat_interval_ms>, "100", "ms", built, Group::raft, "",
     "Interval between the leader's heartbeats."},
    {"election-timeout", at<&C::election_timeout_ms>, "1000", "ms", built, Group::raft, "",
     "Time without a heartbeat after which a follower starts an election."},
    {"initial-election-tick-advance", at<&C::initial_election_tick_advance>, "true", "", built, Group::raft, "",
     "Shorten the wait for the first election at startup."},
    {"listen-peer-urls", at<&C::listen_peer_urls>, "http://localhost:2380", "", built, Group::member, "",
     "URLs on which to listen for other members. The value 'none' (Holdfast only) disables the peer port of a single "
     "member."},
    {"listen-client-urls", at<&C::listen_client_urls>, "http://localhost:2379", "", built, Group::member, "",
     "URLs on which to listen for clients: gRPC, and also HTTP unless --listen-client-http-urls is set."},
    {"listen-client-http-urls", at<&C::listen_client_http_urls>, "", "", built, Group::member, "",
     "URLs on which to serve HTTP only. --listen-client-urls then serves gRPC only."},
    {"quota-backend-bytes", at<&C::quota_backend_bytes>, "0", "bytes", built, Group::storage, "",
     "Database size above which writes are rejected (0: 2 GiB; negative: no limit). Free pages don't count."},
    {"prefix-quotas-file", at<&C::prefix_quotas_file>, "", "", built, Group::storage, "",
     "File that defines per-prefix storage quotas and shares of write throughput, with lines such as `/tenants/*/ "
     "limit=100MB weight=1`. Changes are reloaded without a restart. Holdfast only."},
    {"quota-like-etcd", at<&C::quota_like_etcd>, "false", "", built, Group::storage, "",
     "Count the free pages of the database towards its quota, and keep the NOSPACE alarm until an operator clears it. "
     "Holdfast only."},
    {"scrub-interval", at<&C::scrub_interval>, "24h0m0s", "", built, Group::storage, "",
     "Interval between scrubs, which check the WAL and the database for corruption (0: only on `holdfastctl scrub`). "
     "Holdfast only."},
    {"backend-bbolt-freelist-type", at<&C::backend_bbolt_freelist_type>, "", "", no_effect, Group::storage, "",
     "Type of bbolt's free list. Holdfast stores its data in LMDB."},
    {"backend-batch-interval", at<&C::backend_batch_interval>, "0s", "", built, Group::storage, "",
     "Maximum time between database commits (0: 100ms, or up to 10s under a light write load)."},
    {"backend-batch-limit", at<&C::backend_batch_limit>, "0", "operations", built, Group::storage, "",
     "Number of changes after which the database commits (0: 10000)."},
    {"max-txn-ops", at<&C::max_txn_ops>, "128", "operations", built, Group::network, "",
     "Maximum number of operations in a transaction."},
    {"max-request-bytes", at<&C::max_request_bytes>, "1572864", "bytes", built, Group::network, "",
     "Maximum size of a client request."},
    {"max-concurrent-streams", at<&C::max_concurrent_streams>, "4294967295", "streams", built, Group::network, "",
     "Maximum number of concurrent streams per client connection. Values above 65,536 act as 65,536."},
    {"io-threads", at<&C::io_threads>, "0", "threads", built, Group::network, "",
     "Threads that serve clients (0: half of the CPUs that the process may use, from 1 to 8, and at most one for each "
     "128 MiB of memory). Holdfast only."},
    {"grpc-keepalive-min-time", at<&C::grpc_keepalive_min_time>, "5s", "", built, Group::network, "",
     "Minimum interval between a client's keepalive pings. Connections that ping more often are closed."},
    {"grpc-keepalive-interval", at<&C::grpc_keepalive_interval>, "2h", "", built, Group::network, "",
     "Time without activity after which the server pings a client (0: never)."},
    {"grpc-keepalive-timeout", at<&C::grpc_keepalive_timeout>, "20s", "", built, Group::network, "",
     "How long to wait for a client to acknowledge a ping before closing its connection (0: no limit)."},
    {"socket-reuse-port", at<&C::socket_reuse_port>, "false", "", built, Group::network, "socket-options/reuse-port",
     "Set SO_REUSEPORT on listening sockets."},
    {"socket-reuse-address", at<&C::socket_reuse_address>, "false", "", no_effect, Group::network,
     "socket-options/reuse-address", "Set SO_REUSEADDR on listening sockets. Holdfast always sets it."},
    {"raft-read-timeout", at<&C::raft_read_timeout>, "5s", "", built, Group::raft, "-",
     "Read timeout of peer connections (at least 5s)."},
    {"raft-write-timeout", at<&C::raft_write_timeout>, "5s", "", built, Group::raft, "-",
     "Write timeout of peer connections (at least 5s)."},
    {"memory-mlock", at<&C::memory_mlock>, "false", "", built, Group::member, "",
     "Lock the member's memory, so that it is never swapped out."},
    {"feature-gates", at<&C::feature_gates>, "", "", built, Group::features, "",
     "Features to turn on or off, such as Name=true,Other=false."},

    {"initial-advertise-peer-urls", at<&C::initial_advertise_peer_urls>, "http://localhost:2380", "", built,
     Group::clustering, "", "Peer URLs at which other members reach this member."},
    {"advertise-client-urls", at<&C::advertise_client_urls>, "http://localhost:2379", "", built, Group::clustering, "",
     "Client URLs at which clients reach this member."},
    {"initial-cluster", at<&C::initial_cluster>, "default=http://localhost:2380", "", built, Group::clustering, "",
     "Members of a new cluster, as name=URL,name=URL with their peer URLs."},
    {"initial-cluster-state", Choice{at<&C::initial_cluster_state>, "new|existing|auto"}, "new", "", built,
     Group::clustering, "",
     "'new' bootstraps a cluster, and 'existing' joins a running one; both are ignored once the member has data. With "
     "'auto' (Holdfast only), members bootstrap or join automatically, even after losing a disk."},
    {"members-file", at<&C::members_file>, "", "", built, Group::clustering, "",
     "File that lists the desired members as name=URL. Requires --initial-cluster-state=auto, and replaces "
     "--initial-cluster. The cluster reloads the file, and removes members that aren't listed. Holdfast only."},
    {"founded-file", at<&C::founded_file>, "", "", built, Group::clustering, "",
     "File outside the data volume, which the member creates once its cluster has a leader. While the file exists, the "
     "member doesn't bootstrap an empty cluster. Holdfast only."},
    {"leader-priority", at<&C::leader_priority>, "1", "", built, Group::clustering, "",
     "Leadership moves to a healthy member with a higher priority. A member with priority 0 leads only until it can "
     "transfer leadership. Holdfast only."},
    {"initial-cluster-token", at<&C::initial_cluster_token>, "etcd-cluster", "", built, Group::clustering, "",
     "Unique token for the cluster. It distinguishes clusters that have the same peer URLs."},
    {"discovery-endpoints", SortedTexts{at<&C::discovery, &D::endpoints>}, "", "", built, Group::discovery,
     "discovery-config/client/endpoints", "Client URLs of the cluster that provides the discovery service."},
    {"discovery-token", at<&C::discovery, &D::token>, "", "", built, Group::discovery, "discovery-config/token",
     "Token that identifies the new cluster to the discovery service."},
    {"discovery-dial-timeout", at<&C::discovery, &D::dial_timeout>, "2s", "", built, Group::discovery,
     "discovery-config/client/dial-timeout", "Timeout for connecting to the discovery service."},
    {"discovery-request-timeout", at<&C::discovery, &D::request_timeout>, "5s", "", built, Group::discovery,
     "discovery-config/client/request-timeout", "Timeout for requests to the discovery service."},
    {"discovery-keepalive-time", at<&C::discovery, &D::keepalive_time>, "2s", "", built, Group::discovery,
     "discovery-config/client/keepalive-time", "Interval between keepalive pings to the discovery service."},
    {"discovery-keepalive-timeout", at<&C::discovery, &D::keepalive_timeout>, "6s", "", built, Group::discovery,
     "discovery-config/client/keepalive-timeout", "How long to wait for the discovery service to acknowledge a ping."},
    {"discovery-insecure-transport", at<&C::discovery, &D::insecure_transport>, "true", "", built, Group::discovery,
     "discovery-config/client/secure/insecure-transport", "Connect to the discovery service without TLS."},
    {"discovery-insecure-skip-tls-verify", at<&C::discovery, &D::insecure_skip_tls_verify>, "false", "", built,
     Group::discovery, "discovery-config/client/secure/insecure-skip-tls-verify",
     "Don't verify the discovery service's certificate. For testing only."},
    {"discovery-cert", at<&C::discovery, &D::cert_file>, "", "", built, Group::discovery,
     "discovery-config/client/secure/cert", "Client certificate file for the discovery service."},
    {"discovery-key", at<&C::discovery, &D::key_file>, "", "", built, Group::discovery,
     "discovery-config/client/secure/key", "Private key file for --discovery-cert."},
    {"discovery-cacert", at<&C::discovery, &D::ca_file>, "", "", built, Group::discovery,
     "discovery-config/client/secure/cacert", "CA file for verifying the discovery service."},
    {"discovery-user", at<&C::discovery, &D::user>, "", "", built, Group::discovery,
     "discovery-config/client/auth/username", "User name, or user:password, for the discovery service."},
    {"discovery-password", at<&C::discovery, &D::password>, "", "", built, Group::discovery,
     "discovery-config/client/auth/password", "Password for --discovery-user."},
    {"discovery-password-file", at<&C::discovery, &D::password_file>, "", "", built, Group::discovery,
     "discovery-config/client/auth/password-file", "File with the password for --discovery-user. Holdfast only."},
    {"discovery-fallback", Choice{at<&C::discovery, &D::fallback>, "exit|proxy"}, "exit", "", built, Group::discovery,
     "-", "What to do when discovery fails. Only exit is supported."},
    {"discovery-srv", at<&C::discovery, &D::srv_domain>, "", "", built, Group::discovery, "",
     "DNS domain whose SRV records list the members."},
    {"discovery-srv-name", at<&C::discovery, &D::srv_name>, "", "", built, Group::discovery, "",
     "Service name suffix for --discovery-srv."},
    {"strict-reconfig-check", at<&C::strict_reconfig_check>, "true", "", built, Group::clustering, "",
     "Reject membership changes that would cause quorum loss."},
    {"pre-vote", at<&C::pre_vote>, "true", "", built, Group::raft, "",
     "Ask other members before starting an election, so that a returning member doesn't disturb the leader."},
    {"max-learners", at<&C::max_learners>, "1", "members", built, Group::clustering, "",
     "Maximum number of learners in the cluster."},
    {"learner-serves-clients", at<&C::learner_serves_clients>, "false", "", built, Group::clustering, "",
     "While this member is a learner, it serves watches and linearizable reads and forwards writes, like a follower. "
     "Holdfast only."},
    {"backup-url", at<&C::backup_url>, "", "", built, Group::backup, "",
     "Back up the cluster continuously to s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX, or a directory that "
     "all members share. Holdfast only."},
    {"backup-interval", at<&C::backup_interval>, "10s", "", built, Group::backup, "",
     "Interval between uploads of new Raft log entries, from 1s to 1h. Holdfast only."},
    {"backup-retention", at<&C::backup_retention>, "168h0m0s", "", built, Group::backup, "",
     "How far back you can restore. Older backup data is deleted; 0 keeps it forever. Holdfast only."},
    {"backup-key-file", at<&C::backup_key_file>, "", "", built, Group::backup, "",
     "Encrypt the backup with the key in this file, which must have at least 32 random characters. Replace the file on "
     "all members to rotate the key. Holdfast only."},
    {"backup-unencrypted", at<&C::backup_unencrypted>, "false", "", built, Group::backup, "",
     "Allow a backup without --backup-key-file. Anyone who can read the backup can then read all keys and values. "
     "Holdfast only."},
    {"restore-from-backup", at<&C::restore_from_backup>, "", "", built, Group::backup, "",
     "Restore from the backup if all members are empty. Accepts 'latest', a time, a revision, a timeline, or 'if-any', "
     "which starts an empty cluster if there is no backup. Requires --initial-cluster-state=auto. Holdfast only."},
    {"restore-source", at<&C::restore_source>, "", "", built, Group::backup, "",
     "Read-only backup URL for --restore-from-backup. The default is --backup-url. Holdfast only."},
    {"restore-key-file", at<&C::restore_key_file>, "", "", built, Group::backup, "",
     "Encryption key file for --restore-source, or 'none'. The default is --backup-key-file. Holdfast only."},
    {"restore-old-users", at<&C::restore_old_users>, "false", "", built, Group::backup, "",
     "Let --restore-from-backup take the users and roles of the restore point instead of the latest. Holdfast only."},
    {"max-cluster-version", at<&C::max_cluster_version>, "", "", built, Group::clustering, "",
     "Keep the cluster version from rising above X.Y, so that you can roll members back to that etcd release. Holdfast "
     "only."},
    {"auto-compaction-mode", at<&C::auto_compaction_mode>, "periodic", "", built, Group::storage, "",
     "Unit of --auto-compaction-retention: periodic (time) or revision."},
    {"auto-compaction-retention", at<&C::auto_compaction_retention>, "0", "", built, Group::storage, "",
     "History to keep: hours or a duration such as 5m, or in revision mode a number of revisions (0: no automatic "
     "compaction)."},
    {"v2-deprecation",
     Choice{at<&C::v2_deprecation>, "not-yet|write-only|gone|write-only-drop-data|write-only-skip-check", true},
     "write-only", "", no_effect, Group::features, "", "Stage of the v2 API's deprecation. etcd 3.7 ignores it too."},

    {"cert-file", at<&C::client_tls, &T::cert_file>, "", "", built, Group::security,
     "client-transport-security/cert-file", "Server certificate file for the client port."},
    {"key-file", at<&C::client_tls, &T::key_file>, "", "", built, Group::security, "client-transport-security/key-file",
     "Private key file for --cert-file."},
    {"client-cert-file", at<&C::client_tls, &T::client_cert_file>, "", "", no_effect, Group::security,
     "client-transport-security/client-cert-file",
     "Certificate for requests of this member to its own client port. Holdfast makes no such requests."},
    {"client-key-file", at<&C::client_tls, &T::client_key_file>, "", "", no_effect, Group::security,
     "client-transport-security/client-key-file", "Key file for --client-cert-file."},
    {"client-cert-auth", at<&C::client_tls, &T::client_cert_auth>, "false", "", built, Group::security,
     "client-transport-security/client-cert-auth", "Require a certificate from clients."},
    {"trusted-ca-file", at<&C::client_tls, &T::trusted_ca_file>, "", "", built, Group::security,
     "client-transport-security/trusted-ca-file", "CA file that verifies client certificates."},
    {"client-crl-file", at<&C::client_tls, &T::crl_file>, "", "", built, Group::security,
     "client-transport-security/crl-file", "Certificate revocation list (CRL) file for client certificates."},
    {"client-cert-allowed-hostname", OrderedTexts{at<&C::client_tls, &T::allowed_hostnames>}, "", "", built,
     Group::security, "client-transport-security/allowed-hostname",
     "Accept only client certificates that contain one of these host names."},
    {"client-cert-user-uri-prefix", at<&C::client_tls, &T::user_uri_prefix>, "", "", built, Group::security,
     "client-transport-security/user-uri-prefix",
     "Use a client certificate's URI SAN as its user name if it has this prefix, such as spiffe://example.org/. A "
     "certificate with another URI isn't mapped to a user. Holdfast only."},
    {"auto-tls", at<&C::client_tls, &T::auto_tls>, "false", "", built, Group::security,
     "client-transport-security/auto-tls", "Use a generated, self-signed certificate on the client port."},
    {"peer-cert-file", at<&C::peer_tls, &T::cert_file>, "", "", built, Group::security,
     "peer-transport-security/cert-file", "Certificate file for the peer port."},
    {"peer-key-file", at<&C::peer_tls, &T::key_file>, "", "", built, Group::security,
     "peer-transport-security/key-file", "Private key file for --peer-cert-file."},
    {"peer-client-cert-file", at<&C::peer_tls, &T::client_cert_file>, "", "", built, Group::security,
     "peer-transport-security/client-cert-file",
     "Certificate for connections to other members. The default is --peer-cert-file."},
    {"peer-client-key-file", at<&C::peer_tls, &T::client_key_file>, "", "", built, Group::security,
     "peer-transport-security/client-key-file", "Key file for --peer-client-cert-file."},
    {"peer-client-cert-auth", at<&C::peer_tls, &T::client_cert_auth>, "false", "", built, Group::security,
     "peer-transport-security/client-cert-auth", "Require a certificate from other members."},
    {"peer-trusted-ca-file", at<&C::peer_tls, &T::trusted_ca_file>, "", "", built, Group::security,
     "peer-transport-security/trusted-ca-file", "CA file that verifies the certificates of other members."},
    {"peer-crl-file", at<&C::peer_tls, &T::crl_file>, "", "", built, Group::security,
     "peer-transport-security/crl-file", "Certificate revocation list (CRL) file for peer certificates."},
    {"peer-cert-allowed-cn", OrderedTexts{at<&C::peer_tls, &T::allowed_cns>}, "", "", built, Group::security,
     "peer-transport-security/allowed-cn", "Accept only member certificates with one of these common names."},
    {"peer-cert-allowed-hostname", OrderedTexts{at<&C::peer_tls, &T::allowed_hostnames>}, "", "", built,
     Group::security, "peer-transport-security/allowed-hostname",
     "Accept only member certificates that contain one of these host names."},
    {"peer-cert-allowed-uri", OrderedTexts{at<&C::peer_tls, &T::allowed_uris>}, "", "", built, Group::security,
     "peer-transport-security/allowed-uri",
     "Accept only member certificates whose URI SAN is one of these, such as a SPIFFE ID. They then need no host name. "
     "Holdfast only."},
    {"peer-auto-tls", at<&C::peer_tls, &T::auto_tls>, "false", "", built, Group::security,
     "peer-transport-security/auto-tls", "Use a generated, self-signed certificate on the peer port."},
    {"peer-skip-client-san-verification", at<&C::peer_tls, &T::skip_client_san_verification>, "false", "", built,
     Group::security, "peer-transport-security/skip-client-san-verification",
     "Don't compare a member's address with the names in its certificate."},
    {"self-signed-cert-validity", at<&C::self_signed_cert_validity_years>, "1", "years", built, Group::security, "",
     "Validity of certificates generated by --auto-tls and --peer-auto-tls."},
    {"cipher-suites", OrderedTexts{at<&C::cipher_suites>}, "", "", built, Group::security, "",
     "Cipher suites allowed with TLS 1.2, by their names in Go. The default is a secure selection."},
    {"tls-min-version", at<&C::tls_min_version>, "TLS1.2", "", built, Group::security, "",
     "Minimum TLS version: TLS1.2 or TLS1.3."},
    {"tls-max-version", at<&C::tls_max_version>, "", "", built, Group::security, "",
     "Maximum TLS version: TLS1.2 or TLS1.3. The default is the newest."},
    {"cors", Origins{at<&C::cors>}, "*", "", built, Group::security, "",
     "Other origins whose pages may send requests (*: all). Unless this is set, they are refused."},
    {"host-whitelist", SortedTexts{at<&C::host_whitelist>}, "*", "", built, Group::security, "",
     "Host names accepted in HTTP requests without TLS (*: all). Pages from these hosts may send requests. Unless this "
     "is set, browsers must use an IP address, localhost or an advertised name."},
    {"local-access-group", at<&C::local_access_group>, "", "", built, Group::security, "",
     "Only this Unix group, root and the member's own account may connect to the client and peer ports on loopback "
     "addresses and Unix sockets (empty: all accounts)."},

    {"auth-token", at<&C::auth_token>, "simple", "", built, Group::auth, "",
     "Authentication token type: 'simple', or 'jwt' followed by options, as in jwt,priv-key=FILE,sign-method=RS256."},
    {"bcrypt-cost", at<&C::bcrypt_cost>, "10", "", built, Group::auth, "",
     "bcrypt cost for hashing passwords, from 4 to 31."},
    {"auth-token-ttl", at<&C::auth_token_ttl_seconds>, "300", "s", built, Group::auth, "",
     "Lifetime of a simple token."},
    {"root-password-file", at<&C::root_password_file>, "", "", built, Group::auth, "",
     "If auth is disabled at startup, give root the password in this file and enable auth before serving clients. "
     "Holdfast only."},
    {"audit-log", at<&C::audit_log>, "", "", built, Group::audit, "",
     "File that records logins, refusals, administrative changes, downloads of the database and automatic actions, as "
     "JSON lines. Holdfast only."},
    {"audit-key-log", at<&C::audit_key_log>, "", "", built, Group::audit, "",
     "File that records who accessed keys under the audited prefixes. It needs --audit-log, and rotates like it. "
     "Holdfast only."},
    {"audit-read-prefixes", SortedTexts{at<&C::audit_read_prefixes>}, "", "", built, Group::audit, "",
     "Key prefixes whose reads and watches --audit-key-log records, without values. Holdfast only."},
    {"audit-write-prefixes", SortedTexts{at<&C::audit_write_prefixes>}, "", "", built, Group::audit, "",
     "Key prefixes whose writes and deletions --audit-key-log records, without values. Holdfast only."},
    {"audit-log-rotation-json", at<&C::audit_log_rotation_json>, R"({"maxsize": 100, "maxbackups": 10})", "", built,
     Group::audit, "", "Rotation of the audit log, in the form of --log-rotation-config-json. Holdfast only."},

    {"enable-pprof", at<&C::enable_pprof>, "false", "", built, Group::profiling, "",
     "Serve CPU and heap profiles under /debug/pprof/. --log-level=debug also enables them."},
    {"metrics", at<&C::metrics>, "basic", "", built, Group::profiling, "",
     "Level of detail: 'basic', or 'extensive' to add gRPC latency histograms."},
    {"listen-metrics-urls", at<&C::listen_metrics_urls>, "", "", built, Group::profiling, "",
     "Additional URLs on which to serve /metrics and health checks."},
    {"enable-grpc-gateway", at<&C::enable_grpc_gateway>, "true", "", built, Group::network, "",
     "Serve the JSON API under /v3/."},
    {"enable-console", at<&C::enable_console>, "false", "", built, Group::profiling, "",
     "Serve the web console under /console/ on all client URLs, or on none if false. If the flag is unset, only "
     "loopback URLs serve it, to requests with a local Host header. Holdfast only."},
    {"traffic-metrics", Choice{at<&C::traffic_metrics>, "auto|always|never"}, "auto", "", built, Group::profiling, "",
     "Whether /metrics includes key prefixes and client names: 'always', 'never', or 'auto', which includes them only "
     "where the reader could read all keys anyway. Holdfast only."},
    {"traffic-prefix-depth", at<&C::traffic_prefix_depth>, "2", "", built, Group::profiling, "",
     "Number of slash-separated key components by which traffic statistics are grouped. Holdfast only."},

    {"logger", at<&C::logger>, "zap", "", built, Group::logging, "", "Logger to use. Only zap is supported."},
    {"log-outputs", SortedTexts{at<&C::log_outputs>}, "default", "", built, Group::logging, "",
     "Where to write the server log: default (stderr), stderr, stdout, or file paths."},
    {"log-level", at<&C::log_level>, "info", "", built, Group::logging, "",
     "Lowest level to log: debug, info, warn, error, panic or fatal."},
    {"log-format", at<&C::log_format>, "json", "", built, Group::logging, "", "Server log format: json or console."},
    {"enable-log-rotation", at<&C::enable_log_rotation>, "false", "", built, Group::logging, "",
     "Rotate the log file. Needs exactly one file in --log-outputs."},
    {"log-rotation-config-json", at<&C::log_rotation_config_json>,
     R"({"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false})", "", built,
     Group::logging, "", "Log rotation: maxsize in MB, maxage in days, maxbackups (0: no limit), localtime, compress."},
    {"warning-unary-request-duration", at<&C::warning_unary_request_duration>, "300ms", "", built, Group::logging, "",
     "Log a warning for unary requests that take longer than this."},
    {"warning-apply-duration", at<&C::warning_apply_duration>, "100ms", "", built, Group::logging, "",
     "Log a warning for Raft entries that take longer than this to apply."},

    {"enable-distributed-tracing", at<&C::enable_distributed_tracing>, "false", "", built, Group::tracing, "",
     "Send traces to an OpenTelemetry collector."},
    {"distributed-tracing-address", at<&C::distributed_tracing_address>, "localhost:4317", "", built, Group::tracing,
     "", "Address of the collector."},
    {"distributed-tracing-service-name", at<&C::distributed_tracing_service_name>, "etcd", "", built, Group::tracing,
     "", "Service name in traces; the same for all members."},
    {"distributed-tracing-instance-id", at<&C::distributed_tracing_instance_id>, "", "", built, Group::tracing, "",
     "Instance ID in traces; different for each member."},
    {"distributed-tracing-sampling-rate", at<&C::distributed_tracing_sampling_rate>, "0", "per million", built,
     Group::tracing, "", "Number of spans to sample out of a million."},

    {"corrupt-check-time", at<&C::corrupt_check_time>, "0s", "", built, Group::storage, "",
     "Time between consistency checks of all members (0: never)."},
    {"compact-hash-check-time", at<&C::compact_hash_check_time>, "1m0s", "", built, Group::storage, "",
     "Time between comparisons of the members' compaction hashes."},
    {"compaction-batch-limit", at<&C::compaction_batch_limit>, "0", "revisions", built, Group::storage, "",
     "Revisions removed in one step of a compaction (0: 1000, and more after many writes unless "
     "--compaction-sleep-interval is set)."},
    {"compaction-sleep-interval", at<&C::compaction_sleep_interval>, "0s", "", built, Group::storage, "",
     "Pause between two steps of a compaction (0: 10ms)."},
    {"watch-progress-notify-interval", at<&C::watch_progress_notify_interval>, "0s", "", built, Group::network, "",
     "Time between progress notifications of a watch without events (0: 10m)."},
    {"downgrade-check-time", at<&C::downgrade_check_time>, "5s", "", built, Group::clustering, "",
     "Time between checks of a running downgrade."},
    {"bootstrap-defrag-threshold-megabytes", at<&C::bootstrap_defrag_threshold_megabytes>, "0", "MB", built,
     Group::storage, "", "Defragment at startup if that frees at least this much space (0: never)."},

    {"force-new-cluster", at<&C::force_new_cluster>, "false", "", built, Group::unsafe, "",
     "Remove all other members, and start as a single-member cluster with this member's data."},
    {"unsafe-no-fsync", at<&C::unsafe_no_fsync>, "false", "", built, Group::unsafe, "",
     "Never call fsync. A machine crash or power failure can then lose acknowledged writes."},
    // command_line.cc handles --version and --help.
    {"config-file", at<&C::config_file>, "", "", built, Group::member, "-",
     "YAML or JSON file with all settings. Flags and environment variables are then ignored."},
};

// Returns kFlags with a flag for each limit before the clustering flags.
template <size_t... kRows>
std::vector<ServerFlag> with_limit_flags(std::index_sequence<kRows...>) {
  std::vector<ServerFlag> flags(std::begin(kFlags), std::end(kFlags));
  flags.insert(std::ranges::find(flags, Group::clustering, &ServerFlag::group), {limit_flag<kRows>()...});
  return flags;
}

constexpr std::string_view kIgnored[] = {"cluster-active-size",
                                         "cluster-remove-delay",
                                         "cluster-sync-interval",
                                         "config",
                                         "force",
                                         "max-result-buffer",
                                         "max-retry-attempts",
                                         "peer-heartbeat-interval",
                                         "peer-election-timeout",
                                         "retry-interval",
                                         "snapshot",
                                         "v",
                                         "vv",
                                         "test.coverprofile",
                                         "test.outputdir"};

// Columns: name, replacement, the replacement's value if it isn't the old flag's.
using Effect = RemovedFlag::Effect;

constexpr RemovedFlag kRemoved[] = {
    {"debug", Effect::switched, "log-level", "debug"},
    {"discovery", Effect::refused, "discovery-endpoints"},
    {"discovery-proxy", Effect::ignored},
    {"enable-v2", Effect::ignored_bool},
    {"experimental-backend-bbolt-freelist-type", Effect::renamed, "backend-bbolt-freelist-type"},
    {"experimental-bootstrap-defrag-threshold-megabytes", Effect::renamed, "bootstrap-defrag-threshold-megabytes"},
    {"experimental-compact-hash-check-enabled", Effect::switched, "feature-gates", "CompactHashCheck=true"},
    {"experimental-compact-hash-check-time", Effect::renamed, "compact-hash-check-time"},
    {"experimental-compaction-batch-limit", Effect::renamed, "compaction-batch-limit"},
    {"experimental-compaction-sleep-interval", Effect::renamed, "compaction-sleep-interval"},
    {"experimental-corrupt-check-time", Effect::renamed, "corrupt-check-time"},
    {"experimental-distributed-tracing-address", Effect::renamed, "distributed-tracing-address"},
    {"experimental-distributed-tracing-instance-id", Effect::renamed, "distributed-tracing-instance-id"},
    {"experimental-distributed-tracing-sampling-rate", Effect::renamed, "distributed-tracing-sampling-rate"},
    {"experimental-distributed-tracing-service-name", Effect::renamed, "distributed-tracing-service-name"},
    {"experimental-downgrade-check-time", Effect::renamed, "downgrade-check-time"},
    {"experimental-enable-distributed-tracing", Effect::renamed, "enable-distributed-tracing"},
    {"experimental-enable-lease-checkpoint", Effect::switched, "feature-gates", "LeaseCheckpoint=true"},
    {"experimental-enable-lease-checkpoint-persist", Effect::switched, "feature-gates", "LeaseCheckpointPersist=true"},
    {"experimental-enable-v2v3", Effect::ignored},
    {"experimental-initial-corrupt-check", Effect::switched, "feature-gates", "InitialCorruptCheck=true"},
    {"experimental-max-learners", Effect::renamed, "max-learners"},
    {"experimental-memory-mlock", Effect::renamed, "memory-mlock"},
    {"experimental-peer-skip-client-san-verification", Effect::renamed, "peer-skip-client-san-verification"},
    {"experimental-snapshot-catch-up-entries", Effect::renamed,
     "snapshot-catchup-entries"},  // the key in configuration files
    {"experimental-snapshot-catchup-entries", Effect::renamed, "snapshot-catchup-entries"},
    {"experimental-stop-grpc-service-on-defrag", Effect::switched, "feature-gates", "StopGRPCServiceOnDefrag=true"},
    {"experimental-txn-mode-write-with-shared-buffer", Effect::switched, "feature-gates",
     "TxnModeWriteWithSharedBuffer=true"},
    {"experimental-wait-cluster-ready-timeout", Effect::ignored},
    {"experimental-warning-apply-duration", Effect::renamed, "warning-apply-duration"},
    {"experimental-warning-unary-request-duration", Effect::renamed, "warning-unary-request-duration"},
    {"experimental-watch-progress-notify-interval", Effect::renamed, "watch-progress-notify-interval"},
    {"log-output", Effect::renamed, "log-outputs"},
    {"log-package-levels", Effect::ignored, "log-level"},
    {"proxy", Effect::refused, "", "off"},
    {"proxy-dial-timeout", Effect::ignored},
    {"proxy-failure-wait", Effect::ignored},
    {"proxy-read-timeout", Effect::ignored},
    {"proxy-refresh-interval", Effect::ignored},
    {"proxy-write-timeout", Effect::ignored},
};

}  // namespace

std::span<const ServerFlag> flag_table() {
  static const std::vector<ServerFlag> flags =
      with_limit_flags(std::make_index_sequence<std::size(limits::kLimitTable)>());
  return flags;
}
std::span<const std::string_view> ignored_flags() { return kIgnored; }
std::span<const RemovedFlag> removed_flags() { return kRemoved; }
std::string_view file_key(const ServerFlag& flag) { return flag.file_key.empty() ? flag.name : flag.file_key; }

const RemovedFlag* find_removed_flag(std::string_view name) {
  const auto* found = std::find_if(std::begin(kRemoved), std::end(kRemoved),
                                   [&](const RemovedFlag& flag) { return flag.name == name; });
  return found == std::end(kRemoved) ? nullptr : found;
}

bool is_bool(const RemovedFlag& flag) {
  if (flag.effect == Effect::renamed) return is_bool(*find_flag(flag.replacement));
  return flag.effect == Effect::switched || flag.effect == Effect::ignored_bool;
}

absl::Status apply_removed_flag(const RemovedFlag& flag, std::string_view text, ServerConfig& config) {
  if (flag.effect == Effect::refused && !text.empty() && text != flag.value)
    return absl::InvalidArgumentError(
        flag.replacement.empty()
            ? "etcd's v2 proxy is gone; use `holdfast gateway` or `holdfast grpc-proxy`"
            : "etcd's v2 discovery is gone; remove this setting from a member that has data, and use "
              "--discovery-endpoints for a new one");
  const absl::StatusOr<bool> on = is_bool(flag) ? parse_go_bool(text) : true;
  if (!on.ok()) return absl::InvalidArgumentError("parse error");
  if (flag.effect != Effect::renamed && flag.effect != Effect::switched) return absl::OkStatus();
  if (flag.replacement == "feature-gates") {
    const std::string chosen = config.explicitly_set.contains("feature-gates") ? config.feature_gates.text() : "";
    RETURN_IF_ERROR(config.feature_gates.set(fmt::format("{}={}", flag.value.substr(0, flag.value.find('=')), *on)));
    return config.feature_gates.set(chosen);
  }
  if (config.explicitly_set.contains(std::string(flag.replacement))) return absl::OkStatus();
  if (flag.effect == Effect::renamed) return set_from_text(*find_flag(flag.replacement), text, config);
  return *on ? set_from_text(*find_flag(flag.replacement), flag.value, config) : absl::OkStatus();
}

std::string replacement_hint(const RemovedFlag& flag, Source source, std::string_view given) {
  std::string value(flag.effect == Effect::switched ? flag.value : "");
  if (const auto on = parse_go_bool(given); !value.empty() && on.ok() && !*on) {
    // The user turned the old flag off. That was the default, but the replacing feature may be on by default.
    if (flag.replacement != "feature-gates") return "it has no effect; remove it";
    value = value.substr(0, value.find('=')) + "=false";
  }
  if (flag.replacement.empty()) return "it has no effect; remove it";
  const char* separator = value.empty() ? "" : source == Source::file ? ": " : "=";
  switch (source) {
    case Source::command_line:
      return fmt::format("use --{}{}{}", flag.replacement, separator, value);
    case Source::environment:
      return fmt::format("use {}{}{}", environment_name(flag.replacement), separator, value);
    case Source::file:
      return fmt::format("use {}{}{}", file_key(*find_flag(flag.replacement)), separator, value);
  }
  return "";
}

}  // namespace holdfast::config
