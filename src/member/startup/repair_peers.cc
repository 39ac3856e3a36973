#include "startup/repair_peers.h"

#include <algorithm>

#include "api/entry_references.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/errors.h"
#include "base/wire.h"
#include "datadir/bootstrap.h"
#include "datadir/data_check.h"
#include "datadir/member_identity.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "lease/lessor.h"
#include "membership/v2_store.h"
#include "wal/parity.h"
#include "wal/snap_file.h"

namespace holdfast::startup {

namespace {

using backend::Bucket;

absl::StatusOr<membership::RaftCluster> read_cluster(backend::DatabaseFile& database, ClusterId id) {
  membership::StoredRecords records;
  RETURN_IF_ERROR(database.for_each(Bucket::members, [&](const auto& at) {
    records.members.emplace_back(at.key(), at.value());
    return absl::OkStatus();
  }));
  RETURN_IF_ERROR(database.for_each(Bucket::members_removed, [&](const auto& at) {
    records.members_removed.emplace_back(at.key());
    return absl::OkStatus();
  }));
  const auto version = database.get(Bucket::cluster, membership::kClusterVersionKey);
  RETURN_IF_ERROR(version.status());
  records.cluster_version = *version;
  return membership::RaftCluster::from_records(id, records);
}

absl::StatusOr<raft::Snapshot> describe_database(env::FileSystem& files, const std::string& path, ClusterId id) {
  const auto database = backend::open_corrupt_lmdb_file(files, path);
  RETURN_IF_ERROR(database.status());
  const auto cluster = read_cluster(**database, id);
  const auto index = datadir::consistent_index_of(**database);
  const auto term = (*database)->get(Bucket::meta, backend::kTermKey);
  for (const absl::Status& status : {cluster.status(), index.status(), term.status()}) RETURN_IF_ERROR(status);
  const std::string term_bytes = term->value_or("");
  if (term_bytes.size() != sizeof(uint64_t) || !cluster->is_established()) return raft::Snapshot();
  return raft::Snapshot{SharedBytes(membership::to_v2_store_json(*cluster)),
                        {cluster->conf_state(), *index, Term(wire::read_be64(term_bytes.data()))}};
}

// Returns the corruption that would keep the WAL from being opened, apart from a torn tail. Salvaging overlooks some,
// such as corrupt padding and missing segments.
absl::Status check_log(const wal::WalEnvironment& environment, const std::string& directory) {
  const auto from = wal::newest_snapshot_entry(environment, directory);
  const absl::Status status =
      from.ok() ? wal::read_entries(environment, directory, *from, wal::omit_all).status() : from.status();
  // snapshot_not_found means nothing here, because reading may begin in a later segment than the snapshot's record.
  using enum wal::Fault;
  const std::set faults{corrupt, file_not_found, not_continuous, slice_out_of_range};
  return faults.contains(wal::fault_of(status)) ? status : absl::OkStatus();
}

// The entry that has overwritten this one may be unreadable, so it is judged by the terms that lead to the last entry.
bool is_in_log(const raft::Entry& entry, const wal::SalvagedLog& log) {
  raft::EntryId end = log.last;
  while (end.term > entry.term) {
    const auto before = log.fragments.before_term.find(end.term);
    if (before == log.fragments.before_term.end() || before->second.term >= end.term) return false;
    end = before->second;
  }
  return end.term == entry.term && entry.index <= end.index;
}

membership::Lineage committed_lineage(env::FileSystem& files, const cluster::MemberConfig& config,
                                      const LocalData& local) {
  const auto database = backend::open_corrupt_lmdb_file(files, config.backend_path());
  membership::Lineage lineage;
  if (database.ok() && !local.has_diverged) lineage = datadir::lineage_of(**database);
  if (local.summary.committed.index > lineage.end().index)
    lineage = membership::Lineage::of_state({}, local.summary.committed);
  if (local.log.end == wal::LogEnd::corrupt) return lineage;  // the last readable entries may have been overwritten
  for (const auto& [id, entry] : local.log.fragments.entries)
    if (entry.index > lineage.end().index && entry.index <= local.log.state.commit && is_in_log(entry, local.log))
      lineage.add({entry.term, entry.index}, entry.data.view());
  return lineage;
}

// A restored cluster's log begins with a snapshot in term 1. If its record were forgotten, a leader would send the log
// from entry 1 to new members, without the restored data. Returns {} if the snapshot's file doesn't exist.
absl::StatusOr<wal::SnapshotRecord> restored_snapshot(env::FileSystem& files, const std::string& directory) {
  constexpr uint64_t kBytesMax = 16 << 20;
  constexpr std::string_view kFirstTerm = "0000000000000001-";
  const auto names = env::list_if_present(files, directory);
  RETURN_IF_ERROR(names.status());
  for (const std::string& name : *names) {
    if (!name.starts_with(kFirstTerm) || !name.contains(".snap")) continue;
    const auto bytes = env::read_file(files, fmt::format("{}/{}", directory, name), kBytesMax);
    const auto snapshot = bytes.ok() ? wal::decode_snapshot_file(*bytes) : bytes.status();
    RETURN_IF_ERROR(snapshot.status());
    return wal::SnapshotRecord{snapshot->metadata.index, snapshot->metadata.term, snapshot->metadata.conf_state};
  }
  return wal::SnapshotRecord();
}

// Takes the members from the newest readable state and the entries after it, and further URLs from the flags.
absl::Status find_peers(env::FileSystem& files, const cluster::MemberConfig& config, const raft::Snapshot& newest,
                        LocalData& local) {
  std::vector<membership::MemberRecord> records;
  if (const auto cluster = membership::from_v2_store_json(newest.data.view(), local.self.cluster_id)) {
    for (const auto& [id, member] : cluster->members()) records.push_back(member);
    local.removed = cluster->removed();
    if (const auto* own = cluster->find(local.self.node_id)) local.own_urls = own->peer_urls;
  }
  std::set<MemberId> members = datadir::members_of(newest.metadata.conf_state, {});
  for (const auto& [id, entry] : local.log.fragments.entries) {
    if (entry.type != raft::EntryType::conf_change || entry.index <= newest.metadata.index) continue;
    const auto change = raft::decode_conf_change(entry.data);
    // A removal counts only if it is committed. That of the last member was refused.
    if (change.ok() && change->type == raft::ConfChangeType::remove_node && entry.index <= local.log.state.commit &&
        is_in_log(entry, local.log) && members.size() > 1) {
      members.erase(change->node_id);
      local.removed.insert(change->node_id);
    }
    const auto context = change.ok() ? membership::parse_conf_change_context(change->context.view()) : std::nullopt;
    if (!context) continue;
    members.insert(change->node_id);
    records.push_back(context->member);
    if (change->node_id == local.self.node_id && !context->member.peer_urls.empty())
      local.own_urls = context->member.peer_urls;
  }
  local.members = records;
  std::erase_if(local.members, [&](const membership::MemberRecord& each) { return local.removed.contains(each.id); });
  if (config.force_new_cluster || members == std::set{local.self.node_id}) return absl::OkStatus();
  const auto stored = env::list_if_present(files, config.snap_dir());
  RETURN_IF_ERROR(stored.status());
  // If the data directory is empty, only the flags say which cluster is meant: --wal-dir may name another cluster's
  // WAL.
  if (config.is_auto() && !config.wal_dir.empty() && stored->empty()) {
    if (config.initial_cluster.size() <= 1)
      return failed_precondition("it has other members, but the list has none; check --wal-dir, or list them");
    records.clear();
  }
  std::set<std::string> urls = urls_of_others(config.initial_cluster, config);
  for (const membership::MemberRecord& record : records)
    if (record.id != local.self.node_id) urls.insert(record.peer_urls.begin(), record.peer_urls.end());
  for (const std::string& own : config.advertise_peer_urls) urls.erase(own);
  local.peer_urls.assign(urls.begin(), urls.end());
  return absl::OkStatus();
}

// With `has_witnesses`, the WAL must reach as far as the witness file and the database say.
absl::StatusOr<LocalData> read_files(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                     bool has_witnesses) {
  env::FileSystem& files = environment.files;
  RETURN_IF_ERROR(wal::settle_tail(files, environment.logger, config.wal_path()));
  const auto salvage = [&](wal::Collected collected) {
    return wal::salvage(files, config.wal_path(), has_witnesses ? config.witness_path() : "", 0, collected);
  };
  const uint64_t bytes_max = config.thresholds.salvaged_bytes();  // a WAL from etcd can have far more
  auto salvaged = salvage({.bytes_max = bytes_max});
  RETURN_IF_ERROR(salvaged.status());
  const auto self = wal::decode_metadata(salvaged->metadata);
  if (!self.ok() || !self->node_id)
    return absl::DataLossError(
        fmt::format("no segment in {} has readable metadata. Replace this member, or if it is the last one, run "
                    "`holdfastutl recover {}`",
                    config.wal_path(), config.data_dir));
  LocalData local{.self = *self, .log = *std::move(salvaged)};
  wal::SalvagedLog& log = local.log;
  const auto applied = describe_database(files, config.backend_path(), self->cluster_id);
  if (absl::IsUnknown(applied.status()) || absl::IsPermissionDenied(applied.status())) return applied.status();
  local.applied = applied.value_or(raft::Snapshot());
  // If the entries don't fit, the repair does without those in the snapshot, and then without those in the database.
  for (const wal::Collected fewer :
       {wal::Collected{.first = log.snapshot.index, .bytes_max = bytes_max},
        wal::Collected{.first = std::max(log.snapshot.index, local.applied.metadata.index)}}) {
    if (!log.exceeds_bytes_max) break;
    log.fragments = {};
    auto again = salvage(fewer);
    RETURN_IF_ERROR(again.status());
    log = *std::move(again);
  }
  if (log.corruption.ok()) log.corruption = check_log(environment, config.wal_path());
  if (!log.snapshot.index && !log.corruption.ok()) {
    const auto restored = restored_snapshot(files, config.snap_dir());
    log.snapshot = restored.value_or(log.snapshot);
    local.may_replay_from_start = restored.ok() && !local.applied.metadata.index;  // the file may be lost too
  }

  raft::Snapshot newest = local.applied;
  if (log.snapshot.index > newest.metadata.index) {
    newest.metadata = {log.snapshot.conf_state.value_or(raft::ConfState()), log.snapshot.index, log.snapshot.term};
    const auto with_members = datadir::with_snap_file(files, environment.logger, config.snap_dir(), newest.metadata);
    if (with_members.ok() && !with_members->data.empty()) newest = *with_members;
  }
  const raft::SnapshotMetadata& at = newest.metadata;
  // The database is committed only after the WAL's fsync, so it is a witness too.
  if (const absl::Status lost = datadir::check_log_reaches(log.last.index, at.index); !lost.ok()) {
    log.last = {at.term, at.index};
    if (has_witnesses) log.corruption.Update(lost);
    if (has_witnesses) log.end = wal::LogEnd::corrupt;
  }
  local.summary = {.member = self->node_id,
                   .term = std::max(log.state.term, at.term),
                   .last = log.last,
                   .end = log.end,
                   .committed = {at.term, at.index},
                   .applied = at.index,
                   .voters = {at.conf_state.voters.begin(), at.conf_state.voters.end()}};
  local.lacks_entries = datadir::has_marker(files, config, datadir::Marker::lacks_entries).value_or(true);
  local.has_diverged = datadir::has_diverged(files, config, self->node_id);
  local.summary.lineage = committed_lineage(files, config, local);
  RETURN_IF_ERROR(find_peers(files, config, newest, local));
  return local;
}

}  // namespace

std::set<std::string> urls_of_others(const membership::InitialCluster& list, const cluster::MemberConfig& config) {
  std::set<std::string> urls;
  for (const auto& [name, listed] : list)
    if (name != config.name) urls.insert(listed.begin(), listed.end());
  for (const std::string& own : config.advertise_peer_urls) urls.erase(own);
  return urls;
}

absl::StatusOr<LocalData> read_local_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  ASSIGN_OR_RETURN(LocalData local, read_files(environment, config, /*has_witnesses=*/true));
  // A separate WAL may be older because its volume isn't mounted.
  const bool is_alone =
      !local.members.empty() && std::ranges::all_of(local.members, [&](const membership::MemberRecord& each) {
        return each.id == local.self.node_id;
      });
  if (!is_alone || local.log.end <= wal::LogEnd::torn || !config.wal_dir.empty()) return local;
  // A copy reads the slots of a segment before its records, so it has the last batch that they describe.
  ASSIGN_OR_RETURN(const bool is_whole, wal::has_whole_last_batch(environment.files, config.wal_path()));
  ASSIGN_OR_RETURN(LocalData copy, read_files(environment, config, /*has_witnesses=*/false));
  if (!is_whole || !copy.log.corruption.ok() || copy.log.end != wal::LogEnd::intact ||
      copy.log.last_sequence != local.log.last_sequence)
    return local;
  copy.log.corruption = local.log.corruption;
  copy.has_older_log = true;
  return copy;
}

void align_leases(const LocalData& local, std::span<const backend::Gap> gaps,
                  std::vector<backend::StoredRecord>& records) {
  std::map<std::string, std::optional<std::string>> known;  // at the applied index; nullopt: the lease didn't exist
  std::set<std::string> changed_later;
  api::ParsedRequest request;
  for (const auto& [id, entry] : local.log.fragments.entries) {
    if (entry.type != raft::EntryType::normal || entry.data.empty() || !is_in_log(entry, local.log) ||
        !request.parse(entry.data.view()))
      continue;
    const bool is_grant = request.command() == api::Command::lease_grant;
    if (!is_grant && request.command() != api::Command::lease_revoke) continue;
    const auto [lease, ttl] = api::lease_references(request).front();
    const std::string key = lease::record_key(lease);
    if (entry.index <= local.applied.metadata.index)
      known[key] = is_grant ? std::optional(lease::record_value({lease, ttl})) : std::nullopt;
    else if (changed_later.insert(key).second && is_grant)
      known.emplace(key, std::nullopt);
  }
  std::erase_if(records, [&](const backend::StoredRecord& record) {
    if (record.bucket != Bucket::lease) return false;
    const auto found = known.extract(record.key);
    return found && !found.mapped();
  });
  for (const auto& each : known) {
    const auto has_it = [&](const backend::Gap& gap) {
      return gap.bucket == Bucket::lease && gap.contains(each.first);
    };
    if (const auto& value = each.second; value && std::ranges::any_of(gaps, has_it))
      records.push_back({Bucket::lease, each.first, *value});
  }
}

env::Pending<absl::StatusOr<cluster::RepairResponse>> RepairPeers::send_to(const std::string& url,
                                                                           cluster::RepairRequest request) {
  request.cluster = local_.self.cluster_id;
  request.member = local_.self.node_id;
  const env::Duration timeout =
      request.kind == cluster::RepairRequest::Kind::summary ? survey_timeout_ : cluster::kRepairTimeout;
  env::Pending<absl::StatusOr<cluster::RepairResponse>> response;
  cluster::send_repair_request(remote_, {url, timeout, &executor_}, request, response.callback());
  return response;
}

env::Async<RepairPeers::Responses> RepairPeers::send(std::vector<std::string> urls, cluster::RepairRequest request) {
  std::vector<env::Pending<absl::StatusOr<cluster::RepairResponse>>> pending;
  pending.reserve(urls.size());
  for (const std::string& url : urls) pending.push_back(send_to(url, request));
  Responses responses;
  for (auto& each : pending) responses.push_back(co_await each);
  co_return responses;
}

void RepairPeers::add_status(Survey& survey, const std::string& url,
                             const absl::StatusOr<cluster::MemberStatus>& status) {
  if (cluster::runs_etcd(status)) ++survey.etcd_urls;
  if (!status.ok() || !status->is_running() || status->cluster != local_.self.cluster_id ||
      local_.removed.contains(status->id))
    return;
  survey.running[url] = status->applied;
  survey.has_leader = survey.has_leader || status->leads();
  if (status->removed.contains(local_.self.node_id)) survey.removed_by = url;
  for (const membership::MemberRecord& member : status->members)
    if (member.id != local_.self.node_id) learned_urls_.insert(member.peer_urls.begin(), member.peer_urls.end());
}

env::Async<RepairPeers::Survey> RepairPeers::survey(std::set<std::string> further_urls) {
  learned_urls_.insert(local_.peer_urls.begin(), local_.peer_urls.end());
  further_urls.insert(learned_urls_.begin(), learned_urls_.end());
  const std::vector<std::string> urls(further_urls.begin(), further_urls.end());
  Responses responses = co_await send(urls, {.kind = cluster::RepairRequest::Kind::summary});
  Survey survey;
  std::vector<std::vector<std::string>> machines;
  for (size_t i = 0; i < urls.size(); ++i) {
    if (responses[i].ok() && !local_.removed.contains(responses[i]->summary.member) &&
        is_other_history(responses[i]->summary.lineage)) {
      survey.has_other_history = true;
      continue;
    }
    machines.push_back({urls[i]});
    if (!responses[i].ok()) {
      survey.error.Update(absl::UnavailableError(fmt::format("{}: {}", urls[i], message(responses[i].status()))));
      continue;
    }
    // After --force-new-cluster, the removed members have a different history under the same cluster ID.
    cluster::LogSummary& log = responses[i]->summary;
    if (log.member == local_.self.node_id || local_.removed.contains(log.member)) continue;
    survey.logs.push_back(std::move(log));
    survey.donors.push_back(urls[i]);
  }
  const auto statuses = co_await env::call<cluster::StatusSurvey::Responses>(
      &cluster::StatusSurvey::query, cluster::StatusSurvey{executor_, &remote_, survey_timeout_}, machines);
  for (size_t i = 0; i < machines.size(); ++i) add_status(survey, machines[i].front(), statuses[i]);

  // A fetched database must reach this member's snapshot, but peers without a leader may not know that it is committed.
  // Only the donors are told, because removed members may have other entries with the same IDs.
  const wal::SalvagedLog& log = local_.log;
  if (survey.has_leader || !log.corruption.ok() || log.end != wal::LogEnd::intact) co_return survey;
  std::vector<std::string> lagging;
  for (size_t i = 0; i < survey.logs.size(); ++i)
    if (survey.logs[i].committed.index < log.snapshot.index) lagging.push_back(survey.donors[i]);
  co_await send(std::move(lagging), {.kind = cluster::RepairRequest::Kind::summary,
                                     .term = log.state.term,
                                     .committed = {log.snapshot.term, log.snapshot.index}});
  co_return survey;
}

}  // namespace holdfast::startup
