#include "sim/lock_workload.h"

#include <map>
#include <utility>

#include "base/errors.h"
#include "client/candidate.h"
#include "fmt/format.h"
#include "rpc.pb.h"
#include "sim/library_client.h"

namespace holdfast::sim {

class LockWorkload::Contender {
 public:
  Contender(LockWorkload& all, SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
            const ClientKnobs& knobs)
      : all_(all), client_(scheduler, machines, knobs, all.random_.next(), ""), watcher_(client_.library(), {}) {}

  void grant() {
    etcdserverpb::LeaseGrantRequest request;
    request.set_ttl(kTtlSeconds);
    insist(encode(request), [this](const std::string& response) {
      lease_ = decode<etcdserverpb::LeaseGrantResponse>(response).id();
      attempt();
    });
  }

 private:
  static constexpr int64_t kTtlSeconds = 86'400;  // it never expires
  static constexpr env::Duration kPauseMax = std::chrono::seconds(2);

  void soon(Task task) {
    client_.library().executor().post_after(env::Duration(all_.random_.between(0, kPauseMax.count())), std::move(task));
  }

  // Repeats the request until it has taken effect.
  void insist(const EncodedRequest& request, const std::function<void(const std::string&)>& done) {
    client_.call(request, {.timeout = kPauseMax}, [this, request, done](const absl::StatusOr<std::string>& response) {
      if (response.ok() || is(response.status(), EtcdError::lease_not_found)) return done(response.value_or(""));
      soon([this, request, done] { insist(request, done); });
    });
  }

  void attempt() {
    if (all_.stopped_) {
      etcdserverpb::LeaseRevokeRequest request;
      request.set_id(lease_);
      return insist(encode(request), [](const std::string&) {});
    }
    const uint64_t number = awaited_ = ++attempts_;
    const auto goal = all_.random_.chance(1, 2) ? client::Candidate::Goal::lock : client::Candidate::Goal::lead;
    candidates_.try_emplace(number, client_.library(), watcher_, client::Candidate::Request{goal, "lock", lease_},
                            client::CallOptions(),
                            [this, number](const absl::Status& status) { on_end(number, status); });
    soon([this, number] {
      if (awaited_ != number) return;
      awaited_ = 0;
      soon([this, number] {
        if (const auto found = candidates_.find(number); found != candidates_.end())
          found->second.withdraw(absl::CancelledError());
      });
      attempt();
    });
  }

  void on_end(uint64_t number, const absl::Status& status) {
    client_.library().executor().post([this, number] { candidates_.erase(number); });
    if (awaited_ != number) return;
    awaited_ = 0;
    if (!status.ok()) return soon([this] { attempt(); });
    if (const Contender* other = std::exchange(all_.holder_, this))
      all_.violate_(fmt::format("the leases {:x} and {:x} hold one lock", other->lease_, lease_));
    ++all_.acquisitions_;
    const client::Candidate& winner = candidates_.at(number);
    soon([this, release = encode(client::resignation(winner.key(), winner.revision()))] {
      all_.holder_ = nullptr;
      insist(release, [this](const std::string&) { attempt(); });
    });
  }

  LockWorkload& all_;
  LibraryClient client_;
  client::Watcher watcher_;
  std::map<uint64_t, client::Candidate> candidates_;  // by the number of the attempt
  int64_t lease_ = 0;
  uint64_t attempts_ = 0;
  uint64_t awaited_ = 0;  // 0: none
};

LockWorkload::LockWorkload(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
                           const ClientKnobs& knobs, std::function<void(std::string)> violate)
    : violate_(std::move(violate)), random_(scheduler.random().fork()) {
  for (int64_t left = random_.chance(1, 2) ? 3 : 0; left > 0; --left)
    contenders_.push_back(std::make_unique<Contender>(*this, scheduler, machines, knobs));
}

LockWorkload::~LockWorkload() = default;

void LockWorkload::start() {
  for (const auto& contender : contenders_) contender->grant();
}

}  // namespace holdfast::sim
