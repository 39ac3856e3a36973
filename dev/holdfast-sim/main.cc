// holdfast-sim: simulates clusters in virtual time, one seed after the other, and reports violations.
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "base/errors.h"
#include "base/mark.h"
#include "base/random.h"
#include "fmt/format.h"
#include "sim/history_file.h"
#include "sim/lease_simulation.h"
#include "sim/simulation.h"

namespace {

using holdfast::Mark;
using holdfast::sim::SimOptions;
using holdfast::sim::SimReport;

constexpr const char* kUsage =
    R"(usage: holdfast-sim (--seed=N | --seeds=A..B) [--members=N] [--hours=H] [--until=T] [--jobs=N]
                    [--leases] [--direct] [--auth] [--all-modes] [--require-marks] [--trace]
       holdfast-sim --check-history=FILE

  --seed=N       one run
  --seeds=A..B   all from A to B
  --members=N    1 to 7; otherwise the seed says
  --hours=H      virtual hours with faults, fractions too; otherwise the seed says
  --until=T      stop at virtual second T without judging, to look at a beginning with --trace
  --jobs=N       processes at once (1)
  --leases       clients with leases instead of keys: none may end early
  --direct       clients send each request to one member, once, instead of using the client library
  --auth         clients log in, and their rights change; not with --leases or --direct
  --all-modes    the seed chooses among --leases, --direct and --auth
  --require-marks  lists how many runs reached each rare path (src/base/mark.h), and fails if none reached one
  --trace        what happens, on stderr
  --check-history=FILE  no run: judges what clients of a real cluster recorded (dev/sim/history_file.h)

Prints a line a run. Exits 1 if something was violated.
)";

struct Flags {
  SimOptions options;
  uint64_t first = 0;
  uint64_t last = 0;
  bool has_seeds = false;
  unsigned jobs = 1;
  bool leases = false;
  bool all_modes = false;
  bool require_marks = false;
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
  flags.has_seeds = true;
  if (dots == std::string_view::npos) {
    if (!parse(text, flags.first)) return false;
    flags.last = flags.first;
    return true;
  }
  return parse(text.substr(0, dots), flags.first) && parse(text.substr(dots + 2), flags.last) &&
         flags.first <= flags.last;
}

// Parses a virtual time. The limit leaves room for additions in 64-bit nanoseconds.
bool parse_time(std::string_view text, double unit_seconds, holdfast::env::Duration& time) {
  constexpr double kLongest = 8e9;
  double number = 0;
  if (!parse(text, number) || !(number > 0) || !(number * unit_seconds <= kLongest)) return false;
  time = holdfast::env::Duration(static_cast<int64_t>(number * unit_seconds * 1e9));
  return true;
}

// Applies one flag. Returns false if the flag or its value is invalid.
bool take_flag(std::string_view arg, Flags& flags) {
  constexpr unsigned kMostJobs = 1024;
  constexpr double kSecond = 1, kHour = 3600;
  const size_t equals = arg.find('=');
  const std::string_view name = arg.substr(0, equals);
  const std::string_view value = equals == std::string_view::npos ? "" : arg.substr(equals + 1);
  if (name == "--members" || name == "--hours" || arg == "--leases" || arg == "--direct" || arg == "--auth" ||
      arg == "--all-modes")
    flags.repeated += " " + std::string(arg);
  if (name == "--seed" || name == "--seeds") return parse_seeds(value, flags);
  if (name == "--members")
    return parse(value, flags.options.members) && flags.options.members >= 1 && flags.options.members <= 7;
  if (name == "--hours") return parse_time(value, kHour, flags.options.chaos);
  if (name == "--until") return parse_time(value, kSecond, flags.options.until);
  if (name == "--jobs") return parse(value, flags.jobs) && flags.jobs >= 1 && flags.jobs <= kMostJobs;
  if (arg == "--leases") return flags.leases = true;
  if (arg == "--direct") return flags.options.direct = true;
  if (arg == "--auth") return flags.options.auth = true;
  if (arg == "--all-modes") return flags.all_modes = true;
  if (arg == "--require-marks") return flags.require_marks = true;
  if (arg == "--trace") return flags.options.trace = true;
  if (name != "--check-history") return false;
  flags.history = value;
  return !value.empty();
}

// Parses all flags. Returns an error message, or an empty string.
std::string parse_flags(int argc, char** argv, Flags& flags) {
  for (int i = 1; i < argc; ++i)
    if (!take_flag(argv[i], flags)) return std::string(argv[i]) + " is not a flag, or not a value of it";
  if (!flags.history.empty()) return argc == 2 ? "" : "--check-history stands alone";
  if (flags.options.auth && (flags.leases || flags.options.direct))
    return "--auth can't be used with --leases or --direct";
  if (flags.all_modes && (flags.leases || flags.options.direct || flags.options.auth))
    return "--all-modes can't be used with --leases, --direct or --auth";
  return flags.has_seeds ? "" : "which seed?";
}

// Printed if the program itself crashes: a memory error ends the whole process, not only a simulated member.
volatile uint64_t seed_under_way = 0;

void last_words(int signal) {
  char text[] = "CRASHED at seed 00000000000000000000; repeat: holdfast-sim --seed=...\n";
  uint64_t seed = seed_under_way;
  for (char* digit = text + 35; digit >= text + 16; --digit, seed /= 10) *digit = static_cast<char>('0' + seed % 10);
  (void)!write(STDOUT_FILENO, text, sizeof text - 1);
  std::signal(signal, SIG_DFL);
  std::raise(signal);
}

// Counts the runs that have reached each mark. Worker processes inherit the counters and share them.
class MarkCounts {
 public:
  MarkCounts() {
    for (Mark* mark = Mark::first(); mark != nullptr; mark = mark->next()) marks_.push_back(mark);
    std::ranges::sort(marks_, {}, &Mark::name);
    void* shared =
        mmap(nullptr, marks_.size() * sizeof *runs_, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(shared != MAP_FAILED);
    runs_ = static_cast<uint64_t*>(shared);
  }

  void add_run() {
    for (size_t i = 0; i < marks_.size(); ++i)
      if (marks_[i]->take()) ++std::atomic_ref(runs_[i]);
  }
  // Prints the counts. Returns true if all marks were reached.
  bool report() const {
    size_t reached = 0;
    for (size_t i = 0; i < marks_.size(); ++i) {
      reached += runs_[i] != 0;
      fmt::print("{} {}: {} runs\n", runs_[i] == 0 ? "NEVER REACHED" : "mark", marks_[i]->name(), runs_[i]);
    }
    fmt::print("{} of {} marks reached\n", reached, marks_.size());
    return reached == marks_.size();
  }

 private:
  std::vector<Mark*> marks_;
  uint64_t* runs_;  // for each of marks_
};

// Returns the flags with the mode that the seed chooses. Most marks lie in the code for keys, so leases get few runs.
Flags with_mode_of(uint64_t seed, Flags flags) {
  const uint64_t tenth = holdfast::Random(~seed).below(10);
  flags.leases = tenth == 0 || tenth == 9;
  flags.options.direct = tenth < 6;
  flags.options.auth = tenth == 8;
  return flags;
}

bool run(const Flags& flags, uint64_t seed) {
  seed_under_way = seed;
  SimOptions options = flags.options;
  options.seed = seed;
  const SimReport report = flags.leases ? holdfast::sim::simulate_leases(options) : holdfast::sim::simulate(options);
  std::string text = describe(report) + "\n";
  if (!report.violation.empty()) {
    text += "VIOLATION: " + report.violation + "\nrepeat: holdfast-sim --seed=" + std::to_string(seed) +
            flags.repeated + " --trace\n";
  }
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fflush(stdout);
  return report.violation.empty();
}

// Runs the seeds first, first + step, ...
int run_share(const Flags& flags, uint64_t first, uint64_t step, MarkCounts& marks) {
  bool good = true;
  for (uint64_t seed = first; seed >= first && seed <= flags.last; seed += step) {
    good = run(flags.all_modes ? with_mode_of(seed, flags) : flags, seed) && good;
    marks.add_run();
  }
  return good ? 0 : 1;
}

int run_all(const Flags& flags, MarkCounts& marks) {
  if (flags.jobs == 1) return run_share(flags, flags.first, 1, marks);
  std::vector<pid_t> workers;
  for (unsigned i = 0; i < flags.jobs; ++i) {
    const pid_t worker = fork();
    if (worker == 0) _exit(run_share(flags, flags.first + i, flags.jobs, marks));
    workers.push_back(worker);
  }
  bool good = true;
  for (const pid_t worker : workers) {
    int status = 0;
    waitpid(worker, &status, 0);
    good = good && WIFEXITED(status) && WEXITSTATUS(status) == 0;
  }
  return good ? 0 : 1;
}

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
  for (int i = 1; i < argc; ++i)
    if (std::string_view(argv[i]) == "--help" || std::string_view(argv[i]) == "-h")
      return std::fputs(kUsage, stdout) < 0;
  Flags flags;
  if (const std::string wrong = parse_flags(argc, argv, flags); !wrong.empty()) {
    std::fputs(("holdfast-sim: " + wrong + "\n" + kUsage).c_str(), stderr);
    return 2;
  }
  if (!flags.history.empty()) return check_history(flags.history);
  for (const int signal : {SIGSEGV, SIGABRT, SIGBUS, SIGFPE}) std::signal(signal, last_words);
  MarkCounts marks;
  const int status = run_all(flags, marks);
  return flags.require_marks && !marks.report() ? 1 : status;
}
