// `holdfastctl scrub` starts a scrub on each endpoint, and polls the member until it has repaired what it found.
#include <memory>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::ctl {

namespace {

constexpr env::Duration kScrubPollInterval = std::chrono::milliseconds(250);

struct ScrubOptions {
  bool cluster = false;
  bool wait = true;
  env::Duration repair_timeout = std::chrono::minutes(2);
};

std::string list_corruption(bool wal, bool pages, uint64_t records) {
  std::vector<std::string> parts;
  if (wal) parts.emplace_back("the WAL");
  if (pages) parts.emplace_back("database pages");
  if (records != 0) parts.push_back(fmt::format("{} database record{}", records, records == 1 ? "" : "s"));
  return fmt::format("{}", fmt::join(parts, ", "));
}

// Returns the line to print. `earlier` is the member's state when the command began.
absl::StatusOr<std::string> scrub_endpoint(CommandContext& session, const ScrubOptions& options,
                                           const std::string& endpoint, const holdfastpb::ScrubResponse& earlier) {
  holdfastpb::ScrubRequest request;
  request.set_start(true);
  const auto first = session.client().call(request, session.short_call(endpoint));
  if (absl::IsUnimplemented(first.status()))
    return failed_precondition("this endpoint can't scrub, because it runs etcd, a proxy or Holdfast 0.1.0");
  RETURN_IF_ERROR(first.status());
  if (!options.wait) return fmt::format("Started a scrub of {}.\n", endpoint);
  const holdfastpb::ScrubResponse& before = earlier.started_unix_ns() == first->started_unix_ns() ? earlier : *first;
  ProgressLine progress;
  const auto began = std::chrono::steady_clock::now();
  auto progressed = began;
  // A repair is counted just after it takes effect, so the result comes from one more poll.
  for (bool was_done = false;;) {
    wait_for(kScrubPollInterval);
    const auto state = session.client().call(holdfastpb::ScrubRequest(), session.short_call(endpoint));
    RETURN_IF_ERROR(state.status());
    if (state->started_unix_ns() != first->started_unix_ns())
      return absl::AbortedError("the member has restarted. Read its server log, and scrub it again");
    const auto now = std::chrono::steady_clock::now();
    const bool is_complete = state->passes() > first->passes();
    const std::string remaining =
        list_corruption(state->has_corrupt_wal(), state->has_corrupt_page(), state->corrupt_records());
    const std::string repaired =
        list_corruption(state->wal_repairs() > before.wal_repairs(), state->page_repairs() > before.page_repairs(),
                        state->record_repairs() - before.record_repairs());
    const bool is_done = is_complete && remaining.empty();
    if (was_done && is_done)
      return fmt::format("Scrubbed {} in {:.1f}s: {}.\n", endpoint, env::in_seconds(now - began),
                         repaired.empty() ? "no corruption found" : "repaired corruption in " + repaired);
    was_done = is_done;
    progress.show(fmt::format("Scrubbing {}{}", endpoint, remaining.empty() ? "" : ": repairing " + remaining));
    if (is_done || (!is_complete && !state->has_corrupt_page() && state->error().empty())) progressed = now;
    if (now - progressed <= std::max(options.repair_timeout, env::Duration::zero())) continue;
    return absl::DataLossError(fmt::format("{}{}{}. The member keeps trying; its server log has the details",
                                           is_complete ? "" : "the pass is incomplete: ",
                                           remaining.empty() ? state->error() : "corruption remains in " + remaining,
                                           repaired.empty() ? "" : " (repaired: " + repaired + ")"));
  }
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
      write(*line);
      continue;
    }
    has_failed = true;
    const std::string reason = client::connection_error(line.status());
    fmt::print(stderr, "Failed to scrub {}: {}.\n", endpoint, reason.empty() ? message(line.status()) : reason);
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
