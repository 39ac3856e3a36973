#include "apps/holdfast-bench/bench_options.h"

#include <algorithm>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "cli/flags.h"
#include "fmt/format.h"

namespace holdfast::bench {

namespace {

constexpr std::pair<std::string_view, Operation> kOperations[] = {
    {"put", Operation::put},
    {"range", Operation::range},
    {"list", Operation::list},
    {"kubernetes", Operation::kubernetes},
    {"cluster", Operation::cluster},
    {"txn-put", Operation::txn_put},
    {"health", Operation::health},
    {"status", Operation::status},
    {"lease-grant", Operation::lease_grant},
    {"lease-keep-alive", Operation::lease_keep_alive},
    {"sync", Operation::sync},
    {"watch", Operation::watch},
};

// Parses host:port, with or without http:// or https://.
absl::Status set_endpoint(std::string_view text, BenchOptions& options) {
  const Url url = split_url(text);
  if (!url.scheme.empty() && !url.is_http()) return invalid_argument("the scheme of --endpoint must be http or https");
  if (url.is_tls() && !options.tls) options.tls.emplace();
  options.address = url.hostname() == "localhost" ? "127.0.0.1" : url.hostname();
  options.port = url.port_number().value_or(0);
  if (options.address.empty() || options.port == 0)
    return invalid_argument("--endpoint must be ADDRESS:PORT with a port from 1 to 65535");
  return absl::OkStatus();
}

// The values of the flags that BenchOptions stores in another form.
struct GivenFlags {
  std::string endpoint = "127.0.0.1:2379";
  uint64_t connections = BenchOptions().connections, streams = BenchOptions().streams, threads = 1, requests = 0;
  uint64_t key_bytes = BenchOptions().key_bytes, value_bytes = BenchOptions().value_bytes, value_bytes_max = 0;
  uint64_t ttl = BenchOptions().ttl_seconds;
  env::Duration duration{0}, hold{0};
  BenchTls tls;
  bool sequential = false, serializable = false, json = false, help = false;
};

// The limits protect the machine against typing errors.
std::vector<cli::Flag> flags(BenchOptions& o, GivenFlags& g) {
  constexpr uint64_t kKeyBytesMin = 16;  // enough for the digits of any key space
  constexpr uint64_t kValueBytesMax = 16 << 20;
  return {
      {"endpoint", &g.endpoint, "server `ADDRESS:PORT`; the cluster operation accepts a comma-separated list"},
      {"connections", &g.connections, 1, 10'000, "`N` connections"},
      {"streams", &g.streams, 1, 10'000, "keep `N` requests in flight on each connection"},
      {"threads", &g.threads, 1, 256, "generate the load with `N` threads"},
      {"requests", &g.requests, 1, UINT64_MAX, "stop after `N` requests"},
      {"duration", &g.duration, "stop after this `TIME` (default 5s, unless --requests is set)"},
      {"rate", &o.rate, 1, 100'000'000,
       "send `N` requests per second; latency is measured from when each request was due"},
      {"warm-up", &o.warm_up, "exclude this initial `TIME` from the results"},
      {"timeout", &o.timeout, "fail a request that gets no response within this `TIME`"},
      {"watchers", &o.watchers, 0, 100'000'000, "watch: create `N` watchers in total"},
      {"hold", &g.hold, "watch: keep the watchers for this `TIME`, without puts"},
      {"listen", &o.listen, "watch: send no puts, and exit when every watched key has been deleted"},
      {"check", &o.check, "watch: fail if a watcher doesn't get every event once and in order"},
      {"nodes", &o.nodes, 1, 10'000'000, "cluster: simulate `N` nodes, each of which adds about 25 KB to the database"},
      {"compaction-interval", &o.compaction_interval, "cluster: `TIME` between compactions of all keys' history"},
      {"attach", &o.attach, "put: attach key N to lease N + 1, as created by lease-grant --sequential"},
      {"key-space", &o.key_space, 1, 10'000'000'000, "use `N` distinct keys"},
      {"key-size", &g.key_bytes, kKeyBytesMin, 64 << 10, "key size in `BYTES`"},
      {"value-size", &g.value_bytes, 0, kValueBytesMax, "value size in `BYTES`"},
      {"value-size-max", &g.value_bytes_max, 0, kValueBytesMax,
       "use random value sizes between --value-size and `BYTES`"},
      {"ttl", &g.ttl, 1, 9'000'000'000, "lease-grant: lease TTL in `SECONDS`"},
      {"value-random", &o.random_percent, 0, 100,
       "`PERCENT` of each value that is random, and therefore incompressible"},
      {"sequential", &g.sequential, "use keys in order instead of at random; lease-grant: number the leases from 1"},
      {"seed", &o.seed, "seed `N` for choosing random keys"},
      {"serializable", &g.serializable, "range: use serializable reads, which don't contact other members"},
      {"cacert", &g.tls.ca, "CA `FILE` for verifying the server's TLS certificate"},
      {"cert", &g.tls.certificate, "client TLS certificate `FILE`"},
      {"key", &g.tls.key, "private key `FILE` for --cert"},
      {"insecure-skip-tls-verify", &g.tls.skip_verification, "don't verify the server's TLS certificate"},
      {"folder", &o.directory, "sync: `DIRECTORY` for the test file"},
      {"svg", &o.svg_file, "plot the latency over time into `FILE`"},
      {"json", &g.json, "print the results as JSON"},
      {"help", &g.help, "show this help", 'h'}};
}

void take_over(const GivenFlags& g, const cli::Flags& flags, BenchOptions& o) {
  const auto is_set = [&](std::string_view name) { return cli::find_flag(flags, name)->changed; };
  o.connections = static_cast<uint32_t>(g.connections);
  o.streams = static_cast<uint32_t>(g.streams);
  o.threads = static_cast<uint32_t>(std::min(g.threads, g.connections));
  o.key_bytes = static_cast<uint32_t>(g.key_bytes);
  o.value_bytes = static_cast<uint32_t>(g.value_bytes);
  o.value_bytes_max = static_cast<uint32_t>(g.value_bytes_max);
  o.ttl_seconds = static_cast<int64_t>(g.ttl);
  if (is_set("requests")) o.requests = g.requests;
  if (is_set("duration") || !o.requests) o.duration = is_set("duration") ? g.duration : std::chrono::seconds(5);
  if (is_set("hold")) o.hold = g.hold;
  if (is_set("cacert") || is_set("cert") || is_set("key") || g.tls.skip_verification) o.tls = g.tls;
  o.check = o.check || o.listen;
  if (g.sequential) o.order = KeyOrder::sequential;
  if (g.serializable) o.consistency = Consistency::serializable;
  if (g.json) o.format = ReportFormat::json;
}

}  // namespace

std::string_view name_of(Operation operation) {
  for (const auto& [name, value] : kOperations)
    if (value == operation) return name;
  return "";
}

absl::StatusOr<CommandLine> parse(const std::vector<std::string>& arguments) {
  CommandLine line;
  GivenFlags given;
  std::vector<cli::Flag> declared = flags(line.options, given);
  const auto words = cli::parse_flags(cli::pointers_to(declared), arguments);
  if (!words.ok()) return words.status();
  line.help = given.help || (!words->empty() && words->front() == "help");
  if (line.help) return line;
  if (words->empty()) return invalid_argument("specify an operation, such as put");
  if (words->size() > 1)
    return invalid_argument(fmt::format("expected one operation, but also got \"{}\"", (*words)[1]));
  const auto* named = std::ranges::find(kOperations, words->front(), &std::pair<std::string_view, Operation>::first);
  if (named == std::end(kOperations)) return invalid_argument(fmt::format("unknown operation \"{}\"", words->front()));
  const Operation operation = line.options.operation = named->second;
  take_over(given, cli::pointers_to(declared), line.options);
  line.options.endpoints = absl::StrSplit(given.endpoint, ',');
  for (const std::string& endpoint : line.options.endpoints) RETURN_IF_ERROR(set_endpoint(endpoint, line.options));
  if (operation != Operation::cluster && line.options.endpoints.size() > 1)
    return invalid_argument(fmt::format("{} takes one endpoint", name_of(operation)));
  if (operation == Operation::cluster && (line.options.requests || line.options.rate > 0))
    return invalid_argument("cluster doesn't support --rate or --requests; use --nodes and --duration");
  if (line.options.compaction_interval < std::chrono::seconds(1))
    return invalid_argument("--compaction-interval must be at least 1s");
  if (line.options.tls && line.options.tls->certificate.empty() != line.options.tls->key.empty())
    return invalid_argument("--cert and --key must be used together");
  const bool has_own_loop =
      operation == Operation::watch || operation == Operation::sync || operation == Operation::lease_keep_alive;
  if (has_own_loop && (line.options.rate > 0 || !line.options.svg_file.empty()))
    return invalid_argument(fmt::format("{} doesn't support --rate or --svg", name_of(operation)));
  return line;
}

std::string usage() {
  std::string text =
      R"(Generate load for a Holdfast or etcd server, and report throughput and latency.
Most operations write keys, so don't run them against a production cluster.

Usage:
  holdfast-bench OPERATION [flags]
  holdfast-bench --version

Examples:
  # Measure write throughput with 100 clients.
  holdfast-bench put --endpoint=127.0.0.1:2379 --connections=100 --streams=1 --duration=30s
  # Measure read latency at a fixed rate.
  holdfast-bench range --rate=1000
  # Imitate kube-apiserver.
  holdfast-bench kubernetes --connections=200 --streams=1
  # Measure a disk's fsync latency.
  holdfast-bench sync --folder=/var/lib/holdfast

Operations:
  put               Write keys
  txn-put           Write keys, each in a transaction
  range             Read one key per request
  list              Read 500 keys per request
  watch             Write watched keys, and count the events
  lease-grant       Grant leases
  lease-keep-alive  Renew existing leases with the IDs 1 to --key-space
  kubernetes        Imitate the requests and watches of kube-apiserver
  cluster           Imitate a Kubernetes cluster of --nodes nodes. This compacts the history
                    of all keys, and leaves its own keys under bench/cluster/
  health            Send health checks, which measure the overhead of a request
  status            Request the member's status
  sync              Repeatedly write --value-size bytes and call fdatasync; needs no server

Flags:
)";
  BenchOptions options;
  GivenFlags given;
  std::vector<cli::Flag> declared = flags(options, given);
  text += cli::describe_flags(cli::pointers_to(declared));
  text +=
      "\nCtrl-C stops the load and prints the results so far, except for watch and sync.\n"
      "The exit status is 0 on success, 1 if a request failed, and 2 for invalid arguments.\n";
  return text;
}

}  // namespace holdfast::bench
