// RemoteCluster is the interface for sending a request other than a raft message to another member's peer port.
// MemberSurvey sends one request to several members in parallel, and VersionSurvey queries their versions.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/task.h"
#include "base/types.h"
#include "cluster/member_status.h"
#include "env/executor.h"
#include "membership/cluster.h"
#include "mvcc/store.h"

namespace holdfast::cluster {

// RemoteCluster sends requests other than raft messages to the peer ports of other members (etcd
// server/etcdserver/cluster_util.go; PEERH-02, PEERH-03, PEERH-06, PEERH-07, PEERH-08, RAFT-29). peer/ implements it
// over HTTP, the simulator over its virtual network.
//
// Each call sends one request to one URL: "http://host:port", without a path. Redirects are not followed. Thread-safe.
// The callback runs exactly once, on `reply_on`, never inside the call. If there is no response after `timeout`, it
// gets UNAVAILABLE.
class RemoteCluster {
 public:
  virtual ~RemoteCluster() = default;

  struct Request {
    std::string url;
    env::Duration timeout;
    env::Executor* reply_on;
  };
  template <class T>
  using Done = UniqueFunction<void(absl::StatusOr<T>)>;

  // GET /members. The cluster id comes from the header X-Etcd-Cluster-Id. Any other kind of response is an error.
  struct Membership {
    ClusterId cluster;
    std::vector<membership::MemberRecord> members;
  };
  virtual void get_members(const Request& request, Done<Membership> done) = 0;

  // GET /version; `cluster` may be "not_decided". Unset fields are empty.
  struct Versions {
    std::string server;
    std::string cluster;
    bool is_holdfast = false;  // otherwise etcd
  };
  virtual void get_versions(const Request& request, Done<Versions> done) = 0;

  // GET /holdfast/status. UNIMPLEMENTED if the member runs etcd. A caller that is a running member passes its peer URLs
  // as `own_urls`, so that a receiver that is still waiting for a cluster learns where to find it.
  virtual void get_status(const Request& request, const std::vector<std::string>& own_urls,
                          Done<MemberStatus> done) = 0;

  // GET /downgrade/enabled.
  virtual void is_downgrading(const Request& request, Done<bool> done) = 0;

  // GET /members/hashkv: the hash of the member's data at `revision` (0: its current one). Errors besides UNAVAILABLE:
  // compacted, future_rev, cluster_id_mismatch (PEERH-06).
  virtual void get_hash(const Request& request, ClusterId cluster, Revision revision, Done<mvcc::HashResult> done) = 0;

  // POST /holdfast/repair, with an encoded RepairRequest. Returns the encoded RepairResponse (repair_messages.h).
  virtual void request_repair(const Request& request, std::string body, Done<std::string> done) = 0;

  // POST /members/promote/{id}, to the leader. `token` is sent in the header Authorization, if it isn't empty. Returns
  // the members after the promotion. The response's status code determines the error (etcd promoteMemberHTTP):
  //  - 408: timeout
  //  - 412: learner_not_ready or member_not_learner, whichever text is in the body
  //  - 404: member_not_found
  //  - any other: Unknown "member promote: unknown error(<body>)"
  virtual void promote(const Request& request, MemberId id, const std::string& token,
                       Done<std::vector<membership::MemberRecord>> done) = 0;
};

// MemberSurvey sends one request to several members in parallel. It tries the peer URLs of each member in turn until
// one responds.
template <class T>
struct MemberSurvey {
  env::Executor& executor;
  env::Duration timeout;  // for each URL
  // Sends the request to one URL, typically by calling a method of RemoteCluster.
  std::function<void(const RemoteCluster::Request&, RemoteCluster::Done<T>)> question;
  // Called for each URL that fails. The same member may still respond at another URL. May be empty.
  std::function<void(MemberId, const std::string& url, const absl::Status&)> failed;

  // For a member that responds at none of its URLs: the last error.
  using Responses = std::map<MemberId, absl::StatusOr<T>>;

  // Any thread. `question` and `done` run on the executor, never inside the call.
  void query(std::vector<membership::MemberRecord> members, UniqueFunction<void(Responses)> done) && {
    auto pending = std::make_shared<Pending>(  // shared by the pending requests
        Pending{std::move(*this), members.size(), {}, std::move(done)});
    pending->survey.executor.post([pending, members = std::move(members)]() mutable {
      if (members.empty()) return pending->done({});
      for (membership::MemberRecord& member : members)
        query_next(pending, std::move(member), 0, absl::UnavailableError("no peer URL"));
    });
  }

 private:
  struct Pending {
    MemberSurvey survey;
    size_t open = 0;
    Responses responses;
    UniqueFunction<void(Responses)> done;
    void add(MemberId id, absl::StatusOr<T> response) {
      responses.insert_or_assign(id, std::move(response));
      if (--open == 0) done(std::move(responses));
    }
  };

  static void query_next(const std::shared_ptr<Pending>& pending, membership::MemberRecord member, size_t next,
                         absl::Status last) {
    if (next >= member.peer_urls.size()) return pending->add(member.id, std::move(last));
    const MemberSurvey& survey = pending->survey;
    const RemoteCluster::Request request{member.peer_urls[next], survey.timeout, &survey.executor};
    survey.question(request, [pending, member = std::move(member), next](absl::StatusOr<T> response) mutable {
      // Unimplemented is a response too, and another URL of the same member would give the same one.
      if (response.ok() || absl::IsUnimplemented(response.status()))
        return pending->add(member.id, std::move(response));
      if (pending->survey.failed) pending->survey.failed(member.id, member.peer_urls[next], response.status());
      query_next(pending, std::move(member), next + 1, response.status());
    });
  }
};

// The response of each member, or why there is none.
using MemberStatuses = std::map<MemberId, absl::StatusOr<MemberStatus>>;

// StatusSurvey queries the status of several machines in parallel, whether or not they are members.
struct StatusSurvey {
  env::Executor& executor;
  RemoteCluster* remote;                   // null: every request fails
  env::Duration timeout;                   // for each URL
  std::vector<std::string> own_urls = {};  // the caller's peer URLs, which tell a waiting machine of the cluster

  // Takes the peer URLs of each machine, and returns the responses in the same order. Any thread. `done` runs on the
  // executor, never inside the call.
  using Responses = std::vector<absl::StatusOr<MemberStatus>>;
  void query(std::vector<std::vector<std::string>> machines, UniqueFunction<void(Responses)> done) const;
  // Like query(), but takes cluster members and returns the responses by member ID.
  void query_members(std::vector<membership::MemberRecord> members, UniqueFunction<void(MemberStatuses)> done) const;
};

// nullopt for a member that didn't respond.
using MemberVersions = std::map<MemberId, std::optional<RemoteCluster::Versions>>;

// Returns FailedPrecondition, with the possible remedies, if a member is too old to be in a cluster with this server.
absl::Status check_none_too_old(const MemberVersions& versions);

// VersionSurvey asks the other members which server version and cluster version they run (etcd getMembersVersions).
struct VersionSurvey {
  env::Executor& executor;
  RemoteCluster* remote;  // if null, nothing is sent and the result is nullopt for every member
  Logger& log;
  env::Duration timeout;               // for each URL
  LogLevel failures = LogLevel::warn;  // level at which members that don't respond are logged

  // Queries all `members` in parallel; this member must not be among them. Any thread. `done` runs on the executor,
  // never inside the call.
  void query(const std::vector<membership::MemberRecord>& members, UniqueFunction<void(MemberVersions)> done) const;
};

}  // namespace holdfast::cluster
