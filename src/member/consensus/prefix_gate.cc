#include "consensus/prefix_gate.h"

#include <algorithm>
#include <utility>

#include "absl/hash/hash.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "mvcc/key_index.h"
#include "rpc.pb.h"

namespace holdfast::consensus {

namespace {

namespace pb = etcdserverpb;

constexpr size_t kEntryCostBytes = 256;  // fixed processing cost charged for each entry
constexpr double kTurnBytes = 4096;      // at weight 1
// A put with ignore_value counts as at least this many bytes in flight, because another member may just be storing a
// large value.
constexpr int64_t kCopyBytesMin = 16 << 10;
constexpr size_t kAccountBytesMax = 16 << 20;
// For each key and compaction, so that a controller that loops on a terminating object leaves headroom for others.
constexpr int64_t kDeletionStepsMax = 12;

size_t cost_of(const Proposal& proposal) { return kEntryCostBytes + proposal.data.size(); }

// A put or a delete in a proposal.
struct KeyChange {
  std::string_view key;
  std::string_view value = {};
  bool is_put = false, keeps_value = false;
  size_t branch = 0;  // of the outermost transaction
};

// Estimates by how much a change increases IndexRoom's usage if it creates a key with a lease.
size_t index_cost_of(const KeyChange& change) { return change.is_put ? 208 + 3 * change.key.size() : 0; }

mvcc::Usage usage_of_key(const mvcc::KeyIndex& index, std::string_view key) {
  return index.usage(key, std::string(key) + '\0');
}

int64_t stored_bytes(const mvcc::KeyIndex& index, const KeyChange& change) {
  const int64_t bytes = mvcc::revision_bytes(change.key.size(), change.value.size());
  return change.keeps_value ? std::max(bytes, usage_of_key(index, change.key).live_bytes) : bytes;
}

// Takes the field from the front of a message, if it is there. It is faster than wire::Reader for long ones.
bool take_bytes(std::string_view& message, uint32_t number, std::string_view& bytes) {
  if (message.empty() || static_cast<uint8_t>(message[0]) != (number << 3 | static_cast<uint32_t>(wire::Type::bytes)))
    return false;
  size_t size = 0, at = 1;
  for (unsigned shift = 0; at < message.size() && shift < 35; shift += 7) {
    const auto byte = static_cast<uint8_t>(message[at++]);
    size |= size_t{byte & 0x7fu} << shift;
    if (byte < 0x80) break;
  }
  bytes = message.substr(at, size);
  message.remove_prefix(at + bytes.size());
  return true;
}

KeyChange parse_change(std::string_view request, bool is_put, size_t branch) {
  KeyChange change{.is_put = is_put, .branch = branch};
  if (take_bytes(request, pb::PutRequest::kKeyFieldNumber, change.key) &&
      take_bytes(request, pb::PutRequest::kValueFieldNumber, change.value))
    return change;  // a put with a value can't keep one
  wire::Reader reader(request);
  for (wire::Field field; reader.next(field);) {
    if (field.number == pb::PutRequest::kKeyFieldNumber) change.key = field.bytes;
    if (field.number == pb::PutRequest::kValueFieldNumber) change.value = field.bytes;
    if (field.number == pb::PutRequest::kIgnoreValueFieldNumber) change.keeps_value = field.as_bool();
  }
  return change;
}

// The request has been parsed before, which limits its depth.
void visit_txn(std::string_view txn, std::optional<size_t> outer_branch,
               absl::FunctionRef<void(const KeyChange&)> visit) {
  wire::Reader reader(txn);
  for (wire::Field field; reader.next(field);) {
    if (field.number == pb::TxnRequest::kCompareFieldNumber) continue;
    const size_t branch = outer_branch.value_or(field.number == pb::TxnRequest::kFailureFieldNumber);
    wire::Reader operation(field.bytes);
    for (wire::Field request; operation.next(request);) {
      const bool is_put = request.number == pb::RequestOp::kRequestPutFieldNumber;
      if (request.number == pb::RequestOp::kRequestTxnFieldNumber) visit_txn(request.bytes, branch, visit);
      if (is_put || request.number == pb::RequestOp::kRequestDeleteRangeFieldNumber)
        visit(parse_change(request.bytes, is_put, branch));
    }
  }
}

// Returns false if the proposal is not a Put, DeleteRange or Txn.
bool visit_changes(const Proposal& proposal, auto visit) {
  if (proposal.type != raft::EntryType::normal) return false;
  std::string_view entry = proposal.data.view(), request;
  const auto is = [&](api::Command command) { return take_bytes(entry, static_cast<uint32_t>(command), request); };
  if (const bool is_put = is(api::Command::put); is_put || is(api::Command::delete_range))
    visit(parse_change(request, is_put, 0));
  else if (is(api::Command::txn))
    visit_txn(request, std::nullopt, visit);
  else
    return false;
  return true;
}

[[gnu::noinline]] size_t index_cost_of_new_keys(const mvcc::KeyIndex& index, const Proposal& proposal) {
  size_t bytes = 0;
  visit_changes(proposal, [&](const KeyChange& change) {
    if (usage_of_key(index, change.key).keys == 0) bytes += index_cost_of(change);
  });
  return bytes;
}

}  // namespace

[[gnu::noinline]] mvcc::Usage charged_usage(const mvcc::KeyIndex& index, const limits::PrefixRules& rules,
                                            std::string_view prefix) {
  mvcc::Usage reserved;
  for (const std::string_view each : rules.reserved_below(prefix)) reserved += index.usage_of_prefix(each);
  return index.usage_of_prefix(prefix) - reserved;
}

PrefixGate::PrefixGate(Parts parts, Options options)
    : parts_(std::move(parts)), options_(options), accounts_(parts_.rules->all().size()) {}

// The usual case takes no lock. Small batches are merged, so that there are few to check later.
bool PrefixGate::admit_unchecked(const std::vector<Proposal>& proposals, size_t bytes, size_t index_bytes,
                                 env::Instant now) {
  constexpr size_t kBatchesMax = 16;
  const size_t limit = options_.proposed_bytes.value;
  if (has_rules() || is_holding() || proposals.empty() || proposed_bytes_ + bytes > limit) return false;
  if (std::cmp_greater(bytes, room_.growth) || index_room_.refuses_new_keys()) return false;
  if (proposed_index_bytes_ + index_bytes > index_window()) return false;
  if (batches_.empty() || batches_.back().bytes > limit / kBatchesMax) batches_.push_back({now, proposals.front().id});
  Batch& batch = batches_.back();
  batch.expires = now + options_.batch_timeout;
  batch.last_id = proposals.back().id;
  batch.bytes += bytes;
  proposed_bytes_ += bytes;
  batch.index_bytes += index_bytes;
  proposed_index_bytes_ += index_bytes;
  return true;
}

void PrefixGate::filter(std::vector<Proposal>& proposals, env::Instant now) {
  size_t bytes = 0, index_bytes = 0;
  for (const Proposal& proposal : proposals) {
    bytes += cost_of(proposal);
    if (!has_rules())
      visit_changes(proposal, [&](const KeyChange& change) {
        bytes += change.keeps_value ? kCopyBytesMin : 0;
        index_bytes += index_cost_of(change);
      });
  }
  room_ = parts_.database_room();
  index_room_ = parts_.index_room();
  const bool may_refuse = has_rules() || room_.growth != INT64_MAX || index_room_.percent() >= 50;
  if (std::exchange(may_refuse_, may_refuse) != may_refuse) parts_.on_may_refuse(may_refuse);
  if (admit_unchecked(proposals, bytes, index_bytes, now)) return;
  finish_batches(now);
  if (admit_unchecked(proposals, bytes, index_bytes, now)) return;
  const std::shared_ptr<mvcc::Store> store = parts_.store();
  index_ = &store->index();
  if (store != measured_store_.lock() || new_account_bytes_ > kAccountBytesMax) forget_measurements();
  measured_store_ = store;
  if (compacted_ != store->compacted_revision()) terminating_.clear();
  compacted_ = store->compacted_revision();
  ++round_;
  now_ = now;
  compaction_progress_ = store->compaction_progress(mvcc::SpaceIn::index);

  const bool is_contended = is_holding() || proposed_bytes_ + bytes > options_.proposed_bytes.value;
  flows_.advance(now, parts_.waits.take_remote_entries());
  std::vector<Proposal> admitted;
  admitted.reserve(proposals.size());
  Batch& batch = batches_.emplace_back(Batch{now + options_.batch_timeout});
  for (Account* account : blocked_)
    if (account->may_retry) enqueue_undecided(account->undecided.front(), *account);
  std::erase_if(blocked_, [](const Account* account) { return account->may_retry; });
  for (Proposal& proposal : proposals) {
    if ((is_contended || !has_capacity()) && visit_changes(proposal, [](const KeyChange&) {}))
      schedule(proposal, admitted);
    else
      admit(proposal, admitted);
  }
  while (!queue_.empty() && has_capacity()) {
    Waiting next = queue_.pop_by_cost([this](const Waiting& each) {
      parts_.waits.drop_if_abandoned(each.proposal.id);
      return parts_.waits.contains(each.proposal.id) ? each.turns : 0;
    });
    parts_.waits.drop_if_abandoned(next.proposal.id);
    if (next.account != nullptr)
      retry_undecided(*next.account, admitted);
    else if (parts_.waits.contains(next.proposal.id))
      admit(next.proposal, admitted);
  }
  if (!queue_.empty() && !proposals.empty()) options_.proposed_bytes.count_action();
  if (batch.bytes == 0) batches_.pop_back();
  proposals = std::move(admitted);
}

// Entries are applied in their order, but a client may give up earlier. So both ends of a batch must have completed.
void PrefixGate::finish_batches(env::Instant now) {
  for (Batch& batch : batches_) {
    const bool has_response = !parts_.waits.contains(batch.last_id) && !parts_.waits.contains(batch.first_id);
    if (has_response) flows_.on_applied(batch.bytes);
    if (has_response || now >= batch.expires) {
      proposed_bytes_ -= std::exchange(batch.bytes, 0);
      quiet_bytes_ -= std::exchange(batch.quiet_bytes, 0);
    }
    if (!has_response) continue;
    proposed_index_bytes_ -= std::exchange(batch.index_bytes, 0);
    for (const auto& [account, bytes] : std::exchange(batch.charges, {})) {
      account->proposed -= bytes;
      CHECK(account->proposed >= 0);
      account->may_retry = true;
    }
  }
  std::erase_if(batches_,
                [](const Batch& batch) { return batch.bytes == 0 && batch.index_bytes == 0 && batch.charges.empty(); });
  CHECK(!batches_.empty() || proposed_bytes_ + proposed_index_bytes_ == 0);
}

void PrefixGate::on_lost(uint64_t id) {
  for (Batch& batch : batches_)
    if (batch.first_id == id || batch.last_id == id) batch.first_id = batch.last_id = 0;
}

// Tries only the first write, which goes to the back if it is undecided again. The next one needs a turn of its own.
void PrefixGate::retry_undecided(Account& account, std::vector<Proposal>& admitted) {
  CHECK(!account.undecided.empty());
  std::list<Proposal> waiting = std::exchange(account.undecided, {});
  if (parts_.waits.contains(waiting.front().id)) admit(waiting.front(), admitted);
  waiting.pop_front();
  if (account.undecided.empty() && !waiting.empty()) enqueue_undecided(waiting.front(), account);
  account.undecided.splice(account.undecided.begin(), waiting);
}

// A transaction waits with the prefix of its largest change.
PrefixGate::Share PrefixGate::share_of(const Proposal& proposal) const {
  std::string_view key;
  int64_t largest = 0, copied = 0;
  visit_changes(proposal, [&](const KeyChange& change) {
    const int64_t bytes = stored_bytes(*index_, change);
    if (change.keeps_value) copied += bytes;
    if (bytes > largest) key = change.key;
    largest = std::max(largest, bytes);
  });
  Share share{key, cost_of(proposal) + static_cast<size_t>(copied)};
  if (const auto matches = parts_.rules->match(key); !matches.empty()) {
    const auto [rule, prefix_bytes] = matches.back();
    share.group = absl::Hash<std::string_view>()(key.substr(0, prefix_bytes));
    share.weight = parts_.rules->all()[rule].weight;
  }
  return share;
}

double PrefixGate::Share::turns() const { return static_cast<double>(bytes) / kTurnBytes / weight; }

// With rules, the keys that match none share one turn, so that weights keep their meaning.
void PrefixGate::schedule(Proposal& proposal, std::vector<Proposal>& admitted) {
  const Share share = share_of(proposal);
  const auto [flow, extra_bytes] = flows_.add(parts_.waits.client_of(proposal.id), share.key, share.bytes);
  if (share.weight < 1 || quiet_bytes_ + share.bytes > extra_bytes || proposed_index_bytes_ >= 2 * index_window())
    return queue_.push({}, {std::move(proposal), share.turns(), nullptr}, has_rules() ? share.group : flow);
  const size_t before = proposed_bytes_;
  admit(proposal, admitted);
  batches_.back().quiet_bytes += proposed_bytes_ - before;
  quiet_bytes_ += proposed_bytes_ - before;
}

void PrefixGate::enqueue_undecided(const Proposal& proposal, Account& account) {
  const Share share = share_of(proposal);
  queue_.push({}, {proposal, share.turns(), &account}, share.group);
}

// Returns true if it has claimed more than `bytes`, because the value to keep may be that of a put in flight.
bool PrefixGate::claim(std::string_view key, int64_t bytes, size_t branch, bool keeps_value) {
  bool is_estimate = false;
  for (const auto [number, prefix_bytes] : parts_.rules->match(key)) {
    const limits::PrefixRule& rule = parts_.rules->all()[number];
    if (!rule.refuses_writes()) continue;
    Account* account = &accounts_[number];
    if (rule.parts.size() > 1) {
      const auto [found, is_new] =
          wildcard_accounts_.try_emplace(absl::string_view(key.data(), key.size()).substr(0, prefix_bytes));
      if (is_new) new_account_bytes_ += sizeof(*found) + prefix_bytes;
      account = &found->second;
    }
    if (std::ranges::max(account->needed) == 0) claims_.push_back({account, key.substr(0, prefix_bytes), &rule});
    const bool may_be_larger = keeps_value && account->proposed > 0 && account->largest_put > bytes;
    account->needed[branch] += may_be_larger ? account->largest_put : bytes;
    is_estimate = is_estimate || may_be_larger;
  }
  return is_estimate;
}

// A transaction has the kind of its least privileged put.
[[gnu::noinline]] limits::WriteKind PrefixGate::classify(const Proposal& proposal) {
  using enum limits::WriteKind;
  limits::WriteKind kind = deletion;
  visit_changes(proposal, [&](const KeyChange& change) {
    if (!change.is_put) return;
    const mvcc::Usage usage = usage_of_key(*index_, change.key);
    kind = std::min(kind, limits::classify_put(usage.live_bytes, stored_bytes(*index_, change), change.value));
    if (kind != deletion) return;
    int64_t& first =
        terminating_.try_emplace(absl::Hash<std::string_view>()(change.key), usage.revisions).first->second;
    first = std::min(first, usage.revisions);  // a compaction may be running
    if (usage.revisions - first >= kDeletionStepsMax) kind = update;
  });
  return kind;
}

// History needs no room here, because jobs::EmergencyCompactor can discard it.
[[gnu::noinline]] bool PrefixGate::fits_database(const Proposal& proposal) const {
  std::array<int64_t, 2> added = {};  // by each branch
  bool fits = true;
  visit_changes(proposal, [&](const KeyChange& change) {
    if (!change.is_put) return;
    const int64_t before = usage_of_key(*index_, change.key).live_bytes, after = stored_bytes(*index_, change);
    if (after <= before) return;
    added[change.branch] += after - before;
    fits = fits && added[change.branch] <= room_.for_put(change.key, before, after, change.value);
  });
  return fits;
}

// The size of a value doesn't matter to the index, so only a new key counts as growth.
[[gnu::noinline]] bool PrefixGate::fits_index(const Proposal& proposal, const limits::IndexRoom& index_room) const {
  const int64_t left = index_room.is_full() ? 0 : INT64_MAX;
  const auto is = [&](api::Command command) {
    return proposal.type == raft::EntryType::normal && api::begins_with(proposal.data.view(), command);
  };
  if (is(api::Command::lease_grant)) return left > 0;
  // A compaction keeps the tombstones of its own revision, so one put must be able to precede the next compaction.
  if (is(api::Command::put) && compacted_ == parts_.store()->current_revision() && proposed_bytes_ == 0) return true;
  const limits::DatabaseRoom room{.growth = 0, .update = left, .deletion = left};
  bool fits = true;
  visit_changes(proposal, [&](const KeyChange& change) {
    if (!change.is_put) return;
    const int64_t bytes = stored_bytes(*index_, change), before = usage_of_key(*index_, change.key).keys * bytes;
    fits = fits && room.for_put(change.key, before, bytes, {}) > 0 && (before > 0 || !index_room.refuses_exempt_keys());
  });
  return fits;
}

// Queries the index only if the prefix could be full with all that was written anywhere since the last time.
PrefixGate::Verdict PrefixGate::judge(const Claim& claim, limits::WriteKind kind) {
  Account& account = *claim.account;
  const int64_t written = index_->written_bytes();
  int64_t free_bytes = claim.rule->limit_bytes - claim.bytes;
  if (account.measured >= 0 && account.measured + (written - account.written) + account.proposed <= free_bytes)
    return Verdict::fits;
  if (std::exchange(account.measured_round, round_) != round_) {
    account.written = written;
    const mvcc::Usage usage = charged_usage(*index_, *parts_.rules, claim.prefix);
    account.measured = usage.bytes;
    account.measured_live = usage.live_bytes;
    account.least_live = std::min(account.least_live, usage.live_bytes);
    account.least_total = std::min(account.least_total, usage.bytes);
  }
  if (kind != limits::WriteKind::growth) {
    account.uses_headroom = true;
    const int64_t least = kind == limits::WriteKind::deletion ? account.least_total : account.least_live;
    free_bytes = std::max(claim.rule->limit_bytes, least) + claim.rule->headroom(kind) - claim.bytes;
  }
  if (account.measured_live > free_bytes) return Verdict::exceeds;
  if (account.measured > free_bytes) return Verdict::exceeds_with_history;
  return account.measured + account.proposed > free_bytes ? Verdict::undecided : Verdict::fits;
}

// A watcher of another prefix may be delaying the compaction that frees this one.
[[gnu::noinline]] bool PrefixGate::waits_for_compaction(Proposal& proposal) {
  if (compaction_progress_.freed >= compacted_) return false;
  if (!proposal.space_wait) proposal.space_wait = parts_.store()->request_space(mvcc::SpaceIn::index, now_);
  return now_ - proposal.space_wait->began < mvcc::SpaceWait::kWriteWaitMax &&
         !proposal.space_wait->is_over(compaction_progress_, now_);
}

void PrefixGate::hold(Proposal& proposal, Account& account, bool may_retry) {
  if (account.undecided.empty()) {
    account.may_retry = may_retry;
    blocked_.push_back(&account);
  }
  account.undecided.push_back(std::move(proposal));
}

[[gnu::flatten]] void PrefixGate::admit(Proposal& proposal, std::vector<Proposal>& admitted) {
  size_t index_bytes = 0;
  visit_changes(proposal, [&](const KeyChange& change) { index_bytes += index_cost_of(change); });
  limits::IndexRoom index_room = index_room_;
  if (index_bytes > index_window())
    index_room.used_percent += 100 * index_cost_of_new_keys(*index_, proposal) / options_.index_memory.value;
  if (index_room.refuses_new_keys() && !fits_index(proposal, index_room)) {
    options_.index_memory.count_action();
    return void(parts_.waits.fail(proposal.id, limits::index_full_error()));
  }
  claims_.clear();
  size_t cost = cost_of(proposal);
  int64_t largest_put = 0;
  bool is_estimate = false;
  const bool is_write = visit_changes(proposal, [&](const KeyChange& change) {
    if (!change.is_put) return;
    const int64_t bytes = stored_bytes(*index_, change);
    if (change.keeps_value) cost += static_cast<size_t>(std::max(bytes, kCopyBytesMin));
    largest_put = std::max(largest_put, bytes);
    is_estimate |= claim(change.key, bytes, change.branch, change.keeps_value);
  });
  if (!is_write) return admitted.push_back(std::move(proposal));

  const Claim *exceeded = nullptr, *undecided = nullptr;
  bool may_fit_later = true;
  std::optional<limits::WriteKind> kind;  // computed only at a limit
  for (Claim& each : claims_) {
    each.bytes = std::ranges::max(std::exchange(each.account->needed, {}));
    Verdict verdict = judge(each, limits::WriteKind::growth);
    if (verdict != Verdict::fits) {
      if (!kind) kind = classify(proposal);
      verdict = judge(each, *kind);
    }
    may_fit_later = may_fit_later && verdict != Verdict::exceeds;
    if (verdict >= Verdict::exceeds_with_history && !(is_estimate && each.account->proposed > 0))
      exceeded = &each;
    else if (verdict != Verdict::fits)
      undecided = &each;
  }
  if (exceeded != nullptr && may_fit_later && waits_for_compaction(proposal))
    return hold(proposal, *exceeded->account, /*may_retry=*/true);
  if (exceeded != nullptr) {
    parts_.on_refused(*exceeded->rule, exceeded->prefix, exceeded->account->measured);
    return void(
        parts_.waits.fail(proposal.id, limits::prefix_full_error(exceeded->prefix, exceeded->rule->limit_bytes)));
  }
  if (std::cmp_greater(cost, room_.growth) && !fits_database(proposal))
    return void(parts_.waits.fail(proposal.id, limits::live_data_full_error()));
  if (undecided != nullptr) return hold(proposal, *undecided->account, /*may_retry=*/false);

  Batch& batch = batches_.back();
  for (const Claim& each : claims_) {
    Account& account = *each.account;
    account.largest_put = std::max(account.proposed > 0 ? account.largest_put : 0, largest_put);
    account.proposed += each.bytes;
    if (batch.charges.empty() || batch.charges.back().first != &account) batch.charges.emplace_back(&account, 0);
    batch.charges.back().second += each.bytes;
  }
  if (batch.bytes == 0) batch.first_id = proposal.id;
  batch.last_id = proposal.id;
  batch.bytes += cost;
  proposed_bytes_ += cost;
  batch.index_bytes += index_bytes;
  proposed_index_bytes_ += index_bytes;
  admitted.push_back(std::move(proposal));
}

void PrefixGate::forget_measurements() {
  absl::erase_if(wildcard_accounts_, [this](const auto& each) {
    const auto& [prefix, account] = each;
    if (account.uses_headroom && index_->usage_of_prefix(prefix).keys > 0) return false;  // or its ceiling would rise
    return account.proposed == 0 && account.undecided.empty();
  });
  new_account_bytes_ = 0;
  for (Account& account : accounts_) account.measured = -1;
  for (auto& [prefix, account] : wildcard_accounts_) account.measured = -1;
}

void PrefixGate::release(std::vector<Proposal>& proposals) {
  std::vector<Proposal> later;
  while (!queue_.empty()) {
    Waiting next = queue_.pop();
    if (next.account != nullptr)
      blocked_.push_back(next.account);
    else
      later.push_back(std::move(next.proposal));
  }
  for (Account* account : std::exchange(blocked_, {}))
    for (Proposal& proposal : std::exchange(account->undecided, {})) proposals.push_back(std::move(proposal));
  for (Proposal& proposal : later) proposals.push_back(std::move(proposal));
}

}  // namespace holdfast::consensus
