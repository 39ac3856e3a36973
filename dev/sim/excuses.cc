#include "sim/excuses.h"

#include <algorithm>
#include <atomic>

#include "fmt/format.h"

namespace holdfast::sim {

namespace {

struct Ceiling {
  std::string_view name;
  uint64_t per_thousand_runs;

  uint64_t of(uint64_t runs) const {
    constexpr uint64_t kByChance = 3;
    return runs * per_thousand_runs / 1000 + kByChance;
  }
};

constexpr Ceiling kCeilings[] = {
    {"lost-entry", 4},  {"lost-wal-end", 4},   {"lost-page", 6},         {"lost-record", 4}, {"blocked-by-loss", 4},
    {"lost-quorum", 6}, {"stranded-voter", 2}, {"needless-adoption", 4}, {"undecided", 2},   {"excused", 10}};
static_assert(std::size(kCeilings) == static_cast<size_t>(Excuse::count) + 1);

}  // namespace

std::string_view name_of(Excuse excuse) { return kCeilings[static_cast<size_t>(excuse)].name; }

void ExcuseCounts::add_run(const std::vector<UsedExcuse>& excuses) {
  for (size_t i = 0; i + 1 < runs_.size(); ++i)
    if (std::ranges::contains(excuses, static_cast<Excuse>(i), &UsedExcuse::excuse)) ++std::atomic_ref(runs_[i]);
  if (!excuses.empty()) ++std::atomic_ref(runs_.back());
}

std::string ExcuseCounts::describe(uint64_t runs) const {
  std::string text;
  for (size_t i = 0; i < runs_.size(); ++i) {
    if (runs_[i] == 0 && i + 1 < runs_.size()) continue;
    const uint64_t ceiling = kCeilings[i].of(runs);
    text += fmt::format("{}{}: {} of {} runs, ceiling {}\n", runs_[i] > ceiling ? "TOO OFTEN " : "", kCeilings[i].name,
                        runs_[i], runs, ceiling);
  }
  return text;
}

bool ExcuseCounts::is_acceptable(uint64_t runs) const {
  return std::ranges::equal(runs_, kCeilings,
                            [runs](uint64_t count, const Ceiling& each) { return count <= each.of(runs); });
}

}  // namespace holdfast::sim
