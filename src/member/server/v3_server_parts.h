// V3Server's metrics, and helpers that its source files share. Reads are measured here, because they don't go through
// the Raft log (MET-08, MET-09, MET-11).
#pragma once

#include <memory>
#include <utility>

#include "apply/range_pieces.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "server/response_header.h"
#include "server/v3_server.h"

namespace holdfast::server {

// Completes a request by calling `done` with a Result that contains only the error `status`.
inline void fail(consensus::ProposalDone& done, absl::Status status) {
  auto result = std::make_unique<apply::Result>();
  result->status = std::move(status);
  done(std::move(result));
}

template <class Response>
consensus::ProposalDone V3Server::respond_large(api::ResponseDone done) const {
  return [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
    if (!result->status.ok()) return done(std::move(result->status));
    fill_header(*result->as<Response>().mutable_header(), member());
    done(apply::serialize_response(*result->response, std::move(result->left_out)));
  };
}

struct V3Server::Metrics {
  struct Durations {
    env::Histogram& success;
    env::Histogram& failure;
    void observe(env::Duration took, bool succeeded) const {
      (succeeded ? success : failure).observe(env::in_seconds(took));
    }
  };

  explicit Metrics(env::Metrics& metrics)
      : range{request(metrics, "Range", "true"), request(metrics, "Range", "false")},
        read_only_txn{request(metrics, "ReadonlyTxn", "true"), request(metrics, "ReadonlyTxn", "false")},
        store_range{store(metrics, "true"), store(metrics, "false")},
        slow(metrics.counter("etcd_server_slow_apply_total",
                             "The total number of slow apply requests (likely overloaded from slow disk).")) {}

  Durations range;
  Durations read_only_txn;
  Durations store_range;  // time of one range on the store, without the read index
  env::Counter& slow;

 private:
  static env::Histogram& request(env::Metrics& metrics, const char* type, const char* success) {
    return metrics.histogram("etcd_server_request_duration_seconds", "Seconds from proposing a request to its result.",
                             env::exponential_buckets(0.001, 2, 14), {{"type", type}, {"success", success}});
  }
  static env::Histogram& store(env::Metrics& metrics, const char* success) {
    return metrics.histogram("etcd_server_range_duration_seconds", "The latency distributions of txn.Range",
                             env::exponential_buckets(0.0001, 2, 20), {{"success", success}});
  }
};

}  // namespace holdfast::server
