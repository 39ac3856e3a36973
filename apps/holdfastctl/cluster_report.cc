#include "apps/holdfastctl/cluster_report.h"

#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <chrono>
#include <ctime>
#include <latch>
#include <memory>
#include <thread>

#include "absl/strings/ascii.h"
#include "apps/holdfastctl/http_page.h"
#include "apps/holdfastctl/session_members.h"
#include "apps/offline/du_command.h"
#include "base/errors.h"
#include "base/url.h"
#include "doctor/diagnosis.h"
#include "doctor/state_comparison.h"
#include "doctor/survey_rules.h"
#include "fmt/format.h"
#include "net/resolver.h"

namespace holdfast::ctl {

namespace {

using doctor::least_difference;
using doctor::parse_metrics;
using doctor::with_cause;

double unix_time() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration<double>(now).count();
}

int connect_to(const Url& url, env::Duration timeout) {
  const uint16_t port = url.port_number().value_or(0);
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(timeout).count();
  const timeval limit{std::max<time_t>(seconds, 1), 0};
  for (const auto& address : net::wait_for_addresses(url.hostname()).value_or(net::Addresses())) {
    const boost::asio::ip::tcp::endpoint to(address, port);
    const int descriptor = socket(to.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0);
    setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));  // also limits connect()
    setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    if (connect(descriptor, to.data(), static_cast<socklen_t>(to.size())) == 0) return descriptor;
    close(descriptor);
  }
  return -1;
}

// Returns the days until the server's certificate expires; negative if it has expired. Doesn't verify it, because a
// client with the wrong CA can see the date, too.
std::optional<int> certificate_days(const Url& url, env::Duration timeout) {
  if (!url.is_tls() || url.is_unix()) return std::nullopt;
  const int descriptor = connect_to(url, timeout);
  if (descriptor < 0) return std::nullopt;
  const std::unique_ptr<SSL_CTX, void (*)(SSL_CTX*)> context(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
  const std::unique_ptr<SSL, void (*)(SSL*)> ssl(SSL_new(context.get()), SSL_free);
  SSL_set_fd(ssl.get(), descriptor);
  SSL_set_tlsext_host_name(ssl.get(), url.hostname().c_str());
  SSL_connect(ssl.get());  // fails if the server wants a client certificate, after it has sent its own
  const std::unique_ptr<X509, void (*)(X509*)> certificate(SSL_get1_peer_certificate(ssl.get()), X509_free);
  int days = 0, seconds = 0;
  const bool known =
      certificate && ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notAfter(certificate.get())) == 1;
  close(descriptor);
  if (!known) return std::nullopt;
  return seconds < 0 ? days - 1 : days;
}

// Reads what a member exposes without gRPC, and so without a login.
void read_pages(const client::Options& options, env::Duration timeout, doctor::MemberReport& report) {
  const auto urls = parse_urls(report.endpoint);
  if (!urls.ok()) return;
  report.certificate_days = certificate_days(urls->front(), options.dial_timeout);
  if (!report.responds()) {
    constexpr std::string_view kStarting = "starting: ";
    const auto ready =
        get_page(report.endpoint, "/readyz", options, std::min<env::Duration>(timeout, options.dial_timeout));
    if (ready.ok() && ready->body.starts_with(kStarting)) {
      report.starting = ready->body.substr(kStarting.size());
      absl::StripAsciiWhitespace(&report.starting);
      return;
    }
  }
  const double requested_at = unix_time();
  const auto version = get_page(report.endpoint, "/version", options, timeout);
  if (!version.ok()) return;
  report.clock_ahead =
      doctor::clock_ahead_by_date(std::string(version->field("Date").value_or("")), requested_at, unix_time());
  auto page = get_page(report.endpoint, "/metrics", options, timeout);
  if (!page.ok() || page->status != 200) return;
  if (!doctor::add_metrics(std::move(page->body), report)) return;
  // Each watcher that starts in the past is behind for a moment.
  constexpr const char* kSlowWatchers = "etcd_debugging_mvcc_slow_watcher_total";
  if (report.metrics[kSlowWatchers] == 0) return;
  wait_for(std::chrono::seconds(1));
  page = get_page(report.endpoint, "/metrics", options, timeout);
  if (page.ok())
    report.lagging_watchers = std::min(report.metrics[kSlowWatchers], parse_metrics(page->body)[kSlowWatchers]);
}

// Queries the diagnostics that only Holdfast members provide.
absl::Status inspect_member(CommandContext& session, doctor::MemberReport& report) {
  const client::CallOptions call = session.short_call(report.endpoint);
  holdfastpb::InspectRequest clock_only;
  clock_only.set_clock_only(true);
  const double requested_at = unix_time();
  const auto clock = session.client().call(clock_only, call);
  if (!clock.ok()) return absl::IsUnimplemented(clock.status()) ? absl::OkStatus() : clock.status();
  const double time = static_cast<double>(clock->unix_time_ns()) / 1e9;
  report.clock_ahead = least_difference(time, time, requested_at, unix_time());

  auto top = session.client().call(holdfastpb::TopRequest(), call);
  if (!top.ok()) return top.status();
  report.top = *std::move(top);
  auto inspection = session.client().call(holdfastpb::InspectRequest(), call);
  if (!inspection.ok()) return inspection.status();
  report.inspection = *std::move(inspection);
  if (const auto current = cluster::parse_member_status(report.inspection.status()); current && report.view)
    report.view->health = current->health;  // the view may predate a change of the CAs by some seconds
  auto& findings = report.findings.emplace();
  for (const holdfastpb::Finding& each : report.inspection.findings())
    findings.push_back(
        {cluster::parse_severity(each.severity()), each.id(), each.problem(), each.meaning(), each.advice()});
  if (!doctor::may_be_full(report.status)) return absl::OkStatus();
  report.usage = session.client()
                     .call(utl::DuOptions{.rows = 3, .revised_keys = 1}.request(""), call)
                     .value_or(holdfastpb::UsageResponse());
  return absl::OkStatus();
}

// Runs `work` for all reports at the same time.
void for_all(std::vector<doctor::MemberReport>& reports, const std::function<void(doctor::MemberReport&)>& work) {
  std::vector<std::thread> threads;
  threads.reserve(reports.size());
  for (doctor::MemberReport& report : reports) threads.emplace_back([&] { work(report); });
  for (std::thread& thread : threads) thread.join();
}

// Makes the client log in at an endpoint that can do it. One that is cut off, or whose disk hangs, would delay all
// calls.
void choose_endpoint_for_login(CommandContext& session, client::Options options) {
  if (options.password.empty() || options.endpoints.size() < 2) return;
  pb::AuthenticateRequest login;
  login.set_name(std::exchange(options.user, {}));
  login.set_password(std::exchange(options.password, {}));
  std::vector<std::string> chosen = options.endpoints;
  size_t awaited = chosen.size();
  std::latch done(1);
  client::Client anonymous(options);
  for (const std::string& endpoint : options.endpoints)
    anonymous.start(login, session.short_call(endpoint), [&, endpoint](const auto& response) {
      if (awaited == 0) return;
      const absl::Status& status = response.status();
      const bool is_verdict = is(status, EtcdError::auth_not_enabled) || is(status, EtcdError::auth_failed);
      if (status.ok() || (is_verdict && chosen.size() > 1)) chosen = {endpoint};
      awaited = status.ok() ? 0 : awaited - 1;
      if (awaited == 0) done.count_down();
    });
  done.wait();
  session.client().set_endpoints(std::move(chosen));
}

// Queries whichever server listens at the URL.
doctor::MemberReport probe(CommandContext& session, const client::Options& options, const std::string& url) {
  doctor::MemberReport report{.endpoint = url};
  report.member.set_name(url);
  const auto ask = [&](client::Client& client) {
    auto status = client.call(pb::StatusRequest(), session.short_call(url));
    report.error = with_cause(status.status());
    if (status.ok()) report.status = *std::move(status);
  };
  ask(session.client());
  read_pages(options, session.options().command_timeout, report);
  if (!options.password.empty() && doctor::may_need_own_login(report)) {
    client::Options there = options;
    there.endpoints = {url};
    client::Client own_login(std::move(there));
    ask(own_login);
  }
  return report;
}

std::vector<doctor::MemberReport> probe_endpoints(CommandContext& session, const client::Options& options) {
  std::vector<doctor::MemberReport> given;
  for (const std::string& endpoint : options.endpoints) {
    const bool has_scheme = !split_url(endpoint).scheme.empty();
    given.push_back({.endpoint = (has_scheme ? "" : options.tls ? "https://" : "http://") + endpoint});
  }
  for_all(given, [&](doctor::MemberReport& report) { report = probe(session, options, report.endpoint); });
  return given;
}

// Queries the best-informed endpoints. A learner rejects MemberList, but a Holdfast learner reports the members in its
// status.
absl::StatusOr<pb::MemberListResponse> list_members(CommandContext& session, std::vector<doctor::MemberReport> given) {
  doctor::sort_by_knowledge(given);
  absl::Status failure;
  for (const doctor::MemberReport& each : given) {
    failure.Update(each.error);
    if (!each.responds()) continue;
    auto list = session.client().call(pb::MemberListRequest(), session.short_call(each.endpoint));
    if (list.ok() && list->header().cluster_id() == 0)  // it lists proxies (PRX-09)
      list = absl::FailedPreconditionError("it is a gRPC proxy, and the doctor needs the endpoint of a member");
    if (list.ok()) return list;
    failure.Update(with_cause(list.status()));
    const auto peers = session.client().call(holdfastpb::PeersRequest(), session.short_call(each.endpoint));
    const auto view = peers.ok() ? cluster::parse_member_status(peers->status()) : std::nullopt;
    if (!view) continue;
    pb::MemberListResponse told;
    *told.mutable_header() = each.status.header();
    for (const membership::MemberRecord& record : view->members) *told.add_members() = doctor::to_message(record);
    return told;
  }
  return failure.ok() ? absl::UnavailableError("no endpoint was given") : failure;
}

// Has each member query its peers, so that one responding member reports on all that it can reach.
void collect_views(CommandContext& session, ClusterId cluster, doctor::ClusterReport& report) {
  std::vector<doctor::MemberReport>& members = report.members;
  constexpr env::Duration kTimeoutMin = std::chrono::seconds(5);  // the member waits for its peers
  std::vector<holdfastpb::PeersResponse> responds(members.size());
  for_all(members, [&](doctor::MemberReport& member) {
    if (!member.responds()) return;
    responds[static_cast<size_t>(&member - members.data())] =
        session.client()
            .call(holdfastpb::PeersRequest(),
                  {.timeout = std::max(kTimeoutMin, session.options().command_timeout), .endpoint = member.endpoint})
            .value_or(holdfastpb::PeersResponse());
  });
  doctor::add_views(responds, cluster, report);
}

void probe_replication(CommandContext& session, std::vector<doctor::MemberReport>& members) {
  uint64_t committed = 0;
  for (const doctor::MemberReport& each : members) committed = std::max(committed, each.status.raftindex());
  SessionQueries queries(session);
  const os::SystemClock clock;
  CommandDialog dialog;
  const doctor::ProgressProbe probe{queries, clock, dialog, session.options().command_timeout};
  for_all(members, [&](doctor::MemberReport& each) { doctor::probe_progress(probe, committed, each); });
}

}  // namespace

doctor::ClusterReport survey_members(CommandContext& session) {
  session.client();
  const client::Options options = session.client_options();
  const std::vector<doctor::MemberReport> given = probe_endpoints(session, options);
  const auto list = list_members(session, given);
  if (!list.ok()) return {.error = list.status(), .members = given};

  doctor::ClusterReport report;
  const uint64_t cluster = list->header().cluster_id();
  for (const pb::Member& member : list->members()) report.members.push_back({.member = member});
  for_all(report.members, [&](doctor::MemberReport& each) {
    const pb::Member member = each.member;
    each = doctor::reach_member(member, cluster, given,
                                [&](const std::string& url) { return probe(session, options, url); });
    each.member = member;
  });
  for (const doctor::MemberReport& each : given)
    if (doctor::is_non_member(each, report.members, cluster)) report.non_members.push_back(each);
  probe_replication(session, report.members);
  collect_views(session, ClusterId(cluster), report);
  return report;
}

doctor::ClusterReport inspect_members(CommandContext& session) {
  doctor::ClusterReport report = survey_members(session);
  if (!report.error.ok()) return report;
  for_all(report.members, [&](doctor::MemberReport& each) {
    if (each.responds()) each.inspection_error = with_cause(inspect_member(session, each));
  });
  return report;
}

doctor::ClusterReport collect_report(CommandContext& session) {
  session.client();
  choose_endpoint_for_login(session, session.client_options());
  doctor::ClusterReport report = inspect_members(session);
  SessionQueries queries(session);
  if (report.error.ok()) doctor::compare_data(queries, report);
  return report;
}

}  // namespace holdfast::ctl
