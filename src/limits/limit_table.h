// Limits holds the limits that an operator can set, and kLimitTable describes them. The flags, the metrics and the
// table in docs/security.md are made from it (docs/decisions/0087). The class that enforces a limit gets it as a Limit.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "env/metrics.h"

namespace holdfast::limits {

// The value of a limit, and the counter of how often it has acted. Thread-safe.
struct Limit {
  uint64_t value = 0;
  env::Counter* actions = nullptr;  // null: they aren't counted

  void count_action() const {
    if (actions != nullptr) actions->increment();
  }
};

struct Limits {
  Limit client_memory{1 << 30};
  Limit peer_memory{1 << 30};
  Limit connection_memory{256 << 20};
  Limit unfinished_requests{16 << 20};
  Limit cancelled_calls{2000};
  Limit client_connections{1 << 20};
  Limit open_snapshots{64};
  Limit value_copies{2048};
  Limit lease_connections{1024};
};

struct LimitRow {
  Limit Limits::* limit;
  std::string_view flag;
  std::string_view unit;
  std::string_view help;    // what is limited, and the default
  std::string_view action;  // what happens at the limit
};

inline constexpr LimitRow kLimitTable[] = {
    {&Limits::client_memory, "limit-client-memory", "bytes",
     "Memory for the requests, watchers and unread answers of all clients (0: a quarter of the container's memory, "
     "from "
     "64 MiB to 1 GiB).",
     "From half of it on, reads and events wait until clients have read more. From three quarters on, hosts that hold "
     "more than their share lose the connections that hold over 256 KiB and read nothing for a second. At the limit, "
     "all "
     "hosts do."},
    {&Limits::peer_memory, "limit-peer-memory", "bytes",
     "Memory for the connections to the peer ports (0: half of the container's memory, from 256 MiB to 1 GiB).",
     "The same as for clients."},
    {&Limits::connection_memory, "limit-connection-memory", "bytes",
     "Memory for the requests and watchers of one connection, and as much for its unread answers (0: 256 MiB).",
     "For requests and watchers, the connection is closed. For answers, further calls fail. Reads and events wait long "
     "before that."},
    {&Limits::unfinished_requests, "limit-unfinished-requests", "bytes",
     "Parts of requests that one HTTP/2 connection may have sent (0: 16 MiB).",
     "Flow control lets a few requests finish at a time. Calls fail only if the client ignores it."},
    {&Limits::cancelled_calls, "limit-cancelled-calls", "calls",
     "Unanswered calls that one connection may cancel in a second, on average over five seconds (0: 2,000).",
     "The connection isn't read for 100 ms."},
    {&Limits::client_connections, "limit-client-connections", "connections",
     "Connections to the client ports (0: the file descriptor limit minus 150, which is also the maximum).",
     "A new connection replaces one of the host that has most. If its own host has most, it is closed."},
    {&Limits::open_snapshots, "limit-open-snapshots", "snapshots",
     "Snapshots that clients may be reading at the same time (0: 64).",
     "A new snapshot replaces one of the host that has most. If its own host has most, it gets `too many requests`."},
    {&Limits::value_copies, "limit-value-copies", "puts",
     "Puts with ignore_value that may be in progress on one member (0: 2,048).",
     "Further ones wait for up to 10 s. If 64 MiB of requests wait, they get `too many requests`."},
    {&Limits::lease_connections, "limit-lease-connections", "connections",
     "Connections over which a follower renews leases at the leader (0: one for 32 file descriptors, from 16 to "
     "1,024).",
     "Renewals wait for a free one."},
};

// What the process may use.
struct Resources {
  uint64_t memory_bytes;
  uint64_t connections;  // file descriptors that aren't needed for files
};

// Replaces each value of 0 with the limit's default for these resources.
Limits with_defaults(Limits limits, const Resources& resources);
// Publishes the values as holdfast_limit, and returns limits that count in holdfast_limit_actions_total.
Limits with_metrics(Limits limits, env::Metrics& metrics);

// Returns the table for docs/security.md.
std::string limits_markdown();

}  // namespace holdfast::limits
