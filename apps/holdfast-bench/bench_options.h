// Options of holdfast-bench, parsed from its command line.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "env/clock.h"

namespace holdfast::bench {

enum class Operation : uint8_t {
  put,               // KV.Put
  range,             // KV.Range of one key
  list,              // KV.Range of 500 keys
  kubernetes,        // see KubernetesLoad
  cluster,           // see run_cluster()
  txn_put,           // KV.Txn of one put, without conditions
  health,            // grpc.health.v1.Health.Check: a call without work
  status,            // Maintenance.Status
  watch,             // Watch.Watch, with puts of the watched keys
  lease_grant,       // Lease.LeaseGrant
  lease_keep_alive,  // Lease.LeaseKeepAlive, one request at a time on each stream
  sync               // no server: write and fdatasync into a preallocated file, one at a time
};

enum class KeyOrder : uint8_t { random, sequential };
enum class Consistency : uint8_t { linearizable, serializable };
enum class ReportFormat : uint8_t { text, json };

struct BenchTls {
  std::string ca, certificate, key;
  bool skip_verification = false;
};

struct BenchOptions {
  Operation operation = Operation::put;
  std::string address = "127.0.0.1";
  uint16_t port = 2379;
  std::vector<std::string> endpoints;  // as given; only Operation::cluster takes more than one
  std::optional<BenchTls> tls;
  uint32_t connections = 10;
  uint32_t streams = 50;  // concurrent calls per connection
  uint32_t threads = 1;
  // Stops after this many calls or this time, whichever comes first. The default is 5 s.
  std::optional<uint64_t> requests;
  std::optional<env::Duration> duration;
  // Calls per second; 0: as many as possible. With a rate, latency counts from the time at which a call was due, so a
  // stall shows in all calls that it delays (no coordinated omission).
  uint64_t rate = 0;
  // Calls that begin in this initial time aren't counted.
  env::Duration warm_up{0};
  // A call fails if it takes longer.
  env::Duration timeout = std::chrono::seconds(10);
  uint64_t watchers = 1000;           // Operation::watch
  std::optional<env::Duration> hold;  // Operation::watch: keeps the watchers open for this time, without puts
  bool listen = false;                // Operation::watch: no puts; waits until every watched key is deleted
  bool check = false;                 // Operation::watch: fails unless every event arrives once and in order
  bool attach = false;                // Operation::put: attaches key n to lease n + 1
  uint64_t nodes = 5000;              // Operation::cluster
  env::Duration compaction_interval = std::chrono::minutes(1);  // Operation::cluster
  uint64_t key_space = 10'000;
  uint32_t key_bytes = 32;
  uint32_t value_bytes = 128;
  // The percentage of each value's bytes that are randomized again for each request.
  uint64_t random_percent = 0;
  uint32_t value_bytes_max = 0;  // if above value_bytes, sizes are random between the two
  int64_t ttl_seconds = 3600;    // of granted leases
  KeyOrder order = KeyOrder::random;
  uint64_t seed = 1;
  Consistency consistency = Consistency::linearizable;
  std::string directory = ".";  // Operation::sync
  std::string svg_file;         // for a plot of the latency over time
  ReportFormat format = ReportFormat::text;
};

struct CommandLine {
  BenchOptions options;
  bool help = false;
};

// Returns InvalidArgument with a message for the user. `arguments` doesn't include the program's name.
absl::StatusOr<CommandLine> parse(const std::vector<std::string>& arguments);
std::string usage();
std::string_view name_of(Operation operation);

}  // namespace holdfast::bench
