// NameCache remembers DNS results, and decides when a name is looked up again and with which queries
// (docs/decisions/0127). Each name has at most one look-up in flight. It does no I/O, and is thread-safe.
//
// A name is "failing" if it has no usable records, or if a connection has failed since DNS returned them. While it is
// in use, a failing name is looked up about once a second, and any other name every ten seconds. Most look-ups are a
// "probe": a single query for the absolute name that has had the records. A "search" walks the whole search list.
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
  // The average rate for a failing name is below one query a second, and a change is still seen within two seconds.
  static constexpr env::Duration kRetryInterval = std::chrono::milliseconds(1200);
  static constexpr size_t kNamesMax = 1024;  // the names in clients' certificates are looked up too

  struct Caller {
    env::Instant since;          // when it began to wait
    bool accepts_stale = false;  // see DialTarget::accepts_stale_address
  };
  struct Advice {
    std::optional<absl::StatusOr<DnsRecords>> result = {};  // unset: poll again soon
    bool must_look_up = false;  // the caller must run plan(), and then call finish() or abandon()
  };
  Advice poll(const std::string& name, const Caller& caller, env::Instant now);
  // Returns the records of a name that isn't failing and needs no new look-up; otherwise none.
  DnsRecords peek(const std::string& name, env::Instant now);

  struct Plan {
    std::vector<std::string> names;  // absolute; the first that has records wins
    bool is_probe = false;
    DnsRecords example = {};  // a probe asks only for the address families of these records
  };
  // `candidates` are the absolute names that the search list makes of `name`, at least one.
  Plan plan(const std::string& name, std::vector<std::string> candidates, env::Instant now);

  // Tells the look-up in flight whether to send another query.
  struct Demand {
    bool is_wanted = true;   // false: all callers have left
    bool is_failing = true;  // false: unanswered queries aren't retransmitted
    env::Duration retry_interval = kRetryInterval;
  };
  Demand demand(const std::string& name, env::Instant now);

  struct Outcome {
    absl::StatusOr<DnsRecords> records;
    std::string source = {};               // the absolute name that has the records
    std::vector<std::string> absent = {};  // the absolute names that DNS says have none
    int queries = 1;
  };
  void finish(const std::string& name, const Outcome& outcome, env::Instant now);
  void abandon(const std::string& name);

  // The records didn't lead to the expected server.
  void distrust(const std::string& name);
  // The expected server has identified itself at one of the addresses.
  void confirm(const std::string& name, env::Instant now);

 private:
  static constexpr env::Duration kSearchInterval = std::chrono::minutes(1);

  struct Entry {
    bool is_usable(env::Instant now) const { return !records.empty() && now < usable_until; }
    bool is_failing(env::Instant now) const { return is_distrusted || !is_usable(now); }
    bool is_due(env::Instant now) const { return !is_in_flight && now >= (is_failing(now) ? retry_at : refresh_at); }
    const DnsRecords& use(env::Instant now);

    DnsRecords records;  // the last good ones; cleared when DNS says that `source` has none
    std::string source;
    absl::Status error;  // of the last look-up that failed
    // The earliest name in the search list that has ever had records, and those records. A wildcard in a later domain
    // doesn't replace it.
    std::string probe_name;
    DnsRecords probe_example;
    Plan plan;  // of the latest look-up
    size_t guesses = 0;
    bool is_in_flight = false, is_distrusted = false;
    bool is_peer = false;       // a caller has accepted stale records
    bool was_dns_down = false;  // in the last search
    env::Instant wanted_at, began_at, finished_at, answered_at, usable_until, retry_at, refresh_at, search_at;
    env::Backoff searches{std::chrono::seconds(10), kSearchInterval};
  };

  Plan guess(const std::string& name, const std::vector<std::string>& candidates) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  env::Duration retry_interval(const Entry& entry, env::Instant now) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Mutex mutex_;
  std::map<std::string, Entry> entries_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::net
