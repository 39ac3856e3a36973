#include "proxy/watch_groups.h"

#include <algorithm>
#include <optional>

#include "base/errors.h"
#include "base/wire.h"
#include "client/encoding.h"
#include "client/key_prefix.h"

namespace holdfast::proxy {

const std::vector<SharedBytes>& EventBatch::messages(int64_t revision, size_t bytes_max) {
  const auto& events = response_.events();
  auto event = std::partition_point(events.begin(), events.end(),
                                    [&](const mvccpb::Event& e) { return e.kv().mod_revision() < revision; });
  std::vector<SharedBytes>& parts = encoded_[{event - events.begin(), bytes_max}];
  if (!parts.empty()) return parts;
  constexpr size_t kFramingBytes = 32;  // for an event's tag and length, the watch id and the flag
  while (event != events.end()) {
    std::string bytes;
    wire::Writer writer(bytes);
    writer.put_bytes(pb::WatchResponse::kHeaderFieldNumber, client::serialize_small(response_.header()));
    do {
      writer.put_bytes(pb::WatchResponse::kEventsFieldNumber, client::serialize_small(*event));
      ++event;
    } while (event != events.end() && bytes.size() + event->ByteSizeLong() + kFramingBytes < bytes_max);
    if (event != events.end()) writer.put_bool(pb::WatchResponse::kFragmentFieldNumber, true);
    parts.emplace_back(bytes);
  }
  return parts;
}

namespace {

std::string selection_of(const pb::WatchCreateRequest& request) {
  pb::WatchCreateRequest selection;
  selection.set_key(request.key());
  selection.set_range_end(request.range_end());
  selection.set_prev_kv(request.prev_kv());
  for (const auto filter : {pb::WatchCreateRequest::NOPUT, pb::WatchCreateRequest::NODELETE})
    if (std::count(request.filters().begin(), request.filters().end(), filter) > 0) selection.add_filters(filter);
  return client::serialize_small(selection);
}

}  // namespace

bool is_revocation(const pb::WatchResponse& response) {
  return response.canceled() && !response.created() &&
         is(client::cancel_status(response), EtcdError::permission_denied);
}

WatchGroups::Subscriber::Subscriber(const ClientIdentity& caller, const std::string& principal,
                                    const pb::WatchCreateRequest& request)
    : caller_(caller), principal_(principal), selection_(selection_of(request)), next_(request.start_revision()) {}

// One watcher at the cluster, and its subscribers. It ends with the last of them.
// Invariant: it will send all events from first_ on, and no subscriber needs an earlier one.
class WatchGroups::Group final : public client::Watcher::Listener, public std::enable_shared_from_this<Group> {
 public:
  Group(WatchGroups& groups, const Subscriber& first_subscriber)
      : groups_(groups),
        number_(++groups.last_number_),
        caller_(first_subscriber.caller_),
        kind_(first_subscriber.selection_, first_subscriber.principal_, caller_.require_leader),
        stream_(groups.streams_.try_emplace(caller_, groups.upstream_.client, caller_.options()).first->second),
        first_(first_subscriber.next_) {}

  const ClientIdentity& caller() const { return caller_; }

  // Creates the watcher at the cluster, and replaces an earlier one.
  void start() {
    pb::WatchCreateRequest request;
    request.ParseFromString(std::get<0>(kind_));
    client::add_prefix(groups_.upstream_.key_prefix, request).IgnoreError();  // never fails for a watch
    request.set_start_revision(first_);
    request.set_progress_notify(true);
    request.set_fragment(true);  // for --max-recv-bytes
    stream_.remove(std::exchange(watch_, stream_.add(std::move(request), shared_from_this())));
  }

  void join(Subscriber& subscriber) {
    if (!subscribers_.empty()) groups_.merged_watchers_.add(1);
    subscribers_.emplace(subscriber.number_, &subscriber);
    subscriber.group_ = this;
  }

  void leave(Subscriber& subscriber) {
    subscriber.group_ = nullptr;
    subscribers_.erase(subscriber.number_);
    if (!subscribers_.empty()) return groups_.merged_watchers_.add(-1);
    const auto keep = shared_from_this();
    withdraw();
    stream_.remove(watch_);
    groups_.maybe_unused_.insert(caller_);
    groups_.schedule();
  }

 private:
  template <class Visit>
  void for_each(Visit visit) {
    for (auto at = subscribers_.begin(); at != subscribers_.end();) {
      const uint64_t number = at->first;
      visit(*at->second);
      at = subscribers_.upper_bound(number);
    }
  }

  void on_response(pb::WatchResponse response) override {
    if (subscribers_.empty()) return;
    if (response.canceled()) {
      last_ = std::move(response);
    } else if (response.created()) {
      on_created(response.header());
    } else if (response.events().empty()) {
      on_progress(response);
    } else {
      on_events(response);
    }
  }

  // The cluster has checked only the group's token again.
  void on_resumed() override {
    for_each([&](Subscriber& subscriber) {
      if (subscriber.caller_ == caller_) return;
      leave(subscriber);
      groups_.add(subscriber);
    });
  }

  void on_created(const pb::ResponseHeader& header) {
    const int64_t next = client::revision_after(header.revision());
    for_each([&](Subscriber& subscriber) {
      if (subscriber.next_ == 0) subscriber.next_ = next;
      subscriber.on_created(header);
    });
    if (subscribers_.empty()) return;
    // While a watcher waits for a future revision, the cluster would ignore progress requests for the whole stream.
    const bool future = first_ > next;
    if (first_ == 0 || future) first_ = next;
    if (future) return start();
    merge(first_);
  }

  void on_events(pb::WatchResponse& response) {
    client::remove_prefix(groups_.upstream_.key_prefix, response);
    EventBatch events(response);
    first_ = client::revision_after(events.last_revision());
    groups_.merged_events_.add(static_cast<double>(subscribers_.size() - 1));
    for_each([&](Subscriber& subscriber) {
      if (subscriber.next_ >= first_) return;
      // If it leaves now, it must not request earlier history, which may be compacted and has nothing for it.
      subscriber.next_ = std::max(subscriber.next_, events.first_revision());
      if (!subscriber.on_events(events)) return leave(subscriber);
      subscriber.next_ = first_;
    });
    merge(first_);
  }

  void on_progress(const pb::WatchResponse& response) {
    const int64_t next = client::revision_after(response.header().revision());
    // Old versions of etcd may respond to a request before they have sent the events, so that changes nothing here.
    const bool periodic = response.watch_id() != -1;
    for_each([&](Subscriber& subscriber) {
      if (subscriber.next_ > next) return;
      if (periodic) subscriber.next_ = next;
      subscriber.on_progress(response.header(),
                             periodic ? Subscriber::Progress::periodic : Subscriber::Progress::requested);
    });
    if (periodic) merge(std::max(first_, next));
  }

  // Subscribers that the error doesn't apply to begin again with their own token and revision.
  void on_end(const absl::Status& status) override {
    for_each([&](Subscriber& subscriber) {
      leave(subscriber);
      const bool affected = last_.compact_revision() != 0 ? subscriber.next_ < last_.compact_revision()
                                                          : is_revocation(last_) || subscriber.caller_ == caller_;
      if (affected) return subscriber.on_end(status, last_);
      groups_.add(subscriber);
    });
  }

  // Merges this group with another if possible. No subscriber needs an event before `next`.
  void merge(int64_t next) {
    withdraw();
    if (subscribers_.empty()) return;
    auto& joinable = groups_.joinable_;
    if (auto after = joinable.upper_bound({kind_, next}); after != joinable.begin()) {
      Group& other = *std::prev(after)->second;
      // Only to older groups, or else a series of new watchers with a long history could hold up the others forever.
      if (other.kind_ == kind_ && other.number_ < number_) return move_to(other);
    }
    Position position{kind_, first_};
    if (const auto same = joinable.find(position); same != joinable.end()) same->second->move_to(*this);
    position_ = joinable.emplace(std::move(position), this).first;
  }

  void move_to(Group& other) {
    const auto keep = shared_from_this();
    for_each([&](Subscriber& subscriber) {
      leave(subscriber);
      other.join(subscriber);
    });
  }

  void withdraw() {
    if (position_) groups_.joinable_.erase(*std::exchange(position_, std::nullopt));
  }

  WatchGroups& groups_;
  const uint64_t number_;
  const ClientIdentity caller_;  // the first subscriber's; the group outlives it
  const Kind kind_;
  client::Watcher& stream_;
  uint64_t watch_ = 0;
  int64_t first_;
  std::map<uint64_t, Subscriber*> subscribers_;
  std::optional<std::map<Position, Group*>::iterator> position_;
  pb::WatchResponse last_;
};

WatchGroups::WatchGroups(const Upstream& upstream)
    : upstream_(upstream),
      merged_watchers_(upstream.metrics.gauge("etcd_grpc_proxy_watchers_coalescing_total",
                                              "Watchers that need no watcher of their own at the cluster.")),
      merged_events_(upstream.metrics.counter("etcd_grpc_proxy_events_coalescing_total",
                                              "Watch responses that the cluster didn't have to send.")) {}

WatchGroups::~WatchGroups() { upstream_.executor().cancel(timer_); }

void WatchGroups::add(Subscriber& subscriber) {
  subscriber.number_ = ++last_number_;
  waiting_.emplace(subscriber.number_, &subscriber);
  schedule();
}

void WatchGroups::remove(Subscriber& subscriber) {
  waiting_.erase(subscriber.number_);
  if (subscriber.group_ != nullptr) subscriber.group_->leave(subscriber);
}

void WatchGroups::request_progress(const Subscriber& subscriber) {
  if (subscriber.group_ == nullptr) return;
  progress_wanted_.insert(subscriber.group_->caller());
  schedule();
}

void WatchGroups::schedule() {
  if (timer_ == 0) timer_ = upstream_.executor().post_after({}, [this] { run_scheduled(); });
}

void WatchGroups::run_scheduled() {
  timer_ = 0;
  // Subscribers that would send the same request with the same token share it.
  std::map<std::tuple<ClientIdentity, std::string_view, int64_t>, std::shared_ptr<Group>> started;
  for (const auto& [number, subscriber] : std::exchange(waiting_, {})) {
    auto& group = started[{subscriber->caller_, subscriber->selection_, subscriber->next_}];
    if (!group) {
      group = std::make_shared<Group>(*this, *subscriber);
      group->start();
    }
    group->join(*subscriber);
  }
  for (const ClientIdentity& caller : std::exchange(progress_wanted_, {})) streams_.at(caller).request_progress();
  for (const ClientIdentity& caller : std::exchange(maybe_unused_, {}))
    if (streams_.at(caller).empty()) streams_.erase(caller);
}

}  // namespace holdfast::proxy
