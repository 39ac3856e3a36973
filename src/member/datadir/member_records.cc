#include "datadir/member_records.h"

#include <algorithm>
#include <climits>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "api/command.h"
#include "apply/peer_releases.h"
#include "backend/backend.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/v2_store.h"

namespace holdfast::datadir {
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

// Returns the last field `number` of a message.
wire::Field field_of(std::string_view message, uint32_t number) {
  wire::Field found;
  wire::Reader reader(message);
  for (wire::Field field; reader.next(field);)
    if (field.number == number) found = field;
  return found;
}

// Returns the member and its attributes, if the entry sets them: with a v2 request, or with a
// ClusterMemberAttrSetRequest.
std::optional<std::pair<MemberId, membership::Attributes>> attributes_in(std::string_view entry) {
  if (const auto request = membership::parse_v2_request(entry)) {
    const auto id = membership::parse_v2_attributes_path(request->path);
    const auto attributes =
        id && request->method == "PUT" ? membership::parse_attributes(request->value) : std::nullopt;
    return attributes ? std::optional(std::pair(*id, *attributes)) : std::nullopt;
  }
  const std::string_view request = field_of(entry, static_cast<uint32_t>(api::Command::cluster_member_attr_set)).bytes;
  if (request.empty()) return std::nullopt;
  membership::Attributes attributes;
  wire::Reader reader(field_of(request, 2).bytes);
  for (wire::Field field; reader.next(field);) {
    if (field.number == 1) attributes.name = field.bytes;
    if (field.number == 2) attributes.client_urls.emplace_back(field.bytes);
  }
  return std::pair(MemberId(field_of(request, 1).varint), attributes);
}

// Follows the WAL as Raft and etcd's v2 store did.
class Replay {
 public:
  Replay(const RaftCluster& stored, RaftCluster start, Roles roles)
      : stored_(stored), cluster_(std::move(start)), roles_(std::move(roles)) {
    for (const auto& [id, member] : cluster_.members())
      if (is_learner(id) && !member.is_learner) updated_learners_.insert(id);
  }

  void apply(const raft::Entry& entry) {
    if (entry.type == raft::EntryType::conf_change) {
      if (const auto change = raft::decode_conf_change(entry.data); change.ok()) apply(*change);
    } else if (const auto set = attributes_in(entry.data.view())) {
      cluster_.update_attributes(set->first, set->second.name, set->second.client_urls, ignored_);
    }
    ignored_.clear();
  }
  const RaftCluster& cluster() const { return cluster_; }
  bool was_updated_as_learner(MemberId id) const { return updated_learners_.contains(id); }
  // Old releases take an updated learner for a voter, and refuse its promotion (VD-45). Only for those members does the
  // `stored` configuration count, because a start of etcd that is interrupted can leave an older one there.
  Roles roles(const Roles& stored) const {
    Roles roles = roles_;
    for (const MemberId id : updated_learners_)
      if (roles.contains(id) && stored.contains(id)) roles[id] = stored.at(id);
    return roles;
  }

 private:
  bool is_learner(MemberId id) const { return roles_.contains(id) && roles_.at(id) == Role::learner; }

  // A change that was rejected when it was applied changed nothing (MEM-06).
  void apply(const raft::ConfChange& change) {
    const MemberId id = change.node_id;
    if (change.type == raft::ConfChangeType::update_node) {
      if (!cluster_.validate(change, INT_MAX).ok()) return;
      cluster_.apply(change, ignored_);
      if (is_learner(id)) updated_learners_.insert(id);
      if (membership::parse_member(change.context.view()).value_or(MemberRecord()).is_learner)
        updated_learners_.erase(id);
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
  }

  const RaftCluster& stored_;
  RaftCluster cluster_;
  Roles roles_;
  std::set<MemberId> updated_learners_;
  membership::RecordChanges ignored_;
};

// For a learner (VD-45). 3.5.1 to 3.5.19 write neither updates nor client URLs to the database, so the WAL must tell.
bool is_taken_for_a_voter(MemberId id, const Stored& stored, const Replay& replay) {
  const auto is_voter = [id](const RaftCluster& cluster) {
    return cluster.find(id) != nullptr && !cluster.find(id)->is_learner;
  };
  if (is_voter(stored.cluster) || (!stored.is_since_3_6 && is_voter(replay.cluster()))) return true;
  return replay.was_updated_as_learner(id) && std::ranges::all_of(stored.cluster.members(), [](const auto& member) {
           return member.second.client_urls.empty();
         });
}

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
  const Roles roles = replay.roles(stored->roles);
  if (roles.empty() || roles.contains(MemberId(0))) return false;

  const RaftCluster& preferred = stored->is_since_3_6 ? stored->cluster : replay.cluster();
  const RaftCluster& other = stored->is_since_3_6 ? replay.cluster() : stored->cluster;
  std::map<MemberId, MemberRecord> members;
  std::string mistaken_learners;
  for (const auto& [id, role] : roles) {
    const MemberRecord* record = preferred.find(id) != nullptr ? preferred.find(id) : other.find(id);
    if (record == nullptr && unknown == UnknownMember::refused)
      return failed_precondition(
          fmt::format("neither its database nor its .snap file has member {} of Raft's configuration; restore it with "
                      "etcdutl or holdfastutl",
                      hex_id(id.value)));
    members[id] = record != nullptr ? *record : MemberRecord{.id = id};
    if (role == Role::learner && is_taken_for_a_voter(id, *stored, replay))
      wire::append_be64(mistaken_learners, id.value);
    members[id].is_learner = role == Role::learner;
  }
  if (!mistaken_learners.empty())
    RETURN_IF_ERROR(engine.commit([&](backend::Engine::Writer& writer) {
      writer.put(Bucket::local, apply::kMistakenLearnersKey, mistaken_learners);
    }));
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

}  // namespace holdfast::datadir
