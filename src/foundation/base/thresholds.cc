#include "base/thresholds.h"

#include <algorithm>
#include <iterator>

namespace holdfast {
namespace {

struct SmallValue {
  size_t Thresholds::* threshold;
  size_t value;
};

// A few dozen keys with values of a few hundred bytes exceed these values.
constexpr SmallValue kSmallValues[] = {
    {&Thresholds::response_copied_bytes, 512},
    {&Thresholds::piece_bytes, 256},
    {&Thresholds::piece_records, 4},
    {&Thresholds::compaction_grace_ms, 10},
    {&Thresholds::sort_surplus_pairs, 2},
    {&Thresholds::stream_chunk_bytes, 1024},
    {&Thresholds::short_read_steps, 8},
    {&Thresholds::medium_read_steps, 16},
    {&Thresholds::waiting_reads, 2},
    {&Thresholds::index_step_keys, 4},
    {&Thresholds::index_prefetch_keys, 4},
    {&Thresholds::index_snapshot_bytes, 16 << 10},
    {&Thresholds::view_records, 8},
    {&Thresholds::watch_inbox_bytes, 4096},
    {&Thresholds::watch_outbox_bytes, 4096},
    {&Thresholds::watch_turn_bytes, 1024},
    {&Thresholds::watch_turn_matches, 8},
    {&Thresholds::watch_turn_watchers, 2},
    {&Thresholds::watch_response_revisions, 8},
    {&Thresholds::watch_response_bytes, 256},
    {&Thresholds::watch_cached_lists, 1},
    {&Thresholds::watch_slice_bytes, 512},
    {&Thresholds::watch_plan_runs, 16},
    {&Thresholds::batch_bytes, 8192},
    {&Thresholds::sealed_batches, 1},
    {&Thresholds::import_commit_bytes, 32 << 10},
    {&Thresholds::scrub_step_bytes, 8192},
    {&Thresholds::scrub_pause_ms, 3000},
    {&Thresholds::spare_bytes, 32 << 10},
    {&Thresholds::spare_ms, 3000},
    {&Thresholds::repair_piece_bytes, 32 << 10},
    {&Thresholds::catchup_window_bytes, 4096},
    {&Thresholds::wal_buffered_bytes, 32},
    {&Thresholds::snapshot_log_bytes, 256 << 10},
    {&Thresholds::catchup_entry_bytes, 32},
    {&Thresholds::apply_gap_entries, 100},
    {&Thresholds::response_batch_size, 2},
    {&Thresholds::expired_leases, 4},
    {&Thresholds::lease_revokes, 2},
};
static_assert(std::size(kSmallValues) * sizeof(size_t) == sizeof(Thresholds), "each threshold needs a small value");

}  // namespace

uint64_t scale_to_memory(uint64_t usual, uint64_t memory_bytes, uint64_t min) {
  constexpr uint64_t kAmpleMebibytes = 4096;
  return std::max(min, usual * std::min(memory_bytes >> 20, kAmpleMebibytes) / kAmpleMebibytes);
}

Thresholds Thresholds::for_memory(uint64_t memory_bytes) {
  Thresholds thresholds;
  const auto scale = [&](size_t& threshold, size_t min) { threshold = scale_to_memory(threshold, memory_bytes, min); };
  scale(thresholds.watch_inbox_bytes, 2 << 20);
  scale(thresholds.watch_cached_lists, 2);
  scale(thresholds.watch_plan_runs, 32 << 10);
  scale(thresholds.batch_bytes, 2 << 20);
  scale(thresholds.sealed_batches, 2);
  scale(thresholds.snapshot_log_bytes, 12 << 20);
  scale(thresholds.catchup_entry_bytes, 512);
  scale(thresholds.catchup_window_bytes, 256 << 10);
  return thresholds;
}

Thresholds Thresholds::small() {
  Thresholds thresholds;
  for (const auto& [threshold, value] : kSmallValues) thresholds.*threshold = value;
  return thresholds;
}

Thresholds Thresholds::draw(Random& random) {
  Thresholds thresholds;
  for (const auto& [threshold, value] : kSmallValues) {
    if (random.chance(1, 3)) continue;
    const size_t most = std::max<size_t>(1, 2 * value >> random.below(4));
    thresholds.*threshold = most - random.below((most + 1) / 2);
  }
  return thresholds;
}

}  // namespace holdfast
