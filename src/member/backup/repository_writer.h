// RepositoryWriter uploads log entries and snapshots to the backup (docs/decisions/0121). It attaches to the
// cluster's timeline or begins one, appends the log, and starts snapshots and audits on the bulk lane. It attaches anew
// at each audit and after any error, so it never relies on an old listing. Use it on the log lane, which it blocks.
#pragma once

#include <functional>
#include <optional>
#include <set>

#include "backup/backup_options.h"
#include "backup/log_appender.h"
#include "backup/ownership.h"
#include "backup/timeline_audit.h"
#include "env/backoff.h"

namespace holdfast::backup {

class GuardedSnapshot;

enum class BackupAction : uint8_t { none, snapshot, adopt };

// What the Uploader has learned from its settings, its peers and the operator.
struct WriterInputs {
  BackupRecord record;  // the writer updates the first three
  bool has_seen_own_writes = false;
  uint64_t lost_base = 0;  // see PeerState
  UserKeys keys = {};      // those of the key file, and earlier ones until the rotation is complete
  bool agrees_on_key = false, agrees_on_retention = false;
  BackupAction action = BackupAction::none;
  Index peers_from = {};  // the lowest MemberStatus::backup_from of the peers
  // Set by the writer: it has read the repository, and can't continue it, whatever its WAL seems to have.
  bool is_excluded = false;

  void forget_old_keys(const Repository& repository) {
    if (keys.size() > 1 && !repository.is_unsettled && repository.manifest.key == key_id(keys)) keys.resize(1);
  }
};

class RepositoryWriter {
 public:
  using Capture = ApplyRecorder::Capture;
  struct Parts {
    const consensus::BackupSource& source;
    const cluster::Environment& environment;
    const cluster::MemberConfig& config;
    const BackupOptions& options;
    Lane log, bulk;
    ApplyRecorder& recorder;
    LogAppender& appender;
    BackupHealth& health;
    WriterInputs& inputs;
    std::function<void()> on_progress;
    std::function<void(const absl::Status&)> on_action_done;
    std::function<void()> request_round;
  };
  explicit RepositoryWriter(Parts parts) : parts_(std::move(parts)) {}

  // A round is list_store() if needs_listing(), then a linearizable read, a capture, and write(). In that order, a
  // timeline that is ahead of the member is another cluster's.
  bool needs_listing() const;
  absl::Status list_store();
  bool needs_snapshot() const;
  absl::Status write(const Capture& captured, bool is_current);
  // Call it after an error, and when another member takes over.
  void detach();

  bool is_beginning() const { return state_ >= State::beginning; }  // a timeline, with its first snapshot
  bool is_attached() const { return state_ == State::attached; }
  const Repository& repository() const { return repository_; }

 private:
  enum class State : uint8_t {
    detached,
    listed,
    attached,
    beginning,  // a timeline, as `decision_` says
    uploading,  // its first snapshot
  };
  env::Instant now() const { return parts_.log.executor.now(); }
  Owner describe_self() const;
  bool needs_rotation() const;
  absl::Status attach(const Capture& captured, bool is_current);
  Match compare(const StoredTimeline& timeline, const Capture& captured);
  absl::Status resume(const StoredTimeline& timeline, const Capture& captured);
  absl::Status check_base(const StoredTimeline& timeline);
  void lose_base(uint64_t nonce, const absl::Status& status);
  env::Duration effective_retention() const;
  void start_audit(const StoredTimeline& timeline, Timestamp time);
  absl::Status maintain(const StoredTimeline& timeline, Timestamp time);
  // `snapshot` is shared with the bulk lane.
  absl::Status start_snapshot(const Capture& captured, const std::shared_ptr<GuardedSnapshot>& snapshot);
  absl::Status upload_snapshot(const ObjectInfo& object, const RepositoryKeys& keys, GuardedSnapshot& snapshot);
  void finish_snapshot(const absl::Status& status);
  absl::Status check_silence() const;
  absl::Status publish_timeline(const OwnershipDecision& decision, const ObjectInfo& snapshot);

  const Parts parts_;
  TimelineAudit audit_{parts_.bulk.store, parts_.environment.random, parts_.environment.log};  // used on the bulk lane

  // From the last listing.
  Repository repository_;  // its generation is 0 if it isn't stored yet
  Catalog timelines_;      // those that haven't ended or are remembered
  env::Instant listed_at_, next_listing_;
  struct {
    std::string heads;
    env::Instant since;
    int changes = 0;
  } watched_;
  std::set<uint64_t> compared_;  // the nonces of objects that agree with this member's log

  State state_ = State::detached;
  bool lacks_entries_ = false;  // after the head
  OwnershipDecision decision_{};
  std::optional<ObjectInfo> base_;  // the snapshot from which the head can be restored

  bool is_bulk_busy_ = false, has_skipped_audit_ = false;
  env::Backoff snapshot_backoff_{2 * parts_.options.interval,
                                 2 * parts_.options.audit_intervals * parts_.options.interval};
  env::Instant next_snapshot_;
  env::Instant audited_at_ = now() - parts_.options.audit_intervals * parts_.options.interval;
};

}  // namespace holdfast::backup
