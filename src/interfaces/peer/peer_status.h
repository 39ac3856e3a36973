// Monitors the connection to a peer. PeerStatus records whether it is alive, and since when. Prober periodically
// measures the peer's health, round-trip time and clock drift. The *Series structs hold the metrics of messages and
// snapshots. Free functions write and parse the JSON response to a probe.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/log.h"
#include "base/types.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "http/http_client.h"
#include "peer/dialer.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

// Registers the etcd_network_* metrics of the traffic between members (MET-15..19; etcd rafthttp/metrics.go). As in
// etcd, a peer's series appear when the peer is added.

// The metrics of one peer. Thread-safe.
struct PeerSeries {
  PeerSeries(env::Metrics& metrics, MemberId local, MemberId remote);

  env::Gauge& active;
  env::Counter& disconnected;
  env::Counter& sent_bytes;
  env::Counter& received_bytes;
  env::Counter& sent_failures;
  env::Counter& received_failures;
  env::Histogram& round_trip_seconds;
};

struct SnapshotSendSeries {
  SnapshotSendSeries(env::Metrics& metrics, MemberId to);

  env::Counter& success;
  env::Gauge& inflights;
  env::Counter& failures;
  env::Histogram& seconds;
};

struct SnapshotReceiveSeries {
  // `from` is a member's id in hex, or "UNKNOWN_SNAPSHOT_SENDER".
  SnapshotReceiveSeries(env::Metrics& metrics, const std::string& from);

  env::Counter& success;
  env::Gauge& inflights;
  env::Counter& failures;
  env::Histogram& seconds;
};

// Times to save and fsync the file of a received snapshot (MET-23).
struct SnapshotFileSeries {
  explicit SnapshotFileSeries(env::Metrics& metrics);

  env::Histogram& save_seconds;
  env::Histogram& sync_seconds;
};

// For senders that aren't peers: `from` is their address, or the label from RaftTransport::series_name().
env::Counter& received_failures(env::Metrics& metrics, const std::string& from);
env::Counter& received_bytes(env::Metrics& metrics, const std::string& from);

// Records whether a peer has a live connection, and since when (RAFT-24; etcd rafthttp/peer_status.go).
class PeerStatus {
 public:
  PeerStatus(const env::Clock& clock, Logger& log, PeerSeries& series, MemberId id)
      : clock_(clock), log_(log), series_(series), id_(id) {}

  // The next four methods run on the transport's thread.
  void activate();
  // Call this when data arrives from the peer. Marks the peer active unless deactivate() was called in the last second,
  // so that a peer that can send but not receive stays inactive.
  void on_heard();
  // Marks the peer inactive, and logs "failed to <action> <peer> on <source> (<reason>)".
  void deactivate(std::string_view source, std::string_view action, std::string_view reason);
  // The peer was removed: marks it inactive without counting a lost connection.
  void forget();

  // Any thread. Returns Instant{0} while the peer is inactive.
  env::Instant active_since() const { return {since_.load(std::memory_order_relaxed)}; }
  bool is_active() const { return since_.load(std::memory_order_relaxed) != 0; }

 private:
  const env::Clock& clock_;
  Logger& log_;
  PeerSeries& series_;
  const MemberId id_;
  std::atomic<int64_t> since_{0};
  env::Instant failed_at_{};
};

// Returns the response to GET /raft/probing: {"OK":true,"Now":"2026-01-02T15:04:05.999999999Z"}.
std::string health_json(int64_t unix_nanoseconds);
// Returns the time in a response, in Unix nanoseconds; nothing if OK isn't true or the JSON is invalid.
std::optional<int64_t> parse_health(std::string_view json);

// Probes a peer every few seconds and reports its health, round-trip time and clock drift (RAFT-22; etcd
// rafthttp/probing_status.go, xiang90/probing). Used on the transport's thread only. As in etcd, each peer has two
// probers, one for each type of connection; `name` identifies them in the server log.
class Prober {
 public:
  Prober(const TransportEnvironment& environment, MemberId remote, UrlPicker picker, PeerSeries& series,
         std::string_view name);
  ~Prober();

 private:
  struct Probe;  // shared with the pending response's callback

  void probe();
  void on_response(const DialAddress& address, env::Instant asked, const absl::Status& status,
                   const http::HttpResponse& response);
  void report();

  const TransportEnvironment& environment_;
  const MemberId remote_;
  UrlPicker picker_;  // own copy: a URL that fails here may still work for messages
  PeerSeries& series_;
  const std::string name_;
  std::shared_ptr<Probe> probe_;
  std::optional<DialAddress> client_address_;
  bool healthy_ = false;
  std::string error_;
  env::Duration round_trip_{};  // smoothed as in TCP
  env::Duration clock_drift_{};
  env::TimerId probe_timer_ = 0;
  env::TimerId report_timer_ = 0;
};

}  // namespace holdfast::peer
