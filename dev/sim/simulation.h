// simulate() runs a whole cluster in one thread from one seed. First, clients send requests while the nemesis injects
// faults. Then all faults are repaired, and the cluster must converge within a time limit and serve requests through
// every member. Finally the recorded history is checked. The same seed and options give the same run, bit for bit.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "env/clock.h"
#include "sim/excuses.h"
#include "sim/swarm.h"

namespace holdfast::sim {

struct SimOptions {
  uint64_t seed = 1;
  int members = 0;                 // 0: from the seed, 1 to 7
  env::Duration chaos{0};          // length of the phase with faults; 0: from the seed
  env::Duration until{INT64_MAX};  // virtual time at which the run ends, in any phase; then nothing is checked
  bool trace = false;              // logs all events to stderr
  bool direct = false;             // clients call the members directly, without the client library
  bool auth = false;               // clients log in, and their permissions change; not with `direct`
  bool auto_membership = false;    // --initial-cluster-state=auto, with lost disks and changing lists
  bool prefix_rules = false;       // prefixes have write weights, and one has a quota
  bool backup = false;             // the members back up to a store with faults
  // Three members with the settings of the Helm chart: the defaults, automatic membership and a backup.
  bool production = false;
};

struct SimReport {
  uint64_t seed = 0;
  int members = 0;
  env::Duration virtual_time{0};
  uint64_t events = 0;
  uint64_t operations = 0;
  uint64_t acknowledged = 0;
  uint64_t unknown = 0;
  uint64_t faults = 0;
  uint64_t snapshots_sent = 0;  // between members
  uint64_t snapshots_installed = 0;
  uint64_t joined = 0;  // members that joined, and members that were removed and wiped
  uint64_t left = 0;
  uint64_t rights_changes = 0;
  uint64_t denied = 0;  // operations without permission
  uint64_t digest = 0;
  EnumSet<Feature> features;
  EnumSet<FaultKind> fault_kinds;
  std::vector<UsedExcuse> excuses;
  std::string violation;  // empty: none
};

SimReport simulate(const SimOptions& options);

// Formats the report as one line.
std::string describe(const SimReport& report);

}  // namespace holdfast::sim
