// Non-blocking distributed locks and leader election (CNC-02..04). Mutex, Election and the server's Lock and Election
// services are built on these classes. Used on the transport's executor. The client and the watcher must outlive them.
//
// Candidate waits for a lock or for leadership, and AsyncObserver reports the leaders. Free functions build the
// transactions that proclaim and resign, and wait until older keys are gone.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "client/async_client.h"
#include "client/steps.h"
#include "client/watcher.h"

namespace holdfast::client {

// Timeout for deleting the key of a failed attempt: long enough for the election of another Raft leader. If it expires,
// the key remains until its lease ends.
inline constexpr env::Duration kWithdrawTimeout = std::chrono::seconds(10);

// Returns "NAME/LEASE", with the lease ID in hexadecimal.
std::string candidate_key(const std::string& name, int64_t lease);
// proclamation() builds a transaction that sets the value of a candidate's key, and resignation() one that deletes the
// key. Both take effect only if the key's create revision is still `revision`.
pb::TxnRequest proclamation(const std::string& key, int64_t revision, int64_t lease, const std::string& value);
pb::TxnRequest resignation(const std::string& key, int64_t revision);

// Calls `done` once all keys with `prefix` that were created before `revision` are deleted, or on an error (CNC-03).
void wait_for_older_keys(Steps& steps, Watcher& watcher, const std::string& prefix, int64_t revision, Steps::Done done);

// One attempt to acquire a lock or win an election. Puts the key "NAME/LEASE", and wins when that is the oldest key
// with the prefix "NAME/". Goal::try_lock fails instead of waiting.
//
// All attempts with one lease share the key, and a retry may overtake the attempt that it replaces. So an attempt wins only
// if it has written the key last, and a failed one deletes the key only if it has written it last.
class Candidate {
 public:
  enum class Goal : uint8_t { lock, try_lock, lead };
  struct Request {
    Goal goal;
    std::string name;
    int64_t lease = 0;
    std::string value;  // for `lead`
  };
  // Starts the attempt. `done` gets OK when the candidate has won, or an error. It runs in a later task, unless the
  // candidate is destroyed first.
  Candidate(AsyncClient& client, Watcher& watcher, Request request, const CallOptions& options, Steps::Done done);

  // Stops waiting and deletes the key; then `done` gets the reason. A key whose transaction has no response yet remains
  // until the lease ends, as with etcd's client.
  void withdraw(const absl::Status& reason);

  const std::string& key() const { return key_; }
  // The key's create revision; 0 if it isn't known to exist.
  int64_t revision() const { return revision_; }
  // False once the key is known to be gone.
  bool may_have_key() const { return revision_ != 0 || !has_entered_; }
  // The response header of the transaction that put the key. For a lock that had to wait, the header of the read that
  // confirmed its ownership.
  const pb::ResponseHeader& header() const { return header_; }
  // The error that `done` gets if the lease ends before the candidate has won.
  absl::Status lost_error() const;

 private:
  void enter();
  void on_entered(const pb::TxnResponse& response);
  void write_key_again();
  void on_written(const pb::TxnResponse& response);
  void wait();
  void check_key();
  void lose();
  void finish(const absl::Status& status) { std::exchange(done_, nullptr)(status); }

  Watcher& watcher_;
  const Request request_;
  const std::string key_;
  int64_t revision_ = 0;
  int64_t written_at_ = 0;  // the revision of its last put
  bool has_entered_ = false;
  pb::ResponseHeader header_;
  Steps::Done done_;  // null after the end
  Steps steps_;
};

// Reads the leaders of an election: the current one, then each new value and each new leader. It holds at most one
// watch response for a caller that is slow.
class AsyncObserver {
 public:
  AsyncObserver(AsyncClient& client, Watcher& watcher, const std::string& name);

  // Sets `leader` to the next one, and calls `done` in a later task. One call at a time. `done` mustn't destroy the
  // observer. The read or the watch continues after a timeout.
  void next(pb::RangeResponse& leader, std::optional<env::Duration> timeout, Steps::Done done);

 private:
  void find_leader();
  void watch();
  void on_events(const pb::WatchResponse& response);
  void add(const pb::ResponseHeader& header, const mvccpb::KeyValue& kv);
  void deliver();
  void fail(const absl::Status& status);

  Watcher& watcher_;
  const std::string prefix_;
  std::string key_;            // the leader's; empty: there is none
  int64_t next_revision_ = 0;  // where the watch continues; 0: the leader must be read
  int64_t last_added_ = 0;     // mod revision
  bool running_ = false;       // steps_ has a call or a watch
  std::deque<pb::RangeResponse> unread_;
  absl::Status unread_error_;  // came while nobody waited
  pb::RangeResponse* result_ = nullptr;
  Steps::Done done_;  // null: nobody waits
  Steps steps_;
  Steps timer_;
};

}  // namespace holdfast::client
