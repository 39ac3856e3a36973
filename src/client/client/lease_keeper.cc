#include "client/lease_keeper.h"

#include <chrono>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "client/encoding.h"

namespace holdfast::client {
namespace {

// How often to check for due renewals; also the backoff after a broken stream.
constexpr env::Duration kRenewalTick = std::chrono::milliseconds(500);

}  // namespace

class LeaseKeeper::StreamEvents final : public CallEvents {
 public:
  explicit StreamEvents(LeaseKeeper& keeper) : keeper_(keeper) {}
  void on_message(std::string_view message) override { keeper_.on_message(message); }
  void on_end(const absl::Status& status, Sent) override { keeper_.on_stream_end(status); }

 private:
  LeaseKeeper& keeper_;
};

LeaseKeeper::LeaseKeeper(AsyncClient& client, env::Duration first_timeout)
    : client_(client), first_timeout_(first_timeout) {}

LeaseKeeper::~LeaseKeeper() {
  while (!leases_.empty()) end(leases_.begin()->first, make_status(absl::StatusCode::kCancelled, "context canceled"));
  client_.executor().cancel(timer_);
  if (stream_) stream_->cancel();
}

uint64_t LeaseKeeper::add(int64_t lease, std::shared_ptr<Listener> listener) {
  const uint64_t number = ++last_number_;
  const auto [entry, is_new] = leases_.try_emplace(lease);
  if (is_new) {
    entry->second.ttl = first_timeout_;
    entry->second.expires_at = client_.executor().now() + first_timeout_;
  }
  entry->second.listeners.emplace(number, std::move(listener));
  lease_of_[number] = lease;
  if (is_new && timer_ == 0) {
    renew_due();
  } else if (!entry->second.awaited) {
    renew(lease, entry->second);  // without a look at all the others
  }
  return number;
}

void LeaseKeeper::remove(uint64_t number) {
  const auto found = lease_of_.find(number);
  if (found == lease_of_.end()) return;
  const auto lease = leases_.find(found->second);
  lease_of_.erase(found);
  lease->second.listeners.erase(number);
  if (lease->second.listeners.empty()) leases_.erase(lease);
}

env::Instant LeaseKeeper::valid_until(int64_t lease) const {
  const auto found = leases_.find(lease);
  return found == leases_.end() ? env::Instant{} : found->second.valid_until;
}

// Sends the renewals that are due, and reschedules itself while there are leases.
void LeaseKeeper::renew_due() {
  const env::Instant now = client_.executor().now();
  std::vector<int64_t> expired;
  bool stuck = false;
  for (const auto& [id, lease] : leases_) {
    if (lease.expires_at <= now) expired.push_back(id);
    stuck |= lease.awaited && lease.renew_at + lease.ttl / 3 <= now;
  }
  for (const int64_t id : expired)
    end(id, make_status(absl::StatusCode::kDeadlineExceeded, "etcdclient: the lease wasn't renewed within its TTL"));
  // The server may be stopped or cut off. The next stream goes to another endpoint.
  if (stuck || leases_.empty()) drop_stream();
  for (auto& [id, lease] : leases_)
    if (!lease.awaited && lease.renew_at <= now) renew(id, lease);
  client_.executor().cancel(std::exchange(timer_, 0));
  if (leases_.empty()) return;
  timer_ = client_.executor().post_after(kRenewalTick, [this] {
    timer_ = 0;
    renew_due();
  });
}

void LeaseKeeper::drop_stream() {
  if (stream_) std::exchange(stream_, nullptr)->cancel();
  for (auto& [id, lease] : leases_) lease.awaited = false;
}

void LeaseKeeper::renew(int64_t id, Lease& lease) {
  lease.awaited = true;
  lease.renew_at = client_.executor().now();
  pb::LeaseKeepAliveRequest request;
  request.set_id(id);
  if (stream_) return stream_->write(serialize_small(request));
  stream_ =
      client_.start({"/etcdserverpb.Lease/LeaseKeepAlive", Retry::if_not_sent, serialize_small(request),
                     AsyncClient::Request::Body::open},
                    {.timeout = {}, .endpoint = {}, .require_leader = true}, std::make_shared<StreamEvents>(*this));
}

void LeaseKeeper::on_message(std::string_view bytes) {
  pb::LeaseKeepAliveResponse response;
  if (!response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return;
  const auto found = leases_.find(response.id());
  if (found == leases_.end()) return;
  if (response.ttl() <= 0) return end(response.id(), error(EtcdError::lease_not_found));
  Lease& lease = found->second;
  lease.awaited = false;
  constexpr int64_t kTtlSecondsMax = 1'000'000'000;  // so that times in nanoseconds can't overflow
  lease.ttl = std::chrono::seconds(std::min(response.ttl(), kTtlSecondsMax));
  lease.valid_until = lease.renew_at + lease.ttl;
  lease.renew_at = client_.executor().now() + lease.ttl / 3;
  lease.expires_at = client_.executor().now() + lease.ttl;
  for (const auto& [number, listener] : std::map(lease.listeners)) listener->on_renewed(response);
}

// The next tick opens another stream.
void LeaseKeeper::on_stream_end(const absl::Status& status) {
  drop_stream();
  client_.renew_token(status, client_.token());
}

void LeaseKeeper::end(int64_t lease, const absl::Status& status) {
  const auto found = leases_.find(lease);
  if (found == leases_.end()) return;
  const auto listeners = std::move(found->second.listeners);
  leases_.erase(found);
  for (const auto& [number, listener] : listeners) {
    lease_of_.erase(number);
    listener->on_end(status);
  }
}

}  // namespace holdfast::client
