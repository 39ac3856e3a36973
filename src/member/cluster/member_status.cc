#include "cluster/member_status.h"

#include <algorithm>
#include <array>

#include "fmt/format.h"
#include "json/reader.h"
#include "raft/raftpb.h"

namespace holdfast::cluster {

namespace {

constexpr std::array<std::string_view, 4> kStateNames = {"empty", "unusable", "starting", "running"};

std::string json_text(std::string_view text) {
  std::string out;
  json::append_string(out, text);
  return out;
}

std::string json_ids(const std::set<MemberId>& ids) {
  std::vector<uint64_t> numbers;
  numbers.reserve(ids.size());
  for (const MemberId id : ids) numbers.push_back(id.value);
  return fmt::format("[{}]", fmt::join(numbers, ","));
}

bool read_ids(json::JsonReader& reader, std::set<MemberId>& ids) {
  return reader.array([&](json::JsonReader& element) {
    MemberId id;
    if (!element.unsigned_number(id.value)) return false;
    ids.insert(id);
    return true;
  });
}

bool read_members(json::JsonReader& reader, std::vector<membership::MemberRecord>& members) {
  std::string text;
  auto parsed = reader.raw(text) ? membership::parse_members(text) : std::nullopt;
  if (!parsed) return false;
  members = *std::move(parsed);
  return true;
}

std::string mount_points_json(const env::MountPoints& mount_points) {
  std::vector<std::string> objects;
  for (const auto& [path, depth, directory] : mount_points)
    objects.push_back(
        fmt::format(R"({{"path":{},"depth":{},"directory":{}}})", json_text(path), depth, json_text(directory)));
  return fmt::format("[{}]", fmt::join(objects, ","));
}

bool read_mount_points(json::JsonReader& reader, env::MountPoints& mount_points) {
  return reader.array([&](json::JsonReader& element) {
    env::MountPoint& each = mount_points.emplace_back();
    return element.object([&](std::string_view name, json::JsonReader& value) {
      if (name == "path") return value.string(each.path);
      if (name == "depth") return value.unsigned_number(each.source_depth);
      return name == "directory" ? value.string(each.directory) : value.skip();
    });
  });
}

std::string health_json(const MemberHealth& health) {
  std::vector<std::string> settings, findings;
  settings.reserve(health.settings.size());
  findings.reserve(health.findings.size());
  for (const auto& [flag, value] : health.settings) settings.push_back(json_text(flag) + ":" + json_text(value));
  for (const auto& [id, severity] : health.findings)
    findings.push_back(json_text(id) + ":" + json_text(name_of(severity)));
  return fmt::format(R"({{"release":{},"rules":{},"settings":{{{}}},"findings":{{{}}}}})", json_text(health.release),
                     json_text(health.rules_digest), fmt::join(settings, ","), fmt::join(findings, ","));
}

// The texts end up in metrics and on terminals.
bool is_plain(std::string_view text) {
  return text.size() <= 100 && std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; });
}

bool read_health_texts(json::JsonReader& reader, std::map<std::string, std::string>& texts) {
  constexpr size_t kTextsMax = 64;
  return reader.object([&](std::string_view name, json::JsonReader& value) {
    std::string text;
    if (!value.string(text)) return false;
    if (texts.size() < kTextsMax && is_plain(name) && is_plain(text)) texts.emplace(name, text);
    return true;
  });
}

bool read_health(json::JsonReader& reader, MemberHealth& health) {
  std::map<std::string, std::string> findings;
  const bool is_whole = reader.object([&](std::string_view name, json::JsonReader& value) {
    if (name == "release") return value.string(health.release);
    if (name == "rules") return value.string(health.rules_digest);
    if (name == "settings") return read_health_texts(value, health.settings);
    return name == "findings" ? read_health_texts(value, findings) : value.skip();
  });
  for (const auto& [id, severity] : findings) health.findings[id] = parse_severity(severity);
  return is_whole && is_plain(health.release + health.rules_digest);
}

}  // namespace

std::string token_digest(std::string_view token) { return fmt::format("{:x}", membership::member_id({}, token).value); }

std::string to_json(const MemberStatus& s) {
  std::string members = membership::to_json(s.members);
  members.pop_back();  // its newline
  return fmt::format(
      R"({{"state":"{}","id":{},"name":{},"auto":{},"token":{},"wanted":{},"waitsFor":{},"cluster":{},"term":{},)"
      R"("leader":{},"applied":{},"members":{},"removed":{},"connected":{},"clusterVersion":{},"downgrading":{},)"
      R"("leaderPriority":{},"lacksEntries":{},"slowDisk":{},"restores":{},"requestsPerMinute":{},"p99Us":{},)"
      R"("syncUs":{},"serverVersion":{},"fullDisk":{},"corruption":{},"stopping":{},"detached":{},)"
      R"("comparesHashes":{},"startsOver":{},)"
      R"("compactsAt":{},"otherHistory":{},"duplicates":{},"incarnation":{},"mountPoints":{},)"
      R"("health":{},"backup":{},"backupEnd":{},"backupFrom":{},"unixMs":{},"fragmented":{},)"
      R"("indexMemory":{},"authMemory":{},"txnCopiedBytes":{},"clientMemory":{},"maxLearners":{}}})",
      kStateNames[static_cast<size_t>(s.state)], s.id.value, json_text(s.name), s.is_auto, json_text(s.token),
      json_text(membership::to_string(s.wanted)), json_text(s.waits_for), s.cluster.value, s.term.value, s.leader.value,
      s.applied.value, members, json_ids(s.removed), json_ids(s.connected), json_text(s.cluster_version),
      s.is_downgrading, s.leader_priority, s.lacks_entries, s.has_slow_disk, json_text(s.restores),
      s.load.requests_per_minute, s.load.p99_us, s.load.sync_us, json_text(s.server_version), s.has_full_disk,
      s.has_corruption, s.is_stopping, s.is_detached, s.compares_hashes, s.starts_over, s.compacts_at_bytes,
      s.has_other_history, json_ids(s.duplicates), static_cast<uint64_t>(s.incarnation),
      mount_points_json(s.mount_points), health_json(s.health), json_text(s.backup), s.backup_end.value,
      s.backup_from.value, s.unix_ms, s.fragmented_percent, s.limits.index_memory, s.limits.auth_memory,
      s.limits.txn_copied_bytes, s.limits.client_memory, s.max_learners);
}

std::optional<MemberStatus> parse_member_status(std::string_view text) {
  MemberStatus s;
  std::string state, wanted;
  uint64_t incarnation = 0;
  json::JsonReader reader(text);
  const bool is_whole = reader.object([&](std::string_view name, json::JsonReader& value) {
    if (name == "state") return value.string(state);
    if (name == "id") return value.unsigned_number(s.id.value);
    if (name == "name") return value.string(s.name);
    if (name == "auto") return value.boolean(s.is_auto);
    if (name == "token") return value.string(s.token);
    if (name == "wanted") return value.string(wanted);
    if (name == "waitsFor") return value.string(s.waits_for);
    if (name == "cluster") return value.unsigned_number(s.cluster.value);
    if (name == "term") return value.unsigned_number(s.term.value);
    if (name == "leader") return value.unsigned_number(s.leader.value);
    if (name == "applied") return value.unsigned_number(s.applied.value);
    if (name == "members") return read_members(value, s.members);
    if (name == "removed") return read_ids(value, s.removed);
    if (name == "connected") return read_ids(value, s.connected);
    if (name == "clusterVersion") return value.string(s.cluster_version);
    if (name == "downgrading") return value.boolean(s.is_downgrading);
    if (name == "leaderPriority") return value.unsigned_number(s.leader_priority);
    if (name == "lacksEntries") return value.boolean(s.lacks_entries);
    if (name == "comparesHashes") return value.boolean(s.compares_hashes);
    if (name == "startsOver") return value.boolean(s.starts_over);
    if (name == "slowDisk") return value.boolean(s.has_slow_disk);
    if (name == "fullDisk") return value.boolean(s.has_full_disk);
    if (name == "corruption") return value.boolean(s.has_corruption);
    if (name == "stopping") return value.boolean(s.is_stopping);
    if (name == "otherHistory") return value.boolean(s.has_other_history);
    if (name == "duplicates") return read_ids(value, s.duplicates);
    if (name == "incarnation") return value.unsigned_number(incarnation);
    if (name == "mountPoints") return read_mount_points(value, s.mount_points);
    if (name == "health") return read_health(value, s.health);
    if (name == "backup") return value.string(s.backup);
    if (name == "backupEnd") return value.unsigned_number(s.backup_end.value);
    if (name == "backupFrom") return value.unsigned_number(s.backup_from.value);
    if (name == "unixMs") return value.number(s.unix_ms);
    if (name == "maxLearners") return value.unsigned_number(s.max_learners);
    if (name == "compactsAt") return value.unsigned_number(s.compacts_at_bytes);
    if (name == "fragmented") return value.unsigned_number(s.fragmented_percent);
    if (name == "indexMemory") return value.unsigned_number(s.limits.index_memory);
    if (name == "authMemory") return value.unsigned_number(s.limits.auth_memory);
    if (name == "txnCopiedBytes") return value.unsigned_number(s.limits.txn_copied_bytes);
    if (name == "clientMemory") return value.unsigned_number(s.limits.client_memory);
    if (name == "detached") return value.boolean(s.is_detached);
    if (name == "serverVersion") return value.string(s.server_version);
    if (name == "restores") return value.string(s.restores);
    if (name == "requestsPerMinute") return value.unsigned_number(s.load.requests_per_minute);
    if (name == "p99Us") return value.unsigned_number(s.load.p99_us);
    if (name == "syncUs") return value.unsigned_number(s.load.sync_us);
    return value.skip();
  });
  const auto known = std::ranges::find(kStateNames, state);
  auto list = membership::parse_initial_cluster(wanted);
  if (!is_whole || !reader.at_end() || known == kStateNames.end() || !list.ok() || !s.id || raft::is_local_target(s.id))
    return std::nullopt;
  s.state = static_cast<MemberStatus::State>(known - kStateNames.begin());
  s.incarnation = Incarnation{incarnation};
  s.wanted = *std::move(list);
  return s;
}

}  // namespace holdfast::cluster
