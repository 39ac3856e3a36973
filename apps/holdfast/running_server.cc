#include "apps/holdfast/running_server.h"

#include <sys/resource.h>
#include <sys/stat.h>

#include <atomic>
#include <deque>
#include <future>

#include "api/quota.h"
#include "apps/holdfast/discovery_client.h"
#include "apps/holdfast/peer_server.h"
#include "apps/holdfast/process_resources.h"
#include "apps/holdfast/profile_endpoints.h"
#include "apps/holdfast/self_restart.h"
#include "apps/holdfast/web_console.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "client_grpc/network_transport.h"
#include "config/config.h"
#include "config/settings_report.h"
#include "doctor/finding_monitor.h"
#include "env/optional_calls.h"
#include "gateway/gateway.h"
#include "gateway/health_endpoints.h"
#include "gateway/http_endpoints.h"
#include "grpc/protocol_choice.h"
#include "inspection/inspection.h"
#include "member/member.h"
#include "membership/initial_cluster.h"
#include "membership/version.h"
#include "monitor.pb.h"
#include "net/io_thread.h"
#include "net/listener.h"
#include "net/system_name_resolver.h"
#include "os/allocator.h"
#include "os/prometheus_metrics.h"
#include "os/resources.h"
#include "os/system.h"
#include "os/zap_logger.h"
#include "preflight/security_summary.h"
#include "rpc/grpc_services.h"
#include "rpc/monitor_service.h"
#include "rpc/watch_service.h"
#include "settings/client_ports.h"
#include "settings/local_access.h"
#include "settings/member_backup.h"
#include "settings/member_settings.h"
#include "settings/resource_limits.h"
#include "tracing/call_tracer.h"

namespace holdfast::app {

namespace {

// Runs bcrypt while auth is on.
preflight::UsersAndRoles users_and_roles(const server::Authenticator& users) {
  if (!users.enabled()) return preflight::UsersAndRoles::off;
  return users.has_administrator_without_password() ? preflight::UsersAndRoles::administrator_without_password
                                                    : preflight::UsersAndRoles::on;
}

// Blocks until a callback on another thread has run.
class Latch {
 public:
  Task opener() {
    return [this] {
      MutexLock lock(mutex_);
      open_ = true;
      opened_.notify_all();
    };
  }
  bool wait_for(std::chrono::milliseconds time) {
    MutexLock lock(mutex_);
    return opened_.wait_for(lock, time, [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return open_; });
  }
  void wait() {
    MutexLock lock(mutex_);
    while (!open_) opened_.wait(lock);
  }

 private:
  Mutex mutex_;
  CondVar opened_;
  bool open_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace

// Sends spans to the collector, on a dedicated thread.
struct SpanOutput {
  SpanOutput(const config::ServerConfig& config, const env::Clock& clock, env::Metrics& metrics, Logger& log)
      : thread(clock, 1, "tracing"),
        transport(thread.at(0), {}),
        exporter(transport, metrics, log,
                 {config.distributed_tracing_address, config.distributed_tracing_service_name,
                  config.distributed_tracing_instance_id}) {
    thread.start();
    log.info("distributed tracing setup enabled", {{"address", config.distributed_tracing_address}});
  }
  ~SpanOutput() {
    Latch stopped;
    exporter.stop(stopped.opener());
    stopped.wait();
    thread.stop();
  }

  net::IoPool thread;
  client::NetworkTransport transport;
  tracing::SpanExporter exporter;
};

// All parts of the server. Members are destroyed in reverse order: ports, then the member, then its threads. See
// stop().
struct RunningServer::Parts {
  Parts(const config::ServerConfig& config, const env::Clock& clock, Logger& log)
      : loaded_tls(config, log),
        limits(limits::with_metrics(settings::effective_limits(config), metrics)),
        raft("raft", clock),
        wal("wal", clock),
        apply("apply", clock),
        backend("backend", clock),
        bulk("bulk", clock),
        timers("timers", clock),
        inspector("inspector", clock),
        io(clock, settings::io_threads(config, cpus, os::available_memory())) {
    metrics.limit_series(limits.metric_series);
    // One reader thread never takes the longest reads (LongReads).
    constexpr size_t kReadersMin = 2;
    for (size_t i = 0; i < std::max(kReadersMin, io.size()); ++i)
      readers.push_back(std::make_unique<os::ThreadExecutor>("reader-" + std::to_string(i), clock));
    for (size_t i = 0; i < io.size(); ++i) {
      passwords.push_back(std::make_unique<os::ThreadExecutor>("password-" + std::to_string(i), clock));
      // bcrypt gets the CPU time that requests leave. Linux applies this to the calling thread.
      if (env::optional_calls().setpriority) passwords.back()->post([] { setpriority(PRIO_PROCESS, 0, 10); });
    }
  }

  // For the client and metrics ports.
  void share_resources(net::ListenerOptions& port) {
    port.memory = &client_memory;
    port.connections = &client_connections;
    port.on_refusal = audit_handshake;
    if (port.tls) loaded_tls.attach(*port.tls);
  }

  const settings::LoadedTls loaded_tls;
  std::atomic<bool> is_ready = false;
  net::ListenerOptions::OnRefusal audit_handshake;  // empty without --audit-log
  const size_t cpus = os::available_cpus();
  os::PrometheusMetrics metrics;
  os::SystemRandom random;
  os::SystemSecretRandom secrets;
  os::PosixFileSystem files;
  const limits::Limits limits;
  limits::MemoryBudget client_memory{{limits.connection_memory, limits.client_memory}, metrics, "client"};
  // A separate budget, so that clients can't exhaust it.
  limits::MemoryBudget peer_memory{{limits.connection_memory, limits.peer_memory}, metrics, "peer"};
  limits::ClientQuota client_connections{limits.client_connections};
  limits::ClientQuota peer_connections{{settings::kPeerConnectionsReserved, limits.peer_connections.actions},
                                       &client_connections,
                                       limits.peer_connections.value};

  os::ThreadExecutor raft;
  os::ThreadExecutor wal;
  os::ThreadExecutor apply;
  os::ThreadExecutor backend;
  os::ThreadExecutor bulk;
  os::ThreadExecutor timers;
  std::optional<os::ThreadExecutor> audit_writer;              // only with --audit-log
  os::ThreadExecutor inspector;                                // runs Boot; measures the disk
  std::vector<std::unique_ptr<os::ThreadExecutor>> readers;    // one per I/O thread, but at least two
  std::vector<std::unique_ptr<os::ThreadExecutor>> passwords;  // one per I/O thread
  net::IoPool io;

  cluster::MemberConfig settings;
  net::SystemNameResolver names;
  settings::PeerDialling dialling;  // tls_name is set by DNS discovery
  std::unique_ptr<DiscoverySession> meeting;
  std::unique_ptr<PeerServer> peers;
  std::atomic<bool> removed{false};
  config::TlsFiles client_tls;  // given by flags or self-signed
  std::vector<settings::Port> client_ports;
  gateway::StartupProbes probes;

  std::unique_ptr<settings::MemberBackup> backup;  // null without --backup-url and --restore-source
  std::unique_ptr<member::Boot> boot;
  member::Member* member = nullptr;            // owned by `boot`
  std::unique_ptr<ProfileEndpoints> profiles;  // null without --enable-pprof
  std::unique_ptr<rpc::AuditLog> audit;        // null without --audit-log
  std::unique_ptr<monitor::Traffic> traffic;
  std::unique_ptr<rpc::GrpcServices> services;
  std::unique_ptr<rpc::WatchService> watch;
  // Both are null without --enable-distributed-tracing.
  std::unique_ptr<SpanOutput> spans;
  std::unique_ptr<tracing::CallTracer> tracer;
  std::unique_ptr<preflight::SettingsWatch> settings_watch;
  std::unique_ptr<inspection::Inspection> inspection;
  std::unique_ptr<doctor::FindingMonitor> findings;
  std::unique_ptr<monitor::ClusterHistory> history;
  std::unique_ptr<rpc::MonitorService> monitor;
  std::unique_ptr<grpc::GrpcServer> grpc;
  std::unique_ptr<gateway::Gateway> gateway;
  std::unique_ptr<gateway::HttpEndpoints> http;
  std::unique_ptr<gateway::HttpEndpoints> metrics_http;
  std::deque<WebConsole> consoles;  // one per client port with HTTP
  std::unique_ptr<settings::LocalAccess> local_access;
  std::vector<std::unique_ptr<net::Listener>> listeners;
  std::vector<std::unique_ptr<net::Listener>> metrics_listeners;

  Mutex serving;  // held while the client ports are opened
  bool stopping ABSL_GUARDED_BY(serving) = false;
};

RunningServer::RunningServer(const config::ServerConfig& config, const env::Clock& clock, os::ZapLogger& log,
                             os::ProcessExit& process, Task request_stop, std::function<config::Outcome()> read_again)
    : config_(config),
      clock_(clock),
      log_(log),
      process_(process),
      request_stop_(std::move(request_stop)),
      read_again_(std::move(read_again)),
      parts_(std::make_unique<Parts>(config, clock, log)) {
  if (config.enable_pprof || config.resolved.log_level == LogLevel::debug)
    parts_->profiles = std::make_unique<ProfileEndpoints>(clock);
  std::vector<env::Executor*> threads;
  for (size_t i = 0; i < parts_->io.size(); ++i) threads.push_back(&parts_->io.at(i));
  parts_->traffic = std::make_unique<monitor::Traffic>(threads, config.traffic_prefix_depth);
}

RunningServer::~RunningServer() = default;

absl::Status RunningServer::start(const std::function<bool()>& interrupted) {
  os::add_process_metrics(parts_->metrics);
  if (config_.memory_mlock) RETURN_IF_ERROR(settings::lock_memory());
  settings::report_quota(log_, config_.quota_backend_bytes);
  parts_->timers.post([&w = *parts_, this] {
    watch_descriptors(w.timers, log_);
    return_freed_memory(w.timers, w.client_memory, w.peer_memory);
    report_closed_connections(w.timers, w.client_memory, "--limit-client-memory", log_);
    report_closed_connections(w.timers, w.peer_memory, "--limit-peer-memory", log_);
  });
  RETURN_IF_ERROR(open_span_output());
  RETURN_IF_ERROR(find_names(interrupted));
  RETURN_IF_ERROR(open_audit_log());
  RETURN_IF_ERROR(open_backup());
  RETURN_IF_ERROR(open_peer_server());
  RETURN_IF_ERROR(bind_client_ports());
  RETURN_IF_ERROR(bind_metrics_ports());
  RETURN_IF_ERROR(parts_->loaded_tls.check_at_startup());
  parts_->io.start();
  create_boot();
  RETURN_IF_ERROR(open_member(interrupted));
  open_findings();
  // The probes on these ports report "starting" until a restored member has a second voter.
  if (!parts_->boot->is_restored_alone()) RETURN_IF_ERROR(open_metrics_ports());
  open_services();
  settings::export_constant_metrics(config_, parts_->member->info().member_id(), parts_->metrics);
  RETURN_IF_ERROR(parts_->peers->serve(*parts_->member));
  parts_->boot->start({.ready = [this] { on_ready(); }, .removed = [this] { on_removed(); }});
  return absl::OkStatus();
}

// How often startup polls `interrupted` while it waits.
constexpr auto kQueryInterval = std::chrono::milliseconds(100);

absl::Status RunningServer::find_names(const std::function<bool()>& interrupted) {
  Parts& w = *parts_;
  auto settings = preflight::validate_settings(config_, w.files, clock_, log_);
  if (!settings.ok()) return settings.status();
  w.settings = *std::move(settings);
  w.settings.limits = w.limits;
  w.settings.fit_into_memory(os::available_memory());
  w.settings.excess_fragmentation = [usual = os::available_memory() / 12] {
    return std::max(os::read_heap_usage().fragmented_bytes, usual) - usual;
  };
  w.settings.client_memory = &w.client_memory;
  w.settings_watch =
      std::make_unique<preflight::SettingsWatch>(config_, w.settings, read_again_, w.loaded_tls, w.files, clock_);
  RETURN_IF_ERROR(settings::read_test_thresholds(log_, w.settings));
  if (config_.discovery.srv_domain.empty()) return absl::OkStatus();
  // The SRV records stand in for --initial-cluster, which only a new member needs.
  if (const absl::StatusOr<bool> has_wal = wal::exists(w.files, w.settings.wal_path()); !has_wal.ok() || *has_wal)
    return has_wal.status();
  os::set_systemd_status("looking up the members in DNS");
  // The task owns its result, because it may outlive this call.
  std::packaged_task<absl::Status()> find([&w, this] {
    return settings::find_initial_cluster_by_dns(config_, w.names, log_, w.settings, w.dialling.tls_name);
  });
  std::future<absl::Status> found = find.get_future();
  w.bulk.post(std::move(find));
  while (found.wait_for(kQueryInterval) != std::future_status::ready)
    // Leaves the thread blocked in DNS: the process exits.
    if (interrupted()) return absl::CancelledError("interrupted while waiting for DNS");
  return found.get();
}

absl::Status RunningServer::open_peer_server() {
  Parts& w = *parts_;
  auto tls = settings::self_signed_files(
      w.files, log_, config_.peer_tls, tls::SelfSignedUse::peers, config_.data_dir + "/fixtures/peer",
      config_.listen_peer_urls, clock_.unix_nanoseconds() / 1'000'000'000, config_.self_signed_cert_validity_years);
  if (!tls.ok()) return tls.status();
  w.dialling.local_address = config::find_local_address(config_, log_);
  w.peers = std::make_unique<PeerServer>(config_, w.settings, *std::move(tls), w.dialling,
                                         PeerServer::Parts{.clock = clock_,
                                                           .files = w.files,
                                                           .secrets = w.secrets,
                                                           .metrics = w.metrics,
                                                           .log = log_,
                                                           .memory = w.peer_memory,
                                                           .connections = w.peer_connections,
                                                           .descriptors = w.client_connections,
                                                           .lease_connections = w.limits.lease_connections,
                                                           .tls_helpers = w.io.size() / 2,
                                                           .loaded_tls = w.loaded_tls,
                                                           .on_refusal = w.audit_handshake});
  log_.info("configuring peer listeners", {{"listen-peer-urls", url_texts(config_.listen_peer_urls)}});
  absl::Status bound = w.peers->bind();
  if (!bound.ok()) log_.error("creating peer listener failed", {{"error", message(bound)}});
  return bound;
}

void RunningServer::report_settings() {
  const Parts& w = *parts_;
  if (w.boot->had_wal() && !config_.discovery.endpoints.empty())
    log_.warn("discovery token is ignored since cluster already initialized; valid logs are found",
              {{"wal-dir", w.settings.wal_path()}});
  config::StartupInfo facts{.member_initialized = w.boot->had_wal(),
                            .local_address = w.dialling.local_address,
                            .member_dir = w.settings.member_dir(),
                            .quota_backend_bytes = api::Quota(config_.quota_backend_bytes).limit_bytes(),
                            .cpus = w.cpus,
                            .io_threads = w.io.size()};
  if (!w.boot->had_wal()) {
    facts.initial_cluster = membership::to_string(w.settings.initial_cluster);
    facts.initial_cluster_token = w.settings.initial_cluster_token;
  }
  if (log_.enabled(LogLevel::info))
    log_.write(LogLevel::info, "starting an etcd server", config::settings_report(config_, facts), __FILE__, __LINE__);
}

void RunningServer::create_boot() {
  Parts& w = *parts_;
  member::Member::Executors executors{.raft = w.raft,
                                      .log = w.wal,
                                      .apply = w.apply,
                                      .backend = w.backend,
                                      .bulk = w.bulk,
                                      .timers = w.timers,
                                      .apply_cpu_time = [&w] { return w.apply.cpu_time(); },
                                      .rules = &w.inspector};
  for (const auto& reader : w.readers) executors.readers.push_back(reader.get());
  for (const auto& worker : w.passwords) executors.passwords.push_back(worker.get());
  member::Boot::Parts parts{.executor = w.inspector,
                            .environment = {clock_, w.random, w.secrets, w.files, process_, w.metrics, log_},
                            .member_executors = std::move(executors),
                            .network = {w.peers->peers(), &w.peers->remote(), &w.peers->leader_lessor()},
                            .names = w.names,
                            .database = settings::database_options(config_),
                            .backup = w.backup ? w.backup->parts() : std::nullopt,
                            .restore = w.backup ? w.backup->restore_source() : std::nullopt,
                            .on_transition = [this](auto from, auto to) { on_transition(from, to); },
                            .on_progress =
                                [&w](const std::string& step) {
                                  w.probes.set_step(step);
                                  os::set_systemd_status(step);
                                }};
  if (!config_.discovery.endpoints.empty())
    parts.discovery = [&w, this]() -> startup::Discovery& {
      w.meeting = std::make_unique<DiscoverySession>(config_.discovery, clock_, log_);
      return w.meeting->discovery();
    };
  w.boot = std::make_unique<member::Boot>(std::move(parts), w.settings);
}

// By systemd's default timeout. What is left of the last extension is for the wait for peers.
static void extend_start_timeout() { os::notify_systemd("EXTEND_TIMEOUT_USEC=90000000"); }

absl::Status RunningServer::open_member(const std::function<bool()>& interrupted) {
  Parts& w = *parts_;
  std::promise<absl::Status> promise;
  std::future<absl::Status> opened = promise.get_future();
  w.boot->open([promise = std::move(promise)](absl::Status status) mutable { promise.set_value(std::move(status)); });
  env::Instant next_extension = clock_.now();
  while (opened.wait_for(kQueryInterval) != std::future_status::ready) {
    if (!interrupted()) {
      if (w.boot->is_processing_data() && clock_.now() >= next_extension) {
        extend_start_timeout();
        next_extension = clock_.now() + std::chrono::seconds(10);
      }
      continue;
    }
    if (!w.boot->cancel()) continue;
    if (w.backup) w.backup->cancel_restore();
    w.inspector.stop();  // lets the current step finish
    return absl::CancelledError("interrupted while starting");
  }
  w.member = w.boot->member();
  return opened.get();
}

void RunningServer::on_transition(member::Boot::State from, member::Boot::State to) {
  using enum member::Boot::State;
  Parts& w = *parts_;
  if (from == inspecting && to != failed) report_settings();
  if (from == finding_cluster) w.inspector.post([&w] { w.meeting.reset(); });  // not from its own callback
  // A member that got this far isn't in a tight restart loop.
  if (to == waiting_for_cluster || (from == repairing && to == opening)) note_repair();
  if (to == repairing) extend_start_timeout();
  if (to == opening) w.probes.set_refuses_clients(false);
  if (to == waiting_for_cluster || to == repairing)
    w.peers->serve_while_waiting(w.boot->auto_finder(), w.boot->data_repair());
  if (to != waiting_for_cluster) return;
  w.probes.set_refuses_clients(true);  // a removed member may wait forever
  for (const auto& listener : w.listeners) listener->choose_again();
}

absl::Status RunningServer::open_backup() {
  if (config_.restore_url().empty()) return absl::OkStatus();
  Parts& w = *parts_;
  auto opened =
      settings::MemberBackup::open(config_, {clock_, w.random, w.secrets, w.files, process_, w.metrics, log_});
  RETURN_IF_ERROR(opened.status());
  w.backup = *std::move(opened);
  return absl::OkStatus();
}

// Creates the certificates if --auto-tls is set.
absl::Status RunningServer::find_certificates() {
  std::vector<Url> urls = config_.listen_client_urls;
  urls.insert(urls.end(), config_.listen_client_http_urls.begin(), config_.listen_client_http_urls.end());
  auto files = settings::self_signed_files(
      parts_->files, log_, config_.client_tls, tls::SelfSignedUse::server, config_.data_dir + "/fixtures/client", urls,
      clock_.unix_nanoseconds() / 1'000'000'000, config_.self_signed_cert_validity_years);
  if (!files.ok()) return files.status();
  parts_->client_tls = *std::move(files);
  return absl::OkStatus();
}

// Binds the ports early, so that an error is reported before a data directory is created. They serve only probes until
// the member is ready.
absl::Status RunningServer::bind_client_ports() {
  Parts& w = *parts_;
  log_.info("configuring client listeners", {{"listen-client-urls", url_texts(config_.listen_client_urls)}});
  RETURN_IF_ERROR(find_certificates());
  auto ports = settings::client_ports(config_, w.client_tls, log_);
  if (!ports.ok()) return ports.status();
  w.client_ports = *std::move(ports);
  for (settings::Port& port : w.client_ports) {
    w.share_resources(port.options);
    port.options.waits_at_limit = true;
    RETURN_IF_ERROR(settings::remove_socket_file(w.files, port.options));
    w.listeners.push_back(std::make_unique<net::Listener>(w.io, port.options, log_));
    RETURN_IF_ERROR(w.listeners.back()->bind());
    w.listeners.back()->start_early(w.probes.choose_protocol());
  }
  return absl::OkStatus();
}

static absl::StatusOr<rpc::AuditFile::Write> open_audit_file(const std::string& path,
                                                             const config::ServerConfig& config,
                                                             const env::Clock& clock, Logger& log) {
  auto opened = os::LogFile::open(path, settings::rotation_settings(config.resolved.audit_log_rotation), clock);
  if (!opened.ok()) return opened.status();
  if (struct stat info{};
      ::stat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && (info.st_mode & (S_IRGRP | S_IROTH)))
    log.warn("other users can read the audit log; set its mode to 600", {{"path", path}});
  return [file = std::shared_ptr(*std::move(opened))](std::string_view& lines) {  // owned by the function
    constexpr int kPipeTimeoutMs = 2000;
    absl::Status status = file->append(lines, kPipeTimeoutMs);
    status.Update(file->sync());
    return status;
  };
}

absl::Status RunningServer::open_audit_log() {
  if (config_.audit_log.empty()) return absl::OkStatus();
  Parts& w = *parts_;
  env::Executor& writer = w.audit_writer.emplace("audit", clock_);
  const auto write = open_audit_file(config_.audit_log, config_, clock_, log_);
  RETURN_IF_ERROR(write.status());
  const auto write_keys = config_.audit_key_log.empty() ? rpc::AuditFile::Write()
                                                        : open_audit_file(config_.audit_key_log, config_, clock_, log_);
  RETURN_IF_ERROR(write_keys.status());
  if (const auto both = tls::stamps_of({config_.audit_log, config_.audit_key_log});
      both[0].size >= 0 && both[0] == both[1])
    return invalid_argument("--audit-log and --audit-key-log are the same file");
  w.audit = std::make_unique<rpc::AuditLog>(
      rpc::AuditFile::Parts{
          .writer = writer,
          .write = *write,
          .metrics = w.metrics,
          .log = log_,
          .buffer_bytes = scale_to_memory(rpc::AuditFile::kWaitingBytesMax, os::available_memory(), 4 << 20)},
      w.limits.audit_refusals,
      rpc::AuditLog::KeyLog{*write_keys, config_.audit_read_prefixes, config_.audit_write_prefixes});
  log_.set_audit_sink(w.audit.get());
  // A signal handler can't write to the audit log.
  const absl::StatusOr<bool> has_crashed = w.files.exists(backend::suspect_path(w.settings.backend_path()));
  RETURN_IF_ERROR(has_crashed.status());
  if (*has_crashed)
    log_.audited(Audited::restart, LogLevel::warn,
                 "the previous run crashed or found corruption while it used the database");
  w.audit_handshake = [&w](const tls::PeerInfo& client, std::string_view error) {
    w.audit->on_handshake_refused(client.address, client.id.host, error);
  };
  w.settings.auditor = w.audit.get();
  return absl::OkStatus();
}

absl::Status RunningServer::open_span_output() {
  if (!config_.enable_distributed_tracing) return absl::OkStatus();
  if (const auto parsed = client::parse_endpoint(config_.distributed_tracing_address, {}); !parsed.ok())
    return invalid_argument("--distributed-tracing-address: " + std::string(message(parsed.status())));
  parts_->spans = std::make_unique<SpanOutput>(config_, clock_, parts_->metrics, log_);
  return absl::OkStatus();
}

absl::Status RunningServer::open_metrics_ports() {
  Parts& w = *parts_;
  gateway::HttpEndpoints::Options options{.port = gateway::HttpEndpoints::Port::metrics};
  if (!config_.root_password_file.empty())
    options.health.waits_for_auth = [&w] { return !w.is_ready && !w.member->authenticator().enabled(); };
  options.health.is_index_full = [&w] { return w.member->prefix_quotas().index_usage().is_full(); };
  w.metrics_http = std::make_unique<gateway::HttpEndpoints>(
      gateway::HttpEndpoints::Parts{.v3 = w.member->v3(),
                                    .metrics = w.metrics,
                                    .log = log_,
                                    .metrics_text =
                                        [this](bool is_proxied) {
                                          return metrics_page(is_proxied ? settings::MetricsPort::proxy
                                                                         : settings::MetricsPort::separate);
                                        },
                                    .debug_vars = {},
                                    .gateway = nullptr},
      std::move(options));
  const grpc::Protocols protocols{
      .http = w.metrics_http.get(),
      .http_options = {.browsers = std::make_shared<http::BrowserPolicy>(settings::browser_policy(config_))}};
  for (const auto& listener : w.metrics_listeners) RETURN_IF_ERROR(listener->start(grpc::choose_protocol(protocols)));
  return absl::OkStatus();
}

absl::Status RunningServer::bind_metrics_ports() {
  Parts& w = *parts_;
  auto ports = settings::metrics_ports(config_, w.client_tls);
  if (!ports.ok()) return ports.status();
  for (settings::Port& port : *ports) {
    w.share_resources(port.options);
    w.metrics_listeners.push_back(std::make_unique<net::Listener>(w.io, std::move(port.options), log_));
    RETURN_IF_ERROR(w.metrics_listeners.back()->bind());
    w.metrics_listeners.back()->start_early(w.probes.choose_protocol());
    log_.info("serving metrics", {{"address", port.address}});
  }
  return absl::OkStatus();
}

void RunningServer::open_services() {
  Parts& w = *parts_;
  rpc::GrpcServices::Options options;
  options.election_timeout = std::chrono::milliseconds(config_.election_timeout_ms);
  options.warning_unary_request_duration = config_.warning_unary_request_duration;
  options.histograms =
      config_.resolved.metrics == config::MetricsDetail::extensive ? rpc::Histograms::on : rpc::Histograms::off;
  options.during_defragment = config_.feature_gates.enabled(config::Feature::stop_grpc_service_on_defrag)
                                  ? rpc::HealthDuringDefragment::not_serving
                                  : rpc::HealthDuringDefragment::serving;
  options.audit = w.audit.get();
  options.traffic = w.traffic.get();
  options.common_name = config_.client_tls.client_cert_auth ? rpc::CommonName::is_user : rpc::CommonName::ignored;
  w.services =
      std::make_unique<rpc::GrpcServices>(rpc::GrpcServices::Parts{.services = w.member->services(),
                                                                   .member = w.member->info(),
                                                                   .executor = w.timers,
                                                                   .metrics = w.metrics,
                                                                   .log = log_,
                                                                   .authenticator = &w.member->authenticator()},
                                          std::move(options));
  if (w.spans)
    w.tracer =
        std::make_unique<tracing::CallTracer>(tracing::CallTracer::Parts{.next = w.services->observer(),
                                                                         .proposals = *w.member->proposal_timer(),
                                                                         .exporter = w.spans->exporter,
                                                                         .random = w.random},
                                              config_.distributed_tracing_sampling_rate);
  grpc::GrpcOptions grpc_options = settings::grpc_settings(config_, w.limits);
  grpc_options.read_ahead_bytes = [&w] {
    const bool has_shares = !w.member->prefix_quotas().rules()->all().empty();
    return has_shares || w.client_memory.plentiful()
               ? std::min(w.limits.client_memory.value / 8, w.limits.connection_memory.value / 2)
               : 0;
  };
  w.grpc =
      std::make_unique<grpc::GrpcServer>(std::move(grpc_options), w.tracer ? w.tracer.get() : &w.services->observer());
  w.watch = std::make_unique<rpc::WatchService>(
      w.services->rpc(), w.member->watch_feed(), w.metrics, log_,
      rpc::WatchService::Options{config_.max_request_bytes, config_.watch_progress_notify_interval, w.random.next(),
                                 w.settings.thresholds, w.member->readers().poster()});
  w.watch->register_on(*w.grpc);
  open_monitor();
  w.services->register_all(*w.grpc);
  if (w.tracer) w.tracer->attach(*w.grpc);
  gateway::HttpEndpoints::Options http;
  if (w.profiles)
    http.profiles = [&w, this](const std::string& path, const http::HttpReply& reply) {
      if (require_root(reply, w.member->authenticator(), config_.client_tls, w.audit.get()))
        w.profiles->handle(path, reply);
    };
  http.host_whitelist = {config_.host_whitelist.begin(), config_.host_whitelist.end()};
  http.cors_origins = settings::browser_policy(config_).origins;
  http.health.request_timeout = w.settings.request_timeout();
  http.health.is_index_full = [&w] { return w.member->prefix_quotas().index_usage().is_full(); };
  if (config_.client_tls.client_cert_auth)
    http.common_names_are_users = [&w] { return w.member->authenticator().enabled(); };
  if (config_.enable_grpc_gateway)
    w.gateway = std::make_unique<gateway::Gateway>(
        *w.grpc, log_,
        gateway::Gateway::Options{.max_json_bytes = settings::json_bytes_max(config_),
                                  .readers = &w.member->readers()});
  w.http = std::make_unique<gateway::HttpEndpoints>(
      gateway::HttpEndpoints::Parts{.v3 = w.member->v3(),
                                    .metrics = w.metrics,
                                    .log = log_,
                                    .metrics_text =
                                        [this](bool is_proxied) {
                                          return metrics_page(is_proxied ? settings::MetricsPort::proxy
                                                                         : settings::MetricsPort::client);
                                        },
                                    .debug_vars = {},
                                    .gateway = w.gateway.get()},
      std::move(http));
}

void RunningServer::open_findings() {
  Parts& w = *parts_;
  const auto describe_backup = [&w](holdfastpb::InspectResponse& response) {
    if (w.boot->uploader() != nullptr) w.backup->describe(*w.boot->uploader(), *response.mutable_backup());
  };
  w.inspection =
      std::make_unique<inspection::Inspection>(inspection::Inspection::Parts{.config = config_,
                                                                             .settings = w.settings,
                                                                             .settings_watch = *w.settings_watch,
                                                                             .member = *w.member,
                                                                             .metrics = w.metrics,
                                                                             .log = log_,
                                                                             .files = w.files,
                                                                             .clock = clock_,
                                                                             .describe_backup = describe_backup,
                                                                             .loaded_tls = w.loaded_tls,
                                                                             .users = w.member->authenticator(),
                                                                             .audit = w.audit.get()});
  w.member->publish_health({.settings = w.settings_watch->shared_settings()});
  w.findings = std::make_unique<doctor::FindingMonitor>(doctor::FindingMonitor::Parts{
      .executor = w.timers,
      .inspector = w.inspector,
      .remote = w.peers->remote(),
      .log = log_,
      .inspect = [&w] { return w.inspection->inspect(); },
      .observe = [&w](doctor::MemberReport& report) { w.inspection->observe(report); },
      .publish = [&w](cluster::MemberHealth health) { w.member->publish_health(std::move(health)); }});
}

void RunningServer::open_monitor() {
  Parts& w = *parts_;
  const auto inspect = [&w, this](holdfastpb::InspectResponse& response) {
    const doctor::MemberReport report = w.inspection->inspect();
    response = report.inspection;
    if (report.view) response.set_status(cluster::to_json(*report.view));
    for (const cluster::Finding& each : w.findings->check_locally(report))
      rpc::encode_finding(each, *response.add_findings());
    w.inspection->add_details(response);
    response.set_protection(
        preflight::describe_security(config_, users_and_roles(w.member->authenticator()), w.loaded_tls).text);
  };
  const auto durations = [&w](const std::string& name, const env::Labels& labels) {
    const auto [seconds, count] = w.metrics.total_of(name, labels);
    return monitor::ClusterHistory::Durations{seconds, count};
  };
  w.history = std::make_unique<monitor::ClusterHistory>(monitor::ClusterHistory::Parts{
      .executor = w.io.at(0),
      .member = w.member->info(),
      .traffic = *w.traffic,
      .remote = w.peers->remote(),
      .status = [&w] { return w.member->status(); },
      .publish_load = [&w](const cluster::MemberLoad& load) { w.member->publish_load(load); },
      .syncs = [durations] { return durations("etcd_disk_wal_fsync_duration_seconds", {}); },
      .round_trips =
          [durations](MemberId id) {
            return durations("etcd_network_peer_round_trip_time_seconds", {{"To", fmt::format("{:x}", id.value)}});
          }});
  const auto console_metrics = [&w] {
    if (w.boot->uploader() != nullptr) w.boot->uploader()->state();  // sets the age
    std::string text;
    for (const char* name : kConsoleMetrics) text += w.metrics.render(name);
    return text;
  };
  const auto read_metric = [&w](const std::string& series) {
    const std::string text = "\n" + w.metrics.render(series.substr(0, series.find('{')));
    const size_t at = text.find("\n" + series + " ");
    return static_cast<uint64_t>(at == std::string::npos ? 0 : std::strtod(&text[at + 1 + series.size()], nullptr));
  };
  w.monitor = std::make_unique<rpc::MonitorService>(rpc::MonitorService::Parts{
      .rpc = w.services->rpc(),
      .member = w.member->info(),
      .lessor = w.member->lessor(),
      .permissions = w.member->permissions(),
      .watch = *w.watch,
      .traffic = *w.traffic,
      .first_thread = w.io.at(0),
      .remote = w.peers->remote(),
      .log = log_,
      .inspect = inspect,
      .inspector = w.inspector,
      .reader = w.member->proposer(),
      .operations = w.member->operations(),
      .status = [&w] { return w.member->status(); },
      .time_keeper = w.member->time_keeper(),
      .backup = [&w](auto action) { return settings::run_backup_action(w.boot->uploader(), action); },
      .readers = w.member->readers(),
      .quotas = w.member->prefix_quotas(),
      .history = *w.history,
      .console_metrics = console_metrics,
      .scrubber = [&w] { return w.member->scrubber(); },
      .read_metric = read_metric,
      .findings = [&w] { return w.findings->findings(); },
      .auditor = w.audit.get()});
  w.monitor->register_on(*w.grpc);
}

std::string RunningServer::metrics_page(settings::MetricsPort port) {
  Parts& w = *parts_;
  if (w.boot->uploader() != nullptr) w.boot->uploader()->state();  // sets the age
  os::PrometheusMetrics traffic;
  const bool names_prefixes = settings::metrics_name_prefixes(config_, port, w.member->authenticator().enabled());
  if (names_prefixes) rpc::export_traffic(w.traffic->report(), traffic);
  w.member->prefix_quotas().export_to(traffic, names_prefixes);
  w.findings->export_to(traffic);
  w.loaded_tls.export_to(traffic);
  return w.metrics.render() + traffic.render();
}

void RunningServer::on_removed() {
  if (!parts_->removed.exchange(true)) request_stop_();
}

void RunningServer::on_ready() {
  Parts& w = *parts_;
  MutexLock lock(w.serving);
  if (w.stopping) return;
  if (w.boot->is_restored_alone())
    if (const absl::Status status = open_metrics_ports(); !status.ok()) process_.die(message(status));
  w.is_ready = true;
  w.services->start();
  w.local_access = std::make_unique<settings::LocalAccess>(config_.local_access_group, w.grpc.get(), w.http.get());
  for (size_t i = 0; i < w.client_ports.size(); ++i) {
    const settings::Port& port = w.client_ports[i];
    const grpc::Protocols protocols{
        .grpc = port.grpc ? w.grpc.get() : nullptr,
        .http = port.http ? &w.consoles.emplace_back(config_, port.options, *w.http) : nullptr,
        .http_options = port.http_options};
    if (absl::Status s = w.listeners[i]->start(w.local_access->guard(grpc::choose_protocol(protocols))); !s.ok())
      process_.die(message(s));
  }
  for (const settings::Port& port : w.client_ports) {
    const std::string_view traffic = port.grpc ? port.http ? "grpc+http" : "grpc" : "http";
    if (port.secure) log_.info("serving client traffic securely", {{"traffic", traffic}, {"address", port.address}});
    if (port.insecure)
      log_.info("serving client traffic insecurely; this is strongly discouraged!",
                {{"traffic", traffic}, {"address", port.address}});
  }
  log_console_address(config_, w.client_ports, log_);
  log_.info("ready to serve client requests");
  w.inspector.post([&w, this] {
    const preflight::SecuritySummary protection =
        preflight::describe_security(config_, users_and_roles(w.member->authenticator()), w.loaded_tls);
    log_.write(protection.is_exposed ? LogLevel::warn : LogLevel::info, protection.text, {}, __FILE__, __LINE__);
  });
  os::set_systemd_status("started");
  os::notify_systemd("READY=1");
}

// The order is important: first leadership, then the ports, so that no new work arrives, then the member, then all
// threads. The objects that tasks use are destroyed last.
void RunningServer::stop() {
  Parts& w = *parts_;
  os::notify_systemd("STOPPING=1");
  os::set_systemd_status(w.removed ? "removed from the cluster" : "");
  w.boot->cancel();
  w.findings->stop();
  w.member->announce_stop();
  {
    MutexLock lock(w.serving);
    w.stopping = true;
  }
  // MEM-15. A removed member continues for a second, so that the others can still learn from it that the removal was
  // committed. It can't serve clients any more, so they must go elsewhere at once.
  constexpr std::chrono::milliseconds kRemovedDelay{1000};
  const bool removed = w.removed;
  // A watch that requires a leader, as Kubernetes' do, ends for good if it moves to another member during the election.
  if (const auto& info = w.member->info(); !removed && info.leader() == info.member_id()) {
    Latch leadership_transferred;
    w.member->transfer_leadership(leadership_transferred.opener());
    leadership_transferred.wait();
  }
  log_.info("closing the client ports");
  const env::Duration grace_period =
      removed ? kRemovedDelay : std::chrono::seconds(5) + 2 * std::chrono::milliseconds(config_.election_timeout_ms);
  // Enough for the last line of the gateway's streams.
  constexpr env::Duration kLastLine = std::chrono::milliseconds(200);
  if (w.gateway) {
    // By then the ports are closed, so that a client that returns at once goes to another member.
    constexpr env::Duration kPortsClosed = std::chrono::milliseconds(100);
    w.timers.post_after(kPortsClosed, [&w] { w.gateway->end_streams(gateway::Gateway::Streams::waiting); });
    w.timers.post_after(grace_period - kLastLine, [&w] { w.gateway->end_streams(); });
  }
  if (w.profiles) w.profiles->stop();
  std::deque<Latch> closed;
  for (auto* listeners : {&w.listeners, &w.metrics_listeners})
    for (auto& listener : *listeners) listener->stop(grace_period, closed.emplace_back().opener());
  if (removed) {
    Latch().wait_for(kRemovedDelay);
    log_.warn("server error", {{"error", "the member has been permanently removed from the cluster"}});
    log_.warn("data-dir used by this member must be removed");
  }
  for (Latch& latch : closed) latch.wait();
  for (const settings::Port& port : w.client_ports) settings::remove_socket_file(w.files, port.options).IgnoreError();
  for (const auto& reader : w.readers) reader->stop();  // before the store, which they read
  for (const auto& worker : w.passwords) worker->stop();
  w.inspector.stop();
  if (w.boot->uploader() != nullptr) w.backup->stop(*w.boot->uploader());
  Latch stopped;
  w.member->stop(stopped.opener());
  stopped.wait();
  w.peers->stop();
  w.listeners.clear();
  w.metrics_listeners.clear();
  w.io.stop();
  for (os::ThreadExecutor* executor : {&w.timers, &w.bulk, &w.raft, &w.wal, &w.backend, &w.apply}) executor->stop();
  if (w.audit_writer) w.audit_writer->stop();
  w.local_access.reset();
  w.http.reset();
  w.metrics_http.reset();
  w.gateway.reset();
  w.grpc.reset();
  w.tracer.reset();
  w.spans.reset();  // sends the last spans
  w.monitor.reset();
  w.watch.reset();
  w.services.reset();
  w.boot.reset();
  w.backup.reset();
  log_.set_audit_sink(nullptr);
  w.audit.reset();  // writes the last lines
}

}  // namespace holdfast::app
