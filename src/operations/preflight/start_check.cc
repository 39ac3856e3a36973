#include "preflight/start_check.h"

#include <openssl/x509.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <future>

#include "api/quota.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/errors.h"
#include "base/text.h"
#include "datadir/data_check.h"
#include "datadir/member_identity.h"
#include "datadir/takeover.h"
#include "fmt/format.h"
#include "member/founding.h"
#include "membership/initial_cluster.h"
#include "net/system_name_resolver.h"
#include "os/posix_file_system.h"
#include "os/resources.h"
#include "os/system.h"
#include "os/thread_executor.h"
#include "peer/remote_calls.h"
#include "preflight/backup_check.h"
#include "preflight/check_report.h"
#include "preflight/durable_paths.h"
#include "preflight/peer_check.h"
#include "preflight/security_summary.h"
#include "preflight/settings_check.h"
#include "preflight/sync_probe.h"
#include "settings/client_ports.h"
#include "settings/member_backup.h"
#include "settings/member_settings.h"
#include "settings/resource_limits.h"
#include "startup/auto_finder.h"
#include "startup/data_repair.h"
#include "startup/forced_start.h"
#include "startup/start_plan.h"
#include "tls/tls.h"
#include "wal/replay.h"

namespace holdfast::preflight {

namespace {

constexpr int kCertificateDaysMin = 30;
// The disk is measured with this many fsyncs, or for this long.
constexpr size_t kProbeSyncs = 200;
constexpr env::Duration kProbeTime = std::chrono::seconds(2);
constexpr env::Duration kSlowSync = std::chrono::milliseconds(10);  // etcd's advice for the 99th percentile

std::string directory_of(const std::string& path) {
  const std::string parent = std::filesystem::path(path).parent_path();
  return parent.empty() ? "." : parent;
}

std::string nearest_existing(std::string path) {
  while (access(path.c_str(), F_OK) != 0 && directory_of(path) != path) path = directory_of(path);
  return path;
}

// Checks that a file can be written or created.
absl::Status check_writable(const std::string& path) {
  if (access(path.c_str(), W_OK) == 0 || (errno == ENOENT && access(directory_of(path).c_str(), W_OK) == 0))
    return absl::OkStatus();
  return os::errno_status(errno, "write", path);
}

class StartCheck {
 public:
  StartCheck(const config::ServerConfig& config, bool is_running, CheckReport& report)
      : config_(config), is_running_(is_running), report_(report) {
    io_.start();
  }

  // Returns what startup would do, as the end of a sentence.
  std::string run() {
    if (!check_settings()) return "";
    report_.begin("ports");
    check_ports();
    report_.begin("certificates");
    const settings::LoadedTls loaded_tls(config_, report_);
    check_certificates(loaded_tls.state());
    report_.begin("security");
    const SecuritySummary protection = describe_security(config_, UsersAndRoles::unknown, loaded_tls);
    protection.is_exposed ? report_.warning(protection.text) : report_.note(protection.text);
    report_.begin("disk");
    check_disk(settings_.data_dir);
    if (!settings_.wal_dir.empty()) check_disk(settings_.wal_dir);
    if (!config_.restore_url().empty()) {
      report_.begin("backup");
      const bool may_restore =
          !config_.restore_from_backup.empty() && !wal::exists(files_, settings_.wal_path()).value_or(true);
      check_backup_stores(config_, may_restore, files_, clock_, report_);
    }
    report_.begin("data");
    return is_running_ ? describe_running_member() : check_data();
  }

 private:
  // A busy etcd overwrites its database while it is read, so this only identifies the member. holdfast-migrate parses
  // the notes.
  std::string describe_running_member() {
    if (settings_.force_new_cluster)
      report_.problem("--force-new-cluster is set, so a restart would remove all other members; remove that setting");
    if (const auto identity = wal::read_metadata(quietly(), settings_.wal_path()); identity.ok())
      report_.note(fmt::format("identity={}/{}", identity->cluster_id.value, identity->node_id.value));
    report_.note("name=" + settings_.name);
    report_.note(fmt::format("quota={}", api::Quota(config_.quota_backend_bytes).limit_bytes()));
    std::error_code ignored;
    report_.note("data-dir=" + std::filesystem::absolute(settings_.data_dir, ignored).string());
    report_.note("wal-dir=" + std::filesystem::absolute(settings_.wal_path(), ignored).string());
    std::string inodes;  // a unit can have mounts of its own, so the paths don't identify the directories
    for (const std::string& path : {settings_.snap_dir(), settings_.wal_path()})
      if (struct stat info{}; ::stat(path.c_str(), &info) == 0)
        inodes += fmt::format("{}:{};", info.st_dev, info.st_ino);
    report_.note("inodes=" + inodes);
    if (!config_.advertise_client_urls.empty()) report_.note("endpoint=" + config_.advertise_client_urls[0].text());
    for (char** variable = environ; *variable != nullptr; ++variable)
      if (const std::string_view text = *variable; text.starts_with("HOLDFAST_"))
        report_.note(fmt::format("variable={}", text.substr(0, text.find('='))));
    return "accept these settings. The data and the peers weren't checked";
  }

  bool check_settings() {
    auto settings = validate_settings(config_, files_, clock_, report_);
    if (!report_.expect(settings.status())) return false;
    settings_ = *std::move(settings);
    settings_.fit_into_memory(os::available_memory());
    check_paths_in_unit(config_, named_files(config_), report_);
    report_.expect(settings::check_resources(config_));
    if (config_.memory_mlock) report_.expect(settings::lock_memory());

    for (const std::string& path : {config_.audit_log, config_.audit_key_log})
      if (!path.empty()) report_.expect(check_writable(path));
    if (const std::string& path = config_.founded_file; !path.empty() && access(path.c_str(), F_OK) != 0)
      if (const absl::Status status = check_writable(path); !status.ok())
        report_.warning(fmt::format("the member can't create --founded-file: {}", message(status)));
    for (const std::string& output : config_.log_outputs)
      if (output != "default" && output != "stderr" && output != "stdout" && output != "systemd/journal")
        report_.expect(check_writable(output));
    if (!report_.failed()) report_.good(fmt::format("valid for member {}", settings_.name));
    return true;
  }

  void check_ports() {
    const auto on_error = [this](const absl::Status& status) { report_.expect(status); };
    for (const auto& [use, address, options] : plan_listeners(config_, report_, on_error))
      check_port(use, address, options);
    listeners_.clear();  // only now, so that ports that collide with each other are found
  }

  void check_port(std::string_view use, const std::string& address, net::ListenerOptions options) {
    options.tls.reset();
    absl::Status status;
    if (options.unix_path.empty()) {
      // Otherwise this socket would take connections away from a running member.
      const bool is_shared = std::exchange(options.reuse_port, false);
      listeners_.push_back(std::make_unique<net::Listener>(io_, options, report_));
      status = listeners_.back()->bind();
      if (is_running_ && message(status).ends_with("already in use"))
        return report_.unchecked(fmt::format("{} is in use", address));
      if (is_shared && message(status).ends_with("already in use"))
        return report_.warning(fmt::format("{} is in use; --socket-reuse-port may allow sharing it", address));
    } else {
      status = check_writable(options.unix_path);
    }
    if (report_.expect(status)) report_.good(fmt::format("can listen for {} on {}", use, address));
  }

  void check_certificates(settings::LoadedTls::State loaded) {
    if (!report_.failed()) report_.expect(loaded.error);  // check_ports() reports the files of the listeners
    report_.expect(loaded.handshake_error);
    describe_port("clients", client_tls_, config_.advertise_client_urls);
    check_certificate(client_tls_.cert_file, loaded.certificates["cert-file"], config_.advertise_client_urls);
    describe_port("peers", peer_tls_, config_.initial_advertise_peer_urls);
    // check_peers() tries the names.
    check_certificate(peer_tls_.cert_file, loaded.certificates["peer-cert-file"], {});
    check_certificate(peer_tls_.client_cert_file, loaded.certificates["peer-client-cert-file"], {});
  }

  void describe_port(std::string_view use, const config::TlsFiles& tls, const std::vector<Url>& urls) {
    if (std::ranges::none_of(urls, &Url::is_tls)) return report_.good(fmt::format("{} don't use TLS", use));
    if (tls.auto_tls) report_.good(fmt::format("{} get a self-signed certificate", use));
  }

  // Checks the dates, and that the certificate names the hosts of `urls`.
  void check_certificate(const std::string& path, const tls::Certificates& chain, const std::vector<Url>& urls) {
    if (chain.empty()) return;
    const auto& certificate = chain.front();
    int days = 0, seconds = 0;
    ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notAfter(certificate.get()));
    if (days < 0 || seconds < 0)
      report_.problem(fmt::format("{} has expired, so it would be rejected; renew it", path));
    else if (X509_cmp_current_time(X509_get0_notBefore(certificate.get())) > 0)
      report_.problem(fmt::format("{} isn't valid yet; check this machine's clock", path));
    else if (days < kCertificateDaysMin)
      report_.warning(fmt::format("{} expires in {} days", path, days));
    else
      report_.good(fmt::format("{} is valid for {} more days", path, days));
    for (const Url& url : urls) {
      const std::string host = url.hostname();
      if (url.is_tls() && !url.is_unix() && !tls::carries_name(certificate.get(), host))
        report_.warning(fmt::format("{} doesn't name {}, so it is rejected at {}", path, host, url.text()));
    }
  }

  void check_disk(const std::string& wanted) {
    const std::string directory = nearest_existing(wanted);
    const auto times = measure_syncs(files_, clock_, fmt::format("{}/.holdfast-check-{}", directory, getpid()),
                                     kProbeSyncs, kProbeTime);
    if (!expect_access(times.status(), wanted)) return;
    const env::Duration slow = (*times)[(times->size() - 1) * 99 / 100];
    const std::string speed =
        fmt::format("fsync in {} takes {:.2f} ms (99th percentile: {:.2f} ms)", directory,
                    env::in_seconds((*times)[times->size() / 2]) * 1e3, env::in_seconds(slow) * 1e3);
    if (slow > kSlowSync)
      report_.warning(speed + "; every write waits for an fsync, so use a faster disk");
    else
      report_.good(speed);
    check_space(directory, wanted == settings_.data_dir ? api::Quota(config_.quota_backend_bytes).limit_bytes() : 0);
  }

  void check_space(const std::string& directory, int64_t quota_bytes) {
    const auto space = files_.disk_space(directory);
    if (!report_.expect(space.status())) return;
    const auto available = static_cast<int64_t>(space->available_bytes);
    const std::string text = fmt::format("{} are free in {}", human_bytes(available), directory);
    if (space->available_bytes < settings_.wal_segment_bytes)
      report_.problem(text + ", not enough for the next WAL segment");
    else if (available < quota_bytes)
      report_.warning(fmt::format("{}, less than the quota of {}", text, human_bytes(quota_bytes)));
    else
      report_.good(text);
  }

  // Like CheckReport::expect(), but names the owner if the directory belongs to another user.
  bool expect_access(const absl::Status& status, const std::string& directory) {
    const std::string owner = absl::IsPermissionDenied(status) ? os::explain_file_owner(directory, geteuid()) : "";
    if (owner.empty()) return report_.expect(status);
    report_.problem(fmt::format("{} ({})", message(status), owner));
    return false;
  }

  std::string check_data() {
    if (settings_.read_members_file) {
      const auto text = settings_.read_members_file();
      const absl::Status status = text.ok() ? cluster::parse_members_file(*text).status() : text.status();
      if (!status.ok()) report_.problem(fmt::format("--members-file can't be used: {}", message(status)));
    }
    if (const std::string missing = startup::find_missing_data_volume(files_, settings_); !missing.empty()) {
      report_.problem("a start would wait, because " + missing);
      return "";
    }
    if (settings_.force_new_cluster && !check_forced_start()) return "";
    net::SystemNameResolver names;
    const absl::StatusOr<startup::StartPlan> plan = startup::plan_start(quietly(), names, settings_);
    if (!expect_access(plan.status(), settings_.data_dir)) return "";
    if (!plan->unusable.ok()) return check_replacement(plan->unusable);
    if (plan->discards_restore) report_.warning("a start would delete what an interrupted restore has left");
    const auto directory =
        plan->discards_restore ? datadir::DataDirectory() : datadir::inspect_data_directory(files_, settings_);
    if (backend::is_corruption(directory.status())) return check_restart();  // the database is missing
    if (!expect_access(directory.status(), settings_.data_dir)) return "";
    if (directory->has_log) return check_restart();
    if (settings_.is_auto() && (!directory->backend.empty() || directory->has_etcd_database))
      return check_replacement(
          absl::DataLossError(fmt::format("there is no WAL in {}; check --wal-dir", settings_.wal_path())));
    if (!directory->backend.empty() || directory->has_etcd_database)
      report_.problem(fmt::format("{} has a database, but there is no WAL in {}; check --wal-dir", settings_.data_dir,
                                  settings_.wal_path()));
    else
      report_.good(fmt::format("no member has run in {} yet", settings_.data_dir));
    report_.begin("cluster");
    return settings_.is_auto() ? check_auto_start(cluster::MemberStatus::State::empty, {}) : check_first_start();
  }

  wal::WalEnvironment quietly() { return {files_, clock_, quiet_, unexported_metrics_}; }

  peer::TransportSettings transport_settings(const settings::PeerDialling& dialling) {
    return settings::transport_settings(
        config_, settings_, peer_tls_.auto_tls ? config::TlsFiles{.auto_tls = true} : peer_tls_, dialling, quiet_);
  }

  // Runs a workflow that uses executor_, and returns its result.
  template <class T>
  T finish(env::Async<T> work) {
    std::promise<T> result;
    executor_.post(
        [&] { workflow_.start(env::deliver(std::move(work), [&](T value) { result.set_value(std::move(value)); })); });
    T value = result.get_future().get();
    std::promise<void> idle;  // the task may still use `result`
    executor_.post([&idle] { idle.set_value(); });
    idle.get_future().wait();
    return value;
  }

  // Clears the flag in settings_ if startup would ignore it.
  bool check_forced_start() {
    const peer::TransportSettings transport =
        transport_settings({.local_address = config::find_local_address(config_, quiet_)});
    peer::RemoteCalls remote(io_.at(0), transport);
    const absl::StatusOr<std::string> reason =
        finish(startup::find_reason_not_to_force({executor_, remote, quietly(), settings_}));
    if (!expect_access(reason.status(), settings_.data_dir)) return false;
    settings_.force_new_cluster = reason->empty();
    if (!reason->empty()) report_.warning("--force-new-cluster would be ignored, because " + *reason);
    return true;
  }

  // For a member that would bootstrap its cluster.
  void check_founding_records() {
    os::SystemRandom random;
    const auto store = config_.restore_url().empty()
                           ? nullptr
                           : settings::open_for_check(config_.restore_url(), /*writes=*/false,
                                                      {.files = files_, .clock = clock_, .random = random})
                                 .value_or(nullptr);
    std::optional<member::RestoreSource> restore;
    if (store != nullptr && !config_.restore_from_backup.empty())
      restore.emplace(member::RestoreSource{*store, {}, config_.restore_from_backup});
    const absl::Status objection =
        member::check_may_bootstrap({files_, settings_, store.get(), restore ? &*restore : nullptr});
    if (!objection.ok()) report_.problem(fmt::format("a start would wait, because {}", message(objection)));
  }

  std::string check_replacement(const absl::Status& unusable) {
    report_.warning(
        fmt::format("the data would be set aside once the cluster has added this member again: {}", message(unusable)));
    report_.begin("cluster");
    const auto identity = datadir::read_cluster_identity(quietly(), settings_);
    if (!identity.ok()) report_.problem(std::string(message(identity.status())));
    return check_auto_start(cluster::MemberStatus::State::unusable, identity.value_or(datadir::ClusterIdentity()));
  }

  // Queries the desired members once, as startup would.
  std::string check_auto_start(cluster::MemberStatus::State state, const datadir::ClusterIdentity& owner) {
    net::SystemNameResolver names;
    if (settings_.initial_cluster.empty() || !report_.expect(startup::verify_bootstrap(names, settings_))) return "";
    const peer::TransportSettings transport =
        transport_settings({.local_address = config::find_local_address(config_, report_)});
    peer::RemoteCalls remote(io_.at(0), transport);
    membership::InitialCluster others = settings_.initial_cluster;
    others.erase(settings_.name);
    std::promise<startup::NamedStatuses> responses;
    startup::query_by_name({io_.at(0), &remote, settings_.request_timeout()}, others,
                           [&](startup::NamedStatuses statuses) { responses.set_value(std::move(statuses)); });
    const startup::NamedStatuses statuses = responses.get_future().get();
    io_.stop();
    const startup::BootstrapDecision prospect =
        startup::decide_bootstrap({.state = state,
                                   .id = MemberId(os::SystemRandom().next()),
                                   .name = settings_.name,
                                   .is_auto = true,
                                   .token = cluster::token_digest(settings_.initial_cluster_token),
                                   .wanted = settings_.initial_cluster},
                                  owner, statuses);
    const bool is_running =
        std::ranges::any_of(statuses, [](const auto& each) { return each.second.ok() && each.second->is_running(); });
    if (is_running && !prospect.is_own_cluster) report_.problem(prospect.waits_for);
    if (!is_running && state == cluster::MemberStatus::State::empty) check_founding_records();
    if (prospect.origin)
      return fmt::format("bootstrap a cluster of {}", membership::to_string(settings_.initial_cluster));
    return fmt::format("wait to bootstrap or join a cluster. Currently, {}", prospect.waits_for);
  }

  std::string check_restart() {
    env::NullMetrics metrics;
    const auto data =
        datadir::read_data_directory({files_, clock_, report_, metrics}, settings_,
                                     [&](const std::string& path) { return backend::open_lmdb_file(files_, path); });
    if (!expect_access(data.status(), settings_.data_dir)) return "";
    absl::Status unusable = datadir::check_markers(files_, settings_);
    const absl::Status& log = data->log.ok() ? data->both : data->log;
    const bool tries_log_repair =
        startup::is_repairable(log) && !backend::is_corruption(log) && !data->is_etcd && !data->is_in_use;
    absl::StatusOr<std::string> log_repair;
    if (tries_log_repair) log_repair = startup::predict_log_repair(quietly(), settings_);
    for (const absl::Status& status : {data->log, data->both})
      if (settings_.is_auto() && !log_repair.ok() && datadir::needs_new_id(status) && !backend::is_corruption(status))
        unusable.Update(status);
    if (const auto own = std::ranges::find(data->members, data->identity.node_id, &membership::MemberRecord::id);
        settings_.is_auto() && own != data->members.end())
      unusable.Update(datadir::check_not_copied(settings_, &*own));
    if (!unusable.ok() && !data->is_in_use && !settings_.force_new_cluster) {
      if (settings_.is_auto() && datadir::needs_new_id(unusable)) return check_replacement(unusable);
      report_.warning(message(unusable));
    }
    if (data->lacks_checksums && !check_conversion(*data)) return "";
    if (log_repair.ok() && (data->database.ok() || (backend::is_corruption(data->database) && has_others()))) {
      report_.warning(message(log));
      if (!data->database.ok()) report_.warning(message(data->database));
      check_permissions(data->is_etcd);
      return *log_repair + (data->database.ok() ? "" : ". It would then repair its database");
    }
    const absl::Status& corruption = !data->both.ok() ? data->both : data->database;
    if (data->log.ok() && backend::is_corruption(corruption) && !data->is_etcd && !data->is_in_use && has_others()) {
      report_.warning(message(corruption));
      return "repair its database from another Holdfast member";
    }
    for (const absl::Status& status : {data->log, data->database, data->both})
      expect_access(status, settings_.data_dir);
    if (tries_log_repair) report_.expect(log_repair.status());
    if (backend::is_corruption(data->database) && !data->is_etcd && !data->is_in_use)
      report_.note("a single member may start with a corrupt database, but requests for the lost records fail");
    check_permissions(data->is_etcd);
    if (data->is_in_use)
      report_.problem(fmt::format("{} is in use by another process; stop it first", settings_.data_dir));
    if (!data->can_start()) return "";
    if (data->is_etcd) report_.expect(datadir::check_space_for_takeover(files_, settings_, data->takeover_bytes));
    report_.good(fmt::format("the WAL in {} ends at entry {}, and the database at entry {}", settings_.data_dir,
                             data->last.value, data->applied.value));
    report_version(*data);
    if (const auto finding = check_stored_peer_url(config_, data->identity.node_id, data->members))
      report_.warning(finding->problem + " " + finding->advice);
    PeerCheckTask peers{.self = data->identity.node_id, .cluster = data->identity.cluster_id, .has_run = true};
    if (!settings_.force_new_cluster) peers.members = data->members;
    const bool has_majority = check_peers(
        config_, settings_, peer_tls_, {.local_address = config::find_local_address(config_, report_)}, peers, report_);
    return fmt::format("{}continue as member {:x} of cluster {:x}{}", data->is_etcd ? "convert etcd's data and " : "",
                       data->identity.node_id.value, data->identity.cluster_id.value,
                       settings_.force_new_cluster ? ", and REMOVE ALL OTHER MEMBERS (--force-new-cluster)"
                       : has_majority ? ". It would ignore the --initial-cluster flags"
                                      : ", but serve only when more members run. Most of them couldn't be tested");
  }

  bool has_others() {
    const auto sources = startup::read_local_data(quietly(), settings_);
    return sources.ok() && !sources->peer_urls.empty();
  }

  bool check_conversion(const datadir::DataCheck& data) {
    report_.warning(
        "the database has no checksums. Once a start has added them, the version that wrote it can't open it");
    if (!data.checksums.ok()) report_.expect(data.database);
    return report_.expect(data.checksums);
  }

  // The check only reads, but startup writes.
  void check_permissions(bool is_etcd) {
    std::vector<std::string> written = {settings_.member_dir(), settings_.snap_dir(), settings_.wal_path()};
    for (const std::string& name : files_.list(settings_.wal_path()).value_or(std::vector<std::string>()))
      if (name.ends_with(".wal")) written.push_back(settings_.wal_path() + "/" + name);
    for (const char* suffix : {"", "-lock", ".guard"})
      if (!is_etcd) written.push_back(settings_.backend_path() + suffix);
    for (const std::string& path : written)
      if (!expect_access(check_writable(path), path)) return;
  }

  void report_version(const datadir::DataCheck& data) {
    if (!data.cluster_version) return;
    const std::string version = data.cluster_version->major_minor();
    const auto limit = membership::parse_version(settings_.max_cluster_version);
    if (limit && *limit < *data.cluster_version)
      report_.warning(fmt::format("the cluster version is already {}, which is above --max-cluster-version", version));
    else if (limit == data.cluster_version)
      report_.good(
          fmt::format("the cluster version stays at {0}, so you can roll this member back to etcd {0}", version));
    else if (*data.cluster_version < membership::own_version().without_patch() &&
             !membership::is_too_old_for_a_peer(*data.cluster_version))
      report_.warning(
          fmt::format("the cluster version is {0}, and rises when the last etcd member leaves; set "
                      "--max-cluster-version={0} to keep rollback possible",
                      version));
  }

  // Sends the other members the same read-only queries as startup would.
  std::string check_first_start() {
    if (!config_.discovery.endpoints.empty())
      return "register with the discovery service, which wasn't contacted, and wait there for the other members";
    net::SystemNameResolver names;
    settings::PeerDialling dialling{.local_address = config::find_local_address(config_, report_)};
    if (!config_.discovery.srv_domain.empty() &&
        !report_.expect(settings::find_initial_cluster_by_dns(config_, names, quiet_, settings_, dialling.tls_name)))
      return "";
    const peer::TransportSettings transport = transport_settings(dialling);
    peer::RemoteCalls remote(io_.at(0), transport);
    // It is normal that the other members of a new cluster don't respond yet.
    startup::ClusterFinder finder({.executor = executor_,
                                   .remote = &remote,
                                   .names = names,
                                   .discovery = nullptr,
                                   .log = quiet_,
                                   .check_may_bootstrap =
                                       [this] {
                                         check_founding_records();
                                         return absl::OkStatus();
                                       }},
                                  settings_);
    const startup::ClusterFinder::Result origin = finish(finder.find());
    io_.stop();
    if (!report_.expect(origin.status())) {
      // Shows why members didn't respond.
      PeerCheckTask peers{.members =
                              membership::bootstrap_members(settings_.initial_cluster, settings_.initial_cluster_token)
                                  .value_or(std::vector<membership::MemberRecord>())};
      std::erase_if(peers.members, [this](const auto& member) { return member.name == settings_.name; });
      check_peers(config_, settings_, peer_tls_, dialling, peers, report_);
      return "";
    }
    const bool joins = origin->kind == cluster::ClusterOrigin::Kind::joined;
    check_peers(config_, settings_, peer_tls_, dialling,
                {origin->self, origin->cluster, joins ? origin->remotes : origin->members}, report_);
    if (joins) return fmt::format("join cluster {:x} as member {:x}", origin->cluster.value, origin->self.value);
    const size_t members = origin->members.size();
    if (members == 1) return "create a new cluster with this member alone";
    return fmt::format("create a new cluster of {} members, and serve when {} of them run", members, members / 2 + 1);
  }

  const config::ServerConfig& config_;
  const bool is_running_;
  CheckReport& report_;
  const config::TlsFiles client_tls_ = planned_files(config_.client_tls), peer_tls_ = planned_files(config_.peer_tls);
  cluster::MemberConfig settings_;
  os::SystemClock clock_;
  os::PosixFileSystem files_;
  NullLogger quiet_;
  env::NullMetrics unexported_metrics_;
  env::Workflow workflow_;
  os::ThreadExecutor executor_{"check", clock_};
  net::IoPool io_{clock_, 1};
  std::vector<std::unique_ptr<net::Listener>> listeners_;
};

}  // namespace

int check_start(const config::Outcome& outcome, bool is_running, const CheckReport::Print& print) {
  const bool valid = outcome.next == config::Outcome::Next::run;
  CheckReport report(print);
  report.begin("settings");
  for (const config::Notice& notice : outcome.notices) {
    const bool is_reason = !valid && outcome.to_stderr.empty() && &notice == &outcome.notices.back();
    if (report.enabled(notice.level))
      report.write(is_reason ? LogLevel::error : notice.level, notice.message, notice.fields, __FILE__, __LINE__);
  }
  // The usage follows the first line.
  if (!valid && !report.failed()) report.problem(outcome.to_stderr.substr(0, outcome.to_stderr.find('\n')));
  const std::string action = valid ? StartCheck(outcome.config, is_running, report).run() : "";
  print(fmt::format("\nA start would {}.\n", report.failed() ? "fail, or the member couldn't serve" : action));
  return report.failed() ? EXIT_FAILURE : EXIT_SUCCESS;
}

}  // namespace holdfast::preflight
