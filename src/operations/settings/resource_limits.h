// Derives a member's limits and thread count from its flags and from the resources of its process, and checks that
// those resources suffice.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/log.h"
#include "config/config.h"
#include "limits/limit_table.h"
#include "net/listener.h"

namespace holdfast::settings {

// Logs the backend quota that applies (OPS-16; etcd server/storage/quota.go). `configured_bytes` 0 means the default,
// and a negative value no quota.
void report_quota(Logger& log, int64_t configured_bytes);

// Returns --io-threads. By default half of the CPUs serve clients, because the member's own threads need the others.
size_t io_threads(const config::ServerConfig& config, size_t cpus, uint64_t memory_bytes);

// Returns FailedPrecondition if the process has too few file descriptors (FLG-12), too little memory, or too little
// address space for its quota.
absl::Status check_resources(const config::ServerConfig& config);

// Returns the options of the database file for the quota and the available memory.
backend::LmdbOptions database_options(const config::ServerConfig& config);

// Returns config.limits (the --limit-* flags) with each unset limit replaced by its default. The defaults take into
// account the available memory, the file descriptor limit and the backend quota.
limits::Limits effective_limits(const config::ServerConfig& config);

// The number of connections that the peer ports can accept even when clients have used up their connection limit. Their
// file descriptors come from net::kReservedFiles, which clients can't use. Further peer connections count against the
// clients' limit, and are capped by Limits::peer_connections.
constexpr size_t kPeerConnectionsReserved = net::kReservedFiles / 4;

// Locks the process's memory as it is touched, so that the system never swaps it out (--memory-mlock). This includes
// the pages of the database that were read, because it is mapped into memory. Returns FailedPrecondition if the process
// may not lock memory.
absl::Status lock_memory();

}  // namespace holdfast::settings
