#include "consensus/repair_source.h"

#include <algorithm>
#include <utility>

#include "apply/alarm_store.h"
#include "apply/state_machine.h"
#include "backend/backend.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "consensus/raft_owner.h"
#include "membership/cluster.h"

namespace holdfast::consensus {

namespace {
// An open snapshot keeps old pages in the file.
constexpr env::Duration kIdleMax = std::chrono::seconds(30);

// Returns the highest entries in [first, last] that `log` has. They exceed `bytes_max` by at most one entry.
wal::LogFragments fragments_in_memory(const raft::Log& log, Index first, Index last, size_t bytes_max) {
  constexpr size_t kEntriesMax = 1024;  // so that Raft isn't delayed
  wal::LogFragments fragments;
  const auto add_term_boundary = [&](Index index) {
    const Term term = log.term_or_zero(index), previous = log.term_or_zero(index - 1);
    if (previous && previous != term) fragments.before_term[term] = {previous, index - 1};
  };
  if (last < log.last_index()) add_term_boundary(last + 1);  // the requester may not know the term of `last`
  size_t bytes = 0;
  first = std::max(first, log.first_index());
  for (Index index = std::min(last, log.last_index()); index >= first; index = index - 1) {
    const raft::StorageResult<raft::Entries> found = log.slice(index, index + 1, raft::kNoLimit);
    if (!found.ok() || bytes >= bytes_max || fragments.entries.size() == kEntriesMax) break;
    const raft::Entry& entry = *found->begin();
    add_term_boundary(index);
    bytes += entry.data.size();
    fragments.add(entry);
  }
  return fragments;
}
}  // namespace

// One request per member at a time, so that nobody can queue up work.
bool RepairSource::begin_request(MemberId member) {
  const MutexLock lock(mutex_);
  return busy_.insert(member).second;
}

void RepairSource::end_request(MemberId member) {
  const MutexLock lock(mutex_);
  busy_.erase(member);
}

void RepairSource::respond(std::string_view bytes, Done on_response) {
  std::optional<cluster::RepairRequest> request = cluster::decode_repair_request(bytes);
  if (!request) return on_response(invalid_argument("the request is malformed"));
  if (request->cluster != parts_.member.cluster_id()) return on_response(error(EtcdError::cluster_id_mismatch));
  const auto cluster = parts_.member.cluster();
  if (cluster->is_removed(request->member)) return on_response(error(EtcdError::member_not_found));
  if (const Fence fence = parts_.member.fence(); fence != Fence::none && fence != Fence::lost_entries)
    return on_response(make_status(absl::StatusCode::kUnavailable, describe(fence)));
  const cluster::RepairRequester requester{.is_donor = request->member == parts_.member.member_id(),
                                           .is_member = cluster->find(request->member) != nullptr,
                                           .may_be_new = cluster->members().size() != 1 && !parts_.member.leader()};
  if (absl::Status status = cluster::check_requester(request->kind, requester); !status.ok())
    return on_response(std::move(status));
  // This member may lag. Those that it doesn't know yet share one request and one snapshot.
  if (!requester.is_member) request->member = {};
  if (!begin_request(request->member))
    return on_response(absl::UnavailableError("an earlier request is still in progress"));
  Done done = [this, member = request->member,
               on_response = std::move(on_response)](absl::StatusOr<std::string> response) mutable {
    end_request(member);
    on_response(std::move(response));
  };
  if (request->kind == cluster::RepairRequest::Kind::summary)
    return parts_.raft.executor().post([this, request = *std::move(request), done = std::move(done)]() mutable {
      if (request.member) parts_.raft.report_committed(request.committed, request.term);
      done(cluster::encode(cluster::RepairResponse{.summary = summarize_log()}));
    });
  if (request->kind == cluster::RepairRequest::Kind::entries)
    return parts_.raft.executor().post([this, request = *std::move(request), done = std::move(done)]() mutable {
      read_entries(std::move(request), std::move(done));
    });
  parts_.bulk.post([this, request = *std::move(request), done = std::move(done)]() mutable {
    if (request.kind == cluster::RepairRequest::Kind::piece) return done(read_piece(request));
    // Opening a large database may have taken longer than the other member has waited.
    if (const auto found = sessions_.find(request.member); request.kind == cluster::RepairRequest::Kind::open &&
                                                           found != sessions_.end() && found->second.is_unread() &&
                                                           found->second.index >= request.index)
      return done(found->second.description);
    parts_.apply.post([this, request = std::move(request), done = std::move(done)]() mutable {
      if (stopped_) return done(error(EtcdError::stopped));
      const apply::Alarm corrupt{parts_.member.member_id(), apply::AlarmType::corrupt};
      if (std::ranges::count(parts_.member.alarms(), corrupt) != 0) return done(error(EtcdError::corrupt));
      if (request.kind == cluster::RepairRequest::Kind::open) return open(request, std::move(done));
      parts_.bulk.post([this, backend = parts_.machine.backend().shared_or_null(),
                        revision = parts_.machine.store()->current_revision(), request = std::move(request),
                        done = std::move(done)]() mutable { done(read_records(*backend, revision.value, request)); });
    });
  });
}

// A leader counts acknowledgements of entries that it hasn't written yet, so the summary must come from memory.
cluster::LogSummary RepairSource::summarize_log() const {
  const raft::Raft& raft = parts_.raft.node().raft();
  const Index committed = parts_.raft.node().committed(), applied = parts_.member.applied();
  const std::vector<MemberId> voters = parts_.member.cluster()->voters();
  return {.member = parts_.member.member_id(),
          .term = raft.term(),
          .last = raft.log().last_id(),
          .end = parts_.raft.rollback_guard().abstains() ? wal::LogEnd::corrupt : wal::LogEnd::intact,
          .committed = {raft.log().term_or_zero(committed), committed},
          .applied = applied,
          .voters = {voters.begin(), voters.end()},
          .lineage = parts_.raft.rollback_guard().committed_lineage()};
}

// Runs on the raft executor. Raft's copy of an entry may be the last intact one, and the WAL reaches further back.
void RepairSource::read_entries(cluster::RepairRequest request, Done done) {
  wal::LogFragments in_memory = fragments_in_memory(parts_.raft.node().raft().log(), request.first, request.index,
                                                    parts_.config.thresholds.repair_piece_bytes);
  parts_.bulk.post(
      [this, request = std::move(request), in_memory = std::move(in_memory), done = std::move(done)]() mutable {
        auto on_disk = cluster::donate_entries(parts_.files, parts_.config, request);
        if (!on_disk.ok() && in_memory.entries.empty()) return done(on_disk.status());
        cluster::RepairResponse response = std::move(on_disk).value_or(cluster::RepairResponse());
        response.fragments.merge(std::move(in_memory));
        done(cluster::encode(response));
      });
}

// Records after `revision` may still be incomplete.
std::string RepairSource::read_records(backend::Backend& backend, int64_t revision,
                                       const cluster::RepairRequest& request) const {
  const auto scan = [&](const backend::Gap& gap, backend::Visitor visit) {
    if (mutant("repair.needs_intact_donor") && !backend.corruption().empty()) return;
    if (gap.bucket != backend::Bucket::key) {  // a scan would restart this member if it is corrupt there too
      backend::CommittedView committed = backend.committed_view();
      return backend::scan_readable(*committed.reader().cursor(gap.bucket), gap, visit);
    }
    backend::ReadView view = backend.view();
    backend::RevisionKey from;
    if (!backend::parse_revision_key(gap.from.substr(0, backend::kRevisionKeyBytes), from)) from = {};
    view.skip_corrupt_values();
    view.scan_revisions(from.revision, {revision + 1, 0}, [&](const backend::RevisionKey& id, std::string_view value) {
      const backend::RevisionKeyBytes key(id);
      if (!gap.contains(key)) return key.view() < gap.from;
      return (value.empty() && view.has_skipped_values()) || visit(key, value);
    });
  };
  return cluster::encode(cluster::donate_records(request, parts_.config.thresholds, scan));
}

void RepairSource::open(const cluster::RepairRequest& request, Done done) {
  raft::Snapshot snapshot = describe_state(parts_.machine);
  if (snapshot.metadata.index < request.index || !parts_.machine.cluster()->is_established())
    return done(absl::UnavailableError("this member is behind"));
  if (!parts_.machine.backend().corruption().empty()) return done(backend::corrupt_read_error());
  parts_.snapshots.open(parts_.machine.backend().shared_or_null(),
                        [this, member = request.member, snapshot = std::move(snapshot),
                         done = std::move(done)](absl::StatusOr<BackendSnapshots::Opened> opened) mutable {
                          if (!opened.ok()) return done(opened.status());
                          const Index index = snapshot.metadata.index;
                          parts_.log.info("offering the database to a member whose database is corrupt",
                                          {{"to", member}, {"snapshot-index", index}});
                          const auto [session, is_new] = sessions_.insert_or_assign(
                              member, Session{.index = index,
                                              .description = cluster::encode(cluster::RepairResponse{
                                                  .snapshot = raft::encoded(snapshot), .bytes = opened->bytes}),
                                              .body = opened->read(),
                                              .used = parts_.bulk.now()});
                          if (is_new) close_when_idle(member);
                          done(session->second.description);
                        });
}

absl::StatusOr<std::string> RepairSource::read_piece(const cluster::RepairRequest& request) {
  const auto found = sessions_.find(request.member);
  if (found == sessions_.end() || found->second.index != request.index) return absl::NotFoundError("no such snapshot");
  Session& session = found->second;
  session.used = parts_.bulk.now();
  if (session.body != nullptr && request.offset == session.offset + session.piece.size()) {
    session.offset = request.offset;
    session.piece.resize(parts_.config.thresholds.repair_piece_bytes);
    const absl::StatusOr<size_t> size = session.body->read(session.piece);
    if (size.value_or(0) < session.piece.size()) session.body.reset();  // the end, or an error
    session.piece.resize(size.value_or(0));
    if (!size.ok()) return size.status();
  }
  if (request.offset != session.offset || session.piece.empty()) return absl::NotFoundError("no such piece");
  return cluster::encode(cluster::RepairResponse{.piece = session.piece});
}

void RepairSource::close_when_idle(MemberId member) {
  parts_.bulk.post_at(sessions_.at(member).used + kIdleMax, [this, member] {
    if (parts_.bulk.now() < sessions_.at(member).used + kIdleMax) return close_when_idle(member);
    sessions_.erase(member);
  });
}

}  // namespace holdfast::consensus
