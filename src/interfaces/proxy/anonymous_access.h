// AnonymousAccess caches, for the gRPC proxy, whether the cluster allows unauthenticated reads. It keeps a watch open,
// which a member ends when authentication is enabled. Must be owned by a shared_ptr, and be closed before its release.
#pragma once

#include <memory>
#include <utility>

#include "client/watcher.h"
#include "proxy/upstream.h"

namespace holdfast::proxy {

class AnonymousAccess final : public client::Watcher::Listener, public std::enable_shared_from_this<AnonymousAccess> {
 public:
  explicit AnonymousAccess(const Upstream& upstream) : key_(upstream.key_prefix + "a"), watcher_(upstream.client, {}) {}

  // If it returns false, the answer is unknown. It then creates the watcher, for later calls.
  bool is_confirmed() {
    if (!watcher_.empty()) return watcher_.is_created(watch_);
    pb::WatchCreateRequest request;
    request.set_key(key_);
    request.add_filters(pb::WatchCreateRequest::NOPUT);
    request.add_filters(pb::WatchCreateRequest::NODELETE);
    watch_ = watcher_.add(std::move(request), shared_from_this());
    return false;
  }
  void close() { watcher_.remove(watch_); }

 private:
  void on_response(pb::WatchResponse) override {}
  void on_end(const absl::Status&) override {}

  const std::string key_;
  client::Watcher watcher_;
  uint64_t watch_ = 0;
};

}  // namespace holdfast::proxy
