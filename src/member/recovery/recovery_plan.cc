#include "recovery/recovery_plan.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "api/raft_request.h"
#include "api/request_text.h"
#include "base/check.h"
#include "base/errors.h"
#include "datadir/member_identity.h"
#include "datadir/takeover.h"
#include "fmt/format.h"
#include "wal/replay.h"
#include "wal/salvaged_log.h"
#include "wal/segments.h"

namespace holdfast::recovery {

namespace {

// Identifies an entry. Two logs with the same entry also agree on all before it (Raft 3.5).
struct Position {
  Index index;
  Term term;  // 0: unknown
};

// Returns 0 if the log doesn't have the entry.
Term term_in(const datadir::DataCheck& data, Index index) {
  if (!data.log.ok() || index < data.snapshot || index > data.last) return Term(0);
  return index == data.snapshot ? data.snapshot_term : data.entries[index.value - data.snapshot.value - 1].term;
}

// The databases of etcd 3.4 don't store the term.
Position applied_position(const datadir::DataCheck& data) {
  const Term in_log = data.both.ok() ? term_in(data, data.applied) : Term(0);
  return {data.applied, data.applied_term == Term(0) ? in_log : data.applied_term};
}

// Returns whether the log is known to contain this committed entry.
bool log_contains(const datadir::DataCheck& data, Position committed) {
  return data.log.ok() && (committed.index <= committed_in(data) ||
                           (committed.term != Term(0) && term_in(data, committed.index) == committed.term));
}

// Returns the last entry of the log that any survivor knew to be committed.
Index confirmed_in(const datadir::DataCheck& log, const std::vector<Survivor>& survivors) {
  Index confirmed = committed_in(log);
  const auto confirm = [&](Position committed) {
    if (log_contains(log, committed)) confirmed = std::max(confirmed, committed.index);
  };
  for (const Survivor& other : survivors) {
    if (other.data.database.ok()) confirm(applied_position(other.data));
    if (other.data.log.ok()) confirm({other.data.snapshot, other.data.snapshot_term});
    for (const raft::Entry& entry : other.data.entries)
      if (entry.index <= committed_in(other.data)) confirm({entry.index, entry.term});
  }
  return confirmed;
}

// A database, a log that continues it, or both.
struct Candidate {
  const Survivor* database = nullptr;
  const Survivor* log = nullptr;
  Position last;
  Index committed;

  // Ranks by what is known to be committed, then by Raft's election rule (3.6.1). Ties go to the copy that agrees with
  // the others, then to the one that loses least to corruption, and then to an intact directory.
  auto rank() const {
    const CorruptionHandling* corruption = database != nullptr ? database->corruption.get() : nullptr;
    const int64_t losses = corruption != nullptr ? std::ssize(corruption->dropped) + corruption->unnamed : 0;
    const bool is_outvoted = database != nullptr && (database->outvoted > 0 || database->has_diverged);
    return std::tuple(committed, last.term, last.index, !is_outvoted, -losses, database != nullptr,
                      corruption == nullptr, database == log);
  }
};

std::vector<Candidate> candidates_among(const std::vector<Survivor>& survivors) {
  std::vector<Candidate> candidates;
  for (const Survivor& survivor : survivors) {
    const datadir::DataCheck& data = survivor.data;
    if (data.database.ok()) candidates.push_back({&survivor, nullptr, applied_position(data), data.applied});
    if (!data.log.ok()) continue;
    const Position last{data.last, term_in(data, data.last)};
    const Index committed = confirmed_in(data, survivors);
    if (data.snapshot == Index(0) && survivor.began_empty) candidates.push_back({nullptr, &survivor, last, committed});
    for (const Survivor& other : survivors)
      if (other.data.database.ok() && other.data.applied >= data.snapshot &&
          log_contains(data, applied_position(other.data)))
        candidates.push_back({&other, &survivor, last, committed});
  }
  std::erase_if(candidates, [](const Candidate& candidate) { return candidate.last.index == Index(0); });
  return candidates;
}

absl::Status check_one_cluster(const std::vector<Survivor>& survivors) {
  for (const Survivor& survivor : survivors) {
    const ClusterId cluster = survivor.data.identity.cluster_id;
    if (!cluster && survivors.size() > 1)
      return invalid_argument(
          fmt::format("{} has no WAL that identifies its cluster, so it can only be recovered by itself. If its WAL is "
                      "elsewhere, set --old-wal-dirs. Otherwise run --dry-run once with this directory and once with "
                      "the others, and compare the revisions",
                      survivor.paths.data_dir));
    if (cluster != survivors.front().data.identity.cluster_id)
      return invalid_argument(fmt::format("{} and {} belong to different clusters", survivors.front().paths.data_dir,
                                          survivor.paths.data_dir));
  }
  return absl::OkStatus();
}

absl::Status different_histories(const Survivor& a, const Survivor& b, Index index) {
  return invalid_argument(
      fmt::format("{} and {} have different entries at index {}, so one of them is from an earlier cluster "
                  "with the same ID; leave that one out",
                  a.paths.data_dir, b.paths.data_dir, index.value));
}

// A cluster that was bootstrapped again with the same flags has the same ID. Within one, index and term identify an
// entry, and a committed entry is never replaced.
absl::Status check_one_history(const std::vector<Survivor>& survivors) {
  for (const Survivor& a : survivors)
    for (const Survivor& b : survivors) {
      if (&b == &a) break;
      for (const raft::Entry& entry : a.data.entries) {
        if (entry.index <= b.data.snapshot || entry.index > b.data.last || entry.term <= Term(1)) continue;
        const raft::Entry& other = b.data.entries[entry.index.value - b.data.snapshot.value - 1];
        if (other.term == entry.term ? other.data.view() != entry.data.view()
                                     : entry.index <= std::min(committed_in(a.data), committed_in(b.data)))
          return different_histories(b, a, entry.index);
      }
    }
  return absl::OkStatus();
}

struct Copy {
  Survivor* survivor;
  std::unique_ptr<backend::DatabaseFile> file;
  std::unique_ptr<backend::DatabaseFile::Cursor> cursor = nullptr;  // null at the end

  void advance() {
    const absl::StatusOr<bool> more = cursor->next();
    survivor->data.database.Update(more.status());
    if (!more.value_or(false)) cursor = nullptr;
  }
  // A checksum decides a tie, but it may have been computed after the corruption. A missing record has none.
  int weight(std::string_view key) const { return survivor->data.is_etcd || cursor->key() != key ? 2 : 3; }
};

// Each copy has the record `key`, or lacks it although it has later ones.
void compare_record(const std::vector<Copy*>& copies, std::string_view key) {
  const auto value_of = [key](const Copy* copy) {
    return copy->cursor->key() == key ? std::optional(copy->cursor->value()) : std::nullopt;
  };
  const auto votes_for = [&](const Copy* copy) {
    int votes = 0;
    for (const Copy* other : copies) votes += value_of(other) == value_of(copy) ? other->weight(key) : 0;
    return votes;
  };
  for (Copy* copy : copies) {
    int against = 0;
    for (const Copy* other : copies)
      if (value_of(other) != value_of(copy)) against = std::max(against, votes_for(other));
    if (against == 0 || against < votes_for(copy)) continue;
    Survivor& survivor = *copy->survivor;
    if (survivor.outvoted + survivor.disputed == 0) survivor.first_difference = Revision(main_revision(key));
    ++(against > votes_for(copy) ? survivor.outvoted : survivor.disputed);
  }
}

// An entry at an index that is known to be committed is no loss: it is the committed one, or was never acknowledged.
std::vector<DroppedEntry> dropped_by(const Candidate& chosen, const std::vector<Survivor>& survivors) {
  std::vector<DroppedEntry> dropped;
  std::set<std::pair<Index, Term>> listed;
  for (const Survivor& survivor : survivors)
    for (const raft::Entry& entry : survivor.data.entries) {
      if (entry.index <= chosen.committed || entry.data.empty()) continue;
      if (chosen.log != nullptr && term_in(chosen.log->data, entry.index) == entry.term) continue;
      if (listed.emplace(entry.index, entry.term).second) dropped.push_back({&survivor, entry});
    }
  return dropped;
}

// Like LogFragments::trace(), but reads missing entries from all WALs.
wal::LogFragments::Trace trace_in_all(env::FileSystem& files, const std::vector<Survivor>& survivors,
                                      wal::LogFragments& fragments, raft::EntryId base, raft::EntryId last) {
  while (true) {
    wal::LogFragments::Trace trace = fragments.trace(base, last);
    if (!trace.missing) return trace;
    bool has_grown = false;
    for (const Survivor& donor : survivors)
      if (auto read = wal::read_fragments(files, donor.paths.wal_path(), base.index + 1, trace.missing, SIZE_MAX);
          read.ok())
        has_grown |= fragments.merge(*std::move(read));
    if (!has_grown) return trace;
  }
}

// Compares the newest entries that both WALs may have, even before their snapshots, because a merge uses those too.
absl::Status check_can_merge(env::FileSystem& files, const std::vector<Survivor>& survivors, const Survivor& a,
                             const Survivor& b) {
  constexpr size_t kComparedBytes = 1 << 20;
  if (&a == &b) return absl::OkStatus();
  if (a.data.identity.cluster_id != b.data.identity.cluster_id) return absl::OkStatus();  // make_plan() reports that
  const auto read = [&](const Survivor& each) {
    return wal::read_fragments(files, each.paths.wal_path(), Index(1), std::min(a.data.last, b.data.last),
                               kComparedBytes)
        .value_or(wal::LogFragments())
        .entries;
  };
  const auto others = read(b);
  for (const auto& [id, entry] : read(a))
    if (const auto other = others.find(id);
        other != others.end() && entry.term > Term(1) && other->second.data.view() != entry.data.view())
      return different_histories(a, b, entry.index);
  // The later of their last committed entries must descend from the earlier one.
  const auto committed = [](const Survivor& each) {
    return raft::EntryId{term_in(each.data, committed_in(each.data)), committed_in(each.data)};
  };
  const auto [earlier, later] = std::ranges::minmax({committed(a), committed(b)}, {}, &raft::EntryId::index);
  if (!earlier.term || !later.term || earlier == later) return absl::OkStatus();
  wal::LogFragments fragments;
  const wal::LogFragments::Trace trace = trace_in_all(files, survivors, fragments, earlier, later);
  return trace.missing || !trace.entries.empty() ? absl::OkStatus() : different_histories(a, b, earlier.index);
}

// Replaces the log in `data`, which belongs to one of the survivors.
CorruptLog merge_log(env::FileSystem& files, const std::vector<Survivor>& survivors, wal::SalvagedLog log,
                     datadir::DataCheck& data) {
  CorruptLog result{.last = log.last, .has_lost_end = log.end > wal::LogEnd::torn || data.applied > log.last.index};
  std::map<Index, Term> bases = {{log.snapshot.index, log.snapshot.term}};
  for (const Survivor& other : survivors)
    if (const Position at = applied_position(other.data);
        other.data.database.ok() && at.term && at.index > log.snapshot.index)
      bases.emplace(at.index, at.term);
  raft::EntryId base, last = log.last;
  wal::LogFragments::Trace trace;
  for (const auto& [index, term] : bases) {
    base = {term, index};
    trace = trace_in_all(files, survivors, log.fragments, base, last);
    if (!trace.missing) break;
  }
  const auto& entries = log.fragments.entries;
  while (trace.missing) {
    const auto above = entries.lower_bound({trace.missing, Term()});
    last =
        above == entries.begin() ? base : raft::EntryId{std::prev(above)->second.term, std::prev(above)->second.index};
    trace = trace_in_all(files, survivors, log.fragments, base, last);
  }
  data.log = data.both = absl::OkStatus();
  data.state = log.state;
  // The lost records may have replaced these entries.
  if (last.term != log.last.term || log.end == wal::LogEnd::corrupt) data.state.commit = base.index;
  data.snapshot = base.index;
  data.snapshot_term = base.term;
  data.last = base.index + trace.entries.size();
  data.entries = std::move(trace.entries);
  for (const auto& [id, entry] : entries)
    if (entry.index > data.last && entry.index <= log.last.index) result.cut_off[entry.index] = entry;
  return result;
}

// Prepends the entries after `base` to the log in `data`, if the WALs still have them all.
void extend_log(env::FileSystem& files, const std::vector<Survivor>& survivors, Position base,
                datadir::DataCheck& data) {
  wal::LogFragments fragments;
  const std::vector<raft::Entry> earlier =
      trace_in_all(files, survivors, fragments, {base.term, base.index}, {data.snapshot_term, data.snapshot}).entries;
  if (earlier.empty()) return;
  data.state.commit = committed_in(data);
  data.entries.insert(data.entries.begin(), earlier.begin(), earlier.end());
  data.snapshot = base.index;
  data.snapshot_term = base.term;
}

// The log of a restored cluster begins with entry 1 too, but lacks the restored data. Only such a log has a snapshot
// in term 1, because the first election begins term 2.
bool began_empty(const wal::WalEnvironment& environment, const std::vector<Survivor>& survivors) {
  bool has_proof = false;
  for (const Survivor& each : survivors) {
    const std::string path = each.paths.wal_path();
    const auto segments = wal::list_segments(environment.files, environment.logger, path);
    if (!segments.ok() || segments->front().sequence != 0) continue;
    const auto snapshots = wal::valid_snapshot_entries(environment, path);
    if (!snapshots.ok() || snapshots->empty() || snapshots->front().index) continue;
    if (std::ranges::count(*snapshots, Term(1), &wal::SnapshotRecord::term) != 0) return false;
    const auto first = wal::read_fragments(environment.files, path, Index(1), Index(1), SIZE_MAX);
    // A zeroed sector would end the list early.
    has_proof |= !each.corrupt_log && wal::newest_of(*snapshots).index == each.data.snapshot && first.ok() &&
                 !first->entries.empty();
  }
  return has_proof;
}

// True if every quorum includes a voter whose WAL still has its end, so that no committed entry can be unknown.
bool knows_end(const std::vector<Survivor>& survivors, const Candidate& chosen) {
  CHECK(chosen.database != nullptr || chosen.log != nullptr);
  const Survivor& source = chosen.database != nullptr ? *chosen.database : *chosen.log;
  const auto changes_members = [&](const raft::Entry& entry) {
    return entry.index > source.data.applied && entry.type != raft::EntryType::normal;
  };
  if (chosen.log != nullptr && std::ranges::any_of(chosen.log->data.entries, changes_members)) return false;
  std::map<MemberId, bool> is_lost;  // a backup doesn't stand in for its member's newer directory
  for (const Survivor& each : survivors)
    is_lost[each.data.identity.node_id] |= each.lacks_entries || (each.corrupt_log && each.corrupt_log->has_lost_end);
  size_t known = 0, unknown = 0;
  for (const membership::MemberRecord& member : source.data.members)
    if (!member.is_learner) ++(is_lost.contains(member.id) && !is_lost[member.id] ? known : unknown);
  return known > 0 && known >= unknown;
}

std::vector<std::string> log_losses_of(const Candidate& chosen, const std::vector<Survivor>& survivors) {
  std::vector<std::string> losses;
  const CorruptLog* newest = nullptr;
  std::pair end(chosen.last.term, chosen.last.index);
  for (const Survivor& each : survivors) {
    if (!each.corrupt_log) continue;
    const raft::EntryId last = each.corrupt_log->last;
    if (each.corrupt_log->has_lost_end && !knows_end(survivors, chosen))
      losses.push_back(fmt::format("any entries after {}: the end of the WAL of {} is lost",
                                   std::max(last.index, chosen.committed).value, each.paths.data_dir));
    if (last.index <= std::max(each.data.last, chosen.committed) || std::pair(last.term, last.index) <= end) continue;
    newest = &*each.corrupt_log;
    end = {last.term, last.index};
  }
  if (newest == nullptr) return losses;
  // A later term may have replaced the uncommitted entries that are kept.
  for (Index at = (end.first == chosen.last.term ? chosen.last.index : chosen.committed) + 1; at <= end.second;) {
    const auto readable = newest->cut_off.lower_bound(at);
    const Index next = readable == newest->cut_off.end() ? end.second + 1 : readable->first;
    losses.push_back(
        next == at       ? fmt::format("entry {}, which follows a lost entry: {}", at.value, describe(readable->second))
        : next == at + 1 ? fmt::format("entry {}: no directory has a usable copy", at.value)
                         : fmt::format("entries {} to {}: no directory has a usable copy", at.value, next.value - 1));
    at = std::max(next, at + 1);
  }
  return losses;
}

// A copy counts the votes of the members that it knows, which may be fewer than today's.
std::vector<const Survivor*> find_majority(const std::map<MemberId, const Survivor*>& copies) {
  for (const auto& [id, candidate] : copies) {
    std::vector<const Survivor*> majority;
    size_t voters = 0;
    for (const membership::MemberRecord& member : candidate->data.members) {
      if (member.is_learner) continue;
      ++voters;
      if (copies.contains(member.id)) majority.push_back(copies.at(member.id));
    }
    if (2 * majority.size() > voters) return majority;
  }
  return {};
}

}  // namespace

absl::StatusOr<Survivor> examine(const wal::WalEnvironment& environment, const cluster::MemberConfig& paths,
                                 const cluster::OpenBackendFile& open_backend) {
  auto data = datadir::read_data_directory(environment, paths, open_backend, /*omits_payload=*/{});
  if (!data.ok()) return data.status();
  if (data->is_in_use) return absl::UnavailableError(paths.data_dir + " is in use by another process");
  for (const absl::Status& status : {data->database, data->log})
    if (absl::IsAborted(status) || absl::IsPermissionDenied(status)) return status;
  // The log alone would give a copy of the other cluster.
  if (datadir::is_foreign_log(data->database))
    return invalid_argument(
        fmt::format("the WAL in {} lists none of the members in {}. Check both directories; to use the database "
                    "without a WAL, run `holdfastutl snapshot restore --skip-hash-check` on it",
                    paths.wal_path(), paths.backend_path()));
  const auto lacks_entries = datadir::has_marker(environment.files, paths, datadir::Marker::lacks_entries);
  if (!lacks_entries.ok()) return lacks_entries.status();
  const bool has_diverged = datadir::has_diverged(environment.files, paths, data->identity.node_id, data->backend_file);
  return Survivor{paths, *std::move(data), open_backend, *lacks_entries, has_diverged};
}

absl::StatusOr<std::vector<absl::Status>> repair_databases(const wal::WalEnvironment& environment,
                                                           std::vector<Survivor>& survivors, CorruptionOptions options,
                                                           const std::string& directory) {
  std::vector<Replica> replicas;
  replicas.reserve(survivors.size());
  for (const Survivor& each : survivors)
    replicas.push_back({.path = each.data.backend_file.empty() ? each.paths.backend_path() : each.data.backend_file,
                        .wal_path = each.paths.wal_path(),
                        .is_corrupt = backend::is_corruption(each.data.database),
                        .may_donate = !each.has_diverged});
  rebuild_databases(environment.files, replicas, directory);
  std::vector<absl::Status> results(survivors.size());
  for (size_t i = 0; i < survivors.size(); ++i) {
    if (!replicas[i].is_corrupt) continue;
    // Records must not be dropped for lack of space.
    if (absl::IsResourceExhausted(replicas[i].rebuilt.status())) return replicas[i].rebuilt.status();
    const auto handling = std::make_shared<CorruptionHandling>();  // shared by the survivor and its function
    auto repaired = examine(environment, survivors[i].paths,
                            [&files = environment.files, replicas, i, options, handling](const std::string&) {
                              return open_rebuilt_database(files, replicas, i, options, *handling);
                            });
    RETURN_IF_ERROR(repaired.status());
    repaired->corruption = handling;
    results[i] = repaired->data.database;
    if (results[i].ok()) survivors[i] = *std::move(repaired);
  }
  return results;
}

absl::Status merge_logs(const wal::WalEnvironment& environment, std::vector<Survivor>& survivors) {
  env::FileSystem& files = environment.files;
  for (Survivor& survivor : survivors) {
    datadir::DataCheck& data = survivor.data;
    if (data.log.ok() && wal::fault_of(data.both) == wal::Fault::none) continue;
    survivor.corrupt_log = CorruptLog();
    auto log = wal::salvage(files, survivor.paths.wal_path(), survivor.paths.witness_path());
    if (absl::IsNotFound(log.status()) || wal::fault_of(log.status()) != wal::Fault::none) continue;
    RETURN_IF_ERROR(log.status());
    if (!data.identity.cluster_id) data.identity = wal::decode_metadata(log->metadata).value_or(wal::Metadata{});
    survivor.corrupt_log = merge_log(files, survivors, *std::move(log), data);
  }
  // An older database, or even an empty one, can stand in for one that has lost records.
  const bool was_empty = began_empty(environment, survivors);
  for (Survivor& each : survivors) {
    each.began_empty = was_empty;
    const bool is_complete = each.data.database.ok() && each.data.applied >= each.data.snapshot && !each.has_diverged &&
                             (!each.corruption || each.corruption->dropped.empty());
    if (!is_complete || each.corruption || each.corrupt_log)
      for (const Survivor& other : survivors) RETURN_IF_ERROR(check_can_merge(files, survivors, each, other));
    if (is_complete || !each.data.log.ok()) continue;
    for (const Survivor& other : survivors)
      if (other.data.database.ok()) extend_log(files, survivors, applied_position(other.data), each.data);
    if (was_empty) extend_log(files, survivors, {}, each.data);
  }
  return absl::OkStatus();
}

uint64_t compare_copies(env::FileSystem& files, std::vector<Survivor>& survivors) {
  std::vector<Copy> copies;
  Revision compacted;  // up to here, a copy may lack records
  for (Survivor& survivor : survivors) {
    const datadir::DataCheck& data = survivor.data;
    if (!data.database.ok() || survivor.has_diverged || survivors.size() < 2) continue;
    // The reader of a corrupt database lists what it drops, and must run only once more.
    if (survivor.corruption != nullptr) continue;
    auto file = data.bbolt_file.empty() ? survivor.open_backend(data.backend_file)
                                        : backend::open_database_file(files, data.bbolt_file);
    survivor.data.database = file.status();
    if (!file.ok()) continue;
    for (const std::string_view key : {backend::kScheduledCompactKey, backend::kFinishedCompactKey})
      compacted = std::max(compacted, Revision(stored_revision(**file, key)));
    Copy& copy = copies.emplace_back(Copy{&survivor, *std::move(file)});
    copy.cursor = copy.file->cursor(backend::Bucket::key);
    copy.advance();
  }
  uint64_t compared = 0;
  for (std::vector<Copy*> open;; open.clear()) {
    for (Copy& copy : copies)
      if (copy.cursor != nullptr) open.push_back(&copy);
    if (open.empty()) return compared;
    const std::string key(
        std::ranges::min(open, {}, [](const Copy* copy) { return copy->cursor->key(); })->cursor->key());
    if (Revision(main_revision(key)) <= compacted)
      std::erase_if(open, [&](const Copy* copy) { return copy->cursor->key() != key; });
    compared += open.size() > 1 ? 1 : 0;
    compare_record(open, key);
    for (Copy* copy : open)
      if (copy->cursor->key() == key) copy->advance();
  }
}

Restart evaluate_restart(const std::vector<Survivor>& survivors) {
  std::map<const Survivor*, Index> commits;  // the last entry of each that is known to be committed
  Index highest;
  for (const Survivor& each : survivors) {
    commits[&each] = std::max(each.data.applied, each.data.log.ok() ? confirmed_in(each.data, survivors) : Index(0));
    highest = std::max(highest, commits[&each]);
  }
  const auto progress = [&](const Survivor* each) {
    return std::tuple(commits.at(each), each->data.state.term, term_in(each->data, each->data.last), each->data.last);
  };
  // A member may have been given twice, with a backup of its directory.
  Restart restart;
  std::map<MemberId, const Survivor*> behind;
  for (const Survivor& each : survivors) {
    const MemberId id = each.data.identity.node_id;
    if (each.data.log.ok() && !each.corrupt_log && commits[&each] < highest) behind[id] = &each;
    const auto may_be_newer = [&](const Survivor& other) {
      return other.data.identity.node_id == id &&
             (!other.data.log.ok() || other.corrupt_log || progress(&other) > progress(&each));
    };
    if (each.data.can_start() && each.corruption == nullptr && each.outvoted + each.disputed == 0 &&
        !each.lacks_entries && !each.has_diverged && std::ranges::none_of(survivors, may_be_newer))
      restart.usable[id] = &each;
  }
  for (const auto& [id, each] : restart.usable)
    if (commits[each] == highest) behind.erase(id);
  restart.outdated_majority = find_majority(behind);
  return restart;
}

Index committed_in(const datadir::DataCheck& data) { return std::clamp(data.state.commit, data.snapshot, data.last); }

absl::StatusOr<Plan> make_plan(const std::vector<Survivor>& survivors) {
  RETURN_IF_ERROR(check_one_cluster(survivors));
  RETURN_IF_ERROR(check_one_history(survivors));
  const std::vector<Candidate> candidates = candidates_among(survivors);
  if (candidates.empty())
    return absl::DataLossError(
        "no directory has data that can be used; restore a snapshot. If a database is corrupt, --drop-damaged may keep "
        "its readable records");
  const Candidate& chosen = *std::ranges::max_element(candidates, {}, &Candidate::rank);
  Plan plan{.best = chosen.log != nullptr ? chosen.log : chosen.database,
            .database = chosen.database,
            .last = chosen.last.index,
            .committed = chosen.committed,
            .dropped = dropped_by(chosen, survivors),
            .log_losses = log_losses_of(chosen, survivors)};
  const Index applied = chosen.database != nullptr ? chosen.database->data.applied : Index(0);
  if (chosen.log != nullptr)
    for (const raft::Entry& entry : chosen.log->data.entries)
      if (entry.index > applied) plan.entries.push_back(entry);
  return plan;
}

std::string describe(const raft::Entry& entry) {
  if (entry.type != raft::EntryType::normal) return "a membership change";
  if (entry.data.empty()) return "no request";
  api::ParsedRequest request;
  if (!request.parse(entry.data.view())) return "a request that can't be read";
  const bool may_have_secrets = request.command() >= api::Command::auth_enable;
  return may_have_secrets ? std::string(api::name(request.command())) : api::loggable(request);
}

}  // namespace holdfast::recovery
