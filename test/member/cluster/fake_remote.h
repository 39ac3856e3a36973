// Fake of the calls to other members' peer ports. It returns the responses that the test has set.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "cluster/remote_cluster.h"

namespace holdfast::cluster {

// Returns the response set for the URL. Calls to other URLs fail with "connection refused".
class FakeRemote : public RemoteCluster {
 public:
  void get_members(const Request& request, Done<Membership> done) override {
    respond(request, memberships, std::move(done));
  }
  void get_versions(const Request& request, Done<Versions> done) override {
    respond(request, versions, std::move(done));
  }
  void get_status(const Request& request, const std::vector<std::string>&, Done<MemberStatus> done) override {
    respond(request, statuses, std::move(done));
  }
  void is_downgrading(const Request& request, Done<bool> done) override {
    respond(request, downgrading, std::move(done));
  }
  void get_hash(const Request& request, ClusterId, Revision, Done<mvcc::HashResult> done) override {
    respond(request, hashes, std::move(done));
  }
  void request_repair(const Request& request, std::string, Done<std::string> done) override {
    respond(request, {}, std::move(done));
  }
  void promote(const Request& request, MemberId id, const std::string& token,
               Done<std::vector<membership::MemberRecord>> done) override {
    promoted.emplace_back(id, token);
    respond(request, promotions, std::move(done));
  }

  std::map<std::string, absl::StatusOr<Membership>> memberships;
  std::map<std::string, absl::StatusOr<Versions>> versions;
  std::map<std::string, absl::StatusOr<MemberStatus>> statuses;
  std::map<std::string, absl::StatusOr<bool>> downgrading;
  std::map<std::string, absl::StatusOr<mvcc::HashResult>> hashes;
  std::map<std::string, absl::StatusOr<std::vector<membership::MemberRecord>>> promotions;
  std::vector<std::string> asked;
  std::vector<std::pair<MemberId, std::string>> promoted;

 private:
  template <class T>
  void respond(const Request& request, const std::map<std::string, absl::StatusOr<T>>& responses, Done<T> done) {
    asked.push_back(request.url);
    const auto it = responses.find(request.url);
    absl::StatusOr<T> result = absl::UnavailableError("connection refused");
    if (it != responses.end()) result = it->second;
    request.reply_on->post([result = std::move(result), done = std::move(done)]() mutable { done(std::move(result)); });
  }
};

}  // namespace holdfast::cluster
