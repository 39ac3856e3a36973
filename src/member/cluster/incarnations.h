// IncarnationGate decides which process may act as a peer's member ID, so that a clone can't take the original's place
// (docs/decisions/0117, rule 7). DuplicateReports logs and lists the IDs under which two processes run.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string_view>

#include "base/log.h"
#include "base/mutex.h"
#include "base/types.h"
#include "env/clock.h"
#include "env/process.h"

namespace holdfast::cluster {

// A random number that identifies one process of a member. etcd sends none.
enum class Incarnation : uint64_t { unknown };
Incarnation draw_incarnation(env::SecretRandom& random);

// The transport has one for each peer. Pure, and not thread-safe.
class IncarnationGate {
 public:
  enum class Verdict : uint8_t {
    admitted,
    undecided,  // refused for now; it may be a restart
    duplicate,  // refused, because another process is known to run at the same time
  };
  // `timeout` is the longest silence of a live connection (--raft-read-timeout).
  explicit IncarnationGate(env::Duration timeout) : timeout_(timeout) {}

  // For a request that the peer has sent. Incarnation::unknown is always admitted.
  Verdict on_request(Incarnation sender, env::Instant now);
  // For any data on a connection to the peer's stored URL.
  Verdict on_response(Incarnation sender, env::Instant now);
  // A stream from or to that process has ended.
  void on_closed(Incarnation sender);
  // The peer didn't respond at its stored URL.
  void on_dial_failed() { has_dial_failed_ = true; }

 private:
  bool is_held(env::Instant now) const { return is_open_ && now - heard_at_ < timeout_; }
  bool is_duplicate(Incarnation sender) const;
  Verdict admit(Incarnation sender, bool is_at_url, env::Instant now);
  Verdict refuse(Incarnation sender, env::Instant now);

  const env::Duration timeout_;
  Incarnation holder_ = Incarnation::unknown;
  env::Instant heard_at_;
  bool is_open_ = false, is_at_url_ = false;  // about the holder
  bool has_dial_failed_ = false;
  env::Instant suspicious_until_;  // after a duplicate, only a response at the stored URL can take the ID over
  std::map<Incarnation, env::Instant> refused_since_;
};

// Thread-safe.
class DuplicateReports {
 public:
  DuplicateReports(MemberId self, const env::Clock& clock, Logger& log) : self_(self), clock_(clock), log_(log) {}

  // See consensus::PeerListener::report_duplicate().
  void add(MemberId id, std::string_view address);
  // Returns the IDs that were reported in the last five seconds.
  std::set<MemberId> list() const;
  bool is_refused() const { return list().contains(self_); }

 private:
  struct Report {
    env::Instant expires, next_message;
  };
  const MemberId self_;
  const env::Clock& clock_;
  Logger& log_;
  mutable Mutex mutex_;
  std::map<MemberId, Report> reports_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::cluster
