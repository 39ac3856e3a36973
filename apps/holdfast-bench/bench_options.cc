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
  return {{"endpoint", &g.endpoint, "`ADDRESS:PORT` on which the server listens; cluster: several, with commas"},
          {"connections", &g.connections, 1, 10'000, "`N` connections"},
          {"streams", &g.streams, 1, 10'000, "`N` calls under way on each connection"},
          {"threads", &g.threads, 1, 256, "`N` threads of this program"},
          {"requests", &g.requests, 1, UINT64_MAX, "end after `N` calls"},
          {"duration", &g.duration, "end after this `TIME` (5s without --requests)"},
          {"rate", &o.rate, 1, 100'000'000, "`N` calls a second; latency then counts from when a call was due"},
          {"warm-up", &o.warm_up, "don't count the calls of the first `TIME`"},
          {"timeout", &o.timeout, "a call without an answer fails after this `TIME`"},
          {"watchers", &o.watchers, 0, 100'000'000, "watch: `N` watchers, over all streams"},
          {"hold", &g.hold, "watch: keep the watchers for this `TIME`, without puts"},
          {"listen", &o.listen, "watch: no puts either; end when every watched key is deleted"},
          {"check", &o.check, "watch: fail if a watcher doesn't get every event once and in order"},
          {"nodes", &o.nodes, 1, 10'000'000, "cluster: `N` nodes; the database takes about 25 KB for each"},
          {"compaction-interval", &o.compaction_interval, "cluster: `TIME` between compactions of all keys' history"},
          {"attach", &o.attach, "put: key N belongs to lease N + 1, as lease-grant --sequential made them"},
          {"key-space", &o.key_space, 1, 10'000'000'000, "`N` different keys"},
          {"key-size", &g.key_bytes, kKeyBytesMin, 64 << 10, "length of a key in `BYTES`"},
          {"value-size", &g.value_bytes, 0, kValueBytesMax, "length of a value in `BYTES`"},
          {"value-size-max", &g.value_bytes_max, 0, kValueBytesMax, "random lengths, from --value-size up to `BYTES`"},
          {"ttl", &g.ttl, 1, 9'000'000'000, "lease-grant: `SECONDS` that the leases live"},
          {"value-random", &o.random_percent, 0, 100,
           "`PERCENT` of each value that is new, so that a backup can't compress it"},
          {"sequential", &g.sequential, "keys in order instead of at random; lease-grant: ids from 1"},
          {"seed", &o.seed, "`N` chooses the random keys"},
          {"serializable", &g.serializable, "range: what this member has, without asking the others"},
          {"cacert", &g.tls.ca, "TLS: trust servers with certificates of the CA in `FILE`"},
          {"cert", &g.tls.certificate, "TLS: `FILE` with this client's certificate"},
          {"key", &g.tls.key, "TLS: `FILE` with this client's key"},
          {"insecure-skip-tls-verify", &g.tls.skip_verification, "TLS: trust any server"},
          {"folder", &o.directory, "sync: `PATH` in which the file is written"},
          {"svg", &o.svg_file, "plot the latency over time into `FILE`"},
          {"json", &g.json, "print one JSON object"},
          {"help", &g.help, "print this text", 'h'}};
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
  if (words->empty()) return invalid_argument("which operation?");
  if (words->size() > 1)
    return invalid_argument(fmt::format("one operation at a time, but there is \"{}\" too", (*words)[1]));
  const auto* named = std::ranges::find(kOperations, words->front(), &std::pair<std::string_view, Operation>::first);
  if (named == std::end(kOperations)) return invalid_argument(fmt::format("no operation \"{}\"", words->front()));
  const Operation operation = line.options.operation = named->second;
  take_over(given, cli::pointers_to(declared), line.options);
  line.options.endpoints = absl::StrSplit(given.endpoint, ',');
  for (const std::string& endpoint : line.options.endpoints) RETURN_IF_ERROR(set_endpoint(endpoint, line.options));
  if (operation != Operation::cluster && line.options.endpoints.size() > 1)
    return invalid_argument(fmt::format("{} takes one endpoint", name_of(operation)));
  if (operation == Operation::cluster && (line.options.requests || line.options.rate > 0))
    return invalid_argument("cluster has neither --rate nor --requests; use --nodes and --duration");
  if (line.options.compaction_interval < std::chrono::seconds(1))
    return invalid_argument("--compaction-interval must be at least 1s");
  if (line.options.tls && line.options.tls->certificate.empty() != line.options.tls->key.empty())
    return invalid_argument("--cert and --key go together");
  const bool has_own_loop =
      operation == Operation::watch || operation == Operation::sync || operation == Operation::lease_keep_alive;
  if (has_own_loop && (line.options.rate > 0 || !line.options.svg_file.empty()))
    return invalid_argument(fmt::format("{} has neither --rate nor --svg", name_of(operation)));
  return line;
}

std::string usage() {
  std::string text =
      "holdfast-bench OPERATION [FLAGS]: load for a server that speaks etcd's API, and what came of it.\n\n"
      "  put       write keys\n"
      "  range     read one key\n"
      "  list      read 500 keys\n"
      "  kubernetes        the calls and watches of a kube-apiserver; try --connections=200 --streams=1\n"
      "  cluster   a Kubernetes of --nodes nodes; it compacts, and leaves its keys in bench/cluster/\n"
      "  txn-put   write keys, each in a transaction\n"
      "  health    ask for the health: a call that does nothing\n"
      "  status    ask for the member's status\n"
      "  watch     put keys that are watched, and count the events\n"
      "  lease-grant       grant leases\n"
      "  lease-keep-alive  keep leases 1 to --key-space alive, which were granted before\n"
      "  sync      no server: write --value-size bytes and fdatasync, one after the other\n\n";
  BenchOptions options;
  GivenFlags given;
  std::vector<cli::Flag> declared = flags(options, given);
  text += cli::describe_flags(cli::pointers_to(declared));
  text +=
      "\nCtrl-C ends the calls and prints the results so far (not for watch and sync).\n"
      "Exit status: 0, 1 if a call failed, 2 if the command line is wrong.\n";
  return text;
}

}  // namespace holdfast::bench
