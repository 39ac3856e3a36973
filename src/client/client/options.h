// Defines the settings of a client, and of a single call.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace holdfast::client {

// Longer timeouts count as this one, so that a deadline can't overflow.
inline constexpr std::chrono::nanoseconds kTimeoutMax = std::chrono::years(30);

// All files are PEM. They are read again for each new connection, so that renewed certificates take effect.
struct TlsOptions {
  std::string ca_file;           // empty: the system's
  std::string certificate_file;  // empty: no client certificate
  std::string key_file;
  std::string server_name;  // expected in the server's certificate; empty: the endpoint's host
  bool verify_server = true;
};

struct Options {
  // host:port, or a URL with http, https, unix or unixs (CLI-02).
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  // Used for all endpoints except http://. Without it, https:// and unixs:// use the system's CAs.
  std::optional<TlsOptions> tls;

  // The client logs in with user and password, and again when its token has expired. `token` is a fixed one, for
  // servers with JSON web tokens; a client can't have both. A login without a response is retried after 5 seconds,
  // on the next connected endpoint. That timeout doubles with each attempt, up to a minute. max_attempts doesn't
  // limit these retries, so give your calls a timeout.
  std::string user, password;
  std::string token;

  std::string key_prefix;  // is prepended to all keys on the server and isn't visible to the caller (CNC-07)

  // No read returns an older state than an earlier response to this client. That matters for serializable reads, which
  // a member serves without contacting the others (CNC-08).
  bool monotonic_reads = false;

  std::chrono::nanoseconds dial_timeout = std::chrono::seconds(5);  // for one endpoint; then the next one is tried
  // A call without a timeout fails with UNAVAILABLE and the reason if it can reach no endpoint for this long. 0: it
  // waits. Watches that were created, renewals of leases, and waits for locks always wait.
  std::chrono::nanoseconds connect_timeout = std::chrono::seconds(10);
  // While calls are open, pings after this time without input, and reconnects if there is no response. 0: never.
  // Servers disconnect clients that ping more often than every 5 s.
  std::chrono::nanoseconds keep_alive_time = std::chrono::seconds(10);
  std::chrono::nanoseconds keep_alive_timeout = std::chrono::seconds(20);
  bool keep_alive_without_calls =
      false;  // etcd disconnects such clients; for load balancers that close idle connections

  size_t max_request_bytes = 2 * 1024 * 1024;  // CLI-03
  size_t max_response_bytes = INT32_MAX;
  size_t max_attempts = 100;  // of a call that may be retried

  // Queries each endpoint's gRPC health service this often. One that isn't serving, or doesn't respond within this
  // time, gets no new calls while another is healthy. 0: never.
  std::chrono::nanoseconds health_check_interval{};
  // Replaces the endpoints by the members' client URLs this often (CLI-07). 0: never.
  std::chrono::nanoseconds auto_sync_interval{};

  // Makes a Client serve repeated reads of single keys from memory (CNC-10). They stay linearizable only if ALL writers
  // of these keys have the same prefix here, or in clientv3's leasing package. No other keys may have the prefix. A
  // cached response has the header of the first read: for a revision to watch from, use uncached_get() of txn.h.
  std::string leasing_prefix;
  int64_t leasing_ttl_seconds = 60;  // writers wait this long for a client that has crashed
};

struct CallOptions {
  // The call ends with DEADLINE_EXCEEDED after this time, whatever it is waiting for. If unset, the call has no
  // deadline, but still fails if no endpoint is reachable for Options::connect_timeout.
  std::optional<std::chrono::nanoseconds> timeout;
  // Sends the call to this endpoint alone. It needn't be one of the client's.
  std::string endpoint;
  // The server refuses the call, or ends the stream, if its cluster has no leader.
  bool require_leader = false;
  // More gRPC metadata, such as "traceparent". Names must be in lower case.
  std::vector<std::pair<std::string, std::string>> metadata;
};

}  // namespace holdfast::client
