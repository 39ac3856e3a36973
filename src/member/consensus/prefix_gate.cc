#include "consensus/prefix_gate.h"

#include <algorithm>
#include <utility>

#include "absl/hash/hash.h"
#include "api/quota.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/kubernetes_magic.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "mvcc/key_index.h"
#include "rpc.pb.h"

namespace holdfast::consensus {

namespace {

namespace pb = etcdserverpb;
using limits::kIndexBytesPerRevision, limits::Resource, limits::Verdict, limits::WriteKind;

constexpr size_t kEntryCostBytes = 256;  // fixed processing cost charged for each entry
constexpr double kTurnBytes = 4096;      // at weight 1
// A put with ignore_value counts as at least this many bytes in flight, because another member may just be storing a
// large value.
constexpr int64_t kCopyBytesMin = 16 << 10;
constexpr size_t kAccountBytesMax = 16 << 20;
// For each key and compaction, so that a controller that loops on a terminating object leaves headroom for others.
constexpr int64_t kDeletionStepsMax = 12;
constexpr int64_t kAmpleRoomBytes = 8 << 20;
constexpr int64_t kFreeRevisionsMax = 1000;  // of the key that Kubernetes writes before each compaction
// A write should get a definite error before etcdctl or the server times out.
constexpr env::Duration kCompactionWaitMax = std::chrono::seconds(4);

size_t cost_of(const Proposal& proposal) { return kEntryCostBytes + proposal.data.size(); }

// A put or a delete in a proposal.
struct KeyChange {
  std::string_view key;
  std::string_view value = {};
  bool is_put = false, keeps_value = false;
  size_t branch = 0;  // of the outermost transaction
};

// Estimates by how much a change increases limits::IndexUsage if it creates a key with a lease.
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

bool is_lease_grant(const Proposal& proposal) {
  return proposal.type == raft::EntryType::normal && api::begins_with(proposal.data.view(), api::Command::lease_grant);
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

// The usual case looks up no key. Small batches are merged, so that there are few to check later.
bool PrefixGate::admit_unchecked(const std::vector<Proposal>& proposals, size_t bytes, size_t index_bytes,
                                 env::Instant now) {
  constexpr size_t kBatchesMax = 16;
  const size_t limit = options_.proposed_bytes.value;
  if (has_rules() || is_holding() || proposals.empty() || proposed_bytes_ + bytes > limit) return false;
  if (!has_ample_room(bytes, index_bytes) || proposed_index_bytes_ + index_bytes > index_window_) return false;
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

// With little space for the WAL, each write must be charged to it.
void PrefixGate::measure_rooms() {
  rooms_ = parts_.rooms();
  least_room_ = log_space_ ? 0 : limits::kUnlimited;
  const int64_t for_keys = rooms_[Resource::live_index].of(WriteKind::growth);
  index_window_ =
      std::min(options_.index_memory.value / 32, static_cast<size_t>(std::max<int64_t>(for_keys / 8, 64 << 10)));
  for (const limits::Room& room : rooms_) least_room_ = std::min(least_room_, room.of(WriteKind::growth));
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
  measure_rooms();
  const bool may_refuse = has_rules() || least_room_ < kAmpleRoomBytes;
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
  freed_ = {store->compaction_progress(mvcc::SpaceIn::index).freed,
            store->compaction_progress(mvcc::SpaceIn::database).freed};
  if (may_refuse) measure_rooms();  // a compaction may have finished since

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
  if (share.weight < 1 || quiet_bytes_ + share.bytes > extra_bytes || proposed_index_bytes_ >= 2 * index_window_)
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

// A transaction has the kind of its least privileged put, and needs what its more expensive branch does.
PrefixGate::Effect PrefixGate::effect_of(const Proposal& proposal) {
  if (is_lease_grant(proposal)) {
    Effect effect{WriteKind::update};
    effect.needs[Resource::database] = effect.needs[Resource::disk] = api::kLeaseCostBytes;
    effect.needs[Resource::index] = kIndexBytesPerRevision;
    return effect;
  }
  Effect effect;
  std::array<limits::ByResource<int64_t>, 2> branches = {};
  const auto has_key = [this](std::string_view key) { return usage_of_key(*index_, key).keys > 0; };
  visit_changes(proposal, [&](const KeyChange& change) {
    if (!change.is_put) return;
    const mvcc::Usage usage = usage_of_key(*index_, change.key);
    const int64_t bytes = stored_bytes(*index_, change);
    WriteKind kind = limits::classify({change.key, change.value, usage.live_bytes, bytes}, has_key);
    if (kind == WriteKind::deletion || kind == WriteKind::likely_deletion) {
      int64_t& first =
          terminating_.try_emplace(absl::Hash<std::string_view>()(change.key), usage.revisions).first->second;
      first = std::min(first, usage.revisions);  // a compaction may be running
      if (usage.revisions - first >= kDeletionStepsMax) kind = WriteKind::update;
    }
    effect.kind = std::min(effect.kind, kind);
    const int64_t new_key = usage.keys == 0 ? static_cast<int64_t>(index_cost_of(change)) : 0;
    limits::ByResource<int64_t>& needs = branches.at(change.branch);
    needs[Resource::database] += api::put_cost(change.key, change.value);
    needs[Resource::disk] = static_cast<int64_t>(cost_of(proposal));
    needs[Resource::live_data] += std::max<int64_t>(bytes - usage.live_bytes, 0);
    if (change.key == kKubernetesCompactionKey && usage.revisions < kFreeRevisionsMax) return;
    needs[Resource::live_index] += new_key;
    needs[Resource::index] += std::max(new_key, kIndexBytesPerRevision);
  });
  std::ranges::transform(branches[0], branches[1], effect.needs.begin(), std::ranges::max);
  return effect;
}

// True if the prefix has room even with all that was written anywhere since it was measured.
bool PrefixGate::surely_fits(const Claim& claim) const {
  const Account& account = *claim.account;
  const int64_t most = account.measured.used + (index_->written_bytes() - account.written) + account.proposed;
  return account.measured.used >= 0 && most + claim.bytes <= claim.rule->limit_bytes;
}

limits::Room PrefixGate::room_of(const Claim& claim, WriteKind kind) {
  Account& account = *claim.account;
  limits::PrefixUsage& measured = account.measured;
  if (std::exchange(account.measured_round, round_) != round_) {
    account.written = index_->written_bytes();
    const mvcc::Usage usage = charged_usage(*index_, *parts_.rules, claim.prefix);
    measured = {usage.bytes, usage.live_bytes, std::min(measured.least_used, usage.bytes),
                std::min(measured.least_live, usage.live_bytes)};
  }
  account.uses_headroom |= kind != WriteKind::growth && !surely_fits(claim);
  return limits::prefix_room(claim.rule->limit_bytes, measured);
}

limits::Compaction PrefixGate::compaction_for(const Proposal& proposal, const Effect& effect,
                                              mvcc::SpaceIn where) const {
  using enum limits::Compaction;
  if (where == mvcc::SpaceIn::index && mutant("mvcc.retains_history_without_bound")) return none;
  if (freed_.at(static_cast<size_t>(where)) < compacted_) return pending;
  if (compacted_ != parts_.store()->current_revision() || proposed_bytes_ > 0 || is_lease_grant(proposal)) return none;
  const mvcc::Usage all = index_->usage_of_prefix("");
  return all.bytes - all.live_bytes >= effect.needs[Resource::index] ? needs_revision : none;
}

// `is_estimate`: see claim().
[[gnu::noinline]] PrefixGate::Decision PrefixGate::decide(const Proposal& proposal, bool is_estimate) {
  const Effect effect = effect_of(proposal);
  const limits::Compaction in_index = compaction_for(proposal, effect, mvcc::SpaceIn::index);
  if (log_space_) rooms_[Resource::disk] = limits::disk_room(static_cast<int64_t>(*log_space_));
  Decision worst;
  for (size_t i = 0; i < rooms_.size(); ++i) {
    const auto resource = static_cast<Resource>(i);
    const Verdict verdict =
        judge(rooms_[resource], effect.kind, effect.needs[resource], 0,
              resource == Resource::database ? compaction_for(proposal, effect, mvcc::SpaceIn::database) : in_index);
    if (verdict > worst.verdict) worst = {.verdict = verdict, .resource = resource};
  }
  for (const Claim& claim : claims_) {
    if (surely_fits(claim)) continue;
    const int64_t in_flight = claim.account->proposed;
    Verdict verdict = judge(room_of(claim, effect.kind), effect.kind, claim.bytes, in_flight, in_index);
    if (is_estimate && in_flight > 0) verdict = std::min(verdict, Verdict::waits_for_writes);
    if (verdict != Verdict::fits && verdict >= worst.verdict) worst = {.verdict = verdict, .claim = &claim};
  }
  return worst;
}

// A member that lags may see space as used that the cluster has freed, so it catches up before it refuses.
[[gnu::noinline]] void PrefixGate::hold_or_refuse(Proposal& proposal, const Decision& decision) {
  Account& account = decision.claim != nullptr ? *decision.claim->account : shared_account_;
  if (decision.verdict == Verdict::waits_for_writes) return hold(proposal, account, /*may_retry=*/false);
  if (proposal.caught_up == nullptr) {
    proposal.held_since = now_;
    proposal.caught_up = std::make_shared<std::optional<absl::Status>>();
    parts_.catch_up(proposal.caught_up);
  }
  const std::optional<absl::Status>& caught_up = *proposal.caught_up;
  const auto fail = [&waits = parts_.waits, id = proposal.id](const absl::Status& status) { waits.fail(id, status); };
  if (caught_up && !caught_up->ok()) return fail(*caught_up);
  const bool is_pending = decision.verdict == Verdict::waits_for_compaction;
  if (is_pending) {
    coverage_probe<"consensus.write_waits_for_compaction">();
    parts_.store()->expedite_compactions(mvcc::CompactionUrgency::urgent);
    if (now_ - proposal.held_since >= kCompactionWaitMax) return fail(error(EtcdError::too_many_requests));
  }
  if (is_pending || !caught_up) return hold(proposal, account, /*may_retry=*/true);
  if (const Claim* claim = decision.claim) {
    parts_.on_refused(*claim->rule, claim->prefix, account.measured.used);
    return fail(limits::prefix_full_error(claim->prefix, claim->rule->limit_bytes));
  }
  if (decision.resource >= Resource::live_index) options_.index_memory.count_action();
  if (decision.resource != Resource::database) return fail(limits::refusal(decision.resource));
  parts_.raise_alarm([fail] { fail(limits::refusal(Resource::database)); });
}

void PrefixGate::hold(Proposal& proposal, Account& account, bool may_retry) {
  if (account.undecided.empty()) {
    account.may_retry = may_retry;
    blocked_.push_back(&account);
  }
  account.undecided.push_back(std::move(proposal));
}

[[gnu::flatten]] void PrefixGate::admit(Proposal& proposal, std::vector<Proposal>& admitted) {
  claims_.clear();
  size_t cost = cost_of(proposal), index_bytes = 0;
  int64_t largest_put = 0;
  bool is_estimate = false;
  const bool is_write = visit_changes(proposal, [&](const KeyChange& change) {
    if (!change.is_put) return;
    const int64_t bytes = stored_bytes(*index_, change);
    if (change.keeps_value) cost += static_cast<size_t>(std::max(bytes, kCopyBytesMin));
    index_bytes += index_cost_of(change);
    largest_put = std::max(largest_put, bytes);
    is_estimate |= claim(change.key, bytes, change.branch, change.keeps_value);
  });
  for (Claim& each : claims_) each.bytes = std::ranges::max(std::exchange(each.account->needed, {}));
  if (!has_ample_room(cost, index_bytes) ||
      !std::ranges::all_of(claims_, std::bind_front(&PrefixGate::surely_fits, this)))
    if (const Decision decision = decide(proposal, is_estimate); decision.verdict != Verdict::fits)
      return hold_or_refuse(proposal, decision);
  if (log_space_) *log_space_ -= std::min<uint64_t>(*log_space_, cost_of(proposal));
  if (!is_write) return admitted.push_back(std::move(proposal));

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
  for (Account& account : accounts_) account.measured.used = -1;
  for (auto& [prefix, account] : wildcard_accounts_) account.measured.used = -1;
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
