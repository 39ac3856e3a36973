// WatchFeed distributes the store's changes from the apply owner (the executor that applies committed entries) to the
// watch hubs (one hub for each I/O thread), which match them against their watchers. The apply owner copies each change
// once and wakes each hub once for each batch of entries. Without watchers it does almost nothing. Each hub has a
// bounded queue, its WatchInbox. If a hub is too slow, its queue is dropped, and the hub must read the missed changes
// from the store. Changes of users and roles take the same way, so that a hub learns of them before any later write.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/mutex.h"
#include "env/metrics.h"
#include "mvcc/store.h"
#include "watch/watch_events.h"

namespace holdfast::auth {
struct AuthState;
}

namespace holdfast::watch {

// A change of users or roles, or of whether authentication is enabled.
struct AuthChange {
  std::shared_ptr<const auth::AuthState> before, after;  // shared with the auth store and all hubs
};

// A hub's queue of event batches. Thread-safe.
class WatchInbox {
 public:
  // `wake` is called on any thread when the queue is no longer empty. It must not call take().
  WatchInbox(size_t bytes_max, std::function<void()> wake, env::Gauge& pending_events)
      : bytes_max_(bytes_max), wake_(std::move(wake)), pending_events_(pending_events) {}
  ~WatchInbox();

  struct Next {
    // If set: the hub must read all changes up to this revision from the store, before it handles `events`.
    std::optional<Revision> missed_to;
    std::shared_ptr<const WatchEvents> events;  // shared by all hubs; may be null
    bool has_auth_changes = false;              // the hub must handle take_auth_changes() first
  };
  // Takes the oldest entry. Returns false if there is none; the next push then calls `wake` again.
  bool take(Next& next);
  std::vector<AuthChange> take_auth_changes();

  // The oldest revision that the hub still has to read; see mvcc::Store::retain().
  std::atomic<Revision> oldest_needed = Revision();

 private:
  friend class WatchFeed;
  // If `events` is null or doesn't fit, the hub must read up to `to` from the store.
  void push(const std::shared_ptr<const WatchEvents>& events, Revision to);
  void push(const AuthChange& change);
  void skip_to(Revision to);
  void drop_queue() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const size_t bytes_max_;
  const std::function<void()> wake_;
  env::Gauge& pending_events_;
  Mutex mutex_;
  std::deque<std::shared_ptr<const WatchEvents>> queue_ ABSL_GUARDED_BY(mutex_);  // shared with the other hubs
  size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  std::optional<Revision> missed_to_ ABSL_GUARDED_BY(mutex_);
  std::vector<AuthChange> auth_changes_ ABSL_GUARDED_BY(mutex_);
  bool awake_ ABSL_GUARDED_BY(mutex_) = false;  // the hub was woken and hasn't found the queue empty since
};

// Collects the changes and pushes them to the subscribed hubs.
class WatchFeed {
 public:
  WatchFeed(std::shared_ptr<mvcc::Store> store, env::Metrics& metrics);

  // --- apply owner only ---

  // Call this after each write transaction with changes. Copies the changes' bytes.
  void publish(Revision revision, std::span<const mvcc::Change> changes);
  // Call this when `change.after` is in force, and before any later write. It reaches the hubs without flush().
  void publish(const AuthChange& change);
  // Sends the published changes to the hubs. Call it at the end of each batch of entries.
  void flush();
  // Call this when a snapshot was installed. The hubs must then read everything they missed from `store` (WAT-19).
  void restore(std::shared_ptr<mvcc::Store> store);
  // Releases the store. store() returns null from then on.
  void close();

  // --- any thread ---

  // The store to read from, shared with its current readers. It is at least as new as all events that the hubs
  // received. Null after close().
  std::shared_ptr<mvcc::Store> store() const;
  // Adds a hub. `inbox`, which it shares with the feed, gets all changes after the returned revision.
  Revision subscribe(std::shared_ptr<WatchInbox> inbox);
  void unsubscribe(const std::shared_ptr<WatchInbox>& inbox);
  env::Gauge& pending_events() { return pending_events_; }

 private:
  env::Gauge& pending_events_;
  // Changes published since the last flush. Apply owner only. Shared with the inboxes once flushed.
  std::shared_ptr<WatchEvents> gathered_;
  bool is_incomplete_ = false;  // `gathered_` fits into no inbox, so further changes were left out
  const std::shared_ptr<WatchEventsPool> pool_ = std::make_shared<WatchEventsPool>();  // shared with its batches

  mutable Mutex mutex_;
  std::shared_ptr<mvcc::Store> store_ ABSL_GUARDED_BY(mutex_);  // shared with readers
  Revision published_ ABSL_GUARDED_BY(mutex_);                  // new subscribers get the changes after this revision
  std::vector<std::shared_ptr<WatchInbox>> inboxes_ ABSL_GUARDED_BY(mutex_);  // shared with their hubs
  size_t largest_inbox_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::watch
