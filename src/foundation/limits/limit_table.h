// Limits holds the limits that an operator can set, and kLimitTable describes them. The flags, the metrics and the
// table in docs/security.md are generated from it (docs/decisions/0087). The class that enforces a limit gets it as a
// Limit.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "env/metrics.h"

namespace holdfast::limits {

// The value of a limit, and the counter of how often it was enforced. Thread-safe.
struct Limit {
  uint64_t value = 0;
  // Counts each "action": a time when the limit slowed down, refused or disconnected a client. May be null.
  env::Counter* actions = nullptr;

  void count_action() const {
    if (actions != nullptr) actions->increment();
  }
  // Returns false, and counts an action, if `amount` exceeds the limit.
  bool allows(uint64_t amount) const {
    if (amount > value) count_action();
    return amount <= value;
  }
  Limit at_most(uint64_t other) const { return {std::min(value, other), actions}; }
};

// One field for each --limit-* flag. kLimitTable below gives the meaning and unit of each.
struct Limits {
  Limit client_memory{1 << 30};
  Limit peer_memory{1 << 30};
  Limit connection_memory{256 << 20};
  Limit unfinished_requests{16 << 20};
  Limit cancelled_calls{2000};
  Limit compressed_response{32 << 20};
  Limit client_connections{1 << 20};
  Limit peer_connections{1 << 17};
  Limit lease_connections{1024};
  Limit open_snapshots{64};
  Limit snapshot_pause_seconds{60};
  Limit received_snapshots{uint64_t{1} << 44};
  Limit compaction_delay_ms{180'000};
  Limit proposed_bytes{1 << 20};
  Limit value_copies{2048};
  Limit txn_copied_bytes{256 << 20};
  Limit txn_repeated_keys{20'000'000};
  Limit login_memory{64 << 20};
  Limit hashed_password_cost{15};
  Limit auth_memory{128 << 20};
  Limit index_memory{uint64_t{1} << 44};
  Limit audit_refusals{100};
  Limit alarms{256};
  Limit metric_series{4096};
};

// The limits that protect a member from the entries that it must apply. Members tell them to each other, and admit by
// the smallest.
struct ApplyLimits {
  static ApplyLimits of(const Limits& limits) {
    return {limits.index_memory.value, limits.auth_memory.value, limits.txn_copied_bytes.value,
            limits.client_memory.value};
  }
  void lower_to(const ApplyLimits& other) {
    *this = {std::min(index_memory, other.index_memory), std::min(auth_memory, other.auth_memory),
             std::min(txn_copied_bytes, other.txn_copied_bytes), std::min(client_memory, other.client_memory)};
  }
  bool operator==(const ApplyLimits&) const = default;

  uint64_t index_memory = INT64_MAX, auth_memory = INT64_MAX, txn_copied_bytes = INT64_MAX, client_memory = INT64_MAX;
};

// Describes one limit for operators. In `help`, "(0: X)" means that the flag value 0 selects the default X.
struct LimitRow {
  Limit Limits::* limit;
  std::string_view flag;
  std::string_view unit;
  std::string_view help;    // what is limited, and the default
  std::string_view action;  // what happens at the limit
  bool in_proxy = false;    // the proxy has this flag too
};

inline constexpr LimitRow kLimitTable[] = {
    {&Limits::client_memory, "limit-client-memory", "bytes",
     "Memory for the requests, watchers and unread responses of all clients (0: a quarter of the container's memory, "
     "up to 1 GiB; less below 320 MiB, such as 16 MiB in a 128 MiB container).",
     "Backpressure increases with usage. At 50%, reads and watch events wait for clients to consume earlier responses. "
     "At 62.5%, hosts that exceed their fair share wait up to 10 s for large reads. At 75%, those hosts send large "
     "requests in turns, and their stalled connections (holding over 256 KiB, transferring under 64 KiB/s) are closed. "
     "Above the limit, smaller connections can be closed too, and large responses can fail. While cancelled requests "
     "hold 25%, the hosts that sent them get `too many requests`. A request also fails if it needs more than "
     "25% to list a lease's keys, or to keep track of a transaction's large ranges.",
     true},
    {&Limits::peer_memory, "limit-peer-memory", "bytes",
     "Memory for the connections to the peer ports (0: twice the default for clients, up to 1 GiB).",
     "As for `--limit-client-memory`."},
    {&Limits::connection_memory, "limit-connection-memory", "bytes",
     "Memory that one connection may hold under memory pressure. Applies separately to its requests and watchers, and "
     "to its unread responses (0: 256 MiB).",
     "For requests and watchers, the connection is closed once 50% of the total limit is used. For responses, further "
     "requests fail at 75%.",
     true},
    {&Limits::unfinished_requests, "limit-unfinished-requests", "bytes",
     "Total size of partially received requests on one HTTP/2 connection (0: 16 MiB, or less in a small container).",
     "Flow control lets a few requests finish at a time. Requests fail only if the client ignores it.", true},
    {&Limits::cancelled_calls, "limit-cancelled-calls", "calls",
     "Pending requests that one connection may cancel per second, averaged over five seconds (0: 2,000).",
     "The connection isn't read for 100 ms.", true},
    {&Limits::compressed_response, "limit-compressed-answer", "bytes",
     "Maximum size of a response that is compressed with gzip (0: 32 MiB, or less in a small container).",
     "Larger responses are sent uncompressed, so that they don't delay other requests on the connection.", true},
    {&Limits::client_connections, "limit-client-connections", "connections",
     "Connections to the client ports (0: the file descriptor limit minus 150, which is also the maximum, or one for "
     "each 64 KiB of memory above 80 MiB if that is less).",
     "A new connection replaces one from the host with the most connections. If it comes from that host, it waits up "
     "to a second for a free slot, and is then closed."},
    {&Limits::peer_connections, "limit-peer-connections", "connections",
     "Connections that the peer ports may take from the clients' limit, in addition to 37 of their own (0: an eighth).",
     "As for `--limit-client-connections`, but without the wait."},
    {&Limits::lease_connections, "limit-lease-connections", "connections",
     "Connections over which a follower renews leases at the leader (0: 1/32 of the default "
     "--limit-client-connections, from 16 to 1,024).",
     "Renewals wait for a free connection."},
    {&Limits::open_snapshots, "limit-open-snapshots", "snapshots", "Concurrent snapshot downloads by clients (0: 64).",
     "A new download replaces one from the host with the most downloads. If it comes from that host, it fails with "
     "`too many requests`."},
    {&Limits::snapshot_pause_seconds, "limit-snapshot-pause", "seconds",
     "Time in which a client must read 1 MiB of a snapshot, while the disk or the quota is full, the database file "
     "has grown by 1 GiB, or the member is catching up from its leader's snapshot (0: 60 seconds).",
     "The request fails."},
    {&Limits::received_snapshots, "limit-received-snapshots", "bytes",
     "Disk space for the snapshots that are arriving at the peer ports (0: twice the backend quota plus 256 MiB).",
     "The longest-stalled transfer from the host that uses the most space is aborted. The same happens at 16 "
     "transfers, and if less than 192 MiB and less than 15 % of the disk are free (16 MiB and 1.25 % at a follower, "
     "which may need the snapshot)."},
    {&Limits::compaction_delay_ms, "limit-compaction-delay", "ms",
     "Time for which a compaction waits for a watcher that is behind, or for an unread response whose obsolete part "
     "doesn't fit into a quarter of the clients' memory (0: three minutes).",
     "The watcher is cancelled, or the request fails. A request also fails if its client reads nothing for a third of "
     "this time."},
    {&Limits::proposed_bytes, "limit-proposed-bytes", "bytes",
     "Size of the writes that a member has proposed and not yet applied (0: 1 MiB). Without prefix rules, a sole "
     "writer may exceed it.",
     "Further writes wait, and their clients and prefixes take turns."},
    {&Limits::value_copies, "limit-value-copies", "puts",
     "Puts with ignore_value that may be in progress on one member (0: 2,048).",
     "Further puts wait for up to 10 s. If 64 MiB of requests wait, they get `too many requests`."},
    {&Limits::txn_copied_bytes, "limit-txn-copied-bytes", "bytes",
     "Size of the values that a nested transaction compares or keeps with ignore_value, if they are more than "
     "--max-txn-ops "
     "(0: 256 MiB, or less in a small container). A lower limit also applies to ignore_value in flat transactions.",
     "`too many operations in txn request`"},
    {&Limits::txn_repeated_keys, "limit-txn-repeated-keys", "keys",
     "Keys that a nested transaction may reread, beyond three times --max-txn-ops reads of each key (0: 20 million).",
     "`too many operations in txn request`"},
    {&Limits::login_memory, "limit-login-memory", "bytes",
     "Memory for queued logins, at about 4 KiB each. Applies separately to queued password changes (0: a quarter of "
     "the default --limit-client-memory).",
     "A login fails with `too many requests`. It is chosen from the host, and then the user, with the most queued "
     "logins."},
    {&Limits::hashed_password_cost, "limit-hashed-password-cost", "",
     "Highest bcrypt cost of a password that a client has hashed, unless --bcrypt-cost is higher (0: 15).",
     "The request fails."},
    {&Limits::auth_memory, "limit-auth-memory", "bytes",
     "Memory for users, roles and permissions (0: 128 MiB, or less in a small container).", "No more can be added."},
    {&Limits::index_memory, "limit-index-memory", "bytes",
     "Memory for the key index and the leases, including the heap fragmentation that deleted keys leave (0: a third of "
     "the container's memory above 64 MiB).",
     "New keys fail with `database space exceeded` when the live ones use 90%. At 100%, so do updates and lease "
     "grants. Reads, deletes and compactions continue."},
    {&Limits::audit_refusals, "limit-audit-refusals", "lines",
     "Refused anonymous requests that the audit log records per host and minute. The limit is three times as high for "
     "all hosts together, and ten times as high per user. Logins, administrative requests and other requests count "
     "separately (0: 100).",
     "Further refusals are summarized in one line."},
    {&Limits::alarms, "limit-alarms", "alarms", "Active alarms (0: 256).", "Clients can't raise further alarms."},
    {&Limits::metric_series, "limit-metric-series", "series", "Time series per metric (0: 4,096).",
     "Further series are merged into `overflow=\"true\"`.", true},
};

// A member refuses to start with less memory.
inline constexpr uint64_t kMemoryBytesMin = 100'000'000;

// What the process may use.
struct Resources {
  uint64_t memory_bytes;
  uint64_t connections;         // file descriptors that aren't needed for files
  uint64_t database_bytes = 0;  // the backend quota; 0: none
};

// Returns INVALID_ARGUMENT if a --limit-*-memory flag is below 1 MiB but not 0. These flags are in bytes, and such a
// value was probably meant as megabytes.
absl::Status check_flags(const Limits& flags);
// Replaces each value of 0 with the limit's default for these resources.
Limits with_defaults(Limits limits, const Resources& resources);
// Selects all rows of kLimitTable, or only those with `in_proxy`.
enum class Rows : uint8_t { all, of_proxy };
// Publishes the values as the metric holdfast_limit. Returns a copy of `limits` whose Limit::actions point to the
// counters holdfast_limit_actions_total.
Limits with_metrics(Limits limits, env::Metrics& metrics, Rows rows = Rows::all);

// Returns the table for docs/security.md.
std::string limits_markdown();

}  // namespace holdfast::limits
