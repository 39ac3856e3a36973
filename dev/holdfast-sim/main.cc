// holdfast-sim: simulates clusters in virtual time, each seed in a process of its own, and reports violations.
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <iterator>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/random.h"
#include "cli/flags.h"
#include "fmt/format.h"
#include "sim/engine_simulation.h"
#include "sim/history_file.h"
#include "sim/lease_simulation.h"
#include "sim/simulation.h"

namespace {

using holdfast::CoverageProbe;
using holdfast::sim::SimOptions;
using holdfast::sim::SimReport;

constexpr const char* kUsage =
    R"(usage: holdfast-sim (--seed=N | --seeds=A..B) [--members=N] [--hours=H] [--until=T] [--jobs=N]
                    [--leases] [--engine] [--direct] [--auth] [--auto] [--backup] [--rules] [--production]
                    [--all-modes] [--require-coverage] [--trace]
       holdfast-sim --check-history=FILE
Prints a line a run. Exits 1 if something was violated, or if too many runs were excused.

)";

struct Flags {
  SimOptions options;
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t jobs = 1;
  bool leases = false;
  bool engine = false;
  bool all_modes = false;
  bool require_coverage = false;
  std::string history;   // a history file to check instead of running simulations
  std::string repeated;  // flags needed to repeat a run
};

template <class T>
bool parse(std::string_view text, T& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size();
}

bool parse_seeds(std::string_view text, Flags& flags) {
  const size_t dots = text.find("..");
  if (dots == std::string_view::npos) {
    if (!parse(text, flags.first)) return false;
    flags.last = flags.first;
    return true;
  }
  return parse(text.substr(0, dots), flags.first) && parse(text.substr(dots + 2), flags.last) &&
         flags.first <= flags.last;
}

// Parses a virtual time. The limit leaves headroom for additions in 64-bit nanoseconds.
bool parse_time(std::string_view text, double unit_seconds, holdfast::env::Duration& time) {
  constexpr double kLongest = 8e9;
  double number = 0;
  if (!parse(text, number) || !(number > 0) || !(number * unit_seconds <= kLongest)) return false;
  time = holdfast::env::Duration(static_cast<int64_t>(number * unit_seconds * 1e9));
  return true;
}

// The values of the flags that Flags stores in another form.
struct GivenTexts {
  std::string seeds, hours, until;
  uint64_t members = 0;
  bool help = false;
};

std::vector<holdfast::cli::Flag> declare(Flags& f, GivenTexts& given) {
  return {
      {"seed", &given.seeds, "one run with the seed `N`"},
      {"seeds", &given.seeds, "all seeds in `A..B`"},
      {"members", &given.members, 1, 7, "`N` members; otherwise the seed says"},
      {"hours", &given.hours, "`H` virtual hours with faults, fractions too; otherwise the seed says"},
      {"until", &given.until, "stop at virtual second `T` without judging, to look at a beginning with --trace"},
      {"jobs", &f.jobs, 1, 1024, "`N` processes at once"},
      {"leases", &f.leases, "clients with leases instead of keys: none may end early"},
      {"engine", &f.engine, "no cluster: the storage engine alone, with full disks and damaged meta pages"},
      {"direct", &f.options.direct, "clients send each request to one member, once, without the client library"},
      {"auth", &f.options.auth, "clients log in, and their rights change; not with --leases or --direct"},
      {"auto", &f.options.auto_membership,
       "--initial-cluster-state=auto: disks are lost, and the wanted members change"},
      {"backup", &f.options.backup, "members back up to a store with faults; moments are restored at the end"},
      {"rules", &f.options.prefix_rules, "members have rules for prefixes"},
      {"production", &f.options.production, "the Helm chart's configuration: default settings, --auto and --backup"},
      {"all-modes", &f.all_modes, "the seed draws each of the flags from --leases to --production"},
      {"require-coverage", &f.require_coverage,
       "fail unless the runs reach each coverage probe, and each pair of a feature and a fault"},
      {"trace", &f.options.trace, "print what happens on stderr"},
      {"check-history", &f.history, "no run: judge what real clients recorded in `FILE` (dev/sim/history_file.h)"},
      {"help", &given.help, "print this text", 'h'}};
}

// Completes `flags` after the `declared` ones were parsed. Returns an error message, or an empty string.
std::string take_over(const GivenTexts& given, const holdfast::cli::Flags& declared, Flags& flags) {
  constexpr double kSecond = 1, kHour = 3600;
  if (!flags.history.empty())
    return std::ranges::count(declared, true, &holdfast::cli::Flag::changed) == 1 ? "" : "--check-history stands alone";
  if (!parse_seeds(given.seeds, flags)) return "which seed?";
  if (!given.hours.empty() && !parse_time(given.hours, kHour, flags.options.chaos)) return "--hours is out of range";
  if (!given.until.empty() && !parse_time(given.until, kSecond, flags.options.until)) return "--until is out of range";
  flags.options.members = static_cast<decltype(flags.options.members)>(given.members);
  for (const char* name :
       {"members", "hours", "leases", "engine", "direct", "auth", "auto", "backup", "rules", "production", "all-modes"})
    if (const holdfast::cli::Flag& flag = *holdfast::cli::find_flag(declared, name); flag.changed)
      flags.repeated += " --" + flag.name + (flag.value() == "true" ? "" : "=" + flag.value());
  if (flags.engine && flags.repeated != " --engine") return "--engine can't be used with the flags for clusters";
  if (flags.options.auth && (flags.leases || flags.options.direct))
    return "--auth can't be used with --leases or --direct";
  if (flags.options.auto_membership && flags.leases) return "--auto can't be used with --leases";
  if (flags.options.backup && flags.leases) return "--backup can't be used with --leases";
  if (flags.options.production && flags.leases) return "--production can't be used with --leases";
  if (flags.all_modes && (flags.options.auto_membership || flags.leases || flags.options.direct || flags.options.auth))
    return "--all-modes can't be used with --leases, --direct, --auth or --auto";
  return "";
}

// Returns zeroed objects that forked processes share.
template <class T>
T* map_shared(size_t count) {
  void* shared = mmap(nullptr, count * sizeof(T), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  CHECK(shared != MAP_FAILED);
  std::uninitialized_value_construct_n(static_cast<T*>(shared), count);
  return static_cast<T*>(shared);
}

// Counts the runs for each coverage probe, and for each (feature, fault) pair. The runs' processes inherit the counters
// and share them.
class Coverage {
 public:
  Coverage() {
    for (CoverageProbe* probe = CoverageProbe::first(); probe != nullptr; probe = probe->next())
      probes_.push_back(probe);
    std::ranges::sort(probes_, {}, &CoverageProbe::name);
    runs_ = map_shared<uint64_t>(probes_.size());
  }

  void add_run(const SimReport& report) {
    pairs_.add_run(report.features, report.fault_kinds);
    for (size_t i = 0; i < probes_.size(); ++i)
      if (probes_[i]->take()) ++std::atomic_ref(runs_[i]);
  }
  // Prints the counts. Returns true if none is 0.
  bool report() const {
    fmt::print("{}", pairs_.describe());
    size_t reached = 0;
    for (size_t i = 0; i < probes_.size(); ++i) {
      reached += runs_[i] != 0;
      fmt::print("{} {}: {} runs\n", runs_[i] == 0 ? "NEVER REACHED" : "probe", probes_[i]->name(), runs_[i]);
    }
    fmt::print("{} of {} probes reached\n", reached, probes_.size());
    return reached == probes_.size() && pairs_.is_complete();
  }

 private:
  std::vector<CoverageProbe*> probes_;
  holdfast::sim::PairCounts& pairs_ = *map_shared<holdfast::sim::PairCounts>(1);
  uint64_t* runs_;  // for each of probes_
};

// Draws each feature independently. The key workload reaches most of the code, so the other two get few runs.
Flags with_mode_of(uint64_t seed, Flags flags) {
  holdfast::Random random(~seed);
  SimOptions& options = flags.options;
  flags.engine = random.chance(1, 20);
  flags.leases = random.chance(1, 8);
  options.direct = random.chance(3, 5);
  if (flags.engine || flags.leases) return flags;
  options.auth = !options.direct && random.chance(1, 3);  // only the client library logs in
  options.auto_membership = random.chance(1, 3);
  options.backup |= random.chance(1, 4);
  options.prefix_rules |= random.chance(1, 4);
  options.production |= random.chance(1, 8);
  return flags;
}

// Forks a process for each seed. So no run can influence another, and a failed CHECK or assertion of LMDB, which aborts
// the process, fails its seed whatever faults were injected.
class SeedBatch {
 public:
  explicit SeedBatch(const Flags& flags) : flags_(flags) {}

  // Returns true if the batch has passed.
  bool run() {
    for (uint64_t seed = flags_.first; seed >= flags_.first && seed <= flags_.last; ++seed) {
      if (running_.size() == flags_.jobs) wait_for_one();
      const pid_t process = fork();
      CHECK(process >= 0);
      if (process == 0) _exit(run_seed(seed) ? 0 : kViolated);
      running_[process] = seed;
    }
    while (!running_.empty()) wait_for_one();
    if (runs_ > 1) fmt::print("{}failed: {} of {} runs\n", excuses_.describe(runs_), failures_, runs_);
    const bool is_covered = !flags_.require_coverage || coverage_.report();
    return failures_ == 0 && excuses_.is_acceptable(runs_) && is_covered;
  }

 private:
  static constexpr int kViolated = 3;  // sanitizers exit with 1

  bool run_seed(uint64_t seed) {
    const Flags flags = flags_.all_modes ? with_mode_of(seed, flags_) : flags_;
    SimOptions options = flags.options;
    options.seed = seed;
    const SimReport report = flags.engine   ? holdfast::sim::simulate_engine(options)
                             : flags.leases ? holdfast::sim::simulate_leases(options)
                                            : holdfast::sim::simulate(options);
    coverage_.add_run(report);
    excuses_.add_run(report.excuses);
    print(seed, describe(report), report.violation);
    return report.violation.empty();
  }

  void wait_for_one() {
    int status = 0;
    const auto ended = running_.extract(wait(&status));
    CHECK(!ended.empty());
    ++runs_;
    if (status == 0) return;
    ++failures_;
    if (WIFEXITED(status) && WEXITSTATUS(status) == kViolated) return;
    print(ended.mapped(), fmt::format("seed {} crashed", ended.mapped()),
          WIFSIGNALED(status) ? fmt::format("the run has received SIG{}; see stderr", sigabbrev_np(WTERMSIG(status)))
                              : fmt::format("the run has exited with {}; see stderr", WEXITSTATUS(status)));
  }

  void print(uint64_t seed, std::string text, const std::string& violation) const {
    if (!violation.empty())
      text +=
          fmt::format("\nVIOLATION: {}\nrepeat: holdfast-sim --seed={}{} --trace", violation, seed, flags_.repeated);
    fmt::print("{}\n", text);
    std::fflush(stdout);
  }

  const Flags& flags_;
  Coverage coverage_;
  holdfast::sim::ExcuseCounts& excuses_ = *map_shared<holdfast::sim::ExcuseCounts>(1);
  std::map<pid_t, uint64_t> running_;  // with their seeds
  uint64_t runs_ = 0, failures_ = 0;
};

// Checks the file (sim/history_file.h) and prints the result to stdout, or a read error to stderr. Returns 0 if there
// is no violation, 1 if there is one or the check gave up, and 2 if the file can't be read or parsed.
int check_history(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  const std::string text{std::istreambuf_iterator<char>(file), {}};
  if (!file.good() && !file.eof()) {
    std::fputs(fmt::format("{}: cannot be read\n", path).c_str(), stderr);
    return 2;
  }
  const auto run = holdfast::sim::parse_history(text);
  if (!run.ok()) {
    std::fputs(fmt::format("{}: {}\n", path, holdfast::message(run.status())).c_str(), stderr);
    return 2;
  }
  const holdfast::sim::Verdict verdict = holdfast::sim::check_run(*run);
  if (verdict.holds()) {
    std::fputs(fmt::format("good: {} operations, {} changes, {} watches, {} stores\n", run->history.size(),
                           run->truth.size(), run->watches.size(), run->stores.size())
                   .c_str(),
               stdout);
    return 0;
  }
  std::fputs(fmt::format("{}: {}\n", verdict.violated() ? "VIOLATION" : "UNDECIDED", verdict.what).c_str(), stdout);
  return 1;
}

}  // namespace

int main(int argc, char** argv) {
  holdfast::checks_invariants = true;
  Flags flags;
  GivenTexts given;
  std::vector<holdfast::cli::Flag> table = declare(flags, given);
  const holdfast::cli::Flags declared = holdfast::cli::pointers_to(table);
  const std::string usage = kUsage + holdfast::cli::describe_flags(declared);
  const auto words = holdfast::cli::parse_flags(declared, {argv + 1, argv + argc});
  if (given.help) return std::fputs(usage.c_str(), stdout) < 0;
  const std::string wrong = !words.ok()      ? std::string(holdfast::message(words.status()))
                            : words->empty() ? take_over(given, declared, flags)
                                             : words->front() + " is not a flag";
  if (!wrong.empty()) {
    std::fputs(("holdfast-sim: " + wrong + "\n" + usage).c_str(), stderr);
    return 2;
  }
  if (!flags.history.empty()) return check_history(flags.history);
  return SeedBatch(flags).run() ? 0 : 1;
}
