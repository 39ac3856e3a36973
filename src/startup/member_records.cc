#include "startup/member_records.h"

#include <algorithm>
#include <climits>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "api/raft_request.h"
#include "backend/backend.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/v2_store.h"
#include "raft_internal.pb.h"

namespace holdfast::startup {
namespace {

using backend::Bucket;
using membership::MemberRecord;
using membership::RaftCluster;

enum class Role : uint8_t { voter, learner };
using Roles = std::map<MemberId, Role>;

Roles roles_in(const raft::ConfState& conf_state) {
  Roles roles;
  for (const MemberId id : conf_state.learners) roles[id] = Role::learner;
  for (const MemberId id : conf_state.voters) roles[id] = Role::voter;
  return roles;
}

bool have_same_ids(const auto& a, const auto& b) {
  return std::ranges::equal(a, b, [](const auto& x, const auto& y) { return x.first == y.first; });
}

struct Stored {
  membership::StoredRecords records;
  RaftCluster cluster;
  Roles roles;                // by the configuration in `meta`; a restore leaves that of the old cluster there
  bool is_since_3_6 = false;  // then the records are what etcd itself has used
};

absl::StatusOr<Stored> read_stored(backend::Engine& engine) {
  Stored stored;
  const auto reader = engine.make_reader();
  reader->begin();
  reader->scan(Bucket::members, {}, {}, [&](std::string_view key, std::string_view value) {
    stored.records.members.emplace_back(key, value);
    return true;
  });
  reader->scan(Bucket::members_removed, {}, {}, [&](std::string_view key, std::string_view) {
    stored.records.members_removed.emplace_back(key);
    return true;
  });
  std::string_view value;
  if (reader->get(Bucket::meta, backend::kConfStateKey, value))
    stored.roles = roles_in(membership::parse_conf_state(value).value_or(raft::ConfState()));
  stored.is_since_3_6 = reader->get(Bucket::meta, backend::kStorageVersionKey, value);
  reader->end();
  auto cluster = RaftCluster::from_records(ClusterId(), stored.records);
  if (!cluster.ok()) return cluster.status();
  stored.cluster = *std::move(cluster);
  return stored;
}

// Follows the log as Raft and etcd's v2 store did.
class Replay {
 public:
  Replay(const RaftCluster& stored, RaftCluster start, Roles roles)
      : stored_(stored), cluster_(std::move(start)), roles_(std::move(roles)) {}

  void apply(const raft::Entry& entry) {
    if (entry.type == raft::EntryType::conf_change) {
      if (const auto change = raft::decode_conf_change(entry.data); change.ok()) apply(*change);
    } else if (entry.type == raft::EntryType::normal && !entry.data.empty() && request_.parse(entry.data.view()) &&
               request_.command() == api::Command::cluster_member_attr_set) {
      const auto& command = request_.message().cluster_member_attr_set();
      const auto& urls = command.member_attributes().client_urls();
      cluster_.update_attributes(MemberId(command.member_id()), command.member_attributes().name(),
                                 {urls.begin(), urls.end()}, ignored_);
    }
    ignored_.clear();
  }
  const RaftCluster& cluster() const { return cluster_; }
  const Roles& roles() const { return roles_; }
  bool changed_roles() const { return changed_roles_; }

 private:
  // A change that was rejected when it was applied changed nothing (MEM-06).
  void apply(const raft::ConfChange& change) {
    const MemberId id = change.node_id;
    if (change.type == raft::ConfChangeType::update_node) {
      if (cluster_.validate(change, INT_MAX).ok()) cluster_.apply(change, ignored_);
      return;
    }
    if (change.type == raft::ConfChangeType::remove_node) {
      if (roles_.erase(id) == 0) return;
      cluster_.remove(id, ignored_);
    } else if (const auto context = membership::parse_conf_change_context(change.context.view()); !context) {
      return;
    } else if (context->is_promote) {
      if (!roles_.contains(id)) return;
      roles_[id] = Role::voter;
    } else {
      // Every release stores the additions that it accepts. Which those are depends on its limit for learners.
      if (roles_.contains(id) || cluster_.is_removed(id) || (stored_.find(id) == nullptr && !stored_.is_removed(id)))
        return;
      roles_[id] = change.type == raft::ConfChangeType::add_learner_node ? Role::learner : Role::voter;
      cluster_.add(context->member, ignored_);
    }
    changed_roles_ = true;
  }

  const RaftCluster& stored_;
  RaftCluster cluster_;
  Roles roles_;
  bool changed_roles_ = false;
  api::ParsedRequest request_;
  membership::RecordChanges ignored_;
};

// Replaces the stored members by `members`, unless they are the same.
absl::StatusOr<bool> store(backend::Engine& engine, const Stored& stored,
                           const std::map<MemberId, MemberRecord>& members, std::set<MemberId> removed) {
  std::erase_if(removed, [&](MemberId id) { return members.contains(id); });
  if (members == stored.cluster.members() && removed == stored.cluster.removed()) return false;
  raft::ConfState conf_state;
  for (const auto& [id, member] : members) (member.is_learner ? conf_state.learners : conf_state.voters).push_back(id);
  RETURN_IF_ERROR(engine.commit([&](backend::Engine::Writer& writer) {
    for (const auto& [key, value] : stored.records.members) writer.erase(Bucket::members, key);
    for (const std::string& key : stored.records.members_removed) writer.erase(Bucket::members_removed, key);
    for (const auto& [id, member] : members) writer.put(Bucket::members, membership::member_key(id), to_json(member));
    for (const MemberId id : removed) writer.put(Bucket::members_removed, membership::member_key(id), "removed");
    writer.put(Bucket::meta, backend::kConfStateKey, membership::to_json(conf_state));
  }));
  RETURN_IF_ERROR(engine.sync());
  return true;
}

}  // namespace

absl::StatusOr<bool> correct_members(backend::Engine& engine, const raft::Snapshot& snapshot,
                                     std::span<const raft::Entry> entries, UnknownMember unknown) {
  const absl::StatusOr<Stored> stored = read_stored(engine);
  if (!stored.ok()) return stored.status();
  const bool is_whole_log = snapshot.metadata.index == Index(0);
  const Roles first_roles = roles_in(snapshot.metadata.conf_state);
  if (!is_whole_log && first_roles.empty()) return correct_learners(engine);
  const auto v2_store =
      is_whole_log ? RaftCluster() : membership::from_v2_store_json(snapshot.data.view(), ClusterId());
  Replay replay(stored->cluster, v2_store.value_or(stored->cluster), first_roles);
  for (const raft::Entry& entry : entries) replay.apply(entry);
  // What etcd has stored after its last change is exact: old releases refuse some promotions (VD-45).
  const Roles& roles =
      replay.changed_roles() && have_same_ids(stored->roles, replay.roles()) ? stored->roles : replay.roles();
  if (roles.empty() || roles.contains(MemberId(0))) return false;

  const RaftCluster& preferred = stored->is_since_3_6 ? stored->cluster : replay.cluster();
  const RaftCluster& other = stored->is_since_3_6 ? replay.cluster() : stored->cluster;
  std::map<MemberId, MemberRecord> members;
  for (const auto& [id, role] : roles) {
    const MemberRecord* record = preferred.find(id) != nullptr ? preferred.find(id) : other.find(id);
    if (record == nullptr && unknown == UnknownMember::refused)
      return failed_precondition(
          fmt::format("neither its database nor its .snap file has member {} of Raft's configuration; restore it with "
                      "etcdutl or holdfastutl",
                      hex_id(id.value)));
    members[id] = record != nullptr ? *record : MemberRecord{.id = id};
    members[id].is_learner = role == Role::learner;
  }
  return store(engine, *stored, members, preferred.removed());
}

absl::StatusOr<bool> correct_learners(backend::Engine& engine) {
  const absl::StatusOr<Stored> stored = read_stored(engine);
  if (!stored.ok()) return stored.status();
  std::map<MemberId, MemberRecord> members = stored->cluster.members();
  if (!have_same_ids(members, stored->roles)) return false;
  // No voter ever becomes a learner, so this is right even if the stored configuration is old.
  for (auto& [id, member] : members) member.is_learner = member.is_learner && stored->roles.at(id) == Role::learner;
  return store(engine, *stored, members, stored->cluster.removed());
}

}  // namespace holdfast::startup
