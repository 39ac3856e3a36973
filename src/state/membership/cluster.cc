#include "membership/cluster.h"

#include <openssl/sha.h>

#include <algorithm>
#include <charconv>

#include "base/check.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "json/reader.h"
#include "raft/raftpb.h"

namespace holdfast::membership {

namespace {

uint64_t first_eight_bytes_of_sha1(std::string_view input) {
  unsigned char digest[SHA_DIGEST_LENGTH];
  SHA1(reinterpret_cast<const unsigned char*>(input.data()), input.size(), digest);
  return wire::read_be64(reinterpret_cast<const char*>(digest));
}

// Returns the member's JSON without the closing brace.
std::string json_fields(const MemberRecord& member) {
  std::string out = "{\"id\":" + std::to_string(member.id.value) + ",\"peerURLs\":";
  if (member.peer_urls.empty())
    out += "null";
  else
    json::append_strings(out, member.peer_urls);
  if (member.is_learner) out += ",\"isLearner\":true";
  if (!member.name.empty()) {
    out += ",\"name\":";
    json::append_string(out, member.name);
  }
  if (!member.client_urls.empty()) {
    out += ",\"clientURLs\":";
    json::append_strings(out, member.client_urls);
  }
  return out;
}

bool read_field(std::string_view name, json::JsonReader& value, MemberRecord& member) {
  if (json::same_name(name, "id")) return value.unsigned_number(member.id.value);
  if (json::same_name(name, "peerURLs")) return value.strings(member.peer_urls);
  if (json::same_name(name, "isLearner")) return value.boolean(member.is_learner);
  if (json::same_name(name, "name")) return value.string(member.name);
  if (json::same_name(name, "clientURLs")) return value.strings(member.client_urls);
  return value.skip();
}

}  // namespace

std::string to_json(const MemberRecord& member) { return json_fields(member) + '}'; }

std::string to_json(const std::vector<MemberRecord>& members) {
  if (members.empty()) return "null\n";
  std::string out = "[";
  for (const MemberRecord& member : members) {
    if (out.size() > 1) out += ',';
    out += to_json(member);
  }
  return out + "]\n";
}

std::string to_json(const Attributes& attributes) {
  std::string out = "{";
  if (!attributes.name.empty()) {
    out += "\"name\":";
    json::append_string(out, attributes.name);
  }
  if (!attributes.client_urls.empty()) {
    out += attributes.name.empty() ? "\"clientURLs\":" : ",\"clientURLs\":";
    json::append_strings(out, attributes.client_urls);
  }
  return out + '}';
}

std::string to_json(const ConfChangeContext& context) {
  return json_fields(context.member) + (context.is_promote ? ",\"isPromote\":true}" : ",\"isPromote\":false}");
}

std::optional<MemberRecord> parse_member(std::string_view text) {
  MemberRecord member;
  json::JsonReader reader(text);
  if (!reader.object([&](std::string_view name, json::JsonReader& value) { return read_field(name, value, member); }) ||
      !reader.at_end())
    return std::nullopt;
  return member;
}

std::optional<std::vector<MemberRecord>> parse_members(std::string_view text) {
  std::vector<MemberRecord> members;
  json::JsonReader reader(text);
  const auto one = [&](json::JsonReader& value) {
    MemberRecord member;
    if (!value.object([&](std::string_view name, json::JsonReader& field) { return read_field(name, field, member); }))
      return false;
    members.push_back(std::move(member));
    return true;
  };
  if (!reader.array(one) || !reader.at_end()) return std::nullopt;
  return members;
}

std::optional<Attributes> parse_attributes(std::string_view text) {
  Attributes attributes;
  json::JsonReader reader(text);
  if (!reader.object([&](std::string_view name, json::JsonReader& value) {
        if (json::same_name(name, "name")) return value.string(attributes.name);
        if (json::same_name(name, "clientURLs")) return value.strings(attributes.client_urls);
        return value.skip();
      }) ||
      !reader.at_end())
    return std::nullopt;
  return attributes;
}

std::optional<ConfChangeContext> parse_conf_change_context(std::string_view text) {
  ConfChangeContext context;
  json::JsonReader reader(text);
  if (!reader.object([&](std::string_view name, json::JsonReader& value) {
        if (json::same_name(name, "isPromote")) return value.boolean(context.is_promote);
        return read_field(name, value, context.member);
      }) ||
      !reader.at_end())
    return std::nullopt;
  return context;
}

MemberId member_id(std::vector<std::string> peer_urls, std::string_view token, std::optional<int64_t> unix_seconds) {
  std::sort(peer_urls.begin(), peer_urls.end());
  std::string input;
  for (const std::string& url : peer_urls) input += url;
  input += token;
  if (unix_seconds) input += std::to_string(*unix_seconds);
  return MemberId(first_eight_bytes_of_sha1(input));
}

ClusterId cluster_id(std::vector<MemberId> ids) {
  std::sort(ids.begin(), ids.end());
  std::string input;
  for (MemberId id : ids) wire::append_be64(input, id.value);
  return ClusterId(first_eight_bytes_of_sha1(input));
}

namespace {

absl::Status corrupted(std::string_view what) {
  return make_status(absl::StatusCode::kDataLoss, fmt::format("membership: {}", what));
}

bool is_quorum(int started, int members) { return started >= members / 2 + 1; }

}  // namespace

std::string member_key(MemberId id) { return hex_id(id.value); }

std::optional<MemberId> parse_member_key(std::string_view key) {
  uint64_t id = 0;
  const auto [end, error] = std::from_chars(key.data(), key.data() + key.size(), id, 16);
  if (error != std::errc() || end != key.data() + key.size()) return std::nullopt;
  return MemberId(id);
}

RaftCluster RaftCluster::provisional(ClusterId id, const std::vector<MemberRecord>& members) {
  RaftCluster cluster;
  cluster.id_ = id;
  for (const MemberRecord& member : members) {
    cluster.members_[member.id] = member;
    cluster.provisional_.insert(member.id);
  }
  return cluster;
}

absl::StatusOr<RaftCluster> RaftCluster::from_records(ClusterId id, const StoredRecords& records) {
  RaftCluster cluster;
  cluster.id_ = id;
  for (const auto& [key, value] : records.members) {
    const auto member_id = parse_member_key(key);
    auto member = parse_member(value);
    if (!member_id || !member) return corrupted(fmt::format("the record of member {} is corrupt", key));
    member->id = *member_id;
    cluster.members_[*member_id] = *std::move(member);
  }
  for (const std::string& key : records.members_removed) {
    const auto member_id = parse_member_key(key);
    if (!member_id) return corrupted(fmt::format("the record of removed member {} is corrupt", key));
    cluster.removed_.insert(*member_id);
  }
  if (records.cluster_version) {
    cluster.version_ = parse_version(*records.cluster_version);
    if (!cluster.version_) return corrupted("the cluster version is corrupt");
  }
  if (records.downgrade) {
    const auto downgrade = parse_downgrade(*records.downgrade);
    if (!downgrade || (downgrade->enabled && !parse_version(downgrade->target_version)))
      return corrupted("the downgrade information is corrupt");
    cluster.downgrade_ = *downgrade;
  }
  return cluster;
}

const MemberRecord* RaftCluster::find(MemberId id) const {
  auto it = members_.find(id);
  return it == members_.end() ? nullptr : &it->second;
}

bool RaftCluster::is_established() const { return members_.size() > provisional_.size() || !removed_.empty(); }

std::vector<MemberRecord> RaftCluster::members_except(MemberId id) const {
  std::vector<MemberRecord> others;
  for (const auto& [other, member] : members())
    if (other != id) others.push_back(member);
  return others;
}

std::vector<MemberId> RaftCluster::voters() const {
  std::vector<MemberId> ids;
  for (const auto& [id, member] : members_)
    if (!member.is_learner) ids.push_back(id);
  return ids;
}

std::vector<MemberId> RaftCluster::learners() const {
  std::vector<MemberId> ids;
  for (const auto& [id, member] : members_)
    if (member.is_learner) ids.push_back(id);
  return ids;
}

raft::ConfState RaftCluster::conf_state() const {
  raft::ConfState state;
  for (const auto& [id, member] : members_) {
    if (provisional_.contains(id)) continue;
    (member.is_learner ? state.learners : state.voters).push_back(id);
  }
  return state;
}

// --- before proposing ---

bool RaftCluster::is_ready_to_add_voter() const {
  int members = 1;
  int started = 0;
  for (const auto& [id, member] : members_) {
    if (member.is_learner) continue;
    ++members;
    if (member.is_started()) ++started;
  }
  // A single started member may always add a second one. Otherwise a cluster restored from a backup couldn't grow.
  if (started == 1 && members == 2) return true;
  return is_quorum(started, members);
}

bool RaftCluster::is_ready_to_remove_voter(MemberId removed) const {
  int members = 0;
  int started = 0;
  for (const auto& [id, member] : members_) {
    if (member.is_learner || id == removed) continue;
    ++members;
    if (member.is_started()) ++started;
  }
  return is_quorum(started, members);
}

bool RaftCluster::is_ready_to_promote() const {
  int members = 1;  // with the learner, which counts as started
  int started = 1;
  for (const auto& [id, member] : members_) {
    if (member.is_learner) continue;
    ++members;
    if (member.is_started()) ++started;
  }
  return is_quorum(started, members);
}

// --- at apply ---

absl::Status RaftCluster::validate(const raft::ConfChange& change, int max_learners) const {
  using raft::ConfChangeType;
  const MemberId id = change.node_id;
  const auto is_known = [&](MemberId member) { return members_.contains(member) && !provisional_.contains(member); };
  const auto url_is_taken = [&](const std::vector<std::string>& urls, MemberId but) {
    for (const auto& [other, member] : members_) {
      if (other == but || provisional_.contains(other)) continue;
      for (const std::string& url : urls)
        if (std::find(member.peer_urls.begin(), member.peer_urls.end(), url) != member.peer_urls.end()) return true;
    }
    return false;
  };

  // etcd panics if the context is another member's.
  const auto invalid_context = [] {
    return make_status(absl::StatusCode::kInvalidArgument, "membership: the context of a conf change is invalid");
  };
  if (!id || raft::is_local_target(id))
    return make_status(absl::StatusCode::kInvalidArgument, "membership: the member id of a conf change is reserved");
  if (removed_.contains(id)) return error(EtcdError::member_not_found);
  switch (change.type) {
    case ConfChangeType::add_node:
    case ConfChangeType::add_learner_node: {
      const auto context = parse_conf_change_context(change.context.view());
      if (!context || context->member.id != id) return invalid_context();
      // Raft uses the type, and the records use the context. Both must have the same voters.
      const bool is_learner = context->member.is_learner && !context->is_promote;
      if (is_learner != (change.type == ConfChangeType::add_learner_node)) return invalid_context();
      if (context->is_promote) {
        if (!is_known(id)) return error(EtcdError::member_not_found);
        if (!members_.at(id).is_learner) return error(EtcdError::member_not_learner);
        return absl::OkStatus();
      }
      if (is_known(id)) return error(EtcdError::member_exist);
      if (url_is_taken(context->member.peer_urls, MemberId(0))) return error(EtcdError::peer_url_exist);
      if (is_learner) {
        int learners = 1;
        for (const auto& [other, member] : members_)
          if (member.is_learner && !provisional_.contains(other)) ++learners;
        if (learners > max_learners) return error(EtcdError::too_many_learners);
      }
      return absl::OkStatus();
    }
    case ConfChangeType::remove_node: {
      if (!is_known(id)) return error(EtcdError::member_not_found);
      // etcd panics here, on all members and at each restart. Two removals that were both valid when they were proposed
      // are enough to cause this.
      const bool voter_stays = std::any_of(members_.begin(), members_.end(), [&](const auto& m) {
        return m.first != id && is_known(m.first) && !m.second.is_learner;
      });
      return voter_stays ? absl::OkStatus() : error(EtcdError::member_not_enough_started);
    }
    case ConfChangeType::update_node: {
      if (!is_known(id)) return error(EtcdError::member_not_found);
      const auto member = parse_member(change.context.view());
      if (!member || member->id != id) return invalid_context();
      return url_is_taken(member->peer_urls, id) ? error(EtcdError::peer_url_exist) : absl::OkStatus();
    }
  }
  return make_status(absl::StatusCode::kInvalidArgument, "membership: unknown conf change");
}

void RaftCluster::store(const MemberRecord& member, RecordChanges& records) {
  provisional_.erase(member.id);
  records.push_back({RecordBucket::members, member_key(member.id), to_json(member)});
}

void RaftCluster::apply(const raft::ConfChange& change, RecordChanges& records) {
  INVARIANT(std::ranges::all_of(members_, [](const auto& each) { return each.first == each.second.id; }));
  if (change.type == raft::ConfChangeType::remove_node) return remove(change.node_id, records);
  const auto context = parse_conf_change_context(change.context.view());
  if (!context) return;
  if (change.type == raft::ConfChangeType::update_node)
    update_peer_urls(change.node_id, context->member.peer_urls, records);
  else if (context->is_promote)
    promote(change.node_id, records);
  else
    add(context->member, records);
}

void RaftCluster::add(const MemberRecord& member, RecordChanges& records) {
  members_[member.id] = member;
  store(member, records);
}

void RaftCluster::remove(MemberId id, RecordChanges& records) {
  members_.erase(id);
  provisional_.erase(id);
  removed_.insert(id);
  records.push_back({RecordBucket::members, member_key(id), std::nullopt});
  records.push_back({RecordBucket::members_removed, member_key(id), "removed"});
}

bool RaftCluster::promote(MemberId id, RecordChanges& records) {
  auto it = members_.find(id);
  if (it == members_.end()) return false;
  it->second.is_learner = false;
  store(it->second, records);
  return true;
}

bool RaftCluster::update_peer_urls(MemberId id, const std::vector<std::string>& urls, RecordChanges& records) {
  auto it = members_.find(id);
  if (it == members_.end()) return false;
  it->second.peer_urls = urls;
  store(it->second, records);
  return true;
}

bool RaftCluster::update_attributes(MemberId id, std::string name, std::vector<std::string> client_urls,
                                    RecordChanges& records) {
  auto it = members_.find(id);
  if (it == members_.end()) return false;
  it->second.name = std::move(name);
  it->second.client_urls = std::move(client_urls);
  store(it->second, records);
  return true;
}

void RaftCluster::set_version(const Version& version, RecordChanges& records) {
  version_ = version;
  records.push_back({RecordBucket::cluster, std::string(kClusterVersionKey), version.to_string()});
}

void RaftCluster::set_downgrade(DowngradeInfo info, RecordChanges& records) {
  downgrade_ = std::move(info);
  records.push_back({RecordBucket::cluster, std::string(kDowngradeKey), to_json(downgrade_)});
}

// --- JSON ---

std::string to_json(const raft::ConfState& state) {
  std::string out = "{";
  const auto list = [&](std::string_view name, const std::vector<MemberId>& ids) {
    if (ids.empty()) return;
    out += fmt::format("\"{}\":[", name);
    for (size_t i = 0; i < ids.size(); ++i) out += fmt::format("{}{}", i == 0 ? "" : ",", ids[i].value);
    out += "],";
  };
  list("voters", state.voters);
  list("learners", state.learners);
  list("voters_outgoing", state.voters_outgoing);
  list("learners_next", state.learners_next);
  return out + (state.auto_leave ? "\"auto_leave\":true}" : "\"auto_leave\":false}");
}

std::optional<raft::ConfState> parse_conf_state(std::string_view text) {
  raft::ConfState state;
  json::JsonReader reader(text);
  const bool whole = reader.object([&](std::string_view name, json::JsonReader& value) {
    if (name != "voters" && name != "learners") return value.skip();
    auto& ids = name == "voters" ? state.voters : state.learners;
    return value.array([&](json::JsonReader& id) { return id.unsigned_number(ids.emplace_back().value); });
  });
  return whole && reader.at_end() ? std::optional(state) : std::nullopt;
}

std::string to_json(const DowngradeInfo& info) {
  std::string out = "{\"target-version\":";
  json::append_string(out, info.target_version);
  return out + (info.enabled ? ",\"enabled\":true}" : ",\"enabled\":false}");
}

std::optional<DowngradeInfo> parse_downgrade(std::string_view text) {
  DowngradeInfo info;
  json::JsonReader reader(text);
  if (!reader.object([&](std::string_view name, json::JsonReader& value) {
        if (json::same_name(name, "target-version")) return value.string(info.target_version);
        if (json::same_name(name, "enabled")) return value.boolean(info.enabled);
        return value.skip();
      }) ||
      !reader.at_end())
    return std::nullopt;
  return info;
}

}  // namespace holdfast::membership
