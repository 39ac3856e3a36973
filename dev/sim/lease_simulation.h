// Runs one simulation of clients with leases. It works like simulate(), but checks that no lease expires early despite
// faults and changes of leader (LEA-08, LEA-13, TRP-25, TRP-27), and that all leases expire after healing. Clocks have
// no faults, because a TTL depends on them. LeaseWorkload simulates the clients, which grant leases, renew them and
// wait for them to expire. Any response that denies a lease counts as its end. Other clients compete for a lock.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "client/lease_keeper.h"
#include "sim/checkers.h"
#include "sim/knobs.h"
#include "sim/library_client.h"
#include "sim/machine.h"
#include "sim/simulation.h"

namespace holdfast::sim {

// Simulated clients with leases. Each grants a lease, attaches a key, sends keep-alives for a while through random
// members, and then polls until the key is gone. The records are checked by check_lease().
class LeaseWorkload {
 public:
  struct Counts {
    uint64_t operations = 0;
    uint64_t acknowledged = 0;
    uint64_t kept_alive = 0;
    uint64_t ended = 0;  // leases whose expiry was observed
  };
  LeaseWorkload(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs);

  void start();
  // Stops granting and renewing leases. The clients continue to poll until their keys are gone.
  void stop() { stopped_ = true; }
  bool idle() const;

  std::vector<LeaseHistory> records() const;
  const Counts& counts() const { return counts_; }

 private:
  struct Client {
    int id = 0;
    size_t machine = 0;  // of the last request
    LeaseHistory lease;
    std::string key;
    int renewals_left = 0;
    bool has_lease = false;
    uint64_t call = 0;  // number of the current or last request
    bool busy = false;
    std::unique_ptr<LibraryClient> library;       // null: calls the members directly
    std::unique_ptr<client::LeaseKeeper> keeper;  // while the library renews the lease
  };
  class Renewals;
  // After an error, the request may have taken effect.
  using Response = absl::StatusOr<std::string>;
  struct Call {
    int client;
    uint64_t number;
    Responded done;
  };

  void later(Client& client, env::Duration wait, void (LeaseWorkload::*step)(Client&));
  void grant(Client& client);
  void hang_key(Client& client);
  void next(Client& client);
  void keep_alive(Client& client);
  void start_keeper(Client& client);
  void look(Client& client);
  void ask_time_to_live(Client& client);
  void lease_is_gone(Client& client);
  void send(Client& client, EncodedRequest request, Responded done);
  void finish(Call& call, const Response& response);
  env::Duration travel() { return env::Duration(random_.between(20'000, 1'000'000)); }
  bool strikes(uint32_t ppm) { return ppm != 0 && random_.below(1'000'000) < ppm; }

  SimScheduler& scheduler_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  const ClientKnobs knobs_;
  Random random_;
  std::vector<Client> clients_;
  std::vector<LeaseHistory> finished_;
  Counts counts_;
  bool stopped_ = false;
};

SimReport simulate_leases(const SimOptions& options);

}  // namespace holdfast::sim
