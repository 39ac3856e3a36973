#include "preflight/peer_check.h"

#include <algorithm>
#include <filesystem>
#include <future>
#include <set>

#include "absl/strings/str_join.h"
#include "api/etcd_rules.h"
#include "base/mutex.h"
#include "grpc/protocol_choice.h"
#include "os/posix_file_system.h"
#include "os/system.h"
#include "peer/dialer.h"
#include "peer/remote_calls.h"
#include "settings/client_ports.h"
#include "tls/certificate_names.h"

namespace holdfast::preflight {

namespace {

using cluster::RemoteCluster;
using membership::MemberRecord;

constexpr env::Duration kResponseTimeout = std::chrono::seconds(3);
// A peer dials ten times a second, unless its last attempt still waits for a timeout.
constexpr env::Duration kArrivalTimeout = std::chrono::seconds(6);
constexpr int kAttempts = 3;
constexpr env::Duration kRetryPause = std::chrono::milliseconds(400);

bool has_text(const absl::Status& status, std::string_view part) { return message(status).contains(part); }

std::string name_of(const MemberRecord& member) { return member.name.empty() ? hex_id(member.id.value) : member.name; }

// Returns true if the error only says that no member serves at the address now.
bool means_absent(const absl::Status& status) {
  return std::ranges::any_of(std::array{"dial ", "lookup ", "timeout", "deadline", "http status 503"},
                             [&](std::string_view part) { return has_text(status, part); });
}

// Records who has connected to the peer ports, and why connections were rejected. Thread-safe.
class InboundConnectionLog final : public http::HttpHandler, public Logger {
 public:
  void handle(http::HttpExchangeRef exchange) override {
    if (const auto id = peer::parse_hex_id(exchange->request().field("X-Server-From").value_or(""))) {
      MutexLock lock(mutex_);
      members_.emplace(*id);
    }
    peer::reply_plain_error(*exchange, 503, "this member isn't running; `holdfast check` is using its port");
  }
  bool enabled(LogLevel level) const override { return level >= LogLevel::warn; }
  void write(LogLevel, std::string_view, const std::vector<LogField>& fields, const char*, int) override {
    constexpr size_t kRejectionsMax = 8;
    MutexLock lock(mutex_);
    for (const LogField& field : fields)
      if (field.name == "error" && rejections_.size() < kRejectionsMax) rejections_.insert(field.json);
  }

  bool has(MemberId id) const {
    MutexLock lock(mutex_);
    return members_.contains(id);
  }
  std::string rejections() const {
    MutexLock lock(mutex_);
    return absl::StrJoin(rejections_, ", ");
  }

 private:
  mutable Mutex mutex_;
  std::set<MemberId> members_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> rejections_ ABSL_GUARDED_BY(mutex_);
};

// Runs a handshake in memory. The client comes from `address`, if that is an IP address.
absl::Status shake_hands(const tls::TlsServerOptions& server_options, const tls::TlsClientOptions& client_options,
                         const std::string& address) {
  NullLogger quiet;
  const auto server_context = tls::TlsContext::for_server(server_options, quiet);
  if (!server_context.ok()) return server_context.status();
  const auto client_context = tls::TlsContext::for_client(client_options);
  if (!client_context.ok()) return client_context.status();
  tls::TlsFilter server(*server_context), client(*client_context);
  std::string buffer(16 << 10, '\0');
  const auto pass = [&](tls::TlsFilter& from, tls::TlsFilter& to) {
    std::string bytes;
    if (from.encrypt({}, bytes) != tls::TlsFilter::Outcome::open) return false;
    return to.feed(bytes, buffer.data(), buffer.size(), [](std::string_view) {}) == tls::TlsFilter::Outcome::open;
  };
  constexpr int kRoundTripsMax = 4;
  for (int i = 0; i < kRoundTripsMax; ++i) {
    if (!pass(client, server) && !server.error().empty())
      return failed_precondition("rejects this member's peer client certificate: " + server.error());
    if (!pass(server, client))
      return failed_precondition("rejects this member's peer server certificate: " + client.error());
  }
  const auto names = address.empty() ? std::nullopt : server.names_to_check(address);
  if (names && tls::matches_without_dns(*names) == false)
    return failed_precondition(
        fmt::format("rejects connections from {}, an address that isn't in the certificate", address));
  return absl::OkStatus();
}

class PeerCheck {
 public:
  PeerCheck(const config::ServerConfig& config, const cluster::MemberConfig& settings, const config::TlsFiles& tls,
            const settings::PeerDialling& dialling, const PeerCheckTask& task, CheckReport& report)
      : config_(config),
        settings_(settings),
        tls_(tls),
        task_(task),
        report_(report),
        transport_(settings::transport_settings(
            config, settings, tls.auto_tls ? config::TlsFiles{.auto_tls = true} : tls, dialling, quiet_)) {
    for (const MemberRecord& member : task.members)
      if (member.id != task.self) peers_.push_back(member);
    io_.start();
  }
  ~PeerCheck() {
    io_.stop();
    if (!certificate_directory_.empty()) files_.remove_all(certificate_directory_).IgnoreError();
  }

  bool run() {
    report_.begin("peers");
    const std::vector<MemberRecord> running = call_peers();
    if (task_.has_run) check_identity();
    if (task_.has_run && running.empty()) check_initial_cluster();
    const bool all_work = task_.self && !peers_.empty() && check_incoming_calls(running);
    report_.begin("certificates");
    if (!tls_.auto_tls) check_own_handshakes(all_work);
    return peers_.empty() || is_majority(running);
  }

 private:
  // Startup ignores the flags that these two checks use, so nothing else would detect a wrong data directory.
  void check_identity() {
    const auto self = std::ranges::find(task_.members, task_.self, &MemberRecord::id);
    const auto has_own_url = [this](const MemberRecord& member) {
      return std::ranges::find_first_of(member.peer_urls, settings_.advertise_peer_urls) != member.peer_urls.end();
    };
    for (const MemberRecord& peer : peers_)
      if (self != task_.members.end() && has_own_url(peer) && !has_own_url(*self))
        report_.problem(fmt::format("the data directory belongs to {}, but the settings are for {}", name_of(*self),
                                    name_of(peer)));
  }

  void check_initial_cluster() {
    std::vector<MemberRecord> unknown_peers;
    for (const auto& [name, urls] : settings_.initial_cluster) {
      const MemberRecord named{.id = MemberId(unknown_peers.size() + 1), .peer_urls = urls, .name = name};
      const auto is_known = [&](const MemberRecord& member) { return member.peer_urls == named.peer_urls; };
      if (name != settings_.name && std::ranges::none_of(task_.members, is_known)) unknown_peers.push_back(named);
    }
    const auto lists = query_all(&RemoteCluster::get_members, unknown_peers).get();
    for (const MemberRecord& unknown_peer : unknown_peers)
      if (const auto& list = lists.at(unknown_peer.id);
          list.ok() && list->cluster != task_.cluster && !settings_.force_new_cluster)
        report_.problem(
            fmt::format("{} of --initial-cluster runs in cluster {:x}, but the data directory belongs to cluster {:x}",
                        unknown_peer.name, list->cluster.value, task_.cluster.value));
  }

  template <class T>
  std::future<typename cluster::MemberSurvey<T>::Responses> query_all(
      void (RemoteCluster::*question)(const RemoteCluster::Request&, RemoteCluster::Done<T>),
      const std::vector<MemberRecord>& members) {
    std::promise<typename cluster::MemberSurvey<T>::Responses> responded;
    auto responses = responded.get_future();
    const auto query = [this, question](const auto& request, auto done) {
      (remote_.*question)(request, std::move(done));
    };
    cluster::MemberSurvey<T>{io_.at(0), kResponseTimeout, query, nullptr}.query(
        members, [responded = std::move(responded)](auto all) mutable { responded.set_value(std::move(all)); });
    return responses;
  }

  // Returns the running peers that list this member.
  std::vector<MemberRecord> call_peers() {
    std::vector<MemberRecord> running, left = peers_;
    std::map<MemberId, absl::Status> errors;
    // A peer that is being checked too, or is starting, may hang up.
    for (int attempt = 0; attempt < kAttempts && !left.empty(); ++attempt) {
      if (attempt > 0) pause(kRetryPause);
      auto asked_for_lists = query_all(&RemoteCluster::get_members, left);
      const auto versions = query_all(&RemoteCluster::get_versions, left).get();
      const auto lists = asked_for_lists.get();
      std::erase_if(left, [&](const MemberRecord& peer) {
        const auto& version = versions.at(peer.id);
        const auto& list = lists.at(peer.id);
        errors[peer.id] = version.ok() ? list.status() : version.status();
        if (version.ok() && list.ok() && check_version(peer, *version) && check_membership(peer, *list))
          running.push_back(peer);
        return errors[peer.id].ok() || means_absent(errors[peer.id]);
      });
    }
    for (const MemberRecord& peer : peers_)
      if (!errors[peer.id].ok()) report_silence(peer, errors[peer.id], is_majority(running));
    return running;
  }

  // A stopped peer may have no DNS record, or a proxy that hangs up. But etcd also hangs up on a certificate that
  // doesn't name the caller's address. So those errors count only if the other peers aren't enough.
  void report_silence(const MemberRecord& peer, const absl::Status& error, bool others_suffice) {
    const bool has_no_name = task_.has_run && has_text(error, "lookup ");
    if (means_absent(error) && !has_no_name)
      return report_.unchecked(fmt::format("{} doesn't respond: {}", name_of(peer), message(error)));
    const std::string text = fmt::format("can't communicate with {} at {}: {}", name_of(peer),
                                         absl::StrJoin(peer.peer_urls, ", "), message(error));
    others_suffice && !has_text(error, "tls: ") && !has_text(error, "x509: ") ? report_.warning(text)
                                                                              : report_.problem(text);
  }

  bool is_majority(const std::vector<MemberRecord>& running) const {
    const auto voters = [](const auto& members) {
      return std::ranges::count(members, false, &MemberRecord::is_learner);
    };
    return 2 * (voters(task_.members) - voters(peers_) + voters(running)) > voters(task_.members);
  }

  void pause(env::Duration time) {
    std::promise<void> passed;
    std::future<void> waited = passed.get_future();
    io_.at(0).post([this, time, passed = std::move(passed)]() mutable {
      io_.at(0).post_after(time, [passed = std::move(passed)]() mutable { passed.set_value(); });
    });
    waited.wait();
  }

  bool check_version(const MemberRecord& peer, const RemoteCluster::Versions& version) {
    if (!report_.expect(cluster::check_none_too_old({{peer.id, version}}))) return false;
    if (const auto cluster = membership::parse_version(version.cluster);
        cluster && !report_.expect(membership::check_not_older(membership::own_version(), *cluster)))
      return false;
    if (const auto release = api::parse_release(version.server);
        release && !version.is_holdfast && !api::is_safe_in_mixed_clusters(*release))
      report_.warning(
          fmt::format("{} runs etcd {}, which applies some requests differently from later releases. Holdfast matches "
                      "its behaviour, but keep the migration short, or upgrade to at least {} first",
                      name_of(peer), version.server, api::safe_releases()));
    report_.good(fmt::format("{} runs {}, and accepts connections from this member", name_of(peer),
                             version.is_holdfast ? "Holdfast" : "etcd " + version.server));
    return true;
  }

  bool check_membership(const MemberRecord& peer, const RemoteCluster::Membership& list) {
    if (!task_.self) return true;
    if (list.cluster != task_.cluster)
      return report_.expect(failed_precondition(fmt::format("{} belongs to cluster {:x}, and this member to {:x}",
                                                            name_of(peer), list.cluster.value, task_.cluster.value)));
    const auto self = std::ranges::find(list.members, task_.self, &MemberRecord::id);
    if (self == list.members.end())
      return report_.expect(failed_precondition(
          fmt::format("{} doesn't list member {:x}; was it removed?", name_of(peer), task_.self.value)));
    listed_urls_ = self->peer_urls;
    const auto ids = [](const std::vector<MemberRecord>& members) {
      std::set<std::pair<MemberId, bool>> all;
      for (const MemberRecord& member : members) all.emplace(member.id, member.is_learner);
      return all;
    };
    if (ids(list.members) != ids(task_.members))
      report_.warning(
          fmt::format("{} and this member's data disagree about the members or learners. This is expected only if the "
                      "membership has changed since this member stopped",
                      name_of(peer)));
    return true;
  }

  // For --peer-auto-tls, in a temporary directory.
  absl::StatusOr<config::TlsFiles> make_certificate() {
    std::error_code error;
    std::string directory = std::filesystem::temp_directory_path(error) / "holdfast-check-XXXXXX";
    if (mkdtemp(directory.data()) == nullptr) return absl::UnavailableError(directory);
    certificate_directory_ = directory;
    return settings::self_signed_files(files_, quiet_, {.auto_tls = true}, tls::SelfSignedUse::peers, directory,
                                       config_.listen_peer_urls, clock_.unix_nanoseconds() / 1'000'000'000, 1);
  }

  // Dials this member's own peer URLs in place of peers that are down. A non-local address may be routed here only from
  // the peers' hosts.
  void call_own_urls() {
    for (const std::string& url : own_urls()) {
      const MemberRecord self{.id = task_.self, .peer_urls = {url}};
      const absl::Status status = query_all(&RemoteCluster::get_versions, {self}).get().at(self.id).status();
      const std::string_view text = message(status);
      if (text.contains("status 503")) return;
      const auto address = peer::parse_address(url);
      const bool is_local = address && net::Listener(io_, {.address = address->name}, quiet_).bind().ok();
      const std::string finding =
          fmt::format("peers connect to this member at {}, which doesn't reach --listen-peer-urls: {}", url, text);
      // check_own_handshakes() explains errors of certificates.
      if (!tls_.auto_tls && address && address->tls && !means_absent(status) && !text.contains("first record"))
        continue;
      is_local ? report_.problem(finding) : report_.warning(finding);
    }
  }

  // Returns false if the ports can't be used. That was reported before, or is shared with a running member.
  bool listen(InboundConnectionLog& arrivals, std::vector<std::unique_ptr<net::Listener>>& listeners) {
    const auto choose =
        grpc::choose_protocol({.http = &arrivals, .http_options = settings::peer_http_settings(config_)});
    const auto tls = tls_.auto_tls ? make_certificate() : tls_;
    if (!tls.ok()) return false;
    for (const Url& url : config_.listen_peer_urls) {
      auto options = settings::peer_listener_settings(config_, url, *tls);
      if (!options.ok() || url.is_unix()) return false;
      options->reuse_port = false;
      listeners.push_back(std::make_unique<net::Listener>(io_, *std::move(options), arrivals));
      if (!listeners.back()->start(choose).ok()) return false;
    }
    return true;
  }

  // Returns true if all peers have called.
  bool check_incoming_calls(const std::vector<MemberRecord>& running) {
    InboundConnectionLog arrivals;
    std::vector<std::unique_ptr<net::Listener>> listeners;
    if (!listen(arrivals, listeners)) {
      report_.unchecked("whether the peers can connect to this member");
      return false;
    }
    if (running.empty()) call_own_urls();
    const auto has_arrived = [&](const MemberRecord& peer) { return arrivals.has(peer.id); };
    const env::Instant end = clock_.now() + kArrivalTimeout;
    while (!std::ranges::all_of(running, has_arrived) && clock_.now() < end) pause(std::chrono::milliseconds(20));
    const std::string rejections = arrivals.rejections();
    for (const MemberRecord& peer : running) {
      if (has_arrived(peer))
        report_.good(fmt::format("{} can connect to this member", name_of(peer)));
      else
        report_.problem(
            fmt::format("{} can't connect to this member at {}: {}", name_of(peer), absl::StrJoin(listed_urls_, ", "),
                        rejections.empty() ? "no connection arrived; check --listen-peer-urls and the firewall"
                                           : "handshakes failed with " + rejections));
    }
    return running.size() == peers_.size() && std::ranges::all_of(running, has_arrived);
  }

  // Peers may have other settings than this member, so a failure counts only if they couldn't all be tried.
  void check_own_handshakes(bool peers_work) {
    const auto listen_url = std::ranges::find_if(config_.listen_peer_urls, &Url::is_tls);
    if (listen_url == config_.listen_peer_urls.end()) return;
    const auto options = settings::peer_listener_settings(config_, *listen_url, tls_);
    if (!options.ok()) return;
    const auto server = options->tls.value_or(tls::TlsServerOptions());
    for (const std::string& url : own_urls()) {
      const auto address = peer::parse_address(url);
      if (!address || !address->tls || !address->unix_path.empty()) continue;
      tls::TlsClientOptions client = transport_.tls;
      if (client.server_name.empty()) client.server_name = address->name;
      const absl::Status status = shake_hands(server, client, tls::is_ip_address(address->name) ? address->name : "");
      const std::string text = fmt::format("a peer with this member's settings {}", message(status));
      if (status.ok())
        report_.good(fmt::format("a peer with this member's settings can connect to {} and accept connections", url));
      else if (peers_work || peers_.empty())
        report_.warning(text);
      else
        report_.problem(text);
    }
  }

  // The URLs that peers dial. The flag applies only at the first start.
  std::vector<std::string> own_urls() const {
    if (!listed_urls_.empty()) return listed_urls_;
    const auto self = std::ranges::find(task_.members, task_.self, &MemberRecord::id);
    return self != task_.members.end() ? self->peer_urls : url_texts(config_.initial_advertise_peer_urls);
  }

  const config::ServerConfig& config_;
  const cluster::MemberConfig& settings_;
  const config::TlsFiles& tls_;
  const PeerCheckTask& task_;
  CheckReport& report_;
  NullLogger quiet_;
  const peer::TransportSettings transport_;
  os::SystemClock clock_;
  os::PosixFileSystem files_;
  std::string certificate_directory_;
  net::IoPool io_{clock_, 1};
  peer::RemoteCalls remote_{io_.at(0), transport_};
  std::vector<MemberRecord> peers_;
  std::vector<std::string> listed_urls_;  // of this member, as a peer has them
};

}  // namespace

bool check_peers(const config::ServerConfig& config, const cluster::MemberConfig& settings, const config::TlsFiles& tls,
                 const settings::PeerDialling& dialling, const PeerCheckTask& task, CheckReport& report) {
  return PeerCheck(config, settings, tls, dialling, task, report).run();
}

}  // namespace holdfast::preflight
