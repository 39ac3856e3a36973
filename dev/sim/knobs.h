// Knobs holds the parameters of a simulation run: cluster size, member settings, network, faults and client behaviour.
// All of them come from the seed. config_of() derives one member's settings from them.
#pragma once

#include <cstdint>
#include <string>

#include "backend/lmdb/lmdb_engine.h"
#include "base/random.h"
#include "cluster/member_config.h"
#include "env/clock.h"
#include "sim/machine.h"
#include "sim/network.h"

namespace holdfast::sim {

struct ClientKnobs {
  // The clients use the client library. Otherwise, each request goes to one member, once.
  bool library = false;
  int clients = 4;
  bool keeps_a_key = false;  // one key is put before all others and never deleted
  bool monitors = false;     // also one client per machine that reads from it all the time
  int keys = 10;
  size_t key_padding = 0;  // bytes that are added to every third key
  int watchers = 3;
  env::Duration think_min{0};  // pause between a response and the next operation
  env::Duration think_max{0};
  env::Duration timeout_min = std::chrono::milliseconds(500);
  env::Duration timeout_max = std::chrono::seconds(9);
  // Relative weights of the operations.
  uint32_t puts = 30, ranges = 25, deletes = 8, txns = 25, compactions = 1, leases = 2;
  uint32_t replacing_txn_ppm = 0;  // of txns: they also delete all keys from one on, even those that they put
  // An operator occasionally defragments members, and frees space when the NOSPACE alarm is raised.
  bool has_operator = false;
  // Another client repeats this: it creates many keys, deletes them and compacts. So there is never much data.
  int churn_rounds = 0;
  bool stalls_a_watcher = false;  // it watches all keys, and reads nothing until the faults end
  size_t value_bytes_max = 64;
  uint32_t big_value_ppm = 0;  // of puts
  size_t big_value_bytes = 100'000;
  uint32_t lost_request_ppm = 0;  // between client and member
  uint32_t lost_response_ppm = 0;
  // Maximum length of occasional pauses of a client.
  env::Duration rest_max{0};
  env::Duration read_time_max{0};       // see Machine
  size_t fragment_bytes_max = 2 << 20;  // likewise
};

struct Knobs {
  int members = 3;   // initial members
  int machines = 3;  // initial members and spare machines that may join
  int members_max = 3;
  env::Duration between_changes{0};         // average time between membership changes; 0: none
  bool learners_stay = false;               // members join only as learners and aren't promoted
  bool address_mistakes = false;            // members are added with the address of a running one, and removed again
  std::vector<uint64_t> leader_priorities;  // by machine; empty: the default
  backend::LmdbOptions database{.map_bytes = 1 << 30, .reserve_bytes = 64 << 10};
  cluster::MemberConfig config;  // common settings; name and data_dir are set per member
  Wiring wiring = Wiring::own_executors;
  SimProcess::Options process;  // of the members, without the seed
  LinkQuality link;
  env::Duration chaos{0};           // length of the phase with faults
  env::Duration between_faults{0};  // on average
  ClientKnobs clients;
  size_t snapshot_piece_bytes = 65'536;  // size of the pieces in which snapshots are sent
  bool refused_dials = false;            // connections to a dead process are refused (peer_traffic.h)
  bool clock_faults = true;              // clocks may jump or run at a wrong rate
  bool detects_stalls = false;           // members run jobs::StallMonitor
  bool keeps_minority_down = false;      // after the faults, until the others have served requests
  bool busy_io_threads = false;          // at times, each turn of an I/O thread's event loop takes long
};

// Draws the parameters. `members` or `chaos` 0: chosen from the seed.
Knobs draw_knobs(Random& random, int members, env::Duration chaos);

// Draws the quota, and adds the operator that a Workload needs with one.
void draw_quota(Random& random, Knobs& knobs);

// Draws the other limits of limits/limit_table.h that apply below the transport layer. In some runs, adds a client that
// passes several times the quota and the index limit through the database.
void draw_limits(Random& random, Knobs& knobs);

// Draws the size of fragments and the number of scans. Some runs get many watchers on busy I/O threads, so that they
// fall behind.
void draw_watches(Random& random, Knobs& knobs);

// Turns --initial-cluster-state=auto on, and adds spare machines.
void draw_auto(Random& random, Knobs& knobs);

// Replaces the drawn settings of the members by those of a server without flags.
void use_production_settings(Knobs& knobs);

// Draws the kind and the lifetime of tokens.
void draw_tokens(Random& random, cluster::MemberConfig& config);

// Settings of one member: the common ones with its name, directories and addresses, and the initial members.
cluster::MemberConfig config_of(const Knobs& knobs, int machine);

}  // namespace holdfast::sim
