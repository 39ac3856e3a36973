// The requests that a job's workflow can await. Each context's reply_on must be the workflow's executor.
#pragma once

#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster/remote_cluster.h"
#include "consensus/request_path.h"
#include "env/async.h"

namespace holdfast::jobs {

inline consensus::ProposalDone status_only(const env::Pending<absl::Status>& pending) {
  return [done = pending.callback()](std::unique_ptr<apply::Result> result) { done(std::move(result->status)); };
}

inline env::Pending<absl::Status> propose(consensus::Proposer& proposer, const consensus::CallContext& context,
                                          api::Command command, std::string_view request) {
  env::Pending<absl::Status> pending;
  proposer.propose(context, command, request, status_only(pending));
  return pending;
}

inline env::Pending<absl::Status> wait_read(consensus::LinearizableReader& reader,
                                            const consensus::CallContext& context) {
  return env::call<absl::Status>(&consensus::LinearizableReader::wait_read, reader, context);
}

inline env::Pending<cluster::StatusSurvey::Responses> query_machines(const cluster::StatusSurvey& survey,
                                                                     std::vector<std::vector<std::string>> urls) {
  return env::call<cluster::StatusSurvey::Responses>(&cluster::StatusSurvey::query, survey, std::move(urls));
}

inline env::Pending<cluster::MemberStatuses> query_members(const cluster::StatusSurvey& survey,
                                                           std::vector<membership::MemberRecord> members) {
  return env::call<cluster::MemberStatuses>(&cluster::StatusSurvey::query_members, survey, std::move(members));
}

}  // namespace holdfast::jobs
