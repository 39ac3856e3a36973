// `holdfastctl scrub` starts a scrub on each endpoint, and polls the member until it has repaired what it found.
#include <memory>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "doctor/scrub_progress.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

struct ScrubOptions {
  bool cluster = false;
  bool wait = true;
  env::Duration repair_timeout = std::chrono::minutes(2);
};

// Returns the line to print. `earlier` is the member's state when the command began.
absl::StatusOr<std::string> scrub_endpoint(CommandContext& session, const ScrubOptions& options,
                                           const std::string& endpoint, const holdfastpb::ScrubResponse& earlier) {
  holdfastpb::ScrubRequest request;
  request.set_start(true);
  const auto first = session.client().call(request, session.short_call(endpoint));
  if (absl::IsUnimplemented(first.status()))
    return failed_precondition("this endpoint can't scrub, because it runs etcd or a proxy");
  RETURN_IF_ERROR(first.status());
  if (!options.wait) return fmt::format("Started a scrub of {}.\n", endpoint);
  CommandDialog dialog;
  const auto poll = [&] { return session.client().call(holdfastpb::ScrubRequest(), session.short_call(endpoint)); };
  return doctor::follow_scrub(os::SystemClock(), dialog, {endpoint, earlier, *first, options.repair_timeout}, poll);
}

void scrub_endpoints(CommandContext& session, const ScrubOptions& options) {
  bool has_failed = false;
  // A member may repair itself while it waits for its turn.
  std::vector<std::pair<std::string, holdfastpb::ScrubResponse>> states;
  for (const std::string& endpoint : session.endpoints(options.cluster))
    states.emplace_back(endpoint, states.empty() || !options.wait
                                      ? holdfastpb::ScrubResponse()
                                      : session.client()
                                            .call(holdfastpb::ScrubRequest(), session.short_call(endpoint))
                                            .value_or(holdfastpb::ScrubResponse()));
  for (const auto& [endpoint, earlier] : states) {
    const absl::StatusOr<std::string> line = scrub_endpoint(session, options, endpoint, earlier);
    if (line.ok()) {
      write(escape_controls(*line, "\n"));
      continue;
    }
    has_failed = true;
    const std::string reason = client::connection_error(line.status());
    fmt::print(stderr, "Failed to scrub {}: {}.\n", escape_controls(endpoint),
               escape_controls(reason.empty() ? message(line.status()) : reason));
  }
  if (has_failed) throw cli::Exit{cli::kExitError, "", ""};
}

}  // namespace

cli::Command scrub_command(CommandContext& session) {
  const auto options = std::make_shared<ScrubOptions>();  // shared by the flags and the function
  cli::Command command;
  command.usage = "scrub";
  command.summary = "Verify the members' WALs and databases on disk, and repair corruption";
  command.description =
      "Verify the WAL and the database of each endpoint, one after the other, and wait for any repairs. Members keep\n"
      "serving meanwhile. Exits with status 1 if corruption remains or a scrub can't complete. Needs the root role.";
  command.group = kClusterGroup;
  command.flags = {
      {"cluster", &options->cluster, "scrub all members of the cluster instead of --endpoints"},
      {"wait", &options->wait, "wait for the result; with --wait=false, only start the scrubs"},
      {"repair-timeout", &options->repair_timeout, "how long to wait for a repair, or for a read error to clear"}};
  command.run = [&session, options](const cli::Arguments& arguments) {
    if (!arguments.empty()) refuse_arguments("scrub command accepts no arguments");
    scrub_endpoints(session, *options);
  };
  return command;
}

}  // namespace holdfast::ctl
