#include <array>
#include <atomic>
#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <thread>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/http_page.h"
#include "apps/holdfastctl/terminal.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "base/quoting.h"
#include "base/random.h"
#include "base/text.h"
#include "doctor/load_check.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::ctl {

namespace {

// Returns process_resident_memory_bytes from the /metrics page of the endpoint ("host:port" or a URL).
absl::StatusOr<double> server_memory_bytes(const std::string& endpoint, const client::Options& options) {
  const auto response = get_page(endpoint, "/metrics", options, std::chrono::seconds(10));
  if (!response.ok()) return response.status();
  constexpr std::string_view kName = "\nprocess_resident_memory_bytes ";
  const size_t found = response->body.find(kName);
  double bytes = 0;
  if (found == std::string::npos || std::sscanf(response->body.c_str() + found + kName.size(), "%lf", &bytes) != 1)
    return make_status(absl::StatusCode::kNotFound, "could not find: process_resident_memory_bytes");
  return bytes;
}

using Clock = std::chrono::steady_clock;

struct CheckOptions {
  std::string load = "s";
  std::string prefix;
  bool compact = false, defragment = false;
};

constexpr auto kPerfDuration = std::chrono::seconds(60);
constexpr auto kCleanupTimeout = std::chrono::seconds(30);

struct PerfLoad {
  int64_t puts_per_second;
  int clients;
};
struct DataLoad {
  int64_t puts;
  int clients;
};

// Finds a load by its letter or its name.
template <class Load>
Load find_load(const std::string& name, const std::array<Load, 4>& loads) {
  constexpr std::pair<std::string_view, std::string_view> kNames[] = {
      {"s", "small"}, {"m", "medium"}, {"l", "large"}, {"xl", "xLarge"}};
  for (size_t i = 0; i < loads.size(); ++i)
    if (name == kNames[i].first || name == kNames[i].second) return loads[i];
  throw cli::Exit{cli::kExitBadFeature, fmt::format("unknown load option {}", name), "The loads are s, m, l and xl."};
}

struct Puts {
  std::string prefix;
  size_t key_bytes, value_bytes;
  int clients;
  // Waits until put number `n` is due. Returns false if there is none.
  std::function<bool(int64_t n)> next;
};

doctor::LoadStatistics put_all(CommandContext& session, const Puts& puts) {
  client::Client& client = session.client();
  const std::string value(puts.value_bytes, '\0');
  std::atomic<int64_t> taken{0};
  Mutex mutex;
  doctor::LoadStatistics all;  // guarded by `mutex`
  const auto run = [&](uint64_t seed) {
    Random random(seed);
    doctor::LoadStatistics own;
    for (int64_t n = taken++; puts.next(n); n = taken++) {
      const std::string key = fmt::format("{}{:0{}}", puts.prefix, random.next(), puts.key_bytes);
      const Clock::time_point began = Clock::now();
      const absl::Status put = client.put(key, value).status();
      own.add(put.ok() ? "" : error_text(put), env::in_seconds(Clock::now() - began));
    }
    const MutexLock lock(mutex);
    all.add(own);
  };
  std::vector<std::thread> threads;
  const auto seed = static_cast<uint64_t>(Clock::now().time_since_epoch().count());
  for (int i = 0; i < puts.clients; ++i) threads.emplace_back(run, seed + static_cast<uint64_t>(i));
  for (std::thread& thread : threads) thread.join();
  return all;
}

void require_no_keys(CommandContext& session, const std::string& prefix) {
  const kv_syntax::KeyArguments range = kv_syntax::key_range({prefix}, {.prefix = true});
  pb::RangeRequest request;
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_limit(1);
  if (session.call(request).kvs().empty()) return;
  throw cli::Exit{cli::kExitInvalidInput,
                  fmt::format("prefix {0} has keys. Delete with '{1} del --prefix {2}' first", go_quote(prefix),
                              session.program(), shell_quote(prefix)),
                  ""};
}

// Deletes the keys of the check, and compacts and defragments if the user wants that.
void clean_up(CommandContext& session, const CheckOptions& options) {
  const kv_syntax::KeyArguments range = kv_syntax::key_range({options.prefix}, {.prefix = true});
  client::Client& client = session.client();
  pb::DeleteRangeRequest erase;
  erase.set_key(range.key);
  erase.set_range_end(range.end);
  const auto erased = client.call(erase, {.timeout = kCleanupTimeout});
  if (!erased.ok()) {
    write(fmt::format("FAIL: Cleanup failed during key deletion: ERROR({})\n", error_text(erased.status())));
    return;
  }
  if (options.compact) {
    pb::CompactionRequest compaction;
    compaction.set_revision(erased->header().revision());
    compaction.set_physical(true);
    write(fmt::format("Compacting with revision {}\n", compaction.revision()));
    session.value(client.call(compaction, {.timeout = kCleanupTimeout}));
    write(fmt::format("Compacted with revision {}\n", compaction.revision()));
  }
  if (!options.defragment) return;
  for (const std::string& endpoint : session.options().endpoints) {
    write(fmt::format("Defragmenting {}\n", go_quote(endpoint)));
    session.value(client.call(pb::DefragmentRequest(), {.timeout = kCleanupTimeout, .endpoint = endpoint}));
    write(fmt::format("Defragmented {}\n", go_quote(endpoint)));
  }
}

doctor::LoadStatistics put_all_at_rate(CommandContext& session, const std::string& prefix, const PerfLoad& load,
                                       const Interruption& interruption) {
  ProgressLine progress;
  Mutex mutex;  // of `progress`
  const Clock::time_point began = Clock::now();
  const auto next = [&](int64_t n) {
    const auto due = std::chrono::nanoseconds(1'000'000'000 * n / load.puts_per_second);
    if (due >= kPerfDuration) return false;
    if (const auto left = began + due - Clock::now(); left > Clock::duration::zero()) wait_for(left);
    const MutexLock lock(mutex);
    progress.show(fmt::format("{} of {} s", due / std::chrono::seconds(1), kPerfDuration.count()));
    return !interruption.requested();
  };
  return put_all(session,
                 {.prefix = prefix, .key_bytes = 256, .value_bytes = 1024, .clients = load.clients, .next = next});
}

void check_performance(CommandContext& session, const CheckOptions& options) {
  const PerfLoad load = find_load<PerfLoad>(options.load, {{{150, 50}, {1000, 200}, {8000, 500}, {15000, 1000}}});
  const Interruption interruption([] {});
  require_no_keys(session, options.prefix);

  const Clock::time_point began = Clock::now();
  const doctor::LoadStatistics statistics = put_all_at_rate(session, options.prefix, load, interruption);
  const double rate =
      static_cast<double>(statistics.puts) / std::chrono::duration<double>(Clock::now() - began).count();
  clean_up(session, options);
  if (interruption.requested()) throw cli::Exit{cli::kExitInterrupted, "interrupted", ""};

  const doctor::LoadVerdict verdict = doctor::judge_load(statistics, rate, load.puts_per_second);
  write(verdict.text);
  if (!verdict.has_passed) throw cli::Exit{cli::kExitError, "", ""};
}

double memory_of(CommandContext& session, std::string_view when) {
  const auto bytes = server_memory_bytes(session.options().endpoints.at(0), session.client_options());
  if (bytes.ok()) return *bytes;
  write(fmt::format("fetch error: {}\nFAIL: Could not read process_resident_memory_bytes {} the put operations.\n",
                    message(bytes.status()), when));
  throw cli::Exit{cli::kExitError, "", ""};
}

void check_data_scale(CommandContext& session, const CheckOptions& options) {
  const DataLoad load =
      find_load<DataLoad>(options.load, {{{10'000, 50}, {100'000, 200}, {1'000'000, 500}, {3'000'000, 1000}}});
  const Interruption interruption([] {});
  require_no_keys(session, options.prefix);
  const double before = memory_of(session, "before");
  write(
      fmt::format("Start data scale check for work load [{} key-value pairs, 1024 bytes per key-value, {} concurrent "
                  "clients].\n",
                  load.puts, load.clients));
  doctor::LoadStatistics statistics;
  {
    ProgressLine progress;
    Mutex mutex;
    statistics = put_all(session, {.prefix = options.prefix,
                                   .key_bytes = 512,
                                   .value_bytes = 512,
                                   .clients = load.clients,
                                   .next = [&](int64_t n) {
                                     const MutexLock lock(mutex);
                                     progress.show(fmt::format("{} of {} keys", n, load.puts));
                                     return n < load.puts && !interruption.requested();
                                   }});
  }
  const bool interrupted = interruption.requested();
  const double after = interrupted ? 0 : memory_of(session, "after");
  clean_up(session, options);
  if (interrupted) throw cli::Exit{cli::kExitInterrupted, "interrupted", ""};
  write(statistics.errors_text());
  if (!statistics.errors.empty()) throw cli::Exit{cli::kExitError, "", ""};
  write(fmt::format("PASS: Approximate system memory used : {:.2f} MB.\n", (after - before) / (1024 * 1024)));
}

std::vector<cli::Flag> check_flags(CheckOptions& o) {
  std::vector<cli::Flag> flags = {{"load", &o.load, "workload size: s, m, l or xl"},
                                  {"prefix", &o.prefix, "prefix for the test keys, which are deleted afterwards"},
                                  {"auto-compact", &o.compact, "compact the history of all keys after the test"},
                                  {"auto-defrag", &o.defragment, "defragment the databases after the test"}};
  flags[0].choices = {"s", "m", "l", "xl"};
  return flags;
}

}  // namespace

cli::Command check_command(CommandContext& session) {
  // The flags and the functions share the options.
  const auto performance = std::make_shared<CheckOptions>(), scale = std::make_shared<CheckOptions>();
  performance->prefix = "/etcdctl-check-perf/";
  scale->prefix = "/etcdctl-check-datascale/";
  cli::Command command;
  command.usage = "check <subcommand>";
  command.summary = "Test the cluster's performance and memory usage";
  command.group = kUtilityGroup;
  command.commands = {
      {.usage = "perf [options]",
       .summary = "Run a 60-second write throughput test",
       .description =
           "Write for 60 seconds at a fixed rate, and check throughput, maximum latency and standard deviation:\n"
           "150 writes per second from 50 clients (s), 1000 from 200 (m), 8000 from 500 (l), 15000 from 1000 (xl).",
       .flags = check_flags(*performance),
       .run = [&session, performance](const cli::Arguments&) { check_performance(session, *performance); }},
      {.usage = "datascale [options]",
       .summary = "Measure the memory that the first endpoint needs for a data set",
       .description = "Write keys of 1 KiB, and show by how much the memory of the first endpoint grows:\n"
                      "10,000 keys (s), 100,000 (m), 1 million (l) or 3 million (xl).",
       .flags = check_flags(*scale),
       .run = [&session, scale](const cli::Arguments&) { check_data_scale(session, *scale); }},
  };
  return command;
}

}  // namespace holdfast::ctl
