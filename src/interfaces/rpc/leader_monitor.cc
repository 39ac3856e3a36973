#include "rpc/leader_monitor.h"

#include <map>

#include "base/errors.h"
#include "base/mutex.h"

namespace holdfast::rpc {

namespace {
constexpr int kLooksWithoutLeaderMax = 3;
}  // namespace

absl::Status fenced_stream_error() {
  return absl::UnavailableError("holdfast: this member is fenced; try another member");
}

class LeaderMonitor::Core : public std::enable_shared_from_this<LeaderMonitor::Core> {
 public:
  Core(const consensus::MemberInfo& member, env::Executor& executor, env::Duration interval)
      : member_(member), executor_(executor), interval_(interval) {}

  void arm() {
    executor_.post_periodic(interval_, [weak = weak_from_this()] {
      if (auto core = weak.lock()) core->look();
    });
  }

  uint64_t add(grpc::StreamCallRef call, bool requires_leader) {
    const MutexLock lock(mutex_);
    (requires_leader ? calls_ : leaderless_calls_).emplace(++last_id_, std::move(call));
    return last_id_;
  }

  void remove(uint64_t id) {
    std::map<uint64_t, grpc::StreamCallRef>::node_type removed;  // destroyed after the lock is released
    const MutexLock lock(mutex_);
    removed = (calls_.contains(id) ? calls_ : leaderless_calls_).extract(id);
  }

  void stop() {
    const MutexLock lock(mutex_);
    stopped_ = true;
  }

 private:
  void look() {
    std::map<uint64_t, grpc::StreamCallRef> ended;
    consensus::Fence fence = consensus::Fence::none;
    {
      // The lock is held while member_ is used, so that nothing uses it after stop() has returned.
      const MutexLock lock(mutex_);
      if (stopped_) return;
      looks_without_leader_ = member_.leader() ? 0 : looks_without_leader_ + 1;
      fence = member_.fence();
      if (looks_without_leader_ >= kLooksWithoutLeaderMax || fence == consensus::Fence::other_history) {
        ended.swap(calls_);
        if (fence != consensus::Fence::none) ended.merge(leaderless_calls_);
      }
    }
    // After events from another history, resuming at the next revision would silently skip the cluster's events.
    for (auto& [id, call] : ended)
      finish(std::move(call),
             fence == consensus::Fence::none ? error(EtcdError::no_leader)
             : fence != consensus::Fence::other_history
                 ? fenced_stream_error()
                 : absl::DataLossError(
                       "holdfast: this member has a different history from its cluster; read the keys again"));
    arm();
  }

  static void finish(grpc::StreamCallRef call, const absl::Status& status) {
    net::IoThread& thread = call->executor();
    thread.post([call = std::move(call), status] { call->finish(status); });
  }

  const consensus::MemberInfo& member_;
  env::Executor& executor_;
  const env::Duration interval_;
  int64_t looks_without_leader_ = 0;  // used on the executor only
  Mutex mutex_;
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t last_id_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, grpc::StreamCallRef> calls_ ABSL_GUARDED_BY(mutex_);
  std::map<uint64_t, grpc::StreamCallRef> leaderless_calls_ ABSL_GUARDED_BY(mutex_);  // from watch_fence()
};

LeaderMonitor::LeaderMonitor(const consensus::MemberInfo& member, env::Executor& executor,
                             env::Duration election_timeout)
    : core_(std::make_shared<Core>(member, executor, election_timeout)) {}

LeaderMonitor::~LeaderMonitor() { core_->stop(); }

void LeaderMonitor::start() { core_->arm(); }

LeaderMonitor::Ticket LeaderMonitor::watch(grpc::StreamCallRef call) {
  return {core_, core_->add(std::move(call), true)};
}

LeaderMonitor::Ticket LeaderMonitor::watch_fence(grpc::StreamCallRef call) {
  return {core_, core_->add(std::move(call), false)};
}

LeaderMonitor::Ticket::Ticket(Ticket&& other) noexcept
    : core_(std::move(other.core_)), id_(std::exchange(other.id_, 0)) {}

LeaderMonitor::Ticket& LeaderMonitor::Ticket::operator=(Ticket&& other) noexcept {
  std::swap(core_, other.core_);
  std::swap(id_, other.id_);
  return *this;
}

LeaderMonitor::Ticket::~Ticket() {
  if (core_) core_->remove(id_);
}

}  // namespace holdfast::rpc
