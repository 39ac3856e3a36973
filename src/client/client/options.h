// Defines the settings of a client, and of a single call.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "client/duration.h"

namespace holdfast::client {

// All files are PEM. They are read again for each new connection, so that renewed certificates take effect.
struct TlsOptions {
  std::string ca_file{};           // empty: the system's
  std::string certificate_file{};  // empty: no client certificate
  std::string key_file{};
  std::string server_name{};  // expected in the server's certificate; empty: the endpoint's host
  bool verify_server = true;
};

struct Options {
  // host:port, or a URL with http, https, unix or unixs.
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  // Used for all endpoints except http://. Without it, https:// and unixs:// use the system's CAs.
  std::optional<TlsOptions> tls{};

  // The client logs in with user and password, and again when its token has expired. `token` is a fixed one, for
  // servers with JSON web tokens; a client can't have both. A login without a response is retried after 5 seconds,
  // on the next connected endpoint. That timeout doubles with each attempt, up to a minute. max_attempts doesn't
  // limit these retries; the timeout of the call does.
  std::string user{}, password{};
  std::string token{};

  std::string key_prefix{};  // is prepended to all keys on the server and isn't visible to the caller

  // No read returns an older state than an earlier response to this client. That matters for serializable reads, which
  // a member serves without contacting the others.
  bool monotonic_reads = false;

  BoundedDuration dial_timeout = std::chrono::seconds(5);  // for one endpoint; then the next one is tried
  // A call without a timeout of its own fails with UNAVAILABLE and the reason if it can reach no endpoint for this
  // long. 0: it waits. Watches that were created, renewals of leases, and waits for locks always wait.
  BoundedDuration connect_timeout = std::chrono::seconds(10);
  // While calls are open, pings after this time without input, and reconnects if there is no response. 0: never.
  // Servers disconnect clients that ping more often than every 5 s.
  BoundedDuration keep_alive_time = std::chrono::seconds(10);
  BoundedDuration keep_alive_timeout = std::chrono::seconds(20);
  // For load balancers that close idle connections. etcd disconnects such clients.
  bool keep_alive_without_calls = false;

  size_t max_request_bytes = 2 * 1024 * 1024;
  size_t max_response_bytes = INT32_MAX;
  size_t max_attempts = 100;  // of a call that may be retried

  // Queries each endpoint's gRPC health service this often. One that isn't serving, or doesn't respond within this
  // time, gets no new calls while another is healthy. 0: never.
  BoundedDuration health_check_interval{};
  // Replaces the endpoints by the members' client URLs this often. 0: never.
  BoundedDuration auto_sync_interval{};

  // Makes a Client serve repeated reads of single keys from memory. They stay linearizable only if ALL writers
  // of these keys have the same prefix here, or in clientv3's leasing package. No other keys may have the prefix. A
  // cached response has the header of the first read: for a revision to watch from, use uncached_get() of txn.h.
  std::string leasing_prefix{};
  int64_t leasing_ttl_seconds = 60;  // writers wait this long for a client that has crashed

  // The timeout of each request that has none of its own. 0: none. If unset, it is 50 s longer than connect_timeout,
  // which makes 60 s; clients that are meant to wait, with a connect_timeout of 0 or a leasing_prefix, then have none.
  //
  // It doesn't limit waits for a lock, an election, a barrier, a queue or the next message of a stream, nor calls that
  // take longer as the database grows: snapshots, range streams, defragmentation, hashes and physical compaction.
  std::optional<BoundedDuration> request_timeout{};
};

struct CallOptions {
  // The call ends with DEADLINE_EXCEEDED after this time, whatever it is waiting for. If unset,
  // Options::request_timeout and Options::connect_timeout apply. To wait without a limit, pass seconds::max().
  std::optional<BoundedDuration> timeout;
  // Sends the call to this endpoint alone. It needn't be one of the client's.
  std::string endpoint;
  // The server refuses the call, or ends the stream, if its cluster has no leader.
  bool require_leader = false;
  // More gRPC metadata, such as "traceparent". Names must be in lower case.
  std::vector<std::pair<std::string, std::string>> metadata;
};

}  // namespace holdfast::client
