// check_usage() compares what `du` would report with a recount of the backend's records. The check is skipped while a
// compaction is in progress.
#pragma once

#include <map>

#include "mvcc/store.h"
#include "mvcc/usage.h"
#include "sim/checkers.h"

namespace holdfast::sim {

inline Verdict check_usage(const mvcc::Store& store, backend::Backend& backend) {
  backend::ReadView view = backend.view();
  if (view.get(backend::Bucket::meta, backend::kFinishedCompactKey) !=
      view.get(backend::Bucket::meta, backend::kScheduledCompactKey))
    return {};
  std::map<std::string, mvcc::Usage> recounted, reported;
  view.scan_revisions({0, 0}, {INT64_MAX, 0}, [&](const mvcc::RevisionKey& id, std::string_view record) {
    if (mvcc::KeyValueView pair; mvcc::decode(record, pair) && !pair.key.empty()) {
      mvcc::Usage& usage = recounted[std::string(pair.key)];
      const int64_t bytes = mvcc::revision_bytes(pair.key.size(), pair.value.size());
      usage = {id.tombstone ? 0 : 1, usage.revisions + 1, id.tombstone ? 0 : bytes, usage.bytes + bytes};
    }
    return true;
  });
  limits::StopToken never(limits::kOwnRequest);
  const mvcc::UsageReport report = *mvcc::report_usage(store.index(), {.depth = 100, .rows = 1 << 20}, never);
  for (const mvcc::NamedUsage& row : report.rows) reported[row.name] = row.usage;
  if (view.status().ok() && reported != recounted)
    return Verdict::violation("the usage of a key differs from a recount");
  if (mvcc::report_usage(store.index(), {}, never)->total != report.total)
    return Verdict::violation("the sums in the index differ from its keys");
  return {};
}

}  // namespace holdfast::sim
