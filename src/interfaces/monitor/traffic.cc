#include "monitor/traffic.h"

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include <algorithm>
#include <bit>
#include <cstring>
#include <numeric>
#include <span>
#include <tuple>
#include <utility>

#include "base/check.h"
#include "base/quoting.h"
#include "base/text.h"
#include "base/wire.h"

namespace holdfast::monitor {

namespace {

constexpr env::Duration kRoundInterval = std::chrono::seconds(1);
constexpr env::Duration kTrafficWindow = std::chrono::seconds(5);
constexpr int kFirstBucketBits = 15;  // of nanoseconds
constexpr size_t kExampleBytesMax = 80;
// Of a request. Clients put the key first, and most transactions have a few operations.
constexpr int kFieldsReadMax = 16;

uint64_t activity_of(const RequestCounts& counts, const TrafficGauges& gauges) {
  return counts.all() + gauges.watchers + gauges.leases;
}

std::string_view client_name(std::string_view address) {
  // Nearly all clients have a port with five digits. IPv6 addresses have more colons.
  constexpr size_t kPortBytes = 6;
  if (address.size() > kPortBytes && address[0] != '[' && address[address.size() - kPortBytes] == ':')
    return {address.data(), address.size() - kPortBytes};
  return address.substr(0, std::min(address.rfind(':'), kTrafficNameBytesMax));
}

template <class Word>
Word word_at(const char* bytes) {
  Word word;
  std::memcpy(&word, bytes, sizeof word);
  return word;
}

// A hash that stands for the name, because a comparison would cost as much again. If two names collide in a thread,
// they share their counts for a second.
uint64_t fingerprint_of(std::string_view name) {
  const auto mix = [](uint64_t hash, uint64_t word) { return (std::rotl(hash, 29) ^ word) * 0x9e3779b97f4a7c15; };
  const char* next = name.data();
  const char* const end = next + name.size();
  uint64_t hash = mix(0, name.size());
  if (name.size() >= 8) {
    for (; next < end - 8; next += 8) hash = mix(hash, word_at<uint64_t>(next));
    return mix(hash, word_at<uint64_t>(end - 8));
  }
  if (name.size() >= 4) return mix(hash, uint64_t{word_at<uint32_t>(next)} << 32 | word_at<uint32_t>(end - 4));
  for (; next < end; ++next) hash = mix(hash, word_at<uint8_t>(next));
  return hash;
}

// Returns the first of a message's fields with this number; empty if it isn't among the first few.
[[gnu::noinline]] std::string_view early_field(std::string_view message, uint32_t number) {
  wire::Reader reader(message);
  wire::Field field;
  for (int i = 0; i < kFieldsReadMax && reader.next(field); ++i)
    if (field.number == number && field.type == wire::Type::bytes) return field.bytes;
  return {};
}

}  // namespace

std::string_view key_of_request(std::string_view request) {
  constexpr char kKeyTag = 1 << 3 | static_cast<char>(wire::Type::bytes);
  if (request.size() >= 2 && request[0] == kKeyTag) {
    const size_t size = static_cast<uint8_t>(request[1]);
    if (size < 0x80 && size <= request.size() - 2) return {request.data() + 2, size};
  }
  return early_field(request, 1);
}

std::string_view key_of_txn(std::string_view request, RequestKind& kind) {
  constexpr uint32_t kCompare = 1, kCompareKey = 3, kRangeOp = 1, kNestedTxnOp = 4;
  std::string_view key;
  bool writes = false;
  wire::Reader reader(request);
  wire::Field field, operation;
  for (int i = 0; i < kFieldsReadMax && (key.empty() || !writes) && reader.next(field); ++i) {
    if (field.type != wire::Type::bytes) continue;
    if (field.number == kCompare) {
      if (key.empty()) key = early_field(field.bytes, kCompareKey);
    } else if (wire::Reader(field.bytes).next(operation) && operation.type == wire::Type::bytes) {
      writes |= operation.number != kRangeOp;
      if (key.empty() && operation.number != kNestedTxnOp) key = key_of_request(operation.bytes);
    }
  }
  kind = writes || !reader.rest().empty() ? RequestKind::write : RequestKind::read;
  return key;
}

std::string_view prefix_of(std::string_view key, uint32_t depth) {
  if (key.empty()) return key;
  const size_t size = std::min(key.size(), kTrafficNameBytesMax);
#ifdef __SSE2__
  if (size >= 16) {  // cheaper than the calls of memchr() below
    const auto slashes_at = [&](size_t offset) {
      const __m128i equal = _mm_cmpeq_epi8(word_at<__m128i>(key.data() + offset), _mm_set1_epi8('/'));
      return uint64_t{static_cast<uint32_t>(_mm_movemask_epi8(equal))} << offset;
    };
    static_assert(kTrafficNameBytesMax <= 3 * 16);
    const uint64_t slashes = slashes_at(0) | slashes_at(size - 16) | (size > 32 ? slashes_at(16) : 0);  // a bit each
    uint64_t later = slashes & ~uint64_t{1};
    for (; depth > 0 && later != 0; --depth) later &= later - 1;
    return {key.data(), static_cast<size_t>(std::bit_width(slashes ^ later))};
  }
#endif
  const char* const limit = key.data() + size;
  const char* end = key.data() + (key[0] == '/' ? 1 : 0);
  for (; depth > 0; --depth) {
    const void* slash = std::memchr(end, '/', static_cast<size_t>(limit - end));
    if (slash == nullptr) break;
    end = static_cast<const char*>(slash) + 1;
  }
  return {key.data(), end};
}

void RequestCounts::add(const RequestCounts& more) {
  for (size_t i = 0; i < requests.size(); ++i) requests[i] += more.requests[i];
  for (size_t i = 0; i < latencies.size(); ++i) latencies[i] += more.latencies[i];
  errors += more.errors;
  bytes += more.bytes;
  nanoseconds += more.nanoseconds;
}

uint64_t RequestCounts::all() const { return std::accumulate(requests.begin(), requests.end(), uint64_t{0}); }

env::Duration RequestCounts::quantile(double fraction) const {
  double rank = fraction * std::accumulate(latencies.begin(), latencies.end(), 0.0);
  for (size_t i = 0; i < latencies.size(); rank -= latencies[i++]) {
    if (latencies[i] == 0 || rank > latencies[i]) continue;
    const auto upper = static_cast<double>(uint64_t{1} << (kFirstBucketBits + i));
    const double lower = i == 0 ? 0 : upper / 2;
    return env::Duration(static_cast<int64_t>(lower + (upper - lower) * rank / latencies[i]));
  }
  return {};
}

void TrafficGauges::add(const TrafficGauges& more) {
  watchers += more.watchers;
  slow_watchers += more.slow_watchers;
  leases += more.leases;
}

// A hash table with linear probing for the first kNamesPerThread names of a second. A busy name is almost certainly
// among them.
class Traffic::ThreadTable {
 public:
  struct Slot {
    uint64_t fingerprint = 0;
    uint32_t size = 0;
    TrafficGauges gauges;
    RequestCounts counts;
    char text[kTrafficNameBytesMax] = {};
    std::string example;

    std::string_view name() const { return {text, size}; }
  };

  ThreadTable() {
    slots_.reserve(kNamesPerThread + 1);
    clear();
  }

  Slot& find(std::string_view name) {
    const uint64_t fingerprint = fingerprint_of(name);
    for (auto place = static_cast<uint8_t>(fingerprint >> 56);; ++place) {
      Slot* slot = index_[place];
      if (slot == nullptr) [[unlikely]]
        return slots_.size() > kNamesPerThread ? slots_[0] : *(index_[place] = &append(name));
      if (slot->fingerprint == fingerprint) return *slot;
    }
  }
  std::span<Slot> slots() { return slots_; }
  void clear() {
    index_.fill(nullptr);
    slots_.clear();
    append(kOtherName);
  }

 private:
  [[gnu::noinline, gnu::cold]] Slot& append(std::string_view name) {
    Slot& slot = slots_.emplace_back();
    slot.fingerprint = fingerprint_of(name);
    slot.size = static_cast<uint32_t>(name.copy(slot.text, sizeof slot.text));
    return slot;
  }

  std::array<Slot*, 256> index_;  // at most half full
  std::vector<Slot> slots_;       // never reallocated; the first is for the names that don't fit
};

struct alignas(64) Traffic::Shard {
  env::Executor* thread = nullptr;
  ThreadTable prefixes, clients;
};

Traffic::Traffic(const std::vector<env::Executor*>& threads, uint32_t prefix_depth)
    : prefix_depth_(prefix_depth), shards_(threads.size()) {
  CHECK(!threads.empty());
  for (size_t i = 0; i < threads.size(); ++i) shards_[i].thread = threads[i];
  round_start_ = current_start_ = previous_start_ = threads[0]->now();
}

Traffic::~Traffic() = default;

void Traffic::start(Survey survey) {
  survey_ = std::move(survey);
  shards_[0].thread->post_after(kRoundInterval, [this] { collect(0); });
}

Traffic::Shard& Traffic::shard_of(const env::Executor& thread) {
  auto shard = shards_.begin();
  while (shard->thread != &thread) {
    ++shard;
    CHECK(shard != shards_.end());
  }
  return *shard;
}

// Runs for each request, so all that it calls is inlined.
[[gnu::flatten]] bool Traffic::count(const env::Executor& thread, const Request& request) {
  Shard& shard = shard_of(thread);
  RequestCounts* prefix =
      request.key.empty() ? nullptr : &shard.prefixes.find(prefix_of(request.key, prefix_depth_)).counts;
  ThreadTable::Slot& client = shard.clients.find(client_name(request.address));

  const int64_t latency = request.latency.count();
  const size_t bucket =
      std::min<size_t>(std::bit_width(static_cast<uint64_t>(latency) >> (kFirstBucketBits - 1) | 1) - 1,
                       client.counts.latencies.size() - 1);
  const auto add_to = [&](RequestCounts& counts) {
    ++counts.requests[static_cast<size_t>(request.kind)];
    counts.errors += request.failed;
    counts.bytes += request.bytes;
    if (latency < 0) return;
    counts.nanoseconds += static_cast<uint64_t>(latency);
    ++counts.latencies[bucket];
  };
  add_to(client.counts);
  if (prefix != nullptr) add_to(*prefix);

  if (!client.example.empty()) return false;
  client.example = request.address.substr(0, kExampleBytesMax);
  return true;
}

void Traffic::name_user(const env::Executor& thread, std::string_view address, std::string_view user) {
  if (user.empty()) return;
  const std::string example = std::string(address) + " (" + std::string(user) + ")";
  shard_of(thread).clients.find(client_name(address)).example = example.substr(0, kExampleBytesMax);
}

// Runs on the shard's thread, and continues on the next one.
void Traffic::collect(size_t index) {
  Shard& shard = shards_[index];
  merge(shard);  // first, so that watchers and leases have the tables to themselves
  survey_(*shard.thread, [&](std::string_view key, std::string_view address, const TrafficGauges& gauges) {
    shard.prefixes.find(prefix_of(key, prefix_depth_)).gauges.add(gauges);
    if (!address.empty()) shard.clients.find(client_name(address)).gauges.add(gauges);
  });
  merge(shard);
  if (index + 1 < shards_.size()) return shards_[index + 1].thread->post([this, index] { collect(index + 1); });
  finish_round(shard.thread->now());
  shards_[0].thread->post_after(kRoundInterval, [this] { collect(0); });
}

void Traffic::merge(Shard& shard) {
  const MutexLock lock(mutex_);
  for (const ThreadTable::Slot& slot : shard.clients.slots()) round_.add(slot.counts);
  for (const auto& [from, to] : {std::pair(&shard.prefixes, &prefixes_), std::pair(&shard.clients, &clients_)}) {
    for (ThreadTable::Slot& slot : from->slots()) {
      const uint64_t activity = activity_of(slot.counts, slot.gauges);
      if (activity == 0) continue;
      Entry& entry = entry_for(*to, slot.name(), activity);
      entry.current.add(slot.counts);
      entry.total.add(slot.counts);
      entry.next_gauges.add(slot.gauges);
      entry.idle_rounds = 0;
      if (!slot.example.empty()) entry.example = std::move(slot.example);
    }
    from->clear();
  }
}

// In a full table, a new name replaces the least active one only if it is clearly busier. Otherwise random keys would
// keep creating new series in Prometheus.
Traffic::Entry& Traffic::entry_for(Table& table, std::string_view name, uint64_t activity) {
  constexpr uint64_t kMargin = 10;
  if (const auto found = table.find(name); found != table.end()) return found->second;
  if (table.size() < kNamesMax || name == kOtherName) return table[std::string(name)];
  if (activity < kMargin) return table[std::string(kOtherName)];
  auto least = table.end();
  uint64_t least_activity = activity - kMargin + 1;
  for (auto row = table.begin(); row != table.end(); ++row) {
    const Entry& entry = row->second;
    const uint64_t own = activity_of(entry.current, entry.next_gauges) + activity_of(entry.previous, entry.gauges);
    if (own < least_activity && row->first != kOtherName) std::tie(least, least_activity) = std::pair(row, own);
  }
  if (least == table.end()) return table[std::string(kOtherName)];
  table.erase(least);
  return table[std::string(name)];
}

void Traffic::finish_round(env::Instant now) {
  const MutexLock lock(mutex_);
  if (history_.size() == kHistorySeconds) history_.pop_front();
  history_.push_back({.end = now,
                      .duration = now - round_start_,
                      .p50 = round_.quantile(0.5),
                      .p99 = round_.quantile(0.99),
                      .reads = round_.of(RequestKind::read),
                      .writes = round_.of(RequestKind::write),
                      .errors = round_.errors});
  round_ = {};
  round_start_ = now;
  const bool next_window = now - current_start_ >= kTrafficWindow;
  if (next_window) previous_start_ = std::exchange(current_start_, now);
  for (Table* table : {&prefixes_, &clients_}) {
    for (auto& [name, entry] : *table) {
      entry.gauges = std::exchange(entry.next_gauges, {});
      if (next_window) entry.previous = std::exchange(entry.current, {});
      ++entry.idle_rounds;
    }
    std::erase_if(*table, [](const auto& row) { return row.second.idle_rounds > kHistorySeconds; });
  }
}

std::vector<Traffic::Row> Traffic::rows_of(const Table& table) {
  std::vector<Row> rows;
  rows.reserve(table.size());
  for (const auto& [name, entry] : table) {
    rows.push_back({.name = printable_text(name.empty() ? kNoPrefixName : name),
                    .example = printable_text(entry.example),
                    .recent = entry.previous,
                    .total = entry.total,
                    .gauges = entry.gauges});
    rows.back().recent.add(entry.current);
  }
  return rows;
}

Traffic::Report Traffic::report() const {
  MutexLock lock(mutex_);
  Report report{std::max(round_start_ - previous_start_, kRoundInterval), rows_of(prefixes_), rows_of(clients_)};
  lock.unlock();
  for (std::vector<Row>* rows : {&report.prefixes, &report.clients})
    std::stable_sort(rows->begin(), rows->end(),
                     [](const Row& a, const Row& b) { return a.recent.all() > b.recent.all(); });
  return report;
}

std::vector<Traffic::Sample> Traffic::history() const {
  const MutexLock lock(mutex_);
  return {history_.begin(), history_.end()};
}

}  // namespace holdfast::monitor
