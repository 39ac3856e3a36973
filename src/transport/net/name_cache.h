// NameCache walks the DNS search list for its callers, shares the results among them, and decides when a query is sent
// (docs/decisions/0127). It does no I/O, and is thread-safe.
//
// The search list expands a name into absolute names, its "candidates". Each candidate has at most one look-up in
// flight, independently of the others. Queries are only sent while a caller polls. A name is "failing" if it has no
// usable records, or if a connection has failed since DNS returned them. Failing names share a budget of queries.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "env/backoff.h"

namespace holdfast::net {

using DnsRecords = std::vector<std::string>;  // IP addresses, or the host names of a reverse look-up

class NameCache {
 public:
  static constexpr env::Duration kRetryInterval = std::chrono::seconds(1);  // per candidate, unless over budget
  static constexpr size_t kNamesMax = 1024;  // the names in clients' certificates are looked up too

  // Each purpose has its own budget. A client only gets results from at most a second before it began to wait. The others
  // also get remembered records, and mostly query the candidate that is expected to have them.
  enum class Purpose : uint8_t { client, peer, certificate_name, certificate_address };
  struct Request {
    std::string name;
    std::vector<std::string> candidates;  // in search order; at least one
    env::Instant since;                   // when the caller began to wait
    Purpose purpose = Purpose::client;
    bool accepts_stale = false;  // for peers; see DialTarget::accepts_stale_address
  };
  struct Task {
    std::string name, candidate;
    DnsRecords example = {};  // if not empty, only these address families are needed
  };
  struct Advice {
    std::optional<absl::StatusOr<DnsRecords>> result = {};  // unset: poll again soon
    bool is_fresh = true;                                   // the result's look-ups began after Request::since
    std::vector<Task> tasks = {};  // the caller must look these up, and then call finish() or abandon()
  };
  Advice poll(const Request& request, env::Instant now);
  // Returns the records of a name that isn't failing and needs no refresh; otherwise none.
  DnsRecords peek(const std::string& name, env::Instant now);

  // Tells a look-up that has no response yet what to do. A retransmission takes `cost` queries.
  enum class Step : uint8_t { wait, retransmit, cancel };
  Step next_step(const Task& task, int cost, env::Instant now);

  struct Outcome {
    absl::StatusOr<DnsRecords> records;
    bool is_absent = false;  // DNS says that there are no records
    int cost = 1;            // queries, without retransmissions
  };
  void finish(const Task& task, const Outcome& outcome, env::Instant now);
  void abandon(const Task& task);

  // From now on, a client's request for `name` counts as a peer's.
  void mark_peer(const std::string& name, env::Instant now);
  // The records didn't lead to the expected server.
  void distrust(const std::string& name);
  // The expected server has identified itself at one of the addresses.
  void confirm(const std::string& name, env::Instant now);

 private:
  struct Candidate {
    bool is_usable(env::Instant now) const { return !records.empty() && now < usable_until; }

    std::optional<Outcome> outcome;  // of the last look-up that finished
    DnsRecords records;              // the last good ones, until DNS says that there are none
    DnsRecords example;              // the last good ones
    int cost = 1;
    bool is_due = true;  // regardless of the budget
    bool is_in_flight = false, must_retransmit = false;
    env::Instant wanted_at, began_at, sent_at, outcome_began_at, finished_at, answered_at, usable_until;
    env::Instant both_families_at;  // when `example` is next ignored
  };
  struct Load {
    double queries = 0;  // per retry interval
    env::Instant at;
  };
  struct Entry {
    bool is_failing(env::Instant now) const;
    bool is_in_flight() const;

    std::map<std::string, Candidate> candidates;
    std::string pinned;  // the earliest candidate that has had records while all before it were absent
    std::map<Purpose, Load> loads;
    bool is_peer = false, is_distrusted = false;
    env::Instant wanted_at;
  };
  class Search;

  // Returns null if the cache is full of look-ups in flight.
  Entry* find_or_add(const std::string& name, env::Instant now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Mutex mutex_;
  std::map<std::string, Entry> entries_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::net
