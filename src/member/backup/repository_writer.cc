#include "backup/repository_writer.h"

#include <algorithm>

#include "apply/alarm_store.h"
#include "backup/guarded_snapshot.h"
#include "backup/key_file.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "cluster/desired_members.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

using Action = OwnershipDecision::Action;
using Work = BackupHealth::Work;

// These limit the objects that a restore has to fetch, and a listing to show.
constexpr env::Duration kDay = std::chrono::hours(24);
constexpr int64_t kChainObjectsMax = 8640;
constexpr size_t kComparisonsMax = 8;  // for each listing, because each scans a WAL segment
// If the confirmed clock is further behind the timeline, too many entries would get no time.
constexpr int64_t kClockSetbackMax = env::Duration(std::chrono::minutes(1)).count();

bool may_have_diverged(const consensus::MemberInfo& member) {
  return std::ranges::count(member.alarms(), apply::AlarmType::corrupt, &apply::Alarm::type) != 0;
}

}  // namespace

// --- attaching ---

bool RepositoryWriter::needs_rotation() const {
  const UserKeys& keys = parts_.inputs.keys;
  // Another form of the same key stays, because older releases can open only that one.
  return parts_.inputs.agrees_on_key && !repository_.manifest.is_contested() &&
         repository_.manifest.key != key_id(keys) &&
         (keys.empty() || !find_key({keys.front()}, repository_.manifest.key));
}

bool RepositoryWriter::needs_listing() const {
  return !is_beginning() &&
         (!is_attached() || now() >= next_listing_ || needs_rotation() || parts_.inputs.action == BackupAction::adopt);
}

void RepositoryWriter::detach() {
  if (state_ != State::uploading) state_ = State::detached;
}

absl::Status RepositoryWriter::list_store() {
  WriterInputs& inputs = parts_.inputs;
  detach();
  listed_at_ = now();
  const std::string heads_before = std::exchange(watched_.heads, "");  // an outage is no silence
  absl::StatusOr<Repository> found = open_repository(parts_.log.store, inputs.keys);
  const bool adopts = inputs.action == BackupAction::adopt, is_empty = is_vacant(found.status());
  if (adopts && absl::IsDataLoss(found.status()))
    found = open_repository(parts_.log.store, inputs.keys, Trust::readable);
  if (is_empty && !adopts && inputs.record.repository != 0)
    found = failed_precondition(
        "the repository at --backup-url is gone. Check the mount or the bucket. If it is permanently lost, create a "
        "new one with `holdfastctl backup adopt`");
  else if (is_empty || (adopts && absl::IsDataLoss(found.status())))
    found = new_repository(inputs.keys, std::max<int64_t>(parts_.environment.clock.unix_nanoseconds(), 0),
                           parts_.environment.secrets);
  if (is_final(found.status())) parts_.health.set_restorable_until({});
  RETURN_IF_ERROR(found.status());
  repository_ = *std::move(found);
  if (repository_.generation == 0 && !is_empty) repository_.highest_generation = UINT64_MAX;  // over the corrupt ones
  inputs.forget_old_keys(repository_);
  timelines_.clear();
  std::string heads = "after";
  for (const Timeline& each : repository_.manifest.timelines) {
    if (each.has_ended && each.name != inputs.record.timeline) continue;
    const StoredTimeline& timeline = timelines_.emplace_back(list_timeline(parts_.log.store, repository_.keys, each));
    RETURN_IF_ERROR(timeline.error);
    const bool is_rival =
        repository_.manifest.is_contested() && inputs.record.repository != 0 && each.name != inputs.record.timeline;
    if (timeline.head() != nullptr && !is_rival) heads += timeline.head()->name;
  }
  const auto is_after_restore = [&](const StoredTimeline& each) {
    return each.head() != nullptr &&
           (each.head()->reached.time == 0 || each.head()->reached.time > inputs.record.origin.time);
  };
  if (heads != heads_before) watched_.since = now();
  if (heads != heads_before && !heads_before.empty() && std::ranges::any_of(timelines_, is_after_restore))
    ++watched_.changes;
  watched_.heads = std::move(heads);
  state_ = State::listed;
  return absl::OkStatus();
}

Owner RepositoryWriter::describe_self() const {
  Owner self{cluster::token_digest(parts_.config.initial_cluster_token), {}, parts_.options.interval};
  const auto members = parts_.source.member.cluster();
  for (const auto& [id, member] : members->members())
    std::ranges::copy(member.peer_urls, std::back_inserter(self.peer_urls));
  return self;
}

// Objects that overlap come from two writers, which are either members or copies of the cluster.
Match RepositoryWriter::compare(const StoredTimeline& timeline, const Capture& captured) {
  const ObjectInfo* const head = timeline.head();
  if (head == nullptr) return Match::unknown;
  if (head->end.index > captured.index) return Match::ahead;
  if (compared_.size() > kChainObjectsMax) compared_.clear();
  compared_.insert(parts_.appender.head().nonce);
  std::vector<const ObjectInfo*> suspects = {head};
  const Objects& logs = timeline.recent_logs;
  for (size_t i = logs.size(); i-- > 1;)
    if (logs[i].after < logs[i - 1].end.index) suspects.insert(suspects.end(), {&logs[i], &logs[i - 1]});
  std::erase_if(suspects, [&](const ObjectInfo* each) { return compared_.contains(each->nonce); });
  suspects.resize(std::min(suspects.size(), kComparisonsMax));
  for (const ObjectInfo* each : suspects) {
    const absl::StatusOr<LogPosition> own = parts_.appender.position_at(each->end.index, captured, repository_.keys);
    if (own.ok() ? *own != each->end : each == head) return own.ok() ? Match::other : Match::unknown;
    compared_.insert(each->nonce);
  }
  const bool has_given_up =
      lacks_entries_ && listed_at_ - watched_.since >= kSilenceIntervals * parts_.options.interval;
  return has_given_up ? Match::unknown : Match::same;
}

absl::Status RepositoryWriter::attach(const Capture& captured, bool is_current) {
  WriterInputs& inputs = parts_.inputs;
  OwnershipEvidence evidence{.record = inputs.record,
                             .self = describe_self(),
                             .is_current = is_current,
                             .has_seen_own_writes = inputs.has_seen_own_writes,
                             .adopts = inputs.action == BackupAction::adopt,
                             .silence = listed_at_ - watched_.since,
                             .changes = watched_.changes};
  const std::vector<std::string>& advertised = parts_.config.advertise_peer_urls;
  if (!inputs.record.peer_urls.empty() && !cluster::overlap(advertised, inputs.record.peer_urls) &&
      !cluster::overlap(advertised, evidence.self.peer_urls))
    evidence.record.suspect_copy();  // until `member update` stores the new URL
  for (const StoredTimeline& each : timelines_) {
    if (each.info.cluster != parts_.source.member.cluster_id()) continue;
    evidence.matches[each.info.name] = compare(each, captured);
    evidence.peer_has_entries |=
        inputs.peers_from && each.head() != nullptr && inputs.peers_from <= each.head()->end.index;
  }
  const OwnershipDecision decision = decide_ownership(repository_.manifest, evidence);
  const bool declines = decision.action == Action::wait || decision.action == Action::refuse;
  if (is_current || !declines) inputs.is_excluded = declines;
  const auto own =
      std::ranges::find(timelines_, decision.timeline, [](const StoredTimeline& each) { return each.info.name; });
  if (decision.action == Action::resume) return resume(*own, captured);
  if (is_current) parts_.health.set_restorable_until({});
  if (decision.action == Action::refuse) inputs.record.is_disowned = true;
  if (declines) return failed_precondition(decision.reason);
  if (now() < next_snapshot_ && !evidence.adopts)
    return absl::CancelledError("the last snapshot has failed");  // another member may succeed
  if (repository_.generation == 0 && !inputs.agrees_on_key)
    return failed_precondition(
        "a new repository needs a majority of the members, and the same --backup-key-file on all");
  if (decision.action == Action::succeed) {
    coverage_probe<"backup.gap">();
    // A full store may have caused it.
    if (!own->snapshots.empty())
      start_audit(*own, {captured.restore_point.time, own->head()->uptime + evidence.silence});
  }
  if (repository_.generation == 0 || repository_.is_unsettled)
    RETURN_IF_ERROR(update_repository(parts_.log.store, repository_, inputs.keys, parts_.environment.secrets));
  decision_ = decision;
  state_ = State::beginning;
  return absl::OkStatus();
}

absl::Status RepositoryWriter::resume(const StoredTimeline& timeline, const Capture& captured) {
  WriterInputs& inputs = parts_.inputs;
  // Peers that spell the URL differently count only from the next round on.
  if (inputs.record.repository != repository_.manifest.id) inputs.agrees_on_key = inputs.agrees_on_retention = false;
  inputs.record.confirm(repository_.manifest.id, timeline.info.name, parts_.config.advertise_peer_urls);
  const bool may_have_twin = !std::exchange(inputs.has_seen_own_writes, true);
  RETURN_IF_ERROR(check_base(timeline));
  parts_.appender.continue_after(*timeline.head(), timeline.last_time());
  const env::Duration shortest = parts_.options.audit_intervals * parts_.options.interval;
  const env::Duration pause =
      shortest + shortest / kChainObjectsMax * std::min(std::ssize(timeline.recent_logs), kChainObjectsMax);
  next_listing_ = listed_at_ + (may_have_twin ? std::min(pause, kSilenceIntervals * parts_.options.interval) : pause);
  parts_.health.set_restorable_until(base_ ? next_listing_ + kHeartbeatIntervals * parts_.options.interval
                                           : env::Instant());
  const Timestamp time{captured.restore_point.time, parts_.appender.uptime()};
  if (base_)
    start_audit(timeline, time);  // first, because a full store refuses the manifest until something has expired
  RETURN_IF_ERROR(maintain(timeline, time));
  state_ = State::attached;
  if (inputs.action == BackupAction::adopt) parts_.on_action_done(absl::OkStatus());
  return absl::OkStatus();
}

absl::Status RepositoryWriter::check_base(const StoredTimeline& timeline) {
  constexpr uint64_t kFramesChecked = 4;  // the TimelineAudit reads the rest
  base_.reset();
  const ObjectInfo &head = *timeline.head(), *const base =
                                                 timeline.snapshots.empty() ? nullptr : &timeline.snapshots.back();
  const uint64_t nonce = base != nullptr ? base->nonce : 1;
  if (nonce == parts_.inputs.lost_base) return absl::OkStatus();
  absl::Status status =
      base == nullptr || end_of_chain(timeline.recent_logs, base->end.index) < head.end.index
          ? absl::NotFoundError(fmt::format("a snapshot or a log object of {} is missing", timeline.info.name))
          : ObjectReader::check(parts_.log.store, repository_.keys, base->name, kFramesChecked).status();
  if (status.ok() && &head != base && head.name != parts_.appender.head().name)
    status = ObjectReader::check(parts_.log.store, repository_.keys, head.name).status();
  if (status.ok() && base != nullptr) base_ = *base;
  if (!is_final(status)) return status;
  lose_base(nonce, status);
  return absl::OkStatus();
}

// An object that the store refuses to return isn't lost, but a new snapshot makes the backup independent of it.
void RepositoryWriter::lose_base(uint64_t nonce, const absl::Status& status) {
  is_unusable(status) ? parts_.health.report_loss(status) : parts_.health.report(Work::audit, status);
  parts_.health.set_restorable_until({});
  parts_.inputs.lost_base = nonce;
  base_.reset();
}

// Zero while nothing may be deleted.
env::Duration RepositoryWriter::effective_retention() const {
  const bool may_delete = parts_.inputs.agrees_on_retention && !repository_.manifest.is_contested() &&
                          !may_have_diverged(parts_.source.member);
  return may_delete ? parts_.options.retention : env::Duration();
}

void RepositoryWriter::start_audit(const StoredTimeline& timeline, Timestamp time) {
  has_skipped_audit_ = std::exchange(is_bulk_busy_, true);
  if (has_skipped_audit_) return;
  const int64_t intervals = (now() - std::exchange(audited_at_, now())) / parts_.options.interval;
  TimelineAudit::Job job{repository_, timeline, time, effective_retention(),
                         (std::min(intervals, 2 * parts_.options.audit_intervals) + 1) / 3};
  if (repository_.is_unsettled) job.repository.directories.clear();
  parts_.bulk.executor.post([this, job = std::move(job), nonce = timeline.snapshots.back().nonce] {
    parts_.log.executor.post([this, nonce, result = audit_.run(job)] {
      is_bulk_busy_ = false;
      parts_.health.report(Work::audit, result.warning);
      if (!result.loss.ok()) lose_base(nonce, result.loss);
      if (needs_snapshot()) parts_.request_round();
    });
  });
}

absl::Status RepositoryWriter::maintain(const StoredTimeline& timeline, Timestamp time) {
  Manifest& manifest = repository_.manifest;
  const Manifest before = manifest;
  if (!manifest.is_contested()) {
    if (parts_.inputs.agrees_on_retention) manifest.retention = parts_.options.retention;
    if (manifest.retention != before.retention) manifest.retention_changed = time.uptime;
    manifest.owner = describe_self();
    if (time.time != 0) manifest.created = std::min(manifest.created, time.time);
  }
  manifest.day = std::max<uint64_t>(manifest.day, time.uptime / kDay);
  const env::Duration retention = base_ ? effective_retention() : env::Duration();
  for (Timeline& each : manifest.timelines)
    if (each.has_ended && (each.ended.time == 0 || (time.time != 0 && each.ended.time > time.time + kClockSetbackMax)))
      each.ended.time = time.time;
  for (Timeline& each : manifest.timelines)
    if (each.name == timeline.info.name && each.began.time == 0) each.began.time = timeline.first_time();
  std::erase_if(
      manifest.timelines,
      [&](const Timeline& each) {  // A cluster that has taken over by itself doesn't shorten another's retention.
        const bool is_ours = each.is_revoked || each.cluster == parts_.source.member.cluster_id();
        return each.has_ended && has_expired(each.ended, time, retention) &&
               (is_ours || has_expired(each.ended, time, each.retention));
      });
  if (needs_rotation()) rotate_key(repository_, parts_.inputs.keys, parts_.environment.secrets);
  if (manifest == before && !repository_.is_unsettled) return absl::OkStatus();
  RETURN_IF_ERROR(update_repository(parts_.log.store, repository_, parts_.inputs.keys, parts_.environment.secrets));
  if (manifest.key != before.key)
    parts_.environment.log.audited(Audited::backup, LogLevel::info, "rotated the key of the backup",
                                   {{"key", fmt::format("{:016x}", manifest.key)}});
  return absl::OkStatus();
}

// --- writing ---

absl::Status RepositoryWriter::write(const Capture& captured, bool is_current) {
  LogAppender& appender = parts_.appender;
  std::shared_ptr<GuardedSnapshot> snapshot;
  if (captured.snapshot && captured.snapshot->ok()) {
    snapshot = std::make_shared<GuardedSnapshot>(parts_.source, parts_.environment.files, **captured.snapshot);
    snapshot->watch();
  }
  if (state_ == State::listed) RETURN_IF_ERROR(attach(captured, is_current));
  while (is_attached() && appender.head().end.index < captured.index) {
    absl::Status status = appender.append(captured, repository_.keys);
    lacks_entries_ = absl::IsOutOfRange(status);
    if (!status.ok()) return status;
    parts_.on_progress();
  }
  if (is_attached()) {
    parts_.recorder.release(appender.head().end.index);
    if (appender.head_age() >= kHeartbeatIntervals * parts_.options.interval) parts_.recorder.propose_heartbeat();
    const int64_t time = captured.restore_point.time;
    if (time != 0 && time + kClockSetbackMax < appender.last_time() && now() >= next_snapshot_ && !is_bulk_busy_) {
      decision_ = {Action::succeed, appender.head().timeline, "clock"};
      state_ = State::beginning;
    }
  }
  if (!captured.snapshot || !needs_snapshot()) return absl::OkStatus();
  const absl::Status status = snapshot != nullptr ? start_snapshot(captured, snapshot) : captured.snapshot->status();
  if (!status.ok()) finish_snapshot(status);
  return absl::OkStatus();
}

bool RepositoryWriter::needs_snapshot() const {
  if (is_bulk_busy_) return false;
  if (is_beginning() || (is_attached() && parts_.inputs.action == BackupAction::snapshot)) return true;
  if (!is_attached() || now() < next_snapshot_) return false;
  if (!base_ || parts_.health.fails(Work::snapshot)) return true;
  const ObjectInfo& head = parts_.appender.head();
  const env::Duration retention = parts_.options.retention;
  const auto database_bytes = static_cast<uint64_t>(parts_.source.member.db_size_in_use());
  return head.log_bytes > base_->log_bytes + std::max(database_bytes, parts_.options.snapshot_log_bytes) ||
         head.sequence > base_->sequence + kChainObjectsMax ||
         head.uptime - base_->uptime > (retention > env::Duration() ? std::min(retention, kDay) : kDay);
}

absl::Status RepositoryWriter::start_snapshot(const Capture& captured,
                                              const std::shared_ptr<GuardedSnapshot>& snapshot) {
  if (may_have_diverged(parts_.source.member))
    return failed_precondition("no snapshot is uploaded during the CORRUPT alarm");
  ObjectInfo object = parts_.appender.head();
  object.uptime = parts_.appender.uptime();
  object.reached.revision = captured.restore_point.revision;
  if (is_beginning()) {
    const absl::StatusOr<LogPosition> position =
        parts_.appender.position_at(captured.index, captured, repository_.keys);
    RETURN_IF_ERROR(position.status());
    uint32_t suffix = 0;
    parts_.environment.secrets.fill(&suffix, sizeof suffix);
    object = {.timeline = fmt::format("{}-{:08x}", repository_.manifest.next_timeline_number(), suffix),
              .end = *position,
              .reached = captured.restore_point};
    for (const StoredTimeline& each : timelines_)
      object.uptime = std::max(
          {object.uptime, each.info.began.uptime, each.head() != nullptr ? each.head()->uptime : env::Duration()});
    state_ = State::uploading;
    parts_.inputs.record.attempt = object.timeline;
    parts_.recorder.release(captured.index);
  }
  object.kind = ObjectKind::snapshot;
  object.choose_name(repository_.keys, parts_.environment.secrets);
  is_bulk_busy_ = true;
  parts_.bulk.executor.post([this, object, keys = repository_.keys, snapshot, action = parts_.inputs.action] {
    parts_.log.executor.post([this, object, action, status = upload_snapshot(object, keys, *snapshot)]() mutable {
      is_bulk_busy_ = false;
      if (status.ok() && state_ == State::uploading) status = publish_timeline(decision_, object);
      if (status.ok() && action == BackupAction::snapshot) parts_.on_action_done(status);
      if (status.ok() && base_) base_ = object;
      finish_snapshot(status);
    });
  });
  return absl::OkStatus();
}

absl::Status RepositoryWriter::upload_snapshot(const ObjectInfo& object, const RepositoryKeys& keys,
                                               GuardedSnapshot& snapshot) {
  constexpr size_t kPieceBytes = 1 << 20;
  const env::Instant began = now();
  auto writer = ObjectWriter::create(parts_.bulk.store, keys, object.name, parts_.environment.secrets);
  RETURN_IF_ERROR(writer.status());
  writer->expect(snapshot.bytes());
  std::string piece(std::min<uint64_t>(kPieceBytes, snapshot.bytes()), '\0');
  absl::StatusOr<size_t> size;
  while ((size = snapshot.read(piece)).value_or(0) != 0) RETURN_IF_ERROR(writer->write_frame({piece.data(), *size}));
  RETURN_IF_ERROR(size.status());
  RETURN_IF_ERROR(writer->finish());
  parts_.health.count_upload(writer->stored_bytes());
  absl::Status status = read_back(parts_.bulk.store, keys, object.name);
  if (status.ok())
    parts_.environment.log.audited(Audited::backup, LogLevel::info, "uploaded a snapshot to the backup",
                                   {{"object", object.name},
                                    {"bytes", snapshot.bytes()},
                                    {"stored-bytes", writer->stored_bytes()},
                                    {"took", env::in_seconds(now() - began)}});
  return status;
}

// An open snapshot makes the database grow, so failed snapshots are retried with backoff.
void RepositoryWriter::finish_snapshot(const absl::Status& status) {
  parts_.health.report(Work::snapshot, status);
  if (!status.ok()) parts_.on_action_done(status);
  if (status.ok()) snapshot_backoff_.reset();
  next_snapshot_ = now() + (status.ok() ? parts_.options.interval : snapshot_backoff_.next(now()));
  if (!is_beginning() && base_ && !has_skipped_audit_) return;
  if (is_beginning()) state_ = State::detached;
  next_listing_ = {};
  parts_.request_round();
}

// The previous owner may have returned while the snapshot was uploaded.
absl::Status RepositoryWriter::check_silence() const {
  const auto end_of = [](const StoredTimeline& each) {
    return each.head() != nullptr ? each.head()->end.index : Index();
  };
  for (const StoredTimeline& before : timelines_) {
    const StoredTimeline now = list_timeline(parts_.log.store, repository_.keys, before.info);
    RETURN_IF_ERROR(now.error);
    if (end_of(now) > end_of(before)) return failed_precondition("another cluster has just written to the backup");
  }
  return absl::OkStatus();
}

// A timeline is published only after its first snapshot, so the latest one has always been restorable.
absl::Status RepositoryWriter::publish_timeline(const OwnershipDecision& decision, const ObjectInfo& snapshot) {
  BackupRecord& record = parts_.inputs.record;
  Manifest& manifest = repository_.manifest;
  if (decision.action == Action::replace) RETURN_IF_ERROR(check_silence());
  const Timestamp time{snapshot.reached.time, snapshot.uptime};
  for (Timeline& each : manifest.timelines) {
    const bool ends = decision.action == Action::replace || decision.action == Action::adopt ||
                      (decision.action == Action::succeed && each.name == decision.timeline);
    each.is_revoked = each.is_revoked || decision.action == Action::adopt;
    if (ends && !each.has_ended) std::tie(each.ended, each.retention) = std::tie(time, manifest.retention);
    each.has_ended = each.has_ended || ends;
  }
  Timeline child{.name = snapshot.timeline,
                 .cluster = parts_.source.member.cluster_id(),
                 .parent = decision.timeline,
                 .cause = decision.reason,
                 .began = time,
                 .first_revision = snapshot.reached.revision};
  for (const StoredTimeline& each : timelines_)
    if (each.info.name == child.parent && each.head() != nullptr)
      child.branch = std::min(each.head()->reached.revision, child.first_revision);
  if (record.origin.repository == manifest.id) {
    child.branch = record.origin.revision;
    child.restore_flag = record.origin.flag;
  }
  manifest.timelines.push_back(child);
  if (!manifest.is_contested()) manifest.owner = describe_self();
  if (parts_.inputs.agrees_on_retention && !manifest.is_contested()) manifest.retention = parts_.options.retention;
  RETURN_IF_ERROR(update_repository(parts_.log.store, repository_, parts_.inputs.keys, parts_.environment.secrets));
  record.confirm(manifest.id, child.name, parts_.config.advertise_peer_urls);
  lacks_entries_ = false;
  if (child.cause == "gap")
    parts_.health.report_loss(absl::DataLossError("no member's WAL reaches back to the end of the backup"));
  parts_.environment.log.audited(Audited::backup, LogLevel::warn, "began a new timeline of the backup",
                                 {{"timeline", child.name}, {"parent", child.parent}, {"cause", child.cause}});
  return absl::OkStatus();
}

}  // namespace holdfast::backup
