// ReplicatedState owns the state to which the log is applied: the backend, the state machine, and the watch feed with
// the changes. All methods must be called on the apply executor.
//
// StateObservers forwards the state machine's notifications to several observers. Two are defined here: StorageVersion
// keeps the backend's schema version equal to the cluster version, and WatchPublisher adds applied transactions to the
// watch feed.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "apply/state_machine.h"
#include "auth/auth_store.h"
#include "auth/tokens.h"
#include "backend/backend.h"
#include "base/errors.h"
#include "base/log.h"
#include "consensus/listeners.h"
#include "consensus/member_dependencies.h"
#include "consensus/member_info.h"
#include "consensus/member_view.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "membership/version.h"
#include "watch/watch_feed.h"

namespace holdfast::consensus {

// StateObservers forwards the state machine's notifications to several observers; the state machine itself has only
// one.
class StateObservers : public apply::StateObserver {
 public:
  // Observers are called in the order in which they were added. `observer` must outlive this object.
  void add(apply::StateObserver& observer) { observers_.push_back(&observer); }

  void on_changes(Revision revision, std::span<const mvcc::Change> changes) override {
    for (auto* observer : observers_) observer->on_changes(revision, changes);
  }
  // The store is shared with its readers.
  void on_store_installed(const std::shared_ptr<mvcc::Store>& store) override {
    for (auto* observer : observers_) observer->on_store_installed(store);
  }
  // The copy is shared with its readers.
  void on_cluster_changed(const std::shared_ptr<const membership::RaftCluster>& cluster) override {
    for (auto* observer : observers_) observer->on_cluster_changed(cluster);
  }
  void on_cluster_version_lowered() override {
    for (auto* observer : observers_) observer->on_cluster_version_lowered();
  }

 private:
  std::vector<apply::StateObserver*> observers_;
};

// StorageVersion keeps the backend's schema version equal to the cluster version (etcd storage/schema; BKT-03, VER-04,
// VER-05). It is stored as storageVersion in the bucket `meta`, and only from 3.6 on. It isn't replicated: each member
// updates its own, and HashKV doesn't include it.
class StorageVersion : public apply::StateObserver {
 public:
  // Returns FailedPrecondition, with etcd's text, if the backend's schema version is newer than this server, or
  // invalid.
  static absl::Status check(backend::Backend& backend) {
    backend::ReadView stored = backend.view();
    const auto text = stored.get(backend::Bucket::meta, backend::kStorageVersionKey);
    if (!text || datadir::is_known_storage_version(*text)) return absl::OkStatus();
    return make_status(absl::StatusCode::kFailedPrecondition, fmt::format("version \"{}\" is not supported", *text));
  }

  // `on_lowered` is called when the cluster version goes down.
  StorageVersion(apply::StateMachine& machine, MemberView& view, Logger& log, std::function<void()> on_lowered)
      : machine_(machine), view_(view), log_(log), on_lowered_(std::move(on_lowered)) {
    on_cluster_changed(machine.cluster());
  }

  void on_cluster_version_lowered() override { on_lowered_(); }
  void on_cluster_changed(const std::shared_ptr<const membership::RaftCluster>& cluster) override {
    const std::string current = stored_version();
    view_.set_storage_version(current);
    if (!cluster->version()) return;
    static constexpr int kFirstMinor = 6;
    const bool stored = cluster->version()->major > 3 || cluster->version()->minor >= kFirstMinor;
    const std::string wanted = stored ? cluster->version()->without_patch().to_string() : "";
    if (wanted == current) return;
    if (stored) {
      machine_.backend().put(backend::Bucket::meta, backend::kStorageVersionKey, wanted);
    } else {
      machine_.backend().erase(backend::Bucket::meta, backend::kStorageVersionKey);
    }
    view_.set_storage_version(wanted);
    // etcd may have to wait here until its log has no newer entries. Holdfast doesn't: `holdfastutl migrate` writes a
    // snapshot that is newer than all entries.
    if (cluster->downgrade().enabled)
      log_.info("The server is ready to downgrade", {{"target-version", cluster->downgrade().target_version},
                                                     {"server-version", membership::kEtcdVersion}});
  }

 private:
  std::string stored_version() const {
    backend::ReadView stored = machine_.backend().view();
    return stored.get(backend::Bucket::meta, backend::kStorageVersionKey).value_or("");
  }

  apply::StateMachine& machine_;
  MemberView& view_;
  Logger& log_;
  const std::function<void()> on_lowered_;
};

// WatchPublisher adds each applied transaction to the watch feed, and flushes the feed to the watch hubs once per batch
// of entries, before the clients get their responses.
class WatchPublisher : public apply::StateObserver, public ApplyListener {
 public:
  // Shared with the hubs.
  explicit WatchPublisher(std::shared_ptr<watch::WatchFeed> feed) : feed_(std::move(feed)) {}

  void on_changes(Revision revision, std::span<const mvcc::Change> changes) override {
    feed_->publish(revision, changes);
  }
  void on_store_installed(const std::shared_ptr<mvcc::Store>& store) override { feed_->restore(store); }
  void before_responses() override { feed_->flush(); }

 private:
  const std::shared_ptr<watch::WatchFeed> feed_;  // shared with the hubs
};

class ReplicatedState {
 public:
  ReplicatedState(const MemberDependencies& dependencies, MemberShared& shared)
      : dependencies_(dependencies), shared_(shared) {}
  // The watch hubs share the feed and may keep it after its store is gone.
  ~ReplicatedState() {
    if (watch_feed) watch_feed->close();
  }

  // Opens the state in `engine`.
  absl::Status open(std::unique_ptr<backend::Engine> engine);
  // Saves the users' auth tokens to a file at shutdown, so that clients needn't log in again after a restart
  // (docs/decisions/0032).
  void save_tokens() const;
  // Reads and deletes the file that save_tokens() wrote. Returns an empty string if it is missing, or after an error.
  std::string take_saved_tokens();
  // Creates a backend for `engine` with this member's settings, shared with its readers.
  std::shared_ptr<backend::Backend> make_backend(std::unique_ptr<backend::Engine> engine) const;
  // Makes `now` the current backend, shared with MemberInfo and MemberOperations.
  void use_backend(std::shared_ptr<backend::Backend> now);
  // Sets the function that delays each backend commit until the applied entries are durable in the WAL. It also applies
  // to backends that a snapshot installs later. Call it before entries are applied.
  void set_commit_barrier(backend::CommitBarrier barrier);
  // Sets the function to call when the cluster version goes down. Call it before entries are applied.
  void on_cluster_version_lowered(std::function<void()> told) { version_lowered_ = std::move(told); }

  auth::AuthStore auth;
  std::unique_ptr<auth::TokenProvider> tokens;
  std::shared_ptr<backend::Backend> backend;  // shared with the view
  std::unique_ptr<apply::StateMachine> machine;
  std::shared_ptr<watch::WatchFeed> watch_feed;  // shared with the hubs of the I/O threads
  std::unique_ptr<WatchPublisher> watch_publisher;

 private:
  const MemberDependencies& dependencies_;
  MemberShared& shared_;
  std::function<void()> version_lowered_;
  backend::CommitBarrier commit_barrier_;
  std::unique_ptr<StorageVersion> storage_version_;
  StateObservers observers_;
};

}  // namespace holdfast::consensus
