#include "apps/holdfastctl/session_cluster.h"

#include "apps/holdfastctl/cluster_report.h"
#include "base/errors.h"
#include "doctor/diagnosis.h"

namespace holdfast::ctl {

namespace {

class SessionWatch final : public history::ChangeStream {
 public:
  SessionWatch(CommandContext& session, const pb::WatchCreateRequest& request)
      : client_(session.client()), stream_(client_.watch(request, session.short_call())) {}

  bool next(pb::WatchResponse& response, env::Duration timeout) override { return stream_.next(response, timeout); }
  bool timed_out() const override { return stream_.timed_out(); }
  absl::Status status() const override { return CommandContext::relayed(stream_.status()); }
  void request_progress() override { client_.request_progress().IgnoreError(); }

 private:
  client::Client& client_;
  client::Stream<pb::WatchResponse> stream_;
};

// Returns the first endpoint that can serve linearizable requests, or else the first one.
std::string first_serving_endpoint(CommandContext& session) {
  const std::vector<std::string>& endpoints = session.options().endpoints;
  client::Client& client = session.client();  // exits without endpoints
  if (endpoints.size() == 1) return endpoints.front();
  // The first round doesn't wait long for a member that is down.
  for (const env::Duration timeout : {env::Duration(std::chrono::seconds(1)), session.options().command_timeout})
    for (const std::string& endpoint : endpoints) {
      const auto status = client.call(pb::StatusRequest(), {.timeout = timeout, .endpoint = endpoint});
      if (status.ok() ? status->leader() != 0 && !status->islearner() : doctor::is_refusal(status.status()))
        return endpoint;
    }
  return endpoints.front();
}

}  // namespace

history::PastSources SessionCluster::sources(utl::BackupAccess& access, bool asks_all_members) {
  const std::string endpoint = first_serving_endpoint(session_);
  session_.client().set_endpoints({endpoint});
  return {.cluster = *this,
          .dialog = dialog_,
          .endpoint = endpoint,
          .endpoints = session_.options().endpoints,
          .timeout = session_.options().command_timeout,
          .asks_all_members = asks_all_members,
          .backup = access.url.empty() ? nullptr : &access,
          .timeline = access.timeline};
}

absl::StatusOr<pb::RangeResponse> SessionCluster::range(const pb::RangeRequest& request) {
  return session_.relay(request, session_.short_call());
}

absl::StatusOr<pb::TxnResponse> SessionCluster::txn(const pb::TxnRequest& request) {
  return session_.relay(request, session_.short_call());
}

absl::StatusOr<bool> SessionCluster::has_lease(LeaseId lease) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(lease.value);
  ASSIGN_OR_RETURN(const auto response, session_.relay(request, session_.short_call()));
  return response.ttl() >= 0;
}

absl::StatusOr<pb::MemberListResponse> SessionCluster::members() {
  return session_.relay(pb::MemberListRequest(), session_.short_call());
}

std::unique_ptr<history::ChangeStream> SessionCluster::watch(const pb::WatchCreateRequest& request) {
  return std::make_unique<SessionWatch>(session_, request);
}

absl::StatusOr<pb::StatusResponse> SessionCluster::status(const std::string& endpoint, env::Duration timeout) {
  return session_.relay(pb::StatusRequest(), {.timeout = timeout, .endpoint = endpoint});
}

absl::StatusOr<holdfastpb::RevisionAtResponse> SessionCluster::revision_at(const holdfastpb::RevisionAtRequest& request,
                                                                           const std::string& endpoint,
                                                                           env::Duration timeout) {
  return session_.relay(request, {.timeout = timeout, .endpoint = endpoint});
}

}  // namespace holdfast::ctl
