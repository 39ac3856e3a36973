#include "mvcc/usage.h"

#include <algorithm>

#include "mvcc/key_index.h"

namespace holdfast::mvcc {

namespace {

// Keeps the top N names by one metric. Earlier names win ties.
class Ranking {
 public:
  Ranking(size_t size, int64_t Usage::* number, int64_t floor) : size_(size), number_(number), floor_(floor) {}

  // The value that a name must exceed to be kept.
  int64_t floor() const { return floor_; }
  void add(std::string_view name, const Usage& usage) {
    if (usage.*number_ <= floor_) return;
    names_.push_back({std::string(name.substr(0, kUsageNameBytesMax)), usage});
    if (names_.size() == 2 * size_) prune();
  }
  std::vector<NamedUsage> take() {
    prune();
    return std::move(names_);
  }

 private:
  void prune() {
    std::ranges::stable_sort(names_, std::greater(), [this](const NamedUsage& each) { return each.usage.*number_; });
    if (names_.size() <= size_) return;
    names_.resize(size_);
    floor_ = names_.back().usage.*number_;
  }

  const size_t size_;
  int64_t Usage::* const number_;
  int64_t floor_;
  std::vector<NamedUsage> names_;
};

}  // namespace

absl::StatusOr<UsageReport> report_usage(const KeyIndex& index, const UsageQuery& query, limits::StopToken& stop) {
  constexpr size_t kStopSteps = 128;  // for a step of the index
  // A restore that raises the revision stores a record without a key.
  const std::string first = query.prefix.empty() ? std::string(1, '\0') : query.prefix, end = prefix_end(query.prefix);
  UsageReport report;
  Ranking rows(query.rows, &Usage::bytes, 0), revised(query.revised_keys, &Usage::revisions, 1);
  const auto add_row = [&](std::string_view name, const Usage& usage) {
    report.total += usage;
    ++report.other_rows;
    rows.add(name, usage);
  };
  if (query.rows == 0) report.total = index.usage(first, end);
  for (std::string from = first;
       query.rows > 0 && index.visit_prefixes(from, query.prefix, query.depth, add_row) == KeyIndex::Step::more;)
    if (stop.step(kStopSteps)) return stop.status();
  report.rows = rows.take();
  report.other_rows -= std::ssize(report.rows);

  const auto add_key = [&](std::string_view key, const Usage& usage) { revised.add(key, usage); };
  for (std::string from = first;
       query.revised_keys > 0 && index.visit_revised(from, end, revised.floor(), add_key) == KeyIndex::Step::more;)
    if (stop.step(kStopSteps)) return stop.status();
  report.most_revised = revised.take();
  return report;
}

std::string prefix_end(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (end.empty()) return std::string(1, '\0');
  end.back() = static_cast<char>(static_cast<uint8_t>(end.back()) + 1);
  return end;
}

}  // namespace holdfast::mvcc
