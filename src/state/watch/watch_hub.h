// WatchHub serves the watchers of one I/O thread's streams: matches changes against the watchers and sends the events
// (etcd mvcc/watchable_store.go; WAT-01..19). There is one hub for each I/O thread, and all its methods must run on
// that thread's executor.
//
// A watcher is in one of two states:
//   synced     It has received everything up to position() and gets new revisions from the feed.
//   behind     It starts in the past, or its stream's outbox was full. The hub reads the missed changes from the store.
//              While its client reads, compactions postpone their deletions for it (mvcc::Store::retain()).
// A stream's outbox (the responses that its connection hasn't accepted yet) is limited to
// Thresholds::watch_outbox_bytes plus one response, except for new events while WatchSink::has_spare_space() is true.
// Events that don't fit aren't stored: their watcher falls behind and reads them later. So a slow client doesn't delay
// others, and its memory is bounded. A response of megabytes is encoded while the client reads it. Its watcher is
// behind until its size is known. If events match too many watchers for one turn of the event loop, the hub serves
// those one by one in later turns.
//
// Guarantees: a watcher gets its events in order, without gaps or duplicates. All events of one revision are in one
// response (unless the client requested fragments). The `created` response comes before all events. A progress response
// with revision R comes after all events <= R. A stream's owner learns of a change of permissions before the stream
// gets any event of a later write.
//
// The hub handles requests, live events and progress itself. Its WatcherTable stores the watchers, its WatchSender
// sends their responses, and its WatchCatchUp serves those that are behind.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "env/executor.h"
#include "watch/watch_catch_up.h"
#include "watch/watch_fanout.h"
#include "watch/watch_feed.h"
#include "watch/watch_sender.h"
#include "watch/watch_sink.h"
#include "watch/watcher_table.h"

namespace holdfast::watch {

class WatchHub : public std::enable_shared_from_this<WatchHub> {
 public:
  using Options = WatchHubOptions;
  using Stream = WatchStream;

  // The feed is shared with the publisher. `metrics` must outlive the hub. Must be owned by a shared_ptr, because tasks
  // and timers keep weak references.
  WatchHub(std::shared_ptr<WatchFeed> feed, env::Executor& executor, WatchMetrics& metrics, Options options);
  ~WatchHub();
  WatchHub(const WatchHub&) = delete;
  WatchHub& operator=(const WatchHub&) = delete;

  // Opens a stream. The sink must outlive it. `progress_jitter` is added to the progress interval, so that streams
  // don't all send at the same time (WAT-16). While the stream has watchers, `on_auth_change` gets each change of users
  // and roles. Of the hub's methods, it may call only revoke() and drop_watchers().
  Stream* open(WatchSink& sink, env::Duration progress_jitter,
               std::function<void(const AuthChange&)> on_auth_change = {});
  void close(Stream* stream);

  // Call this before checking a new watcher's permission, and then create() or refuse() in the same task. The watcher's
  // stream then gets all changes of permissions after that check, and none from before this call.
  void prepare_create();
  // Cancels the watchers for whose ranges `is_denied` returns true.
  void revoke(Stream& stream, std::string_view reason,
              absl::FunctionRef<bool(std::string_view key, std::string_view end)> is_denied);
  // Removes all watchers without a response.
  void drop_watchers(Stream& stream);

  // Handle a client's requests. Responses go to the stream's sink, as in etcd's recvLoop.
  void create(Stream& stream, const WatchOptions& watch);
  // Rejects a create request: sends a response with created, canceled, id -1 and this reason (WAT-03..06).
  void refuse(Stream& stream, std::string_view reason);
  void cancel(Stream& stream, int64_t id);
  void request_progress(Stream& stream);
  // Call this when WatchSink::waiting_bytes() has dropped. Resumes the watchers that waited for the full outbox.
  void on_drained(Stream& stream);

  // Synced watchers have received all events up to this revision, or are receiving them.
  Revision position() const { return table_.position(); }
  size_t watchers() const { return table_.size(); }
  size_t synced_watchers() const { return table_.synced().size(); }

  // For statistics: visits all watchers, or a sample if there are more than `limit`.
  struct Sampled {
    std::string_view key, client;
    bool behind;
    uint32_t weight;  // the number of watchers that it stands for
  };
  void sample(size_t limit, absl::FunctionRef<void(const Sampled&)> visit) const;

 private:
  void forget(uint32_t watcher);

  // --- live events from the feed ---
  void subscribe();
  void unsubscribe();
  void apply_auth_changes();
  void run_live();
  void post_live();
  void fall_behind(Revision to);
  void notify_next();

  // --- watchers that are behind ---
  void post_catch_up();
  void retain_revisions();
  void review_retention();

  // --- progress notifications ---
  void arm_progress(Stream& stream);
  void tick(Stream& stream);
  void respond_to_progress();
  bool may_report(const WatcherSlot& w, Revision revision) const;
  bool starts_later(Stream& stream, Revision revision) const;
  void send_progress(Stream& stream, int64_t id, Revision revision);
  Revision position_of(uint32_t watcher) const;

  void end_turn();

  const std::shared_ptr<WatchFeed> feed_;  // shared with the publisher
  env::Executor& executor_;
  WatchMetrics& metrics_;
  const Options options_;
  WatcherTable table_;
  WatchSender sender_;
  WatchCatchUp catch_up_;

  std::shared_ptr<WatchInbox> inbox_;         // shared with the feed; null while there are no watchers
  std::shared_ptr<const WatchEvents> batch_;  // the batch being sent; shared with other hubs
  size_t batch_at_ = 0;                       // index of its next revision
  std::unique_ptr<WatchFanout> fanout_;       // to the synced watchers; usually null
  bool live_posted_ = false;
  bool catch_up_posted_ = false;
  bool review_posted_ = false;
  std::vector<uint32_t> progress_wanted_;  // streams with a progress request that waits for position()
  int64_t reported_watchers_ = 0, reported_slow_ = 0;
};

}  // namespace holdfast::watch
