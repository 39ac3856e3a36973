// Stores the cluster's alarms (etcd v3alarm; MNT-01..03, BKT-05). Alarms are raised and cleared through the Raft log
// and stored in the bucket `alarm`, so they are the same on every member. Only the apply owner (the executor that
// applies committed entries) changes them.
#pragma once

#include <atomic>
#include <compare>
#include <optional>
#include <set>
#include <vector>

#include "backend/backend.h"
#include "base/mutex.h"
#include "base/types.h"
#include "env/metrics.h"

namespace holdfast::apply {

// The values of etcdserverpb.AlarmType. Unknown values, which a newer member may send, are kept.
enum class AlarmType : int { none = 0, nospace = 1, corrupt = 2 };

struct Alarm {
  MemberId member;
  AlarmType type = AlarmType::none;
  bool operator==(const Alarm&) const = default;
};

class AlarmStore {
 public:
  explicit AlarmStore(env::Metrics& metrics) : metrics_(metrics) {}

  // --- any thread ---

  // Returns the alarms of this type, or all for `none`, ordered by type and then by member.
  std::vector<Alarm> list(AlarmType type = AlarmType::none) const;
  bool has_nospace() const { return nospace_.load(std::memory_order_acquire) > 0; }
  bool has_corrupt() const { return corrupt_.load(std::memory_order_acquire) > 0; }

  // --- apply owner only ---

  // Replaces all alarms by those in the bucket. Returns DataLoss if a record is corrupt.
  absl::Status restore(backend::ReadView& view);
  // Raises an alarm and stores it, unless it is already raised.
  void activate(const Alarm& alarm, backend::Backend& backend);
  // Clears an alarm. Returns false if there is no such alarm. Member 0 is not a wildcard (MNT-01).
  bool deactivate(const Alarm& alarm, backend::Backend& backend);

 private:
  struct Order {
    bool operator()(const Alarm& a, const Alarm& b) const {
      return a.type != b.type ? a.type < b.type : a.member < b.member;
    }
  };
  void count(AlarmType type, int change);
  void export_metric(const Alarm& alarm, double value);  // MET-30

  env::Metrics& metrics_;
  mutable Mutex mutex_;
  std::set<Alarm, Order> alarms_ ABSL_GUARDED_BY(mutex_);
  std::atomic<int> nospace_ = 0;
  std::atomic<int> corrupt_ = 0;
};

}  // namespace holdfast::apply
