#include "consensus/log_writer.h"

#include <span>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"

namespace holdfast::consensus {

LogWriter::LogWriter(Parts parts, MemberId self) : parts_(parts), self_(self) {}

void LogWriter::append(raft::Message request) {
  bytes_since_snapshot_.fetch_add(raft::payload_size(request.entries), std::memory_order_relaxed);
  {
    MutexLock lock(mutex_);
    const bool is_awaited = !request.entries.empty() || !request.responses.empty() || request.has_snapshot() ||
                            (request.term != Term(0) && request.term != term_);
    has_appended_ = true;
    term_ = std::max(term_, request.term);
    requests_.push_back(std::move(request));
    if (!is_awaited || scheduled_) return;
    scheduled_ = true;
  }
  parts_.executor.post([this] { flush(); });
}

// --force-new-cluster keeps the entries up to the commit index in the WAL or in the database, whose commit may be late.
void LogWriter::write_commit_index() {
  if (MutexLock lock(mutex_); !std::exchange(has_appended_, false)) return;
  parts_.executor.post([this] {
    flush();
    if (!stopped_) require(parts_.wal.write_buffered());
  });
}

std::vector<raft::Message> LogWriter::take_requests() {
  MutexLock lock(mutex_);
  scheduled_ = false;
  return std::exchange(requests_, {});
}

void LogWriter::after_appends(Task done) {
  parts_.executor.post([this, done = std::move(done)]() mutable {
    flush();
    done();
  });
}

std::optional<uint64_t> LogWriter::free_space_if_low() {
  if (!parts_.wal.free_space_if_low()) return std::nullopt;
  flush();
  return parts_.wal.free_space_if_low();
}

void LogWriter::stop() {
  flush();
  stopped_ = true;
  require(parts_.wal.close());
}

void LogWriter::require(const absl::Status& status) {
  CHECK(status.ok() || !mutant("server.asserts_that_the_disk_works"));
  if (!status.ok()) parts_.process.die(message(status));
}

void LogWriter::flush() {
  std::vector<raft::Message> requests = take_requests();
  if (requests.empty() || stopped_) return;
  size_t begin = 0;
  while (begin < requests.size()) {
    // A request with a snapshot is written separately, because the snapshot must be on disk before the WAL refers to
    // it.
    if (requests[begin].has_snapshot()) {
      install(requests[begin++]);
      continue;
    }
    size_t end = begin + 1;
    while (end < requests.size() && !requests[end].has_snapshot()) ++end;
    write(std::span(requests).subspan(begin, end - begin));
    begin = end;
  }
  deliver(std::move(requests));
}

namespace {
raft::HardState state_of(const raft::Message& request) { return {request.term, request.vote, request.commit}; }

// Joins the entries of the first requests as long as their indexes are consecutive, and returns the number of requests.
// If a new leader overwrites the entries of an earlier request, the WAL needs both, in two writes.
size_t consecutive(std::span<const raft::Message> requests, std::vector<raft::Entry>& entries) {
  size_t taken = 0;
  for (; taken < requests.size(); ++taken) {
    const raft::Entries& more = requests[taken].entries;
    if (more.empty()) continue;
    if (!entries.empty() && more.front().index != entries.back().index + 1) break;
    entries.insert(entries.end(), more.begin(), more.end());
  }
  return taken;
}
}  // namespace

void LogWriter::write(std::span<const raft::Message> requests) {
  while (!requests.empty()) {
    std::vector<raft::Entry> joined;
    std::span<const raft::Entry> entries;
    size_t taken = 1;
    if (requests.size() == 1) {
      entries = {requests[0].entries.begin(), requests[0].entries.size()};
    } else {
      taken = consecutive(requests, joined);
      if (taken < requests.size()) coverage_probe<"consensus.overwritten_entries_in_one_flush">();
      entries = joined;
    }
    raft::HardState state;
    for (const raft::Message& request : requests.first(taken))
      if (!state_of(request).empty()) state = state_of(request);
    require(parts_.wal.save(state, entries));
    requests = requests.subspan(taken);
  }
  if (parts_.wal.wants_segment())
    parts_.background.post([preparer = parts_.wal.preparer()] {
      // An error can be ignored here: it recurs, and is handled, when the segment is needed.
      (void)preparer->prepare();
    });
}

void LogWriter::install(const raft::Message& request) {
  const raft::SnapshotMetadata& metadata = request.snapshot->metadata;
  require(parts_.snapshotter.save_snap(*request.snapshot));
  require(parts_.wal.save_received({metadata.index, metadata.term, metadata.conf_state}, state_of(request),
                                   {request.entries.begin(), request.entries.size()}));
  parts_.wal.release_lock_to(metadata.index);
  received_ = metadata.index;
  parts_.apply.install(request.snapshot);
}

void LogWriter::cut_after(uint64_t sequence) {
  parts_.executor.post([this, sequence] {
    if (!stopped_) require(parts_.wal.cut_after(sequence));
  });
}

void LogWriter::release_databases(Index index) {
  parts_.executor.post([this, index] {
    if (!stopped_) (void)parts_.snapshotter.release_databases(index);
  });
}

namespace {
// Removes the acknowledgements that the last one in the batch, to the same member and in the same term, includes
// (RAFT-26). Keeps rejections, because each has its own content.
void keep_last_acknowledgement(std::vector<raft::Message>& outgoing) {
  const auto acknowledges = [](const raft::Message& m) { return m.type == raft::MessageType::app_resp && !m.reject; };
  const raft::Message* last = nullptr;
  for (const raft::Message& m : outgoing)
    if (acknowledges(m)) last = &m;
  if (last == nullptr) return;
  std::erase_if(outgoing, [&, to = last->to, term = last->term, last](const raft::Message& m) {
    return &m < last && acknowledges(m) && m.to == to && m.term == term;
  });
}
}  // namespace

void LogWriter::deliver(std::vector<raft::Message> requests) {
  std::vector<raft::Message> outgoing;
  bool for_raft = false;
  for (raft::Message& request : requests) {
    for (raft::Message& response : request.responses)
      if (response.to != self_) outgoing.push_back(std::move(response));
    std::erase_if(request.responses, [this](const raft::Message& m) { return m.to != self_; });
    for_raft = for_raft || !request.responses.empty() || !request.entries.empty();
  }
  keep_last_acknowledgement(outgoing);
  if (!outgoing.empty()) parts_.peers.send(std::move(outgoing));
  if (!for_raft) return;
  parts_.raft.executor().dispatch([raft = &parts_.raft, requests = std::move(requests)]() mutable {
    for (raft::Message& request : requests) raft->on_append_done(std::move(request));
  });
}

void LogWriter::save_snapshot(raft::Snapshot snapshot, Task done) {
  const absl::Status saved = parts_.snapshotter.save_snap(snapshot);
  parts_.executor.post([this, saved, metadata = std::move(snapshot.metadata), done = std::move(done)]() mutable {
    if (stopped_) return;
    flush();
    bytes_since_snapshot_ = 0;
    if (metadata.index <= received_) {
      coverage_probe<"consensus.own_snapshot_overtaken">();
      done();
      return;
    }
    // If the disk is full, the WAL isn't truncated, and the next snapshot comes after as many entries as usual.
    if (saved.code() == absl::StatusCode::kResourceExhausted) return done();
    require(saved);
    require(parts_.wal.save_snapshot({metadata.index, metadata.term, metadata.conf_state}));
    parts_.wal.release_lock_to(metadata.index);
    (void)parts_.snapshotter.release_databases(metadata.index);
    parts_.log.info("saved snapshot to disk", {{"snapshot-index", metadata.index}});
    done();
  });
}

}  // namespace holdfast::consensus
