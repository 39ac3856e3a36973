#include "apps/holdfastctl/delete_guard.h"

#include <unistd.h>

#include "apps/holdfastctl/session_cluster.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "history/all_keys.h"

namespace holdfast::ctl {

namespace {

// A job in the background would be stopped at the prompt.
bool is_attended() {
  const pid_t foreground = tcgetpgrp(STDIN_FILENO);
  return isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 && (foreground <= 0 || foreground == getpgrp());
}

}  // namespace

void DeleteGuard::check(const pb::DeleteRangeRequest& request) {
  if (is_confirmed_ || !is_attended()) return;
  SessionCluster cluster(session_);
  if (!history::covers_all_keys(cluster, request.key(), request.range_end())) return;
  cli::confirm("This range contains ALL keys. Delete them?");
  is_confirmed_ = true;
}

void DeleteGuard::check(const pb::TxnRequest& request) {
  for (const auto* branch : {&request.success(), &request.failure()})
    for (const pb::RequestOp& operation : *branch)
      if (operation.has_request_delete_range()) check(operation.request_delete_range());
}

void DeleteGuard::report(const pb::DeleteRangeResponse& response, int64_t revision) {
  if (response.deleted() == 0 || !is_confirmed_) return;
  is_confirmed_ = false;
  const doctor::AdviceCommand command{
      session_.program(), session_.connection_flags(),
      session_.is_set("endpoints") ? fmt::format("{}", fmt::join(session_.options().endpoints, ",")) : "",
      !variable_for("endpoints").empty()};
  fmt::print(stderr, "Until the next compaction, you can restore the keys with {}.\n",
             command(fmt::format("undo --prefix= --only-deleted --to-revision={}", revision - 1)));
}

void DeleteGuard::report(const pb::TxnResponse& response) {
  for (const pb::ResponseOp& each : response.responses())
    report(each.response_delete_range(), response.header().revision());
}

}  // namespace holdfast::ctl
