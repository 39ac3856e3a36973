#include "apps/holdfastctl/cluster_report.h"

#include <netdb.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <ctime>
#include <memory>
#include <thread>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "apps/holdfastctl/http_page.h"
#include "config/url.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

// The server's clock showed a time in [earliest, latest] at a moment between the question and the answer. Returns how
// far it is ahead at least.
double least_difference(double earliest, double latest, double asked_at, double answered_at) {
  if (earliest > answered_at) return earliest - answered_at;
  return latest < asked_at ? latest - asked_at : 0;
}

// Returns how far the server's clock is ahead. Its answer has the time in full seconds.
std::optional<double> clock_ahead(const http::HttpResponse& response, double asked_at, double answered_at) {
  const auto date = response.field("Date");
  std::tm parts{};
  if (!date || strptime(std::string(*date).c_str(), "%a, %d %b %Y %H:%M:%S GMT", &parts) == nullptr)
    return std::nullopt;
  const auto earliest = static_cast<double>(timegm(&parts));
  return least_difference(earliest, earliest + 1, asked_at, answered_at);
}

double unix_time() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration<double>(now).count();
}

int connect_to(const config::Url& url, env::Duration timeout) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (getaddrinfo(url.hostname().c_str(), url.port().c_str(), &hints, &found) != 0) return -1;
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(timeout).count();
  const timeval limit{std::max<time_t>(seconds, 1), 0};
  int descriptor = -1;
  for (const addrinfo* address = found; address != nullptr && descriptor < 0; address = address->ai_next) {
    descriptor = socket(address->ai_family, address->ai_socktype | SOCK_CLOEXEC, 0);
    setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));  // also limits connect()
    setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    if (connect(descriptor, address->ai_addr, address->ai_addrlen) == 0) break;
    close(descriptor);
    descriptor = -1;
  }
  freeaddrinfo(found);
  return descriptor;
}

// Returns the days until the server's certificate expires; negative if it has expired. Doesn't verify it, because a
// client with the wrong CA can see the date, too.
std::optional<int> certificate_days(const config::Url& url, env::Duration timeout) {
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

// Reads what a member tells without gRPC, and so without a login.
void read_pages(const client::Options& options, env::Duration timeout, MemberReport& report) {
  const auto urls = config::parse_urls(report.endpoint);
  if (!urls.ok()) return;
  report.certificate_days = certificate_days(urls->front(), options.dial_timeout);
  const double asked_at = unix_time();
  const auto version = get_page(report.endpoint, "/version", options, timeout);
  if (!version.ok()) return;
  report.clock_ahead = clock_ahead(*version, asked_at, unix_time());
  auto page = get_page(report.endpoint, "/metrics", options, timeout);
  if (!page.ok() || page->status != 200) return;
  report.metrics_page = std::move(page->body);
  report.metrics = parse_metrics(report.metrics_page);

  // Each watcher that starts in the past is behind for a moment.
  constexpr const char* kSlowWatchers = "etcd_debugging_mvcc_slow_watcher_total";
  if (report.metrics[kSlowWatchers] == 0) return;
  wait_for(std::chrono::seconds(1));
  page = get_page(report.endpoint, "/metrics", options, timeout);
  if (page.ok())
    report.lagging_watchers = std::min(report.metrics[kSlowWatchers], parse_metrics(page->body)[kSlowWatchers]);
}

// Asks for what only members of Holdfast tell.
absl::Status inspect_member(CommandContext& session, MemberReport& report) {
  const client::CallOptions call = session.short_call(report.endpoint);
  holdfastpb::InspectRequest clock_only;
  clock_only.set_clock_only(true);
  const double asked_at = unix_time();
  const auto clock = session.client().call(clock_only, call);
  if (!clock.ok()) return absl::IsUnimplemented(clock.status()) ? absl::OkStatus() : clock.status();
  const double time = static_cast<double>(clock->unix_time_ns()) / 1e9;
  report.clock_ahead = least_difference(time, time, asked_at, unix_time());

  auto top = session.client().call(holdfastpb::TopRequest(), call);
  if (!top.ok()) return top.status();
  report.top = *std::move(top);
  auto inspection = session.client().call(holdfastpb::InspectRequest(), call);
  if (!inspection.ok()) return inspection.status();
  report.inspection = *std::move(inspection);
  return absl::OkStatus();
}

void examine(CommandContext& session, const client::Options& options, MemberReport& report) {
  if (report.member.clienturls().empty()) {
    report.error = absl::UnavailableError("it was never started");
    return;
  }
  for (const std::string& url : report.member.clienturls()) {
    auto status = session.client().call(pb::StatusRequest(), session.short_call(url));
    report.error = status.status();
    if (report.endpoint.empty()) report.endpoint = url;
    if (!status.ok()) continue;
    report.endpoint = url;
    report.status = *std::move(status);
    break;
  }
  read_pages(options, session.options().command_timeout, report);
  if (report.answers()) report.inspection_error = inspect_member(session, report);
}

// The revision may be compacted soon, so a failure isn't an error.
void compare_data(CommandContext& session, ClusterReport& report) {
  std::vector<MemberReport>& members = report.members;
  std::vector<std::string> with_leader, of_holdfast;
  pb::HashKVRequest request;
  for (const MemberReport& member : members) {
    if (!member.answers()) continue;
    // Without a leader, members can't catch up.
    const int64_t revision = member.status.header().revision();
    if (request.revision() == 0 || revision < request.revision()) request.set_revision(revision);
    if (member.status.leader() == 0) continue;
    with_leader.push_back(member.endpoint);
    if (!member.inspection.version().empty()) of_holdfast.push_back(member.endpoint);
  }
  if (with_leader.size() > 1) {
    report.common = find_common_revision(session, with_leader);
    request.set_revision(report.common.revision);
  }
  if (of_holdfast.size() > 1) report.state = compare_state(session, of_holdfast);
  for (MemberReport& member : members) {
    if (!member.answers()) continue;
    auto hash = session.client().call(request, session.short_call(member.endpoint));
    if (hash.ok()) member.hash = *std::move(hash);
  }
}

}  // namespace

std::string MemberReport::name() const {
  return member.name().empty() ? fmt::format("{:x}", member.id()) : member.name();
}

std::map<std::string, double> parse_metrics(std::string_view page) {
  std::map<std::string, double> metrics;
  for (const absl::string_view line : absl::StrSplit(absl::string_view(page.data(), page.size()), '\n')) {
    const size_t space = line.rfind(' ');
    double value = 0;
    if (line.empty() || line[0] == '#' || space == absl::string_view::npos) continue;
    if (absl::SimpleAtod(line.substr(space + 1), &value)) metrics[std::string(line.substr(0, space))] = value;
  }
  return metrics;
}

ClusterReport collect_report(CommandContext& session) {
  ClusterReport report;
  const auto members = session.client().call(pb::MemberListRequest(), session.short_call());
  const client::Options options = session.client_options();
  report.error = members.status();
  if (members.ok()) {
    for (const pb::Member& member : members->members()) report.members.push_back({.member = member});
  } else {
    for (const std::string& endpoint : options.endpoints) {
      const char* scheme = endpoint.find("://") != std::string::npos ? "" : options.tls ? "https://" : "http://";
      report.members.push_back({.endpoint = scheme + endpoint, .error = report.error});
      report.members.back().member.set_name(endpoint);
    }
  }

  std::vector<std::thread> threads;
  for (MemberReport& member : report.members)
    threads.emplace_back([&] {
      if (members.ok()) return examine(session, options, member);
      read_pages(options, session.options().command_timeout, member);
    });
  for (std::thread& thread : threads) thread.join();
  if (!members.ok()) return report;

  compare_data(session, report);
  if (const auto alarms = session.client().call(pb::AlarmRequest(), session.short_call()); alarms.ok())
    report.alarms.assign(alarms->alarms().begin(), alarms->alarms().end());
  return report;
}

}  // namespace holdfast::ctl
