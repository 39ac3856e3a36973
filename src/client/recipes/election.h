// Elects a leader among processes, with the keys that etcd's clients use. Candidates use Election;
// LeaderObserver reports the current leader and later changes.
//
//   Election election(session, "scheduler");
//   return election.campaign("host-1");             // leads until resign(), or until the session is lost
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/client.h"
#include "recipes/lock.h"

namespace holdfast::client {
class AsyncObserver;
}

namespace holdfast::recipes {

namespace pb = etcdserverpb;

class Election {
 public:
  // A second election with the same session and name fails with FAILED_PRECONDITION while the first is a candidate.
  // `session` must outlive the election.
  Election(Session& session, std::string name) : candidacy_(session, std::move(name)) {}

  // Waits until this session leads, and announces `value`. Returns "election: not leader" if the session was lost
  // during the wait. After any failure, the session doesn't lead, even if it did before. Its key may remain, as after a
  // failure of Mutex::acquire().
  [[nodiscard]] absl::Status campaign(const std::string& value, const client::CallOptions& options = {});
  // Announces another value. Returns "election: not leader" if the session doesn't lead.
  [[nodiscard]] absl::Status proclaim(const std::string& value, const client::CallOptions& options = {});
  // Lets the next candidate lead. If it fails, the session doesn't lead, but may block others until a further call
  // succeeds.
  [[nodiscard]] absl::Status resign(const client::CallOptions& options = {});

  // Returns the leader's key and value, or "election: no leader".
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> leader(const client::CallOptions& options = {});

  // The key of this session's candidacy, and its create revision; 0 unless it leads.
  const std::string& key() const { return candidacy_.key(); }
  int64_t revision() const { return candidacy_.revision(); }

 private:
  Candidacy candidacy_;
};

// Reads the leaders of an election: first the current one, then each new value and each new leader. Leaders that have
// resigned by the time of the call may be left out.
class LeaderObserver {
 public:
  // `client` must outlive the observer.
  LeaderObserver(client::Client& client, const std::string& name);
  ~LeaderObserver();

  // Waits for the next leader or value. Of the options, only the timeout is used. After an error, the next call
  // continues where this one stopped.
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> next(const client::CallOptions& options = {});

 private:
  client::Client& client_;
  std::unique_ptr<client::AsyncObserver> observer_;
};

}  // namespace holdfast::recipes
