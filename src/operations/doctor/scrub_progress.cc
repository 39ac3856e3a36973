#include "doctor/scrub_progress.h"

#include <algorithm>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::doctor {

namespace {

constexpr env::Duration kScrubPollInterval = std::chrono::milliseconds(250);

std::string list_corruption(bool wal, bool pages, uint64_t records) {
  std::vector<std::string> parts;
  if (wal) parts.emplace_back("the WAL");
  if (pages) parts.emplace_back("database pages");
  if (records != 0) parts.push_back(fmt::format("{} database record{}", records, records == 1 ? "" : "s"));
  return fmt::format("{}", fmt::join(parts, ", "));
}

}  // namespace

absl::StatusOr<std::string> follow_scrub(const env::Clock& clock, env::Dialog& dialog, const StartedScrub& scrub,
                                         absl::FunctionRef<absl::StatusOr<holdfastpb::ScrubResponse>()> poll) {
  const auto& [endpoint, earlier, first, repair_timeout] = scrub;
  const holdfastpb::ScrubResponse& before = earlier.started_unix_ns() == first.started_unix_ns() ? earlier : first;
  const absl::Cleanup end_progress = [&] { dialog.show_progress(""); };
  const auto began = clock.now();
  auto progressed = began;
  // A repair is counted just after it takes effect, so the result comes from one more poll.
  for (bool was_done = false;;) {
    dialog.pause(kScrubPollInterval);
    const auto state = poll();
    RETURN_IF_ERROR(state.status());
    if (state->started_unix_ns() != first.started_unix_ns())
      return absl::AbortedError("the member has restarted. Read its server log, and scrub it again");
    const auto now = clock.now();
    const bool is_complete = state->passes() > first.passes();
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
    dialog.show_progress(fmt::format("Scrubbing {}{}", endpoint, remaining.empty() ? "" : ": repairing " + remaining));
    if (is_done || (!is_complete && !state->has_corrupt_page() && state->error().empty())) progressed = now;
    if (now - progressed <= std::max(repair_timeout, env::Duration::zero())) continue;
    return absl::DataLossError(fmt::format("{}{}{}. The member keeps trying; its server log has the details",
                                           is_complete ? "" : "the pass is incomplete: ",
                                           remaining.empty() ? state->error() : "corruption remains in " + remaining,
                                           repaired.empty() ? "" : " (repaired: " + repaired + ")"));
  }
}

}  // namespace holdfast::doctor
