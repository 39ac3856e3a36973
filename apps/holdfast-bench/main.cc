// holdfast-bench: benchmark for servers with etcd's API. See --help.
#include <csignal>
#include <cstdio>
#include <fstream>

#include "apps/holdfast-bench/cluster_load.h"
#include "apps/holdfast-bench/load.h"
#include "apps/holdfast-bench/watch.h"
#include "base/errors.h"
#include "config/build_info.h"
#include "config/secrets.h"
#include "fmt/format.h"
#include "os/crash_report.h"
#include "os/posix_file_system.h"
#include "os/system.h"

namespace holdfast::bench {
namespace {

absl::StatusOr<LoadResult> run(const BenchOptions& options) {
  os::SystemClock clock;
  os::PosixFileSystem files;
  if (options.operation == Operation::sync) return run_syncs(options, files, clock);
  if (options.operation == Operation::watch) return run_watch(options, clock);
  static std::atomic<bool> interrupted;
  std::signal(SIGINT, [](int) {
    interrupted = true;
    std::signal(SIGINT, SIG_DFL);
  });
  if (options.operation == Operation::cluster) return run_cluster(options, clock, interrupted);
  return run_load(options, clock, interrupted);
}

}  // namespace
}  // namespace holdfast::bench

int main(int argc, char** argv) {
  using namespace holdfast;
  os::report_crashes();
  std::signal(SIGPIPE, SIG_IGN);
  if (argc == 2 && std::string_view(argv[1]) == "--version") {
    fmt::print("{}", config::tool_version_text("holdfast-bench"));
    return 0;
  }
  auto line = bench::parse(config::take_arguments(argc, argv));
  if (!line.ok()) {
    fmt::print(stderr, "holdfast-bench: {}\nSee holdfast-bench --help.\n", message(line.status()));
    return 2;
  }
  if (line->help) {
    fmt::print("{}", bench::usage());
    return 0;
  }
  const bench::BenchOptions& options = line->options;
  const absl::StatusOr<bench::LoadResult> outcome = bench::run(options);
  if (!outcome.ok()) {
    fmt::print(stderr, "holdfast-bench: {}\n", message(outcome.status()));
    return 1;
  }
  fmt::print("{}", options.format == bench::ReportFormat::json ? bench::to_json(options, *outcome)
                                                               : bench::to_text(options, *outcome));
  if (!options.svg_file.empty() && !(std::ofstream(options.svg_file) << bench::to_svg(options, *outcome)).flush()) {
    fmt::print(stderr, "holdfast-bench: can't write {}\n", options.svg_file);
    return 1;
  }
  return outcome->failures == 0 ? 0 : 1;
}
