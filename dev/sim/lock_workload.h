// LockWorkload simulates clients that compete for one lock, and checks that only one holds it at a time. An impatient client
// retries with the same lease, while its abandoned attempt continues for a while, like a call on a stalled member.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "sim/knobs.h"
#include "sim/machine.h"

namespace holdfast::sim {

class LockWorkload {
 public:
  LockWorkload(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs,
               std::function<void(std::string)> violate);
  ~LockWorkload();

  void start();
  // Each client revokes its lease when its current attempt has ended or been abandoned.
  void stop() { stopped_ = true; }
  uint64_t acquisitions() const { return acquisitions_; }

 private:
  class Contender;

  const std::function<void(std::string)> violate_;
  Random random_;
  std::vector<std::unique_ptr<Contender>> contenders_;
  const Contender* holder_ = nullptr;
  uint64_t acquisitions_ = 0;
  bool stopped_ = false;
};

}  // namespace holdfast::sim
