// WatchClients simulates clients that each watch one range; check() compares the events they received with the changes
// that members applied. They use either the client library's Watcher or a member's watch hub directly. Direct clients
// read quickly or slowly, and sometimes resume on another member or restart at the compacted revision. Some clients
// request fragmented responses, which are reassembled before the check.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/random.h"
#include "sim/checkers.h"
#include "sim/knobs.h"
#include "sim/machine.h"

namespace holdfast::sim {

class WatchClients {
 public:
  // Clients of the library log in as `user`, if that isn't empty.
  WatchClients(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs,
               const std::string& user, uint64_t seed);
  ~WatchClients();

  void start();
  // From now on all clients read at once and stay connected to their member.
  void settle() { settled_ = true; }
  // Call after each task of a member's apply executor. Adds the store's new changes to the true ones. (StateDigests
  // finds members that differ.)
  void learn(Machine& machine);
  // Returns true if all clients have received all changes.
  bool complete() const;
  // Checks the events received so far. Skips those of revisions that were compacted before they could be read.
  Verdict check() const;

  uint64_t events() const { return events_; }
  // Lists how far each client has got, for a report.
  std::string describe() const;

 private:
  class Client;
  class DirectWatch;
  class LibraryWatch;
  // Checks the previous pair of an event.
  void check_previous(int64_t revision, const KvPair& previous);

  SimScheduler& scheduler_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  Random random_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<WatchEvent> truth_;
  int64_t known_ = 1;          // highest revision in truth_
  std::set<int64_t> unknown_;  // revisions that were compacted in the task that applied them
  bool settled_ = false;
  Verdict verdict_;  // a violation that a client has noticed
  uint64_t events_ = 0;
};

}  // namespace holdfast::sim
