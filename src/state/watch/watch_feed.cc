#include "watch/watch_feed.h"

#include <algorithm>
#include <span>
#include <utility>

#include "base/coverage_probe.h"

namespace holdfast::watch {

namespace {

void retain_for(mvcc::Store& store, const std::shared_ptr<WatchInbox>& inbox) {
  store.retain(std::shared_ptr<const std::atomic<Revision>>(inbox, &inbox->oldest_needed));  // shared with the hub
}

}  // namespace

// --- inbox ---

WatchInbox::~WatchInbox() { drop_queue(); }

void WatchInbox::drop_queue() {
  size_t events = 0;
  for (const auto& batch : queue_) events += batch->size();
  if (events != 0) pending_events_.add(-static_cast<double>(events));
  queue_.clear();
  bytes_ = 0;
}

bool WatchInbox::take(Next& next) {
  MutexLock lock(mutex_);
  next.missed_to = std::exchange(missed_to_, std::nullopt);
  next.events = nullptr;
  if (!queue_.empty()) {
    next.events = std::move(queue_.front());
    queue_.pop_front();
    bytes_ -= next.events->memory_bytes();
    pending_events_.add(-static_cast<double>(next.events->size()));
  }
  next.has_auth_changes = !auth_changes_.empty();
  awake_ = next.missed_to || next.events || next.has_auth_changes;
  return awake_;
}

std::vector<AuthChange> WatchInbox::take_auth_changes() {
  MutexLock lock(mutex_);
  return std::exchange(auth_changes_, {});
}

void WatchInbox::push(const AuthChange& change) {
  // Each state holds about 10 KB. A hub that is further behind sees only the result of the later changes.
  constexpr size_t kAuthChangesMax = 256;
  {
    MutexLock lock(mutex_);
    if (auth_changes_.size() < kAuthChangesMax) {
      auth_changes_.push_back(change);
    } else {
      auth_changes_.back().after = change.after;
    }
    if (std::exchange(awake_, true)) return;
  }
  wake_();
}

void WatchInbox::push(const std::shared_ptr<const WatchEvents>& events, Revision to) {
  {
    MutexLock lock(mutex_);
    if (events == nullptr || bytes_ + events->memory_bytes() > bytes_max_) {
      coverage_probe<"watch.watch_inbox_full">();
      drop_queue();
      missed_to_ = to;
    } else {
      bytes_ += events->memory_bytes();
      queue_.push_back(events);
      pending_events_.add(static_cast<double>(events->size()));
    }
    if (std::exchange(awake_, true)) return;
  }
  wake_();
}

void WatchInbox::skip_to(Revision to) {
  coverage_probe<"watch.watch_across_snapshot">();
  {
    MutexLock lock(mutex_);
    drop_queue();
    missed_to_ = to;
    if (std::exchange(awake_, true)) return;
  }
  wake_();
}

// --- feed ---

WatchFeed::WatchFeed(std::shared_ptr<mvcc::Store> store, env::Metrics& metrics)
    : pending_events_(
          metrics.gauge("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.")),
      store_(std::move(store)),
      published_(store_->current_revision()) {}

void WatchFeed::publish(Revision revision, std::span<const mvcc::Change> changes) {
  size_t bytes_max = 0;
  {
    MutexLock lock(mutex_);
    bytes_max = largest_inbox_bytes_;
    if (inboxes_.empty()) {
      published_ = revision;
      gathered_ = nullptr;
      return;
    }
  }
  if (gathered_ == nullptr) {
    gathered_ = pool_->take();
    is_incomplete_ = false;
  }
  for (const mvcc::Change& change : changes) {
    gathered_->add(change);  // at least one, so that flush() knows the revision
    is_incomplete_ = is_incomplete_ || gathered_->memory_bytes() > bytes_max;
    if (is_incomplete_) break;
  }
}

void WatchFeed::publish(const AuthChange& change) {
  MutexLock lock(mutex_);
  for (const auto& inbox : inboxes_) inbox->push(change);
}

void WatchFeed::flush() {
  if (gathered_ == nullptr) return;
  const std::shared_ptr<const WatchEvents> events = std::exchange(gathered_, nullptr);  // shared by the hubs
  MutexLock lock(mutex_);
  published_ = events->revisions().back().revision;
  for (const auto& inbox : inboxes_) inbox->push(is_incomplete_ ? nullptr : events, published_);
}

void WatchFeed::restore(std::shared_ptr<mvcc::Store> store) {
  gathered_ = nullptr;
  MutexLock lock(mutex_);
  store_ = std::move(store);
  published_ = store_->current_revision();
  for (const auto& inbox : inboxes_) {
    retain_for(*store_, inbox);
    inbox->skip_to(published_);
  }
}

void WatchFeed::close() {
  MutexLock lock(mutex_);
  store_ = nullptr;
}

std::shared_ptr<mvcc::Store> WatchFeed::store() const {
  MutexLock lock(mutex_);
  return store_;
}

Revision WatchFeed::subscribe(std::shared_ptr<WatchInbox> inbox) {
  MutexLock lock(mutex_);
  inbox->oldest_needed = published_;
  if (store_ != nullptr) retain_for(*store_, inbox);
  largest_inbox_bytes_ = std::max(largest_inbox_bytes_, inbox->bytes_max_);
  inboxes_.push_back(std::move(inbox));
  return published_;
}

void WatchFeed::unsubscribe(const std::shared_ptr<WatchInbox>& inbox) {
  MutexLock lock(mutex_);
  std::erase(inboxes_, inbox);
}

}  // namespace holdfast::watch
