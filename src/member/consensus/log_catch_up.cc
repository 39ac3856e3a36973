#include "consensus/log_catch_up.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"

namespace holdfast::consensus {

namespace {

constexpr int kReminderTicks = 2;

// Returns an append after the committed entry (index, term), for the receiver of `snapshot`.
raft::Message empty_append(const raft::Message& snapshot, Index index, Term term) {
  return {.type = raft::MessageType::app,
          .to = snapshot.to,
          .from = snapshot.from,
          .term = snapshot.term,
          .log_term = term,
          .index = index,
          .commit = index};
}

}  // namespace

LogCatchUp::LogCatchUp(Parts parts, Options options)
    : parts_(parts),
      options_(std::move(options)),
      sent_entries_(parts.metrics.counter("holdfast_server_entries_sent_from_files_total",
                                          "Raft entries read from the WAL for lagging followers.")) {}

// Returns null unless Raft still waits for the follower, in the term of its request.
const raft::Progress* LogCatchUp::waiting_progress(MemberId id, const Follower& follower) const {
  const raft::RawNode& node = parts_.raft.node();
  if (node.state() != raft::StateType::leader || node.term() != follower.snapshot.term) return nullptr;
  const raft::Progress* found = nullptr;
  node.visit_progress([&](MemberId member, const raft::Progress& progress) {
    if (member == id && progress.state == raft::ProgressState::snapshot) found = &progress;
  });
  return found;
}

// Raft has forgotten where the follower's log ends. An empty append makes the follower report it.
void LogCatchUp::request(raft::Message message) {
  const MemberId id = message.to;
  const raft::SnapshotMetadata at = message.snapshot->metadata;
  Follower& follower = followers_.insert_or_assign(id, Follower{std::move(message)}).first->second;
  if (!options_.replaces_snapshots && !snapshots_.contains(id)) return send_snapshot(id);
  send(id, follower, {at.index, at.term, {}});
}

void LogCatchUp::send(MemberId id, Follower& follower, wal::CommittedEntries::Piece piece) {
  raft::Message append = empty_append(follower.snapshot, piece.previous_index, piece.previous_term);
  append.commit = follower.position = piece.previous_index + piece.entries.size();
  follower.position_term = piece.entries.empty() ? piece.previous_term : piece.entries.back().term;
  if (!follower.has_matched) append.context = follower.snapshot.context;  // see RollbackGuard
  append.entries = raft::Entries(std::move(piece.entries));
  const size_t bytes = append.entries.size() * sizeof(raft::Entry) + raft::payload_size(append.entries);
  follower.in_flight.push_back({append.index, follower.position, bytes});
  sent_entries_.add(static_cast<double>(append.entries.size()));
  parts_.peers.send({std::move(append)});
}

bool LogCatchUp::on_append_response(const raft::Message& response) {
  const auto found = followers_.find(response.from);
  if (found == followers_.end() || response.term != found->second.snapshot.term) return true;
  const MemberId id = found->first;
  Follower& follower = found->second;
  if (waiting_progress(id, follower) == nullptr) {
    followers_.erase(found);
    return true;
  }
  if (response.reject) {
    if (follower.in_flight.empty()) return false;
    // Only the rejection of the oldest append or of a reminder counts. The others follow from the first.
    const bool responds_to_reminder =
        follower.has_matched && follower.idle_ticks >= kReminderTicks && response.index == follower.position;
    if (response.index != follower.in_flight.front().previous && !responds_to_reminder) return false;
    Index after = response.reject_hint;
    if (after >= response.index) {
      coverage_probe<"consensus.catch_up_steps_back">();
      after =
          response.index - std::min(response.index.value, std::exchange(follower.step_back, 4 * follower.step_back));
    }
    follower.has_matched = false;
    read_from(id, follower, after);
    return false;
  }
  if (response.index > parts_.raft.node().raft().log().last_index()) return true;
  if (follower.in_flight.empty()) return true;
  // A follower responds to entries that begin before its commit index with that index, and ignores them.
  if (!follower.has_matched && response.index > follower.in_flight.front().previous &&
      response.index < follower.position) {
    coverage_probe<"consensus.catch_up_below_commit">();
    read_from(id, follower, response.index);
    return true;
  }
  // A response to one of Raft's earlier appends says nothing about the end of the follower's log.
  if (response.index < follower.in_flight.front().last) return true;
  follower.has_matched = true;
  follower.idle_ticks = 0;
  while (!follower.in_flight.empty() && follower.in_flight.front().last <= response.index)
    follower.in_flight.pop_front();
  if (follower.reader == nullptr || response.index > follower.position)
    read_from(id, follower, response.index);
  else
    parts_.raft.executor().post([this, id] { read_more(id); });
  return true;
}

void LogCatchUp::read_from(MemberId id, Follower& follower, Index after) {
  // An empty log may need more than entries: the data of a restored cluster isn't in its log.
  const bool has_snapshot = snapshots_.contains(id) && after >= snapshots_.at(id);
  if (after == Index(0) || (!options_.replaces_snapshots && !has_snapshot)) return send_snapshot(id);
  follower.reader = std::make_shared<wal::CommittedEntries>(parts_.files, options_.wal_dir, after);
  follower.position = after;
  follower.is_reading = false;
  follower.in_flight.clear();
  follower.idle_ticks = 0;
  parts_.raft.executor().post([this, id] { read_more(id); });  // after Raft has seen the response
}

void LogCatchUp::read_more(MemberId id) {
  const auto found = followers_.find(id);
  if (found == followers_.end()) return;
  Follower& follower = found->second;
  if (waiting_progress(id, follower) == nullptr) return void(followers_.erase(found));
  size_t unacknowledged = 0;
  for (const Sent& sent : follower.in_flight) unacknowledged += sent.bytes;
  const bool has_capacity = follower.has_matched ? unacknowledged < options_.window_bytes : follower.in_flight.empty();
  const auto& log = parts_.raft.node().raft().log();
  const Index known = log.first_index() - 1;  // applied, and durable
  if (follower.reader == nullptr || follower.is_reading || !has_capacity) return;
  // The entries in memory may begin within the range that is in flight.
  if (follower.position >= known && !follower.in_flight.empty()) return;
  if (follower.position >= known) return send(id, follower, {known, log.term_or_zero(known), {}});
  follower.is_reading = true;
  parts_.bulk.post([this, id, reader = follower.reader, known, term = log.term_or_zero(known)]() mutable {
    auto piece = reader->next(options_.message_bytes, known, term);
    parts_.raft.executor().post([this, id, reader = std::move(reader), piece = std::move(piece)]() mutable {
      on_read(id, reader.get(), std::move(piece));
    });
  });
}

void LogCatchUp::on_read(MemberId id, const wal::CommittedEntries* reader,
                         absl::StatusOr<wal::CommittedEntries::Piece> piece) {
  const auto found = followers_.find(id);
  if (found == followers_.end() || found->second.reader.get() != reader) return;
  Follower& follower = found->second;
  follower.is_reading = false;
  if (waiting_progress(id, follower) == nullptr) return void(followers_.erase(found));
  if (!piece.ok() || piece->entries.empty()) {
    parts_.log.info("the WAL can't bring a follower up to date; sending a snapshot",
                    {{"to", id}, {"error", message(piece.status())}});
    return send_snapshot(id);
  }
  for (const raft::Entry& entry : piece->entries) follower.read_bytes += sizeof entry + entry.data.size();
  follower.read_entries += piece->entries.size();
  const uint64_t missing =
      parts_.raft.node().committed() - std::min(parts_.raft.node().committed(), piece->previous_index);
  const bool knows_average = follower.read_bytes >= options_.window_bytes;
  if (knows_average && !snapshots_.contains(id) &&
      follower.read_bytes / follower.read_entries * missing >
          std::max<uint64_t>(parts_.database_bytes(), options_.window_bytes)) {
    coverage_probe<"consensus.snapshot_is_cheaper">();
    parts_.log.info("a snapshot is smaller than the entries that a follower lacks", {{"to", id}, {"entries", missing}});
    return send_snapshot(id);
  }
  if (!follower.has_matched)
    parts_.log.info("sending entries from the WAL", {{"to", id}, {"first-index", piece->previous_index + 1}});
  coverage_probe<"consensus.entries_sent_from_files">();
  send(id, follower, *std::move(piece));
  read_more(id);
}

void LogCatchUp::send_snapshot(MemberId id) {
  raft::Message request = std::move(followers_.extract(id).mapped().snapshot);
  snapshots_[id] = request.snapshot->metadata.index;
  publish_needs();
  parts_.snapshots.request(std::move(request));
}

void LogCatchUp::on_tick() {
  std::erase_if(followers_, [this](auto& each) {
    auto& [id, follower] = each;
    return waiting_progress(id, follower) == nullptr;
  });
  std::vector<MemberId> silent;
  for (auto& [id, follower] : followers_) {
    if (follower.is_reading) continue;
    if (++follower.idle_ticks > options_.timeout_ticks) {
      silent.push_back(id);
    } else if (follower.idle_ticks >= kReminderTicks && (follower.has_matched || follower.reader == nullptr) &&
               !follower.in_flight.empty()) {
      // A follower drops appends while its backlog is long. An empty append after them makes it report what it lacks.
      // Nor does it respond to the first probe if that only raises its commit index (GuardedNode).
      parts_.peers.send({empty_append(follower.snapshot, follower.position, follower.position_term)});
    }
  }
  for (const MemberId id : silent) {
    coverage_probe<"consensus.catch_up_given_up">();
    followers_.erase(id);
    parts_.raft.report_snapshot(id, raft::SnapshotStatus::failed);
  }
  publish_needs();
}

void LogCatchUp::publish_needs() {
  const raft::RawNode& node = parts_.raft.node();
  std::vector<RetentionRequest> needs;
  std::map<MemberId, Index> snapshots;
  if (node.state() == raft::StateType::leader)
    node.visit_progress([&](MemberId id, const raft::Progress& progress) {
      if (id == node.id()) return;
      const auto snapshot = snapshots_.find(id);
      const bool has_snapshot = snapshot != snapshots_.end() && progress.state != raft::ProgressState::replicate;
      if (has_snapshot) snapshots.insert(*snapshot);
      const Index index = has_snapshot ? std::max(progress.match, snapshot->second) : progress.match;
      if (index != Index(0) && (has_snapshot || options_.replaces_snapshots))
        needs.push_back({index, progress.state == raft::ProgressState::snapshot &&
                                    parts_.peers.active_since(id) != env::Instant{}});
    });
  snapshots_ = std::move(snapshots);
  const MutexLock lock(mutex_);
  needs_ = std::move(needs);
}

std::vector<RetentionRequest> LogCatchUp::needs() const {
  const MutexLock lock(mutex_);
  return needs_;
}

}  // namespace holdfast::consensus
