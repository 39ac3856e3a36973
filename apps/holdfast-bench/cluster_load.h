// run_cluster() simulates the requests of a Kubernetes cluster with BenchOptions::nodes nodes (Operation::cluster).
//
// Each node renews a lease object of 0.5 KB every 10 s, and its status of 3 KB every 5 min. For five nodes there is a
// pod of 10 KB that changes every 100 s. Three API servers share these writes, which are transactions that compare the
// revision. Each also watches everything with previous values, and lists 500 objects a second. A compaction removes the
// history from before the previous one.
#pragma once

#include "apps/holdfast-bench/load.h"

namespace holdfast::bench {

// Creates the objects, which isn't measured, and blocks until the load ends or `interrupted` is set. `calls` and the
// latencies are those of the writes, from when they were due. Failures are the errors that the client library returns,
// and events that are missing or out of order. A write that may have reached a server isn't repeated.
LoadResult run_cluster(const BenchOptions& options, const env::Clock& clock, const std::atomic<bool>& interrupted);

}  // namespace holdfast::bench
