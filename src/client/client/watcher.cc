#include "client/watcher.h"

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "client/encoding.h"

namespace holdfast::client {
namespace {

constexpr int kMostLogins = 3;  // in a row, without a response between them

// True if a new stream may repair this error (etcd client/v3 isHaltErr). CANCELLED comes from proxies that close a
// stream.
bool is_break(const absl::Status& status) {
  switch (status.code()) {
    case absl::StatusCode::kOk:
    case absl::StatusCode::kCancelled:
    case absl::StatusCode::kInternal:
    case absl::StatusCode::kUnavailable:
      return true;
    default:  // the login, during a change of leader or at a busy member
      return message(status) == "raft proposal dropped" || is(status, EtcdError::too_many_requests);
  }
}

}  // namespace

absl::Status cancel_status(const pb::WatchResponse& response) {
  if (response.compact_revision() != 0) return error(EtcdError::compacted);
  if (response.cancel_reason().empty()) return error(EtcdError::future_rev);
  // Some versions send the error as Go prints it: "rpc error: code = PermissionDenied desc = etcdserver: ...".
  for (const EtcdError known : {EtcdError::permission_denied, EtcdError::invalid_auth_token, EtcdError::user_empty,
                                EtcdError::auth_old_revision, EtcdError::no_leader})
    if (response.cancel_reason().ends_with(text(known))) return error(known);
  return make_status(absl::StatusCode::kFailedPrecondition, response.cancel_reason());
}

class Watcher::StreamEvents final : public CallEvents {
 public:
  explicit StreamEvents(Watcher& watcher) : watcher_(watcher) {}
  void on_message(std::string_view message) override { watcher_.on_message(message); }
  void on_end(const absl::Status& status, Sent) override { watcher_.on_stream_end(status); }

 private:
  Watcher& watcher_;
};

Watcher::Watcher(AsyncClient& client, const CallOptions& options)
    : client_(client),
      options_{.timeout = {},
               .endpoint = options.endpoint,
               .require_leader = options.require_leader,
               .metadata = options.metadata} {}

Watcher::~Watcher() {
  client_.executor().cancel(timer_);
  if (stream_) std::exchange(stream_, nullptr)->cancel();
  end_all(make_status(absl::StatusCode::kCancelled, "context canceled"));
}

uint64_t Watcher::add(pb::WatchCreateRequest request, std::shared_ptr<Listener> listener) {
  const uint64_t number = ++last_number_;
  // The server would end the stream, and with it all watches.
  if (const size_t size = request.ByteSizeLong(); size > client_.max_request_bytes()) {
    client_.executor().post(
        [listener = std::move(listener), refused = request_too_large(size, client_.max_request_bytes())] {
          listener->on_end(refused);
        });
    return number;
  }
  request.clear_watch_id();  // the server must choose it, since all watches share a stream
  Watch& watch = watches_[number];
  // Notifications move the start revision of a watch without events, so that it survives a compaction.
  watch.wants_progress = request.progress_notify();
  request.set_progress_notify(true);
  watch.request = std::move(request);
  watch.listener = std::move(listener);
  to_create_.push_back(number);
  create_next();
  return number;
}

void Watcher::remove(uint64_t number) {
  const auto found = watches_.find(number);
  if (found == watches_.end()) return;
  if (found->second.server_id >= 0) send_cancel(found->second.server_id);
  watches_.erase(found);
  if (!watches_.empty()) return;
  if (stream_) std::exchange(stream_, nullptr)->cancel();
  to_create_.clear();
  creating_ = 0;
}

void Watcher::pause(uint64_t number) {
  const auto found = watches_.find(number);
  if (found == watches_.end()) return;
  Watch& watch = found->second;
  watch.paused = true;
  watch.fragments.Clear();
  if (watch.server_id >= 0) send_cancel(std::exchange(watch.server_id, -1));
}

void Watcher::resume(uint64_t number) {
  const auto found = watches_.find(number);
  if (found == watches_.end() || !found->second.paused) return;
  found->second.paused = false;
  // If its creation is under way, the response is still to come.
  if (creating_ != number) to_create_.push_back(number);
  create_next();
}

void Watcher::request_progress() {
  pb::WatchRequest request;
  request.mutable_progress_request();
  if (stream_) stream_->write(serialize_small(request));
}

void Watcher::create_next() {
  if (creating_ != 0 || timer_ != 0) return;
  while (!to_create_.empty()) {
    const uint64_t number = to_create_.front();
    to_create_.pop_front();
    const auto found = watches_.find(number);
    if (found == watches_.end() || found->second.paused || found->second.server_id >= 0) continue;
    creating_ = number;
    pb::WatchRequest request;
    *request.mutable_create_request() = found->second.request;
    if (stream_)
      stream_->write(serialize_small(request));
    else
      open_stream(serialize_small(request));
    return;
  }
}

void Watcher::open_stream(std::string first_message) {
  // etcd 3.4 rejects a watch with an expired token as if the user had no permission.
  client_.forget_token();
  stream_ = client_.start(
      {"/etcdserverpb.Watch/Watch", Retry::if_not_sent, std::move(first_message), AsyncClient::Request::Body::open},
      options_, std::make_shared<StreamEvents>(*this));
}

void Watcher::send_cancel(int64_t server_id) {
  by_server_id_.erase(server_id);
  pb::WatchRequest request;
  request.mutable_cancel_request()->set_watch_id(server_id);
  if (stream_) stream_->write(serialize_small(request));
}

void Watcher::on_message(std::string_view bytes) {
  pb::WatchResponse response;
  if (!response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    stream_->cancel();
    return on_stream_end(absl::InternalError("the response can't be parsed"));
  }
  if (response.created()) return on_created(std::move(response));
  backoff_.reset();
  logins_ = 0;
  if (response.watch_id() == -1) return on_progress(response);
  // A watch that was removed or paused may still have responses on their way.
  const auto found = by_server_id_.find(response.watch_id());
  if (found != by_server_id_.end()) on_response(found->second, std::move(response));
}

void Watcher::on_created(pb::WatchResponse response) {
  const uint64_t number = std::exchange(creating_, 0);
  const auto found = watches_.find(number);
  if (response.watch_id() < 0) response.set_canceled(true);
  if (response.canceled()) {
    const absl::Status status = cancel_status(response);
    if (renew_token(status)) {
      to_create_.push_front(number);
      return restart_stream();
    }
    if (found != watches_.end()) {
      const auto listener = found->second.listener;
      listener->on_response(std::move(response));
      end(number, status);
    }
    return create_next();
  }
  backoff_.reset();
  logins_ = 0;
  if (found == watches_.end() || found->second.paused) {
    send_cancel(response.watch_id());
    return create_next();
  }
  Watch& watch = found->second;
  watch.server_id = response.watch_id();
  by_server_id_[watch.server_id] = number;
  // Without a start revision, the server sends what follows its current one.
  if (watch.request.start_revision() == 0)
    watch.request.set_start_revision(revision_after(response.header().revision()));
  const auto listener = watch.listener;
  const bool announced = std::exchange(watch.announced, true);
  create_next();
  announced ? listener->on_resumed() : listener->on_response(std::move(response));
}

void Watcher::on_response(uint64_t number, pb::WatchResponse response) {
  Watch& watch = watches_.at(number);
  if (response.fragment() || watch.fragments.events_size() != 0) {
    if (watch.fragments.events_size() == 0) {
      watch.fragments = std::move(response);
    } else {
      watch.fragments.mutable_events()->MergeFrom(response.events());
      watch.fragments.set_fragment(response.fragment());
    }
    if (watch.fragments.fragment()) return;
    response = std::exchange(watch.fragments, {});
  }
  const auto listener = watch.listener;
  if (response.canceled()) {
    const absl::Status status = cancel_status(response);
    by_server_id_.erase(response.watch_id());
    watch.server_id = -1;
    listener->on_response(std::move(response));
    return end(number, status);
  }
  const int64_t seen = response.events_size() == 0 ? response.header().revision()
                                                   : response.events(response.events_size() - 1).kv().mod_revision();
  watch.request.set_start_revision(std::max(watch.request.start_revision(), revision_after(seen)));
  if (response.events_size() == 0 && !watch.wants_progress) return;
  listener->on_response(std::move(response));
}

// The response to request_progress(). Old versions of etcd may send it before events of its revision, so it doesn't
// change where the watches resume.
void Watcher::on_progress(const pb::WatchResponse& response) {
  std::vector<std::shared_ptr<Listener>> listeners;
  for (const auto& [number, watch] : watches_)
    if (watch.server_id >= 0) listeners.push_back(watch.listener);
  for (const auto& listener : listeners) listener->on_response(response);
}

// Returns true if a new token may repair this error, and hasn't failed too often.
bool Watcher::renew_token(const absl::Status& status) {
  if (!client_.renew_token(status, client_.token())) return false;
  if (++logins_ <= kMostLogins) return true;
  logins_ = 0;  // for the next watch
  return false;
}

void Watcher::on_stream_end(const absl::Status& status) {
  stream_.reset();
  const bool renewed = renew_token(status);
  const bool avoidable =
      is(status, EtcdError::not_supported_for_learner) && options_.endpoint.empty() && client_.endpoints().size() > 1;
  const bool leaderless = options_.require_leader && is(status, EtcdError::no_leader);
  if ((!is_break(status) && !renewed && !avoidable) || leaderless) return end_all(status);
  if (creating_ != 0) to_create_.push_front(std::exchange(creating_, 0));
  restart_stream();
}

// Creates all watches again, on a new stream.
void Watcher::restart_stream() {
  if (stream_) std::exchange(stream_, nullptr)->cancel();
  by_server_id_.clear();
  for (auto& [number, watch] : watches_) {
    watch.fragments.Clear();
    if (std::exchange(watch.server_id, -1) >= 0) to_create_.push_back(number);
  }
  const env::Duration pause = backoff_.next(client_.executor().now());
  client_.executor().cancel(timer_);
  timer_ = client_.executor().post_after(pause, [this] {
    timer_ = 0;
    create_next();
  });
}

void Watcher::end(uint64_t number, const absl::Status& status) {
  const auto found = watches_.find(number);
  if (found == watches_.end()) return;
  const auto listener = std::move(found->second.listener);
  remove(number);
  listener->on_end(status);
}

void Watcher::end_all(const absl::Status& status) {
  while (!watches_.empty()) end(watches_.begin()->first, status);
}

}  // namespace holdfast::client
