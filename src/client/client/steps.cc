#include "client/steps.h"

#include <algorithm>
#include <chrono>

#include "base/errors.h"
#include "client/encoding.h"
#include "client/txn.h"

namespace holdfast::client {
namespace {

constexpr int64_t kKeysPerLoad = 10'000;  // etcd counts all remaining keys for each page, so small pages are slow
// A stalled member may answer pings, but never the read. The timeout doubles, because the link may just be slow.
constexpr env::Duration kPageTimeoutMin = std::chrono::minutes(1), kPageTimeoutMax = std::chrono::hours(1);

}  // namespace

// ---- Steps

class Steps::WatchStep final : public Watcher::Listener {
 public:
  WatchStep(Watcher& watcher, UniqueFunction<void(pb::WatchResponse&)> on_response, Done on_end)
      : watcher_(watcher), on_response_(std::move(on_response)), on_end_(std::move(on_end)) {}

  void on_response(pb::WatchResponse response) override {
    if (number != 0 && !response.created() && !response.canceled()) on_response_(response);
  }
  void on_end(const absl::Status& status) override {
    if (number == 0) return;
    stop();
    on_end_(status);
  }
  void stop() {
    if (number != 0) watcher_.remove(std::exchange(number, 0));
  }

  uint64_t number = 0;  // the watcher's; 0 after the end

 private:
  Watcher& watcher_;
  UniqueFunction<void(pb::WatchResponse&)> on_response_;
  Done on_end_;
};

Steps::Steps(AsyncClient& client, CallOptions options) : client_(client), options_(std::move(options)) {
  set_timeout(options_.timeout);
}

void Steps::set_timeout(std::optional<env::Duration> timeout) {
  options_.timeout = timeout;
  deadline_.reset();
  if (timeout) deadline_ = client_.executor().now() + std::min(*timeout, kTimeoutMax);
}

void Steps::unary(const char* path, Retry retry, const google::protobuf::MessageLite& request, AsyncClient::Done done) {
  auto bytes = serialize(request);
  if (!bytes.ok())
    return pause({}, [refused = bytes.status(), done = std::move(done)]() mutable { done(refused, ""); });
  cancel();
  if (deadline_) options_.timeout = std::max(*deadline_ - client_.executor().now(), env::Duration(1));
  call_ = client_.unary({path, retry, *std::move(bytes)}, options_, std::move(done));
}

void Steps::watch(Watcher& watcher, pb::WatchCreateRequest request,
                  UniqueFunction<void(pb::WatchResponse&)> on_response, Done on_end) {
  cancel();
  watch_ = std::make_shared<WatchStep>(watcher, std::move(on_response), std::move(on_end));
  watch_->number = watcher.add(std::move(request), watch_);
  if (!deadline_) return;
  timer_ = client_.executor().post_at(*deadline_, [this] {
    timer_ = 0;
    std::exchange(watch_, nullptr)->on_end(error(EtcdError::deadline_exceeded));
  });
}

void Steps::wait_for_delete(Watcher& watcher, const std::string& key, int64_t revision, Done done) {
  pb::WatchCreateRequest request;
  request.set_key(key);
  // Not the next revision: old versions of etcd lose a deletion at the start revision if that one is compacted.
  request.set_start_revision(revision);
  auto on_response = [this](pb::WatchResponse& response) {
    for (const mvccpb::Event& event : response.events())
      if (event.type() == mvccpb::Event::DELETE) return watch_->on_end(absl::OkStatus());
  };
  watch(watcher, std::move(request), on_response, std::move(done));
}

void Steps::pause(env::Duration time, Task next) {
  cancel();
  timer_ = client_.executor().post_after(std::min(time, kTimeoutMax), [this, next = std::move(next)]() mutable {
    timer_ = 0;
    next();
  });
}

void Steps::cancel() {
  if (timer_ != 0) client_.executor().cancel(std::exchange(timer_, 0));
  if (call_) std::exchange(call_, nullptr)->cancel();
  if (watch_) std::exchange(watch_, nullptr)->stop();
}

// ---- PrefixFollower

PrefixFollower::PrefixFollower(AsyncClient& client, std::string prefix, Callbacks callbacks)
    : prefix_(std::move(prefix)),
      callbacks_(std::move(callbacks)),
      page_timeout_(kPageTimeoutMin),
      watcher_(client, {.require_leader = true}),  // a member that is cut off would stay silent
      steps_(client) {
  read_page();
}

void PrefixFollower::read_page() {
  pb::RangeRequest request = op::get_prefix(prefix_).request_range();
  if (pages_.kvs_size() != 0) request.set_key(pages_.kvs().rbegin()->key() + '\0');
  request.set_revision(pages_.header().revision());
  request.set_limit(kKeysPerLoad);
  steps_.set_timeout(page_timeout_);
  steps_.call(request, [this](const absl::Status& status, pb::RangeResponse& page) {
    if (absl::IsDeadlineExceeded(status)) {
      page_timeout_ = std::min(2 * page_timeout_, kPageTimeoutMax);
      return steps_.back_off(backoff_, [this] { read_page(); });
    }
    if (!status.ok()) return restart(status);
    if (!pages_.has_header()) *pages_.mutable_header() = page.header();
    for (mvccpb::KeyValue& kv : *page.mutable_kvs()) *pages_.add_kvs() = std::move(kv);
    if (page.more() && page.kvs().empty()) return restart(absl::InternalError("the response is incomplete"));
    if (page.more()) return read_page();
    follow();
  });
}

void PrefixFollower::follow() {
  steps_.set_timeout(std::nullopt);  // the watch has none
  page_timeout_ = kPageTimeoutMin;
  pb::RangeResponse all = std::exchange(pages_, {});
  pb::WatchCreateRequest request = watch_prefix(prefix_, revision_after(all.header().revision()));
  request.set_progress_notify(true);
  auto on_response = [this](pb::WatchResponse& response) {
    backoff_.reset();
    callbacks_.on_change(response);
  };
  steps_.watch(watcher_, std::move(request), on_response, [this](const absl::Status& status) { restart(status); });
  callbacks_.on_load(all);
}

void PrefixFollower::restart(const absl::Status& reason) {
  pages_ = {};
  steps_.back_off(backoff_, [this] { read_page(); });
  callbacks_.on_error(reason);
}

}  // namespace holdfast::client
