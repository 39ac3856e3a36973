// This test fixture runs lease requests against a real lease manager (etcd's lessor).
// The test sets the member's role and the leader's responses.
#pragma once

#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "apply/guarded_lessor.h"
#include "server/lease_requests.h"
#include "test/member/server/v3_world.h"

namespace holdfast::server {

class FakeLeaderLessor : public LeaderLessor {
 public:
  struct Asked {
    Question question;
    LeaseKeys keys = LeaseKeys::left_out;
  };
  void renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) override {
    absl::StatusOr<int64_t> response = error(EtcdError::timeout);
    if (!ttls.empty()) {
      response = ttls.front();
      ttls.pop_front();
    }
    env::Executor& reply_on = *question.reply_on;
    asked.push_back({std::move(question)});
    reply_on.post([done = std::move(done), response = std::move(response)]() mutable { done(std::move(response)); });
  }
  void time_to_live(Question question, LeaseKeys keys, UniqueFunction<void(absl::StatusOr<LeaseInfo>)> done) override {
    absl::StatusOr<LeaseInfo> response = error(EtcdError::timeout);
    if (!infos.empty()) {
      response = infos.front();
      infos.pop_front();
    }
    env::Executor& reply_on = *question.reply_on;
    asked.push_back({std::move(question), keys});
    reply_on.post([done = std::move(done), response = std::move(response)]() mutable { done(std::move(response)); });
  }
  std::deque<absl::StatusOr<int64_t>> ttls;  // next responses; after them, calls time out
  std::deque<absl::StatusOr<LeaseInfo>> infos;
  std::vector<Asked> asked;
};

// Access control with results set by the test. Initially everything is allowed.
class FakeAccess : public auth::Permissions {
 public:
  absl::Status require_user(const auth::Caller&) const override { return user; }
  absl::Status require_admin(const auth::Caller&) const override { return admin; }
  absl::Status may_range(const auth::Caller&, std::string_view key, std::string_view) const override {
    return key == forbidden ? error(EtcdError::permission_denied) : absl::OkStatus();
  }
  absl::Status may_put(const auth::Caller&, std::string_view key) const override {
    return key == forbidden ? error(EtcdError::permission_denied) : absl::OkStatus();
  }
  absl::Status may_delete(const auth::Caller&, std::string_view, std::string_view) const override {
    return absl::OkStatus();
  }
  uint64_t revision() const override { return 1; }
  absl::Status user, admin;
  std::string forbidden = "\xff";
};

struct LeaseWorld {
  LeaseWorld(env::Executor& apply, consensus::Proposer& proposer, consensus::LinearizableReader& reader,
             const consensus::MemberInfo& member, env::Metrics& metrics, LeaseRequests::Options options = {},
             lease::LessorOptions lease_options = {})
      : lessor(lease_options, metrics),
        leadership(raft_state, reader, options.election_timeout),
        requests({.lessor = lessor,
                  .member = member,
                  .leadership = leadership,
                  .reader = reader,
                  .proposer = proposer,
                  .permissions = access,
                  .leader = leader},
                 options) {
    lead(apply.now());
  }
  void lead(env::Instant now) {
    raft_state.set_state(raft::StateType::leader);
    raft_state.set_lead(MemberId(0xabc));
    raft_state.set_confirmed_at(now);
    lessor.promote(std::chrono::seconds(1), now);
  }
  void follow(MemberId who) {
    raft_state.set_state(raft::StateType::follower);
    raft_state.set_lead(who);
    lessor.demote();
  }

  consensus::PublishedRaftState raft_state;
  apply::GuardedLessor lessor;
  consensus::Leadership leadership;
  FakeAccess access;
  FakeLeaderLessor leader;
  LeaseRequests requests;
};

}  // namespace holdfast::server
