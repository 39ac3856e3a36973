#include "client/async_session.h"

#include <chrono>
#include <memory>
#include <utility>

namespace holdfast::client {
namespace {

constexpr env::Duration kGrantTimeout = std::chrono::seconds(10);  // then another endpoint is tried
constexpr env::Duration kRevokeTimeout = std::chrono::seconds(2);  // the lease expires anyway

}  // namespace

class AsyncSession::Renewals final : public LeaseKeeper::Listener {
 public:
  explicit Renewals(AsyncSession& session) : session_(session) {}
  void on_renewed(const pb::LeaseKeepAliveResponse&) override { session_.backoff_.reset(); }
  void on_end(const absl::Status& status) override { session_.replace(status); }

 private:
  AsyncSession& session_;
};

AsyncSession::AsyncSession(AsyncClient& client, int64_t ttl_seconds, Callbacks callbacks)
    : client_(client),
      ttl_seconds_(ttl_seconds),
      callbacks_(std::move(callbacks)),
      keeper_(client, kGrantTimeout),
      steps_(client) {
  grant();
}

bool AsyncSession::alive() const { return lease_ != 0 && client_.executor().now() < keeper_.valid_until(lease_); }

void AsyncSession::grant() {
  pb::LeaseGrantRequest request;
  request.set_ttl(ttl_seconds_);
  steps_.set_timeout(kGrantTimeout);
  steps_.call(request, [this](const absl::Status& status, pb::LeaseGrantResponse& response) {
    if (!status.ok()) return replace(status);
    lease_ = response.id();
    renewal_ = keeper_.add(lease_, std::make_shared<Renewals>(*this));
    callbacks_.on_grant(response);
  });
}

void AsyncSession::replace(const absl::Status& reason) {
  close([this] { steps_.back_off(backoff_, [this] { grant(); }); });
  callbacks_.on_loss(reason);
}

void AsyncSession::close(Task done) {
  if (lease_ == 0) return steps_.pause({}, std::move(done));
  keeper_.remove(std::exchange(renewal_, 0));
  pb::LeaseRevokeRequest request;
  request.set_id(std::exchange(lease_, 0));
  steps_.set_timeout(kRevokeTimeout);
  steps_.call(request, [done = std::move(done)](const absl::Status&, pb::LeaseRevokeResponse&) mutable { done(); });
}

}  // namespace holdfast::client
