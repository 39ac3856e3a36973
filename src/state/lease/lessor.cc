// Leases and their keys, which are replicated, and after them the expiry, which only the primary tracks.
#include "lease/lessor.h"

#include <algorithm>
#include <cstring>
#include <limits>
#include <new>

#include "absl/container/btree_set.h"
#include "absl/hash/hash.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"

namespace holdfast::lease {

std::string record_key(LeaseId id) {
  std::string key;
  wire::append_be64(key, static_cast<uint64_t>(id.value));
  return key;
}

std::string record_value(const LeaseRecord& record) {
  std::string value;
  wire::Writer writer(value);
  writer.put_nonzero_int64(1, record.id.value);
  writer.put_nonzero_int64(2, record.ttl);
  writer.put_nonzero_int64(3, record.remaining_ttl);
  return value;
}

std::optional<LeaseRecord> parse_record(std::string_view value) {
  LeaseRecord record;
  wire::Reader reader(value);
  wire::Field field;
  while (reader.next(field)) {
    if (field.type != wire::Type::varint) continue;
    if (field.number == 1) record.id = LeaseId(field.as_int64());
    if (field.number == 2) record.ttl = field.as_int64();
    if (field.number == 3) record.remaining_ttl = field.as_int64();
  }
  if (!reader.ok()) return std::nullopt;
  return record;
}

// The internal structures of the Lessor: leases, attached keys, and saturating time arithmetic. Private to lease/.

inline constexpr env::Instant kForever{std::numeric_limits<int64_t>::max()};
inline constexpr uint32_t kNotQueued = std::numeric_limits<uint32_t>::max();

// A key that is attached to a lease. One allocation holds the item and the key's bytes. The item is in its lease's
// set and in the table of all keys.
struct Lessor::Item {
  Lease* lease = nullptr;
  uint32_t size = 0;

  std::string_view key() const { return {reinterpret_cast<const char*>(this + 1), size}; }
  size_t memory_bytes() const { return 56 + size; }  // including its slots in two sets

  static Item* make(std::string_view key) {
    void* space = ::operator new(sizeof(Item) + key.size());
    Item* item = new (space) Item;
    item->size = static_cast<uint32_t>(key.size());
    std::memcpy(reinterpret_cast<char*>(item + 1), key.data(), key.size());
    return item;
  }
  static void destroy(Item* item) { ::operator delete(item); }
};

struct Lessor::Lease {
  static constexpr size_t kMemoryBytes = 152;  // including its slots in the map and the queue

  struct ByKey {
    using is_transparent = void;
    static std::string_view key(std::string_view given) { return given; }
    static std::string_view key(const Item* item) { return item->key(); }
    bool operator()(auto a, auto b) const { return key(a) < key(b); }
  };

  LeaseId id;
  int64_t ttl = 0;
  size_t item_bytes = 0;      // the sum of Item::memory_bytes()
  int64_t remaining_ttl = 0;  // 0: unset
  env::Instant expiry = kForever;
  // When expired() must look at this lease next. Never later than `expiry`, except for a while after expired() returned
  // the lease. A renewal changes only `expiry`; the queue is corrected when the old time is reached, because renewals
  // are much more frequent than expiries.
  env::Instant due = kForever;
  uint32_t place = kNotQueued;
  bool is_expired = false;         // expired() has returned it; another thread's `now` may still be earlier
  bool awaits_checkpoint = false;  // checkpoints_due() has returned it, so a renewal must follow that in the log
  bool awaits_reset = false;       // a renewal is clearing its checkpoint, so no other may follow that in the log
  absl::btree_set<Item*, ByKey> items;

  int64_t ttl_left() const { return remaining_ttl > 0 ? remaining_ttl : ttl; }
};

// Adds without overflow: `now` plus a TTL of up to 285 years may exceed the clock's range.
inline env::Instant saturated_add(env::Instant at, env::Duration by) {
  int64_t sum = 0;
  if (__builtin_add_overflow(at.nanoseconds, by.count(), &sum))
    sum = by.count() > 0 ? std::numeric_limits<int64_t>::max() - 1 : std::numeric_limits<int64_t>::min();
  return {sum};
}

inline env::Duration seconds(int64_t count) {
  int64_t product = 0;
  if (__builtin_mul_overflow(count, int64_t{1'000'000'000}, &product))
    product = count > 0 ? std::numeric_limits<int64_t>::max() : std::numeric_limits<int64_t>::min();
  return env::Duration(product);
}

// The replicated part of the Lessor: leases and their keys. The time-dependent part follows below.

size_t Lessor::ItemHash::operator()(const Item* item) const { return (*this)(item->key()); }
size_t Lessor::ItemHash::operator()(std::string_view key) const { return absl::Hash<std::string_view>()(key); }
bool Lessor::ItemEqual::operator()(const Item* a, std::string_view b) const { return a->key() == b; }

Lessor::Lessor(LessorOptions options) : options_(options) {}

Lessor::~Lessor() { clear(); }

void Lessor::clear() {
  for (Item* item : items_) Item::destroy(item);
  items_.clear();
  leases_.clear();
  memory_bytes_ = 0;
  queue_.clear();
  scheduled_.clear();
}

Lessor::Lease* Lessor::find(LeaseId id) const {
  auto it = leases_.find(id.value);
  return it == leases_.end() ? nullptr : it->second.get();
}

absl::StatusOr<LeaseRecord> Lessor::grant(LeaseId id, int64_t ttl, env::Instant now) {
  if (!id) return error(EtcdError::lease_not_found);
  if (ttl > kTtlMax) return error(EtcdError::lease_ttl_too_large);
  auto [it, is_new] = leases_.try_emplace(id.value);
  if (!is_new) return error(EtcdError::lease_exist);
  it->second = std::make_unique<Lease>();
  memory_bytes_ += Lease::kMemoryBytes;
  Lease& lease = *it->second;
  lease.id = id;
  lease.ttl = std::max(ttl, options_.ttl_min);
  if (primary_) {
    refresh(lease, env::Duration(0), now);
    schedule_checkpoint(lease, now);
  }
  return LeaseRecord{.id = id, .ttl = lease.ttl};
}

bool Lessor::revoke(LeaseId id) {
  Lease* lease = find(id);
  if (lease == nullptr) return false;
  for (Item* item : lease->items) {
    CHECK(item->lease == lease);
    items_.erase(item);
    memory_bytes_ -= item->memory_bytes();
    Item::destroy(item);
  }
  queue_erase(*lease);
  leases_.erase(id.value);
  memory_bytes_ -= Lease::kMemoryBytes;
  return true;
}

std::optional<LeaseRecord> Lessor::checkpoint(LeaseId id, int64_t remaining_ttl, env::Instant now) {
  Lease* lease = find(id);
  if (lease == nullptr) return std::nullopt;
  // The current expiry stays until the next promotion or renewal.
  lease->remaining_ttl = remaining_ttl;
  lease->awaits_checkpoint = lease->awaits_reset = false;
  if (primary_) schedule_checkpoint(*lease, now);
  return LeaseRecord{.id = id, .ttl = lease->ttl, .remaining_ttl = remaining_ttl};
}

bool Lessor::attach(LeaseId id, std::string_view key) {
  Lease* lease = find(id);
  if (lease == nullptr) return false;
  Item* item = nullptr;
  if (auto it = items_.find(key); it != items_.end()) {
    item = *it;
    if (item->lease == lease) return true;
    item->lease->items.erase(item);
    item->lease->item_bytes -= item->memory_bytes();
  } else {
    item = Item::make(key);
    items_.insert(item);
    memory_bytes_ += item->memory_bytes();
  }
  item->lease = lease;
  lease->items.insert(item);
  lease->item_bytes += item->memory_bytes();
  return true;
}

void Lessor::detach(std::string_view key) {
  auto it = items_.find(key);
  if (it == items_.end()) return;
  Item* item = *it;
  items_.erase(it);
  memory_bytes_ -= item->memory_bytes();
  item->lease->items.erase(item);
  item->lease->item_bytes -= item->memory_bytes();
  Item::destroy(item);
}

LeaseId Lessor::lease_of(std::string_view key) const {
  auto it = items_.find(key);
  return it == items_.end() ? LeaseId(0) : (*it)->lease->id;
}

void Lessor::restore(const std::vector<LeaseRecord>& records) {
  clear();
  primary_ = false;
  leases_.reserve(records.size());
  for (const LeaseRecord& record : records) {
    auto lease = std::make_unique<Lease>();
    lease->id = record.id;
    lease->ttl = std::max(record.ttl, options_.ttl_min);
    lease->remaining_ttl = record.remaining_ttl;
    leases_[record.id.value] = std::move(lease);
  }
  memory_bytes_ = leases_.size() * Lease::kMemoryBytes;
}

void Lessor::swap_leases(Lessor& other) {
  CHECK(!primary_ && !other.primary_);
  leases_.swap(other.leases_);
  items_.swap(other.items_);
  memory_bytes_ = other.memory_bytes_.exchange(memory_bytes_);
}

std::optional<LeaseStatus> Lessor::status(LeaseId id, env::Instant now) const {
  const Lease* lease = find(id);
  if (lease == nullptr) return std::nullopt;
  return LeaseStatus{.granted_ttl = lease->ttl,
                     .remaining_ttl = lease->remaining_ttl,
                     .remaining = primary_ ? lease->expiry - now : env::Duration::max()};
}

std::vector<std::string> Lessor::keys_of(LeaseId id) const {
  std::vector<std::string> keys;
  const Lease* lease = find(id);
  if (lease == nullptr) return keys;
  keys.reserve(lease->items.size());
  for (const Item* item : lease->items) keys.emplace_back(item->key());
  return keys;
}

size_t Lessor::keys_bytes(LeaseId id) const {
  const Lease* lease = find(id);
  return lease == nullptr ? 0 : lease->item_bytes;
}

void Lessor::sample(size_t limit, absl::FunctionRef<void(std::string_view key, uint32_t weight)> visit) const {
  const size_t count = std::min(limit, size());
  auto lease = leases_.begin();  // the order of a hash table is as good as random
  for (size_t i = 0; i < count; ++i, ++lease)
    if (const auto& items = lease->second->items; !items.empty())
      visit((*items.begin())->key(), static_cast<uint32_t>((i + 1) * size() / count - i * size() / count));
}

std::optional<std::string> Lessor::first_key(LeaseId id, std::string_view from) const {
  const Lease* lease = find(id);
  if (lease == nullptr) return std::nullopt;
  const auto first = lease->items.lower_bound(from);
  if (first == lease->items.end()) return std::nullopt;
  return std::string((*first)->key());
}

Lessor::Expiries Lessor::expiries() const {
  Expiries all;
  all.reserve(leases_.size());
  for (const auto& [id, lease] : leases_) all.emplace_back(primary_ ? lease->expiry : kForever, LeaseId(id));
  return all;
}

std::vector<LeaseId> Lessor::list_of(Expiries expiries) {
  std::sort(expiries.begin(), expiries.end());
  std::vector<LeaseId> ids;
  ids.reserve(expiries.size());
  for (const auto& [expiry, id] : expiries) ids.push_back(id);
  return ids;
}

bool Lessor::is_consistent() const {
  size_t bytes = leases_.size() * Lease::kMemoryBytes;
  for (const Item* item : items_) bytes += item->memory_bytes();
  if (bytes != memory_bytes_) return false;
  for (const auto& [id, lease] : leases_) bytes -= Lease::kMemoryBytes + lease->item_bytes;
  if (bytes != 0) return false;
  size_t listed = 0;
  for (const auto& [id, lease] : leases_) {
    if (lease->id.value != id) return false;
    for (const Item* item : lease->items) {
      if (item->lease != lease.get()) return false;
      auto it = items_.find(item->key());
      if (it == items_.end() || *it != item) return false;
    }
    listed += lease->items.size();
    if (!primary_ && lease->place != kNotQueued) return false;
    if (primary_ && (lease->place >= queue_.size() || queue_[lease->place] != lease.get())) return false;
  }
  if (listed != items_.size()) return false;
  if (queue_.size() != (primary_ ? leases_.size() : 0)) return false;
  for (size_t i = 1; i < queue_.size(); ++i)
    if (queue_[i]->due < queue_[(i - 1) / 2]->due) return false;
  return true;
}

// The time-dependent part of the Lessor: promotion, renewal, expiry and checkpoints. Only the primary uses it.

// --- the queue ---

// Equal times are ordered by id. Promotion fills the queue from a hash table, and that table's order must not affect
// the order of expiry.
bool Lessor::ByDue::less(const Lease* a, const Lease* b) { return a->due != b->due ? a->due < b->due : a->id < b->id; }

void Lessor::ByDue::moved(Lease* lease, size_t position) { lease->place = static_cast<uint32_t>(position); }

void Lessor::queue_put(Lease& lease, env::Instant due) {
  CHECK(primary_, "only the leader tracks expiry");
  lease.due = due;
  if (lease.place == kNotQueued) return queue_.push(&lease);
  CHECK(queue_[lease.place] == &lease);
  queue_.update(lease.place);
}

void Lessor::queue_erase(Lease& lease) {
  if (lease.place != kNotQueued) queue_.erase(std::exchange(lease.place, kNotQueued));
}

// --- expiry ---

void Lessor::refresh(Lease& lease, env::Duration extend, env::Instant now) {
  lease.expiry = saturated_add(saturated_add(now, extend), seconds(lease.ttl_left()));
  if (lease.place == kNotQueued || lease.expiry < lease.due) queue_put(lease, lease.expiry);
}

void Lessor::promote(env::Duration extend, env::Instant now) {
  primary_ = true;
  scheduled_.clear();
  queue_.clear();
  for (auto& [id, lease] : leases_) {
    lease->place = kNotQueued;
    lease->is_expired = false;
    if (mutant("lease.expiry_of_an_earlier_reign") && lease->expiry != kForever)
      queue_put(*lease, lease->expiry);
    else
      refresh(*lease, extend, now);
    schedule_checkpoint(*lease, now);
  }
  if (leases_.size() >= static_cast<size_t>(options_.revoke_rate)) spread_expiries(extend, now);
  INVARIANT(is_consistent());
}

// Spreads the expiries as etcd does. It goes through the leases in the order of their expiry, in windows of initially
// one second. Leases above the rate of a window are delayed until the rate fits, and the window grows by the delay.
void Lessor::spread_expiries(env::Duration extend, env::Instant now) {
  std::vector<Lease*> leases;
  leases.reserve(leases_.size());
  for (auto& [id, lease] : leases_) leases.push_back(lease.get());
  std::sort(leases.begin(), leases.end(), [](const Lease* a, const Lease* b) {
    return a->expiry != b->expiry ? a->expiry < b->expiry : a->id < b->id;
  });

  constexpr env::Duration kSecond = std::chrono::seconds(1);
  // Below revoke_rate, so that the delayed leases don't use up the whole rate.
  const int expires_per_second = 3 * options_.revoke_rate / 4;
  env::Duration base_window = leases.front()->expiry - now;
  env::Duration next_window = base_window + kSecond;
  int expires = 0;
  for (Lease* lease : leases) {
    const env::Duration remaining = lease->expiry - now;
    if (remaining > next_window) {
      base_window = remaining;
      next_window = base_window + kSecond;
      expires = 1;
      continue;
    }
    ++expires;
    if (expires <= expires_per_second) continue;
    double delay = static_cast<double>(kSecond.count()) * expires / expires_per_second;
    delay -= static_cast<double>((remaining - base_window).count());
    const env::Duration rate_delay(static_cast<int64_t>(delay));
    next_window = base_window + rate_delay;
    refresh(*lease, rate_delay + extend, now);
    schedule_checkpoint(*lease, now);
  }
}

void Lessor::demote() {
  INVARIANT(is_consistent());
  primary_ = false;
  for (Lease* lease : queue_) lease->place = kNotQueued;
  queue_.clear();
  scheduled_.clear();
}

Lessor::Renewal Lessor::renew(LeaseId id, env::Instant now) {
  if (!primary_) return {.outcome = RenewOutcome::not_primary};
  Lease* lease = find(id);
  if (lease == nullptr) return {.outcome = RenewOutcome::not_found};
  if ((lease->is_expired || lease->expiry <= now) && !mutant("lease.renewed_after_its_end"))
    return {.outcome = RenewOutcome::expired};
  if (options_.checkpoints && (lease->remaining_ttl > 0 || lease->awaits_checkpoint)) {
    lease->awaits_reset = true;
    return {.outcome = RenewOutcome::checkpointed};
  }
  refresh(*lease, env::Duration(0), now);
  return {.outcome = RenewOutcome::renewed, .ttl = lease->ttl};
}

std::vector<LeaseId> Lessor::expired(env::Instant now, size_t limit) {
  CHECK(queue_.size() == (primary_ ? leases_.size() : 0), "every lease must be able to expire");
  limit = std::min(limit, static_cast<size_t>(options_.revoke_rate / 2));
  std::vector<LeaseId> ids;
  while (ids.size() < limit && !queue_.empty() && queue_.front()->due <= now) {
    Lease& lease = *queue_.front();
    if (lease.expiry > now) {
      queue_put(lease, lease.expiry);  // renewed meanwhile
      continue;
    }
    ids.push_back(lease.id);
    lease.is_expired = true;
    queue_put(lease, now + options_.expired_retry_interval);
  }
  return ids;
}

// --- checkpoints ---

namespace {

constexpr auto kLater = [](const auto& a, const auto& b) { return a.when > b.when; };

}  // namespace

void Lessor::schedule_checkpoint(const Lease& lease, env::Instant now) {
  if (!options_.checkpoints) return;
  if (lease.ttl_left() <= std::chrono::duration_cast<std::chrono::seconds>(options_.checkpoint_interval).count())
    return;
  scheduled_.push_back({now + options_.checkpoint_interval, lease.id});
  std::push_heap(scheduled_.begin(), scheduled_.end(), kLater);
}

std::vector<Checkpoint> Lessor::checkpoints_due(env::Instant now, size_t limit) {
  std::vector<Checkpoint> due;
  if (!primary_) return due;
  while (due.size() < limit && !scheduled_.empty() && scheduled_.front().when <= now) {
    const LeaseId id = scheduled_.front().id;
    std::pop_heap(scheduled_.begin(), scheduled_.end(), kLater);
    scheduled_.pop_back();
    Lease* lease = find(id);
    if (lease == nullptr || lease->expiry <= now || lease->awaits_reset) continue;
    const int64_t nanoseconds = (lease->expiry - now).count();
    const int64_t remaining = nanoseconds / 1'000'000'000 + (nanoseconds % 1'000'000'000 != 0);
    if (remaining >= lease->ttl) continue;
    lease->awaits_checkpoint = true;
    due.push_back({id, remaining});
  }
  return due;
}

}  // namespace holdfast::lease
