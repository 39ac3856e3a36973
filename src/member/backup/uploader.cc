#include "backup/uploader.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "jobs/awaitables.h"
#include "json/struct_codec.h"

namespace holdfast::backup {

namespace {

using Work = BackupHealth::Work;

// In intervals.
constexpr int kFollowerGrace = 2;    // a follower leaves the work to the leader for this long
constexpr int kWriterTimeout = 4;    // a writer without progress may hang
constexpr int kReportValidity = 10;  // of a writer's report that the backup is restorable

constexpr env::Duration kStartupPause = std::chrono::milliseconds(250), kStartupWaitMax = std::chrono::seconds(3);

}  // namespace

Uploader::Uploader(Parts parts, BackupOptions options)
    : parts_(std::move(parts)),
      options_(std::move(options)),
      health_(parts_.environment, options_.interval),
      stored_record_(read_backup_record(parts_.member_files, parts_.config.member_dir())),
      recorder_(parts_.source, parts_.time, options_.time_index_entries_max, stored_record_.unbroken_from),
      inputs_{.record = stored_record_, .keys = options_.keys},
      appender_({.environment = parts_.environment,
                 .store = parts_.log.store,
                 .health = health_,
                 .wal_dir = parts_.source.wal_dir,
                 .object_bytes = options_.object_bytes,
                 .request_scrub = parts_.request_scrub}),
      writer_({.source = parts_.source,
               .environment = parts_.environment,
               .config = parts_.config,
               .options = options_,
               .log = parts_.log,
               .bulk = parts_.bulk,
               .recorder = recorder_,
               .appender = appender_,
               .health = health_,
               .inputs = inputs_,
               .on_progress = [this] { publish(true); },
               .on_action_done = [this](const absl::Status& status) { finish_request(status); },
               .request_round = [this] { wake(); }}) {
  if (const std::string store = cluster::token_digest(trim(options_.url, "/")); inputs_.record.store != store) {
    inputs_.record.store = store;
    inputs_.record.repository = 0;
  }
  inputs_.record.location = options_.locate(parts_.config.member_dir());
  const bool is_newly_restored = stored_record_.location.empty() && stored_record_.origin.repository != 0;
  if (inputs_.record.location != stored_record_.location && !is_newly_restored) inputs_.record.suspect_copy();
  publish(false);
  parts_.source.describe = [this](cluster::MemberStatus& status) { describe(status); };
  parts_.source.needed_index = find_oldest_entry();  // until the store has responded, any segment may be needed
}

// Returns 0 after an error.
Index Uploader::find_oldest_entry() const {
  NullLogger quiet;
  const auto segments = wal::list_segments(parts_.environment.files, quiet, parts_.source.wal_dir);
  return segments.ok() && !segments->empty() ? std::max(segments->front().first_index, Index(1)) : Index(0);
}

void Uploader::start() {
  parts_.log.executor.post([this] {
    writer_seen_ = parts_.log.executor.now();
    begin_round();
  });
}

void Uploader::finish(Task done) {
  parts_.log.executor.post([this, done = std::move(done)]() mutable {
    finished_ = std::move(done);
    writer_seen_ == env::Instant() ? finished_() : wake();
  });
}

absl::Status Uploader::request(BackupAction action) {
  const MutexLock lock(mutex_);
  if (request_.is_pending) return failed_precondition("an earlier backup command is still running on this member");
  request_ = {parts_.environment.random.next() | 1, true};
  parts_.log.executor.post([this, action] {
    inputs_.action = action;
    wake();
  });
  return absl::OkStatus();
}

void Uploader::finish_request(const absl::Status& status) {
  if (std::exchange(inputs_.action, BackupAction::none) == BackupAction::none) return;
  const MutexLock lock(mutex_);
  if (status.ok()) published_.record.timeline = inputs_.record.timeline;
  request_ = {request_.id, false, std::string(message(status))};
}

Uploader::State Uploader::state() {
  const MutexLock lock(mutex_);
  const BackupHealth::State health = health_.state();
  return {health, health.is_restorable ? published_.record.timeline : "", published_.is_contested, published_.key,
          request_};
}

// --- what the peers see ---

uint64_t Uploader::rank() const {
  const consensus::MemberInfo& member = parts_.source.member;
  if (inputs_.action != BackupAction::none || writer_.is_beginning()) return 16;
  if (!writer_.is_attached() && (finished_ || parts_.log.executor.now() < next_takeover_)) return 0;
  return (parts_.time.keeps_up() ? 8 : 0) + (health_.fails(Work::snapshot) ? 0 : 4) +
         (parts_.time.confirmed_time() != 0 ? 2 : 0) + (member.leader() == member.member_id() ? 1 : 0);
}

void Uploader::publish(bool is_writing) {
  const bool can_continue = inputs_.record.repository != 0 && !inputs_.is_excluded;
  const Index oldest_entry = can_continue ? find_oldest_entry() : Index(0);
  const MutexLock lock(mutex_);
  published_ = {.record = inputs_.record,
                .key = key_id(inputs_.keys),
                .retention = options_.retention,
                .rank = rank(),
                .is_writing = is_writing,
                .generation = writer_.repository().generation,
                .head = writer_.is_attached() ? appender_.head().end.index : Index(0),
                .head_name = appender_.head().name,
                .lost_base = inputs_.lost_base,
                .is_contested = is_writing ? writer_.repository().manifest.is_contested() : published_.is_contested};
  published_at_ = parts_.log.executor.now();
  oldest_entry_ = oldest_entry;
  if (published_.head) backup_end_ = published_.head;
}

PeerState Uploader::peer_state() {
  const BackupHealth::State health = health_.state();
  const MutexLock lock(mutex_);
  PeerState state = published_;
  state.is_writing = state.is_writing && parts_.log.executor.now() - published_at_ < kWriterTimeout * options_.interval;
  state.is_restorable = health.is_restorable;
  state.age = health.age;
  return state;
}

// The appender also reads the entry before the backup's last one.
void Uploader::describe(cluster::MemberStatus& status) {
  status.backup = json::write_record(peer_state());
  const Index unbroken_from = recorder_.unbroken_from();
  const MutexLock lock(mutex_);
  status.backup_end = backup_end_;
  if (oldest_entry_ && unbroken_from) status.backup_from = std::max(oldest_entry_ + 1, unbroken_from);
}

// --- a round ---

void Uploader::wake() {
  is_woken_ = true;
  if (timer_ == 0) return;
  parts_.log.executor.cancel(timer_);
  timer_ = parts_.log.executor.post_after({}, [this] { begin_round(); });
}

void Uploader::begin_round() {
  timer_ = 0;
  round_.start(run_round());
}

env::Async<> Uploader::run_round() {
  env::Executor& lane = parts_.log.executor;
  const consensus::MemberInfo& member = parts_.source.member;
  std::vector<membership::MemberRecord> others = member.cluster()->members_except(member.member_id());
  const cluster::StatusSurvey survey{lane, parts_.remote, parts_.config.election_timeout()};
  // The first snapshot should have a time.
  if (round_began_ == env::Instant() && !finished_ && parts_.time.confirmed_time() == 0 &&
      lane.now() - writer_seen_ < kStartupWaitMax) {
    // The peers that know the repository may be replaced or moved next.
    if (inputs_.record.repository != 0 && !inputs_.record.may_be_copy) others.clear();
    read_peers(co_await jobs::query_members(survey, std::move(others)));
    publish(false);
    timer_ = lane.post_after(kStartupPause, [this] { begin_round(); });
    co_return;
  }
  if (round_began_ == env::Instant()) writer_seen_ = lane.now() - kStartupPause;
  round_began_ = lane.now();
  is_woken_ = false;
  is_last_round_ = static_cast<bool>(finished_);
  reload_keys();
  const cluster::MemberStatuses statuses = co_await jobs::query_members(survey, std::move(others));
  if (member.fence() != consensus::Fence::none)
    end_writing(failed_precondition(fmt::format("this member is fenced: {}", consensus::describe(member.fence()))));
  else if (takes_turn(statuses))
    end_writing(co_await write());
  end_round();
}

// New keys take effect once they have been read twice, because another process may be writing the file.
void Uploader::reload_keys() {
  if (!options_.reload_keys) return;
  absl::StatusOr<UserKeys> keys = options_.reload_keys();
  if (std::exchange(last_read_keys_, keys) != keys) return;
  health_.report(Work::keys, keys.status());
  if (!keys.ok()) return;
  for (const std::string& earlier : inputs_.keys)
    if (std::ranges::count(*keys, earlier) == 0) keys->push_back(earlier);
  if (*keys != inputs_.keys)
    parts_.environment.log.audited(Audited::setting, LogLevel::info, "reloaded --backup-key-file");
  inputs_.keys = *std::move(keys);
}

// Returns the peers that back up to the same repository. The settings are agreed if those are a majority of the voters
// that may have a backup, and none of them differs.
PeerStates Uploader::read_peers(const cluster::MemberStatuses& statuses) {
  BackupRecord& record = inputs_.record;
  // A clone can read the status of its original's peers, but gets a leader only by dropping them. So the members must be
  // read after the leader.
  const bool has_leader = static_cast<bool>(parts_.source.member.leader());
  const auto members = parts_.source.member.cluster();
  const std::vector<MemberId> voters = members->voters();
  PeerStates peers;
  inputs_.peers_from = {};
  int64_t present = std::ranges::count(voters, parts_.source.member.member_id()), silent = 0;
  for (const auto& [id, status] : statuses) {
    const bool runs =
        status.ok() && status->is_running() && status->id == id && status->cluster == parts_.source.member.cluster_id();
    if (!runs && !cluster::runs_etcd(status)) silent += std::ranges::count(voters, id);
    auto peer = runs ? json::read_record<PeerState>(status->backup) : std::nullopt;
    if (peer && peer->record.is_confirmed() && has_leader && members->members().contains(id))
      record.may_be_copy = false;
    if (!peer || (peer->record.store != record.store &&
                  (record.repository == 0 || peer->record.repository != record.repository)))
      continue;
    present += std::ranges::count(voters, id);
    if (status->backup_from && (!inputs_.peers_from || status->backup_from < inputs_.peers_from))
      inputs_.peers_from = status->backup_from;
    // A member that joins during an outage of the store can learn this only here.
    if (const MutexLock lock(mutex_); backup_end_ < status->backup_end) backup_end_ = status->backup_end;
    if (status->is_stopping && is_last_round_) peer->is_writing = false;
    learn_from_peer(record, peer->record);
    if (peer->is_writing && writer_.is_attached() &&
        (peer->record.repository != record.repository || peer->generation > writer_.repository().generation))
      writer_.detach();
    peers[id] = *std::move(peer);
  }
  inputs_.agrees_on_key = inputs_.agrees_on_retention = present > silent;
  for (const auto& [id, peer] : peers) {
    inputs_.agrees_on_key &= peer.key == key_id(inputs_.keys);
    inputs_.agrees_on_retention &= peer.retention == options_.retention;
  }
  return peers;
}

// Returns true if this member writes in this round. Otherwise it follows the writer, if there is one.
bool Uploader::takes_turn(const cluster::MemberStatuses& statuses) {
  const consensus::MemberInfo& member = parts_.source.member;
  if (!peer_state().is_writing) writer_.detach();  // after a pause, others may have written
  PeerStates peers = read_peers(statuses);
  if (!is_last_round_) check_writers(peers);
  const bool was_writing = writer_.is_attached() || writer_.is_beginning();
  const PeerState* const better = better_writer(member.member_id(), {.rank = rank(), .is_writing = was_writing}, peers);
  const bool has_no_writer = better_writer({}, {}, peers) == nullptr, leads = member.leader() == member.member_id();
  if (was_writing || !has_no_writer) writer_seen_ = round_began_;
  const bool defers = has_no_writer && !was_writing && !leads && !is_last_round_ &&
                      inputs_.action == BackupAction::none && !health_.fails(Work::log) &&
                      round_began_ - writer_seen_ < kFollowerGrace * options_.interval;
  if (better != nullptr || defers) {
    writer_.detach();
    refusals_ = 0;
    publish(false);
    if (better != nullptr) follow(*better);
    return false;
  }
  if (!was_writing && !leads) coverage_probe<"backup.follower_takes_over">();
  return true;
}

void Uploader::follow(const PeerState& writer) {
  for (const Work work : {Work::log, Work::snapshot, Work::audit}) health_.report(work, absl::OkStatus());
  if (inputs_.record.may_be_copy) return;  // the writer may belong to the original
  health_.set_restorable_until(writer.is_restorable ? round_began_ + kReportValidity * options_.interval
                                                    : env::Instant());
  if (writer.is_restorable) health_.set_complete_at(round_began_ - writer.age);
  if (!writer.head) return;
  recorder_.release(writer.head);
  inputs_.record.confirm(writer.record.repository, writer.record.timeline, parts_.config.advertise_peer_urls);
  inputs_.has_seen_own_writes = true;
  inputs_.lost_base = writer.lost_base;
  inputs_.is_excluded = false;
  const MutexLock lock(mutex_);
  backup_end_ = writer.head;
  published_.record = inputs_.record;
  published_.is_contested = writer.is_contested;
}

// A peer counts as a writer only if its newest object is in this member's store. One of the two may have an old copy
// of the repository, and then both are kept up to date.
void Uploader::check_writers(PeerStates& peers) {
  const std::map<MemberId, env::Instant> before = std::exchange(checked_at_, {});
  absl::Status result;
  for (auto& [id, peer] : peers) {
    if (!peer.is_writing || !peer.head) continue;
    const bool is_known =
        before.contains(id) && round_began_ - before.at(id) < 3 * options_.audit_intervals * options_.interval;
    absl::Status status = is_known ? absl::OkStatus() : find_object(peer.head_name);
    if (status.ok()) checked_at_[id] = is_known ? before.at(id) : round_began_;
    peer.is_writing = !absl::IsNotFound(status);
    if (!peer.is_writing)
      status = failed_precondition(fmt::format(
          "--backup-url points to a different location on member {:x}; all members must share one directory or bucket",
          id.value));
    result.Update(status);
  }
  health_.report(Work::peers, result);
}

absl::Status Uploader::find_object(const std::string& name) {
  const absl::StatusOr<Repository> found = open_repository(parts_.log.store, inputs_.keys);
  if (is_vacant(found.status())) return absl::NotFoundError(name);
  RETURN_IF_ERROR(found.status());
  inputs_.forget_old_keys(*found);
  return found->keys.has_signed(name) ? parts_.log.store.read(name, 0, 1).status() : absl::NotFoundError(name);
}

env::Async<absl::Status> Uploader::write() {
  bool is_current = false;
  if (writer_.needs_listing()) {
    if (absl::Status listed = writer_.list_store(); !listed.ok()) co_return listed;
    // Entries are worth saving even without a quorum.
    if (parts_.source.member.leader() && !is_last_round_)
      is_current = (co_await jobs::wait_read(parts_.source.reader, {.reply_on = &parts_.log.executor})).ok();
  }
  const bool keeps_up = is_current || parts_.time.keeps_up();
  env::Pending<ApplyRecorder::Capture> capture;
  recorder_.capture(writer_.needs_snapshot() && !is_last_round_, capture.callback_via(parts_.log.executor));
  const ApplyRecorder::Capture captured = co_await capture;
  if (!captured.index) {
    recorder_.propose_heartbeat();
    co_return absl::CancelledError("this member is starting, or is installing a snapshot");
  }
  const absl::Status status = writer_.write(captured, is_current);
  if (status.ok() && keeps_up && writer_.is_attached() && health_.state().is_restorable)
    health_.set_complete_at(round_began_);
  co_return status;
}

void Uploader::end_writing(const absl::Status& status) {
  health_.report(Work::log, status);
  refusals_ = absl::IsFailedPrecondition(status) ? refusals_ + 1 : 0;
  if (!status.ok()) {
    writer_.detach();
    finish_request(status);
  }
  // A failure while nobody else writes says nothing about this member.
  if ((!status.ok() && writer_seen_ == round_began_) || health_.fails(Work::snapshot))
    next_takeover_ = round_began_ + options_.audit_intervals * options_.interval;
  publish(status.ok() && !is_last_round_);
  is_woken_ = is_woken_ || writer_.needs_snapshot();
}

void Uploader::end_round() {
  inputs_.record.unbroken_from = recorder_.unbroken_from();
  // If this fails, the peers still remember, and the next round tries again.
  if (inputs_.record != stored_record_ &&
      write_backup_record(parts_.member_files, parts_.config.member_dir(), inputs_.record).ok())
    stored_record_ = inputs_.record;
  if (is_last_round_) return finished_();
  // A cluster that isn't the owner may stay like that for good, and each attempt costs several requests.
  const int intervals = is_woken_                                                  ? 0
                        : refusals_ > options_.audit_intervals + kSilenceIntervals ? kHeartbeatIntervals
                                                                                   : 1;
  timer_ = parts_.log.executor.post_at(round_began_ + intervals * options_.interval, [this] { begin_round(); });
}

}  // namespace holdfast::backup
