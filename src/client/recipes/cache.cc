#include "recipes/cache.h"

#include <algorithm>
#include <deque>
#include <list>
#include <map>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "base/mutex.h"
#include "client/client_core.h"
#include "client/encoding.h"
#include "client/response_queue.h"
#include "client/txn.h"

namespace holdfast::recipes {
namespace {

constexpr env::Duration kProgressInterval = std::chrono::milliseconds(100);  // while reads wait (CCH-02)
constexpr size_t kBytesPerCacheWatch = 64 * 1024;  // a slower reader continues from the history

// Older versions may report progress before they have sent the events up to that revision.
bool has_reliable_progress(const client::Version& version) {
  return version >= client::Version{3, 5, 13} ||
         (version >= client::Version{3, 4, 31} && version < client::Version{3, 5, 0});
}

bool sorts_or_filters(const pb::RangeRequest& request) {
  return request.sort_target() != pb::RangeRequest::KEY || request.sort_order() == pb::RangeRequest::DESCEND ||
         request.min_mod_revision() != 0 || request.max_mod_revision() != 0 || request.min_create_revision() != 0 ||
         request.max_create_revision() != 0;
}

bool is_watched(const pb::WatchCreateRequest& request, const mvccpb::Event& event) {
  const int filter =
      event.type() == mvccpb::Event::PUT ? pb::WatchCreateRequest::NOPUT : pb::WatchCreateRequest::NODELETE;
  return client::in_range(event.kv().key(), request.key(), request.range_end()) &&
         std::count(request.filters().begin(), request.filters().end(), filter) == 0;
}

}  // namespace

// The current keys and their latest changes. read() and revision() are thread-safe; the rest is for one thread.
class CachedKeys {
 public:
  struct Change {
    int64_t revision;
    std::vector<mvccpb::Event> events;  // with prev_kv, if the key existed
  };

  void load(pb::RangeResponse& all) {
    const WriteLock lock(mutex_);
    keys_.clear();
    history_.clear();
    for (mvccpb::KeyValue& kv : *all.mutable_kvs()) keys_[kv.key()].Swap(&kv);
    header_ = all.header();
    oldest_ = header_.revision();
  }

  // Returns false, and changes nothing, if the events aren't newer than the keys (CCH-06).
  bool apply(pb::WatchResponse& response) {
    const WriteLock lock(mutex_);
    if (response.events().empty()) {
      if (response.header().revision() > header_.revision()) header_ = response.header();
      return true;
    }
    if (response.events(0).kv().mod_revision() <= header_.revision()) return false;
    for (mvccpb::Event& event : *response.mutable_events()) {
      if (auto before = keys_.extract(event.kv().key())) *event.mutable_prev_kv() = std::move(before.mapped());
      if (event.type() == mvccpb::Event::PUT) keys_.emplace(event.kv().key(), event.kv());
      const int64_t revision = event.kv().mod_revision();
      if (history_.empty() || history_.back().revision != revision) history_.push_back({revision, {}});
      history_.back().events.push_back(std::move(event));
    }
    header_ = response.header();
    header_.set_revision(history_.back().revision);  // the server may have more events to send
    return true;
  }

  void trim(size_t most) {
    const WriteLock lock(mutex_);
    for (; history_.size() > most; history_.pop_front()) oldest_ = history_.front().revision;
  }

  absl::StatusOr<pb::RangeResponse> read(const pb::RangeRequest& request) const {
    const ReadLock lock(mutex_);
    const int64_t revision = request.revision() > 0 ? request.revision() : header_.revision();
    if (revision > header_.revision()) return error(EtcdError::future_rev);
    if (revision < oldest_) return error(EtcdError::compacted);
    const auto wanted = [&](const std::string& key) {
      return client::in_range(key, request.key(), request.range_end());
    };
    // The first later change of a key has its old value. Null: the key didn't exist.
    std::map<std::string_view, const mvccpb::KeyValue*> found;
    for (auto change = changes_from(client::revision_after(revision)); change != history_.end(); ++change)
      for (const mvccpb::Event& event : change->events)
        if (wanted(event.kv().key())) found.emplace(event.kv().key(), event.has_prev_kv() ? &event.prev_kv() : nullptr);
    for (auto at = keys_.lower_bound(request.key()); at != keys_.end() && wanted(at->first); ++at)
      found.emplace_hint(found.end(), at->first, &at->second);
    pb::RangeResponse response;
    *response.mutable_header() = header_;
    for (const auto& [key, kv] : found)
      if (kv != nullptr) add(request, *kv, response);
    return response;
  }

  int64_t revision() const {
    const ReadLock lock(mutex_);
    return header_.revision();
  }

  // The next four are for the writer's thread, which needs no lock to read.
  const pb::ResponseHeader& header() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return header_; }
  // The history has all changes after this revision.
  int64_t oldest() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return oldest_; }
  std::deque<Change>::const_iterator changes_from(int64_t revision) const ABSL_NO_THREAD_SAFETY_ANALYSIS {
    return std::partition_point(history_.begin(), history_.end(),
                                [&](const Change& change) { return change.revision < revision; });
  }
  std::deque<Change>::const_iterator changes_end() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return history_.end(); }

 private:
  static void add(const pb::RangeRequest& request, const mvccpb::KeyValue& kv, pb::RangeResponse& response) {
    response.set_count(response.count() + 1);
    if (request.count_only()) return;
    if (request.limit() > 0 && response.count() > request.limit()) return response.set_more(true);
    mvccpb::KeyValue& copy = *response.add_kvs() = kv;
    if (request.keys_only()) copy.clear_value();
  }

  mutable WriterPriorityMutex mutex_;
  std::map<std::string, mvccpb::KeyValue> keys_ ABSL_GUARDED_BY(mutex_);
  std::deque<Change> history_ ABSL_GUARDED_BY(mutex_);
  pb::ResponseHeader header_ ABSL_GUARDED_BY(mutex_);
  int64_t oldest_ ABSL_GUARDED_BY(mutex_) = 0;
};

// Feeds the keys from the server, and the watches from the keys. The const methods are thread-safe; all others run on
// the executor.
class Cache::State : public std::enable_shared_from_this<State> {
 public:
  using Queue = client::ResponseQueue<pb::WatchResponse>;

  State(client::Client::Core& core, const std::string& prefix, const CacheOptions& options)
      : core_(core),
        prefix_(prefix),
        options_(options),
        timer_(*core.async),
        follower_(*core.async, core.key_prefix + prefix,
                  {.on_load = [this](pb::RangeResponse& all) { on_load(all); },
                   .on_change = [this](pb::WatchResponse& response) { on_change(response); },
                   .on_error = [this](const absl::Status& status) { on_error(status); }}) {}
  ~State() {
    for (auto& [number, watch] : watches_) watch.queue->end(absl::CancelledError("context canceled"));
  }

  const CachedKeys& keys() const { return keys_; }
  const CacheOptions& options() const { return options_; }

  absl::Status check_range(const std::string& key, const std::string& range_end) const {
    const std::string open(1, '\0');
    const std::string end = client::prefix_end(prefix_);
    if (key.starts_with(prefix_) && (end == open || (range_end != open && range_end <= end))) return absl::OkStatus();
    return invalid_argument("cache: the keys must have the prefix " + prefix_);
  }

  void wait_for(int64_t revision, std::optional<env::Duration> timeout, client::Steps::Done done) {
    waiters_.push_back({revision, std::nullopt, std::move(done)});
    if (timeout) waiters_.back().deadline = core_.transport->executor().now() + *timeout;
    poll();
  }

  std::shared_ptr<Queue> add_watch(pb::WatchCreateRequest request) {
    const uint64_t number = ++last_watch_;
    auto queue = std::make_shared<Queue>(
        kBytesPerCacheWatch,
        Queue::Hooks{.cancel = core_.later(shared_from_this(), [number](State& s) { s.watches_.erase(number); }),
                     .resume = core_.later(shared_from_this(), [number](State& s) { s.resume(number); })});
    if (const absl::Status refused = check_range(request.key(), request.range_end()); !refused.ok()) {
      queue->end(refused);
      return queue;
    }
    if (request.start_revision() == 0) request.set_start_revision(client::revision_after(keys_.revision()));
    feed(watches_[number] = {std::move(request), queue});
    return queue;
  }

 private:
  struct Watch {
    pb::WatchCreateRequest request;  // start_revision is the next one to send
    std::shared_ptr<Queue> queue;    // shared with the stream
    bool paused = false;
  };
  struct Waiter {
    int64_t revision;
    std::optional<env::Instant> deadline;
    client::Steps::Done done;
  };

  // Leaves out the watches that a coroutine adds when `work` resumes it.
  template <class Work>
  void for_each_watch(const Work& work) {
    const uint64_t last = last_watch_;
    for (auto at = watches_.begin(); at != watches_.end() && at->first <= last; ++at) work(at->second);
  }

  void on_load(pb::RangeResponse& all) {
    client::remove_prefix(core_.key_prefix, all);
    const bool restored = all.header().revision() < keys_.revision();
    keys_.load(all);
    for_each_watch([&](Watch& watch) { restored ? end_compacted(watch) : feed(watch); });
    wake_waiters();
  }

  void on_change(pb::WatchResponse& response) {
    client::remove_prefix(core_.key_prefix, response);
    if (!keys_.apply(response)) return follower_.restart(absl::UnavailableError("cache: events are out of order"));
    for_each_watch([&](Watch& watch) {
      feed(watch);
      if (response.events().empty() && watch.request.progress_notify() && !watch.paused)
        watch.paused = !watch.queue->push(response_at(keys_.revision()));
    });
    keys_.trim(options_.history_revisions);
    wake_waiters();
  }

  void on_error(const absl::Status& status) {
    if (absl::IsUnavailable(status) || is(status, EtcdError::compacted)) return;
    for (Waiter& waiter : std::exchange(waiters_, {})) waiter.done(status);
    for (auto& [number, watch] : std::exchange(watches_, {})) watch.queue->end(status);
  }

  pb::WatchResponse response_at(int64_t revision) const {
    pb::WatchResponse response;
    *response.mutable_header() = keys_.header();
    response.mutable_header()->set_revision(revision);
    return response;
  }

  // Sends one response for each revision, until the watch is up to date or its queue is full.
  void feed(Watch& watch) {
    if (watch.paused) return;
    pb::WatchCreateRequest& request = watch.request;
    if (request.start_revision() <= keys_.oldest()) return end_compacted(watch);
    for (auto change = keys_.changes_from(request.start_revision()); change != keys_.changes_end(); ++change) {
      request.set_start_revision(client::revision_after(change->revision));
      std::optional<pb::WatchResponse> response;
      for (const mvccpb::Event& event : change->events) {
        if (!is_watched(request, event)) continue;
        if (!response) response = response_at(change->revision);
        mvccpb::Event& copy = *response->add_events() = event;
        if (!request.prev_kv()) copy.clear_prev_kv();
      }
      watch.paused = response && !watch.queue->push(*std::move(response));
      if (watch.paused) return;
    }
    request.set_start_revision(std::max(request.start_revision(), client::revision_after(keys_.header().revision())));
  }

  void end_compacted(Watch& watch) {
    pb::WatchResponse response = response_at(keys_.revision());
    response.set_canceled(true);
    response.set_compact_revision(keys_.oldest() + 1);
    watch.queue->push(std::move(response));
    watch.queue->end(error(EtcdError::compacted));
    watch.paused = true;
  }

  void resume(uint64_t number) {
    const auto found = watches_.find(number);
    if (found == watches_.end()) return;
    found->second.paused = false;
    feed(found->second);
  }

  void wake_waiters() {
    const env::Instant now = core_.async->executor().now();
    waiters_.remove_if([&](Waiter& waiter) {
      const bool reached = waiter.revision <= keys_.header().revision();
      if (!reached && (!waiter.deadline || now < *waiter.deadline)) return false;
      waiter.done(reached ? absl::OkStatus() : error(EtcdError::deadline_exceeded));
      return true;
    });
  }

  // Revisions of other keys send no events. The server ignores requests for progress while the watch is behind.
  void poll() {
    wake_waiters();
    if (waiters_.empty()) return;
    follower_.request_progress();
    timer_.pause(kProgressInterval, [this] { poll(); });
  }

  client::Client::Core& core_;
  const std::string prefix_;
  const CacheOptions options_;
  CachedKeys keys_;
  std::map<uint64_t, Watch> watches_;
  uint64_t last_watch_ = 0;
  std::list<Waiter> waiters_;  // one for each blocked thread
  client::Steps timer_;
  client::PrefixFollower follower_;
};

Cache::Cache(client::Client& client) : client_(client) {}
Cache::Cache(Cache&&) noexcept = default;

Cache::~Cache() {
  if (state_) client_.core().destroy(std::move(state_));
}

absl::StatusOr<Cache> Cache::open(client::Client& client, const std::string& prefix, const CacheOptions& cache,
                                  const client::CallOptions& options) {
  Cache opened(client);
  const absl::Status loaded = client.core().await([&](client::Steps::Done done) {
    opened.state_ = std::make_shared<State>(client.core(), prefix, cache);
    opened.state_->wait_for(1, options.timeout, std::move(done));
  });
  if (!loaded.ok()) return loaded;
  const auto version = client.oldest_version({.timeout = cache.wait_timeout});
  opened.reliable_progress_ = version.ok() && has_reliable_progress(*version);
  return opened;
}

absl::StatusOr<pb::RangeResponse> Cache::get(const pb::RangeRequest& request, const client::CallOptions& options) {
  if (request.key().empty()) return error(EtcdError::empty_key);
  RETURN_IF_ERROR(state_->check_range(request.key(), request.range_end()));
  if (sorts_or_filters(request))
    return absl::UnimplementedError("cache: sorting and filters by revision aren't supported");
  const CachedKeys& keys = state_->keys();
  if (request.serializable() || (request.revision() > 0 && request.revision() <= keys.revision()))
    return keys.read(request);
  if (!reliable_progress_) return client_.call(request, options);
  pb::RangeRequest probe = client::uncached_get(request.key());
  probe.set_count_only(true);
  auto current = client_.call(probe, options);
  if (!current.ok()) return current;
  const int64_t revision = current->header().revision();
  if (keys.revision() >= revision) return keys.read(request);
  const env::Duration timeout = std::min(state_->options().wait_timeout, options.timeout.value_or(client::kTimeoutMax));
  const absl::Status reached =
      client_.core().await([&](client::Steps::Done done) { state_->wait_for(revision, timeout, std::move(done)); });
  if (!reached.ok()) return reached;
  return keys.read(request);
}

client::Stream<pb::WatchResponse> Cache::watch(const pb::WatchCreateRequest& request) {
  std::shared_ptr<State::Queue> queue;
  client_.core().run([&] { queue = state_->add_watch(request); });
  return client::Stream<pb::WatchResponse>(std::move(queue));
}

}  // namespace holdfast::recipes
