// These classes make the calls that examine and change the members with the session's client.
#pragma once

#include "apps/holdfastctl/session.h"
#include "doctor/member_queries.h"
#include "doctor/member_replacement.h"

namespace holdfast::ctl {

class SessionQueries final : public doctor::MemberQueries {
 public:
  explicit SessionQueries(CommandContext& session) : session_(session) {}

  absl::StatusOr<pb::StatusResponse> status(const std::string& endpoint) override;
  absl::StatusOr<pb::RangeResponse> read(const std::string& endpoint) override;
  absl::StatusOr<pb::AlarmResponse> alarms(const std::string& endpoint) override;
  absl::StatusOr<pb::HashKVResponse> hash_keys(const std::string& endpoint, int64_t revision) override;
  doctor::MemberQueries::StateHashes hash_state(const std::vector<std::string>& endpoints) override;

 private:
  CommandContext& session_;
};

class SessionMembership final : public doctor::MembershipCalls {
 public:
  explicit SessionMembership(CommandContext& session) : session_(session) {}

  absl::StatusOr<pb::MemberListResponse> list(doctor::Consistency consistency, const std::string& url) override;
  absl::StatusOr<pb::StatusResponse> status(const std::string& url) override;
  std::optional<cluster::MemberStatus> view() override;
  doctor::ClusterReport survey() override;
  absl::StatusOr<pb::MemberAddResponse> add(const pb::MemberAddRequest& request) override;
  absl::Status promote(uint64_t id) override;
  absl::Status remove(uint64_t id, const std::string& url) override;
  absl::Status move_leader(const std::string& url, uint64_t successor) override;

 private:
  CommandContext& session_;
};

}  // namespace holdfast::ctl
