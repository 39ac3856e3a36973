#include "apps/holdfastctl/session_members.h"

#include <algorithm>
#include <future>

#include "apps/holdfastctl/cluster_report.h"

namespace holdfast::ctl {

namespace {

// A call to a member that is down takes the whole timeout, so a long --command-timeout doesn't apply.
env::Duration probe_timeout(CommandContext& session) {
  return std::min<env::Duration>(session.options().command_timeout, std::chrono::seconds(5));
}

}  // namespace

absl::StatusOr<pb::StatusResponse> SessionQueries::status(const std::string& endpoint) {
  return session_.client().call(pb::StatusRequest(), session_.short_call(endpoint));
}

absl::StatusOr<pb::RangeResponse> SessionQueries::read(const std::string& endpoint) {
  pb::RangeRequest request;
  request.set_key("health");
  request.set_count_only(true);
  return session_.client().call(request, session_.short_call(endpoint));
}

absl::StatusOr<pb::AlarmResponse> SessionQueries::alarms(const std::string& endpoint) {
  return session_.client().call(pb::AlarmRequest(), session_.short_call(endpoint));
}

absl::StatusOr<pb::HashKVResponse> SessionQueries::hash_keys(const std::string& endpoint, int64_t revision) {
  pb::HashKVRequest request;
  request.set_revision(revision);
  return session_.client().call(request, session_.short_call(endpoint));
}

doctor::MemberQueries::StateHashes SessionQueries::hash_state(const std::vector<std::string>& endpoints) {
  client::Client& client = session_.client();
  std::map<std::string, std::future<absl::StatusOr<holdfastpb::HashStateResponse>>> calls;
  for (const std::string& endpoint : endpoints)
    calls[endpoint] = std::async(std::launch::async, [&client, options = session_.short_call(endpoint)] {
      return client.call(holdfastpb::HashStateRequest(), options);
    });
  StateHashes hashes;
  for (auto& [endpoint, call] : calls) hashes.emplace(endpoint, call.get());
  return hashes;
}

absl::StatusOr<pb::MemberListResponse> SessionMembership::list(doctor::Consistency consistency,
                                                               const std::string& url) {
  pb::MemberListRequest request;
  request.set_linearizable(consistency == doctor::Consistency::linearizable);
  return session_.relay(request, session_.short_call(url));
}

absl::StatusOr<pb::StatusResponse> SessionMembership::status(const std::string& url) {
  return session_.relay(
      pb::StatusRequest(),
      {.timeout = url.empty() ? session_.options().command_timeout : probe_timeout(session_), .endpoint = url});
}

std::optional<cluster::MemberStatus> SessionMembership::view() {
  const auto peers = session_.client().call(holdfastpb::PeersRequest(), session_.short_call());
  return peers.ok() ? cluster::parse_member_status(peers->status()) : std::nullopt;
}

doctor::ClusterReport SessionMembership::survey() {
  const env::Duration timeout = session_.exchange_command_timeout(probe_timeout(session_));
  doctor::ClusterReport report = survey_members(session_);
  session_.exchange_command_timeout(timeout);
  return report;
}

absl::StatusOr<pb::MemberAddResponse> SessionMembership::add(const pb::MemberAddRequest& request) {
  return session_.relay(request, session_.short_call());
}

absl::Status SessionMembership::promote(uint64_t id) {
  pb::MemberPromoteRequest request;
  request.set_id(id);
  return session_.relay(request, session_.short_call()).status();
}

absl::Status SessionMembership::remove(uint64_t id, const std::string& url) {
  pb::MemberRemoveRequest request;
  request.set_id(id);
  return session_.relay(request, session_.short_call(url)).status();
}

absl::Status SessionMembership::move_leader(const std::string& url, uint64_t successor) {
  pb::MoveLeaderRequest request;
  request.set_targetid(successor);
  return session_.relay(request, {.timeout = probe_timeout(session_), .endpoint = url}).status();
}

}  // namespace holdfast::ctl
