#include "peer/peer_status.h"

#include <algorithm>
#include <charconv>
#include <ctime>

#include "base/errors.h"
#include "base/log.h"
#include "fmt/format.h"
#include "peer/dialer.h"

namespace holdfast::peer {

namespace {

env::Labels to(const std::string& id) { return {{"To", id}}; }
env::Labels from(const std::string& id) { return {{"From", id}}; }
env::Labels pair(MemberId local, MemberId remote) {
  return {{"Local", hex_id(local.value)}, {"Remote", hex_id(remote.value)}};
}

}  // namespace

env::Counter& received_failures(env::Metrics& metrics, const std::string& sender) {
  return metrics.counter("etcd_network_peer_received_failures_total", "Failures while receiving from a peer.",
                         from(sender));
}

env::Counter& received_bytes(env::Metrics& metrics, const std::string& sender) {
  return metrics.counter("etcd_network_peer_received_bytes_total", "Bytes received from a peer.", from(sender));
}

PeerSeries::PeerSeries(env::Metrics& m, MemberId local, MemberId remote)
    : active(m.gauge("etcd_network_active_peers", "Peers with a live connection.", pair(local, remote))),
      disconnected(
          m.counter("etcd_network_disconnected_peers_total", "Times that a peer was lost.", pair(local, remote))),
      sent_bytes(m.counter("etcd_network_peer_sent_bytes_total", "Bytes sent to a peer.", to(hex_id(remote.value)))),
      received_bytes(peer::received_bytes(m, hex_id(remote.value))),
      sent_failures(m.counter("etcd_network_peer_sent_failures_total", "Failures while sending to a peer.",
                              to(hex_id(remote.value)))),
      received_failures(peer::received_failures(m, hex_id(remote.value))),
      round_trip_seconds(m.histogram("etcd_network_peer_round_trip_time_seconds", "Round trip time to a peer.",
                                     env::exponential_buckets(0.0001, 2, 16), to(hex_id(remote.value)))) {}

SnapshotSendSeries::SnapshotSendSeries(env::Metrics& m, MemberId id)
    : success(m.counter("etcd_network_snapshot_send_success", "Snapshots sent.", to(hex_id(id.value)))),
      inflights(m.gauge("etcd_network_snapshot_send_inflights_total", "Snapshots being sent.", to(hex_id(id.value)))),
      failures(
          m.counter("etcd_network_snapshot_send_failures", "Snapshots that could not be sent.", to(hex_id(id.value)))),
      seconds(m.histogram("etcd_network_snapshot_send_total_duration_seconds", "Time to send a snapshot.",
                          env::exponential_buckets(0.1, 2, 10), to(hex_id(id.value)))) {}

SnapshotReceiveSeries::SnapshotReceiveSeries(env::Metrics& m, const std::string& id)
    : success(m.counter("etcd_network_snapshot_receive_success", "Snapshots received.", from(id))),
      inflights(m.gauge("etcd_network_snapshot_receive_inflights_total", "Snapshots being received.", from(id))),
      failures(m.counter("etcd_network_snapshot_receive_failures", "Snapshots that could not be received.", from(id))),
      seconds(m.histogram("etcd_network_snapshot_receive_total_duration_seconds", "Time to receive a snapshot.",
                          env::exponential_buckets(0.1, 2, 10), from(id))) {}

SnapshotFileSeries::SnapshotFileSeries(env::Metrics& m)
    : save_seconds(m.histogram("etcd_snap_db_save_total_duration_seconds",
                               "The total latency distributions of v3 snapshot save",
                               env::exponential_buckets(0.1, 2, 10))),
      sync_seconds(m.histogram("etcd_snap_db_fsync_duration_seconds",
                               "The latency distributions of fsyncing .snap.db file",
                               env::exponential_buckets(0.001, 2, 14))) {}

void PeerStatus::activate() {
  if (is_active()) return;
  log_.info("peer became active", {{"peer-id", id_}});
  since_.store(std::max<int64_t>(clock_.now().nanoseconds, 1), std::memory_order_relaxed);
  series_.active.add(1);
}

void PeerStatus::on_heard() {
  if (!is_active() && clock_.now() - failed_at_ >= std::chrono::seconds(1)) activate();
}

void PeerStatus::deactivate(std::string_view source, std::string_view action, std::string_view reason) {
  const std::string error = fmt::format("failed to {} {} on {} ({})", action, hex_id(id_.value), source, reason);
  failed_at_ = clock_.now();
  if (!is_active()) {
    log_.debug("peer deactivated again", {{"peer-id", id_}, {"error", error}});
    return;
  }
  log_.warn("peer became inactive (message send to peer failed)", {{"peer-id", id_}, {"error", error}});
  since_.store(0, std::memory_order_relaxed);
  series_.active.add(-1);
  series_.disconnected.increment();
}

void PeerStatus::forget() {
  if (!is_active()) return;
  since_.store(0, std::memory_order_relaxed);
  series_.active.add(-1);
}

namespace {

constexpr env::Duration kReportWell = std::chrono::seconds(30);
constexpr env::Duration kReportUnwell = std::chrono::seconds(5);
constexpr env::Duration kClockDriftMax = std::chrono::seconds(1);
constexpr int64_t kSecond = 1'000'000'000;

// Parses a number with exactly `digits` digits at the front of `text`.
bool take_number(std::string_view& text, size_t digits, int& value) {
  if (text.size() < digits) return false;
  const auto parsed = std::from_chars(text.data(), text.data() + digits, value);
  if (parsed.ec != std::errc() || parsed.ptr != text.data() + digits) return false;
  text.remove_prefix(digits);
  return true;
}
bool take(std::string_view& text, char c) {
  if (!text.starts_with(c)) return false;
  text.remove_prefix(1);
  return true;
}

// Parses "2026-01-02T15:04:05.999999999+01:00" to Unix nanoseconds.
std::optional<int64_t> parse_rfc3339(std::string_view text) {
  std::tm t{};
  int year = 0, month = 0;
  if (!take_number(text, 4, year) || !take(text, '-') || !take_number(text, 2, month) || !take(text, '-') ||
      !take_number(text, 2, t.tm_mday) || !take(text, 'T') || !take_number(text, 2, t.tm_hour) || !take(text, ':') ||
      !take_number(text, 2, t.tm_min) || !take(text, ':') || !take_number(text, 2, t.tm_sec))
    return std::nullopt;
  t.tm_year = year - 1900;
  t.tm_mon = month - 1;
  int64_t fraction = 0;
  if (take(text, '.')) {
    int64_t unit = kSecond / 10;
    for (; !text.empty() && text[0] >= '0' && text[0] <= '9'; text.remove_prefix(1), unit /= 10)
      fraction += unit * (text[0] - '0');
  }
  int64_t offset = 0;
  if (!take(text, 'Z')) {
    const int sign = take(text, '-') ? -1 : take(text, '+') ? 1 : 0;
    int hours = 0, minutes = 0;
    if (sign == 0 || !take_number(text, 2, hours) || !take(text, ':') || !take_number(text, 2, minutes))
      return std::nullopt;
    offset = sign * (hours * 3600 + minutes * 60);
  }
  if (!text.empty()) return std::nullopt;
  constexpr int64_t kSecondsMax = INT64_MAX / 2 / kSecond;  // so that the difference of two times can't overflow
  return std::clamp<int64_t>(timegm(&t) - offset, -kSecondsMax, kSecondsMax) * kSecond + fraction;
}

}  // namespace

std::string health_json(int64_t unix_nanoseconds) {
  const std::time_t seconds = static_cast<std::time_t>(unix_nanoseconds / kSecond);
  std::tm t{};
  gmtime_r(&seconds, &t);
  // Go leaves out trailing zeros of the fraction.
  std::string fraction = fmt::format(".{:09}", unix_nanoseconds % kSecond);
  fraction.erase(fraction.find_last_not_of("0.") + 1);
  return fmt::format(R"({{"OK":true,"Now":"{:04}-{:02}-{:02}T{:02}:{:02}:{:02}{}Z"}})", t.tm_year + 1900, t.tm_mon + 1,
                     t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec, fraction);
}

std::optional<int64_t> parse_health(std::string_view json) {
  if (!json.contains("\"OK\":true")) return std::nullopt;
  constexpr std::string_view kNow = "\"Now\":\"";
  const size_t at = json.find(kNow);
  if (at == std::string_view::npos) return std::nullopt;
  json.remove_prefix(at + kNow.size());
  return parse_rfc3339(json.substr(0, json.find('"')));
}

struct Prober::Probe {
  Prober* prober;  // null once the prober has given up this probe
  std::unique_ptr<http::HttpClient> client;
};

Prober::Prober(const TransportEnvironment& environment, MemberId remote, UrlPicker picker, PeerSeries& series,
               std::string_view name)
    : environment_(environment), remote_(remote), picker_(std::move(picker)), series_(series), name_(name) {
  report_timer_ = environment_.thread.post_after(kReportUnwell, [this] { report(); });
  // Not at once, because the wait for a peer that is still starting would distort the average for minutes.
  probe_timer_ = environment_.thread.post_after(kReportUnwell - std::chrono::seconds(1), [this] { probe(); });
}

Prober::~Prober() {
  environment_.thread.cancel(probe_timer_);
  environment_.thread.cancel(report_timer_);
  if (!probe_) return;
  probe_->prober = nullptr;
  dispose(environment_.thread, std::move(probe_->client));
}

void Prober::probe() {
  // Probe before the peer, or a proxy, closes the idle connection.
  const env::Duration interval =
      std::max<env::Duration>(environment_.settings.read_timeout - std::chrono::seconds(1), std::chrono::seconds(1));
  probe_timer_ = environment_.thread.post_after(interval, [this] { probe(); });
  const auto address = picker_.pick();
  if (!address) return;
  if (!probe_ || client_address_ != address) {
    if (probe_) {
      probe_->prober = nullptr;
      dispose(environment_.thread, std::move(probe_->client));
    }
    probe_ = std::make_shared<Probe>(
        Probe{this, make_client(environment_.thread, environment_.settings, *address, kResponseBytesMax)});
    client_address_ = address;
  }
  http::HttpClientRequest request;
  request.target = "/raft/probing";
  request.timeout = interval;
  probe_->client->send(std::move(request), [probe = probe_, address = *address, asked = environment_.thread.now()](
                                               const absl::Status& status, const http::HttpResponse& response) {
    if (probe->prober) probe->prober->on_response(address, asked, status, response);
  });
}

void Prober::on_response(const DialAddress& address, env::Instant asked, const absl::Status& status,
                         const http::HttpResponse& response) {
  std::optional<int64_t> their_time;
  if (!status.ok()) {
    error_ = message(status);
  } else if (response.status != 200) {
    error_ = fmt::format("unexpected status {}", response.status);
  } else if (their_time = parse_health(response.body); !their_time) {
    error_ = "unexpected response";
  }
  healthy_ = their_time.has_value();
  if (!healthy_) {
    picker_.unreachable(address);
    return;
  }
  error_.clear();
  const env::Duration took = environment_.thread.now() - asked;
  round_trip_ = round_trip_.count() == 0 ? took : (7 * round_trip_ + took) / 8;
  clock_drift_ = env::Duration(environment_.thread.clock().unix_nanoseconds() - *their_time) - round_trip_ / 2;
}

void Prober::report() {
  report_timer_ = environment_.thread.post_after(healthy_ ? kReportWell : kReportUnwell, [this] { report(); });
  const double seconds = env::in_seconds(round_trip_);
  if (!healthy_)
    environment_.log.warn(
        "prober detected unhealthy status",
        {{"round-tripper-name", name_}, {"remote-peer-id", remote_}, {"rtt", seconds}, {"error", error_}});
  if (clock_drift_ > kClockDriftMax)
    environment_.log.warn("prober found high clock drift", {{"round-tripper-name", name_},
                                                            {"remote-peer-id", remote_},
                                                            {"clock-drift", env::in_seconds(clock_drift_)},
                                                            {"rtt", seconds}});
  series_.round_trip_seconds.observe(seconds);
}

}  // namespace holdfast::peer
