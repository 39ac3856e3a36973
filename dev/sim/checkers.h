// HistoryRecorder records the client operations of a simulation. StateDigests checks that members have equal state at
// the same revision or applied index. The check_*() functions verify that acknowledged writes survive, task queues stay
// bounded, leases expire on time, and watches meet etcd's guarantees. Each checker returns a Verdict. The
// linearizability checker is in linearizability.h.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/types.h"
#include "env/clock.h"
#include "sim/kv_model.h"

namespace holdfast::sim {

// Result of a checker.
struct [[nodiscard]] Verdict {
  enum class Kind : uint8_t { holds, violated, undecided };  // undecided: the checker gave up its search
  Kind kind = Kind::holds;
  std::string what;

  bool holds() const { return kind == Kind::holds; }
  bool violated() const { return kind == Kind::violated; }
  static Verdict violation(std::string text) { return {Kind::violated, std::move(text)}; }
};

// Records the history of client operations: when each began and ended, and its outcome. The checkers read it.
enum class Outcome : uint8_t {
  ok,
  unknown,         // may have taken effect, may still do so, or never
  refused,         // certainly had no effect
  compacted,       // a read of a revision that was compacted away, or a compaction of it
  future_revision  // a read of a revision that does not exist yet
};

inline constexpr int64_t kNeverReturned = std::numeric_limits<int64_t>::max();

struct HistoryEntry {
  int client = 0;
  MemberId member;  // that received the request; 0: the client library chose it
  KvOp op;
  // Logical times from one counter, so no two are equal.
  int64_t invoked = 0;
  int64_t returned = kNeverReturned;
  Outcome outcome = Outcome::unknown;
  KvResult result;  // valid if outcome is ok
};

std::string describe(const HistoryEntry& entry);

using History = std::vector<HistoryEntry>;

class HistoryRecorder {
 public:
  size_t invoke(int client, MemberId member, KvOp op);
  void finish(size_t entry, Outcome outcome, KvResult result = {});
  const History& history() const { return history_; }

 private:
  History history_;
  int64_t step_ = 0;
};

// Compares the members' state: two members must have equal state at the same revision and at the same applied index.
class StateDigests {
 public:
  // Adds a member's hash of all versions in (compacted, revision], as HashKV returns it.
  Verdict add(MemberId member, int64_t revision, int64_t compacted, uint64_t hash);
  // Adds a member's store revision after it applied `index`.
  Verdict add_applied(MemberId member, Index index, int64_t revision);
  size_t compared() const { return compared_; }

 private:
  struct First {
    MemberId member;
    uint64_t value = 0;
  };
  Verdict compare(const First& first, MemberId member, uint64_t value, const char* what, int64_t at);

  std::map<std::pair<int64_t, int64_t>, First> by_revision_;
  std::map<Index, First> by_index_;
  size_t compared_ = 0;
};

// Checks that the final store still holds every acknowledged write. Call it after all faults are healed and all members
// have caught up. `pairs` and `revision` are the complete store at the end. Reports a violation if the store ends
// before an acknowledged change, or if a changed key still has its older pair. A key that is missing after a put isn't
// a violation here: another client may have deleted it, which the linearizability check covers.
Verdict check_acknowledged(const History& history, const std::vector<KvPair>& pairs, int64_t revision);

// Checks that the executors' task queues stay bounded. Other queues are checked where they are: links drop messages
// beyond kLinkMessagesMax (network.h), raft's windows are among its invariants, and the sending machine counts its
// snapshots in flight (machine.cc).

// Clients limit the requests and links the messages, so the backlog of a pause of ten seconds fits.
inline constexpr size_t kExecutorQueueMax = 50'000;

// `deepest` is the largest queue length of any executor of this member, over all its processes.
Verdict check_queues(std::string_view member, size_t deepest);

// Checks that a lease doesn't expire early, and that it expires at all. Its keys must stay until the TTL has passed
// since the last grant or keep-alive request was sent, whoever leads meanwhile. With a bound on lateness, they must be
// gone some time after that.
struct LeaseHistory {
  int64_t id = 0;
  struct Renewal {
    env::Instant asked;
    env::Instant responded;
    int64_t ttl_seconds = 0;  // from the response; <= 0: the lease is gone
  };
  std::vector<Renewal> renewals;  // the grant, then the keep-alives; only acknowledged ones
  // When a client requested its revocation, in true time; {-1}: never.
  env::Instant revoked_by_client{-1};
  // When a client first saw that the lease's key was gone; {-1}: never.
  env::Instant seen_gone{-1};
  env::Instant watched_until;  // end of the observation, in true time
};

struct LeaseBounds {
  // How much faster than true time a member's clock may run, in parts per million.
  int64_t clock_fast_ppm = 0;
  // How long after its TTL a lease may remain in a healthy cluster; 0: not checked.
  env::Duration late_max{0};
};

Verdict check_lease(const LeaseHistory& lease, const LeaseBounds& bounds);

// Checks the responses of one watch against the changes that really happened. They must meet etcd's guarantees:
// ordered, unique, reliable, atomic, resumable, bookmarkable. Pure: the caller passes in the responses and the changes.
struct WatchEvent {
  enum class Type : uint8_t { put, erase };
  Type type = Type::put;
  std::string key;
  std::string value;  // put
  int64_t revision = 0;
  int64_t sub_revision = 0;  // in the true changes: position in the transaction; ignored in responses

  bool operator==(const WatchEvent&) const = default;
};

struct WatchRecord {
  std::string key;
  std::string end;             // end of the range, as in a range request
  int64_t start_revision = 0;  // first requested revision; > 0
  // In order of arrival. The events of one revision must be in one response, unless the responses were fragments.
  struct Response {
    std::vector<WatchEvent> events;
    int64_t progress_revision = 0;  // > 0: progress notification; all events up to it were delivered
    int64_t compact_revision = 0;   // > 0: the watch was cancelled because its start was compacted
  };
  std::vector<Response> responses;
  // All events up to this revision must have been delivered, because the watch was closed normally. 0: not checked.
  int64_t complete_to = 0;
};

// `truth`: all changes, ordered by revision and position.
Verdict check_watch(const WatchRecord& watch, const std::vector<WatchEvent>& truth);

}  // namespace holdfast::sim
