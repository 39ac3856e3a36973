// Workload runs simulated clients that send random requests and record the history. Each has one operation in progress.
// If the response doesn't arrive in time, the outcome is recorded as unknown and the client continues.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "fmt/format.h"
#include "sim/checkers.h"
#include "sim/knobs.h"
#include "sim/kv_client.h"
#include "sim/machine.h"
#include "sim/rights.h"

namespace holdfast::sim {

class Workload {
 public:
  struct Counts {
    uint64_t operations = 0;
    uint64_t acknowledged = 0;
    uint64_t unknown = 0;
  };
  // With `rights`, the clients log in as different users and report their responses to it. That needs knobs.library.
  Workload(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs,
           PermissionChecker* rights = nullptr);

  void start();
  // Starts no new operations. Those in progress end or time out. The operator still frees space.
  void stop() { stopped_ = true; }
  bool idle() const;
  // Sends one put through that machine and then a linearizable read of its key. Both are recorded. `done` gets whether
  // both succeeded.
  void probe(size_t machine, UniqueFunction<void(bool)> done);

  // Records of all granted leases, for check_lease().
  std::vector<LeaseHistory> leases() const;

  const History& history() const { return recorder_.history(); }
  const Counts& counts() const { return counts_; }

 private:
  struct ClientBehavior {
    bool loyal = false;   // usually stays with its machine, whatever happens there
    bool reader = false;  // only reads, so it never waits for a write
    bool hasty = false;   // has short pauses and timeouts
    bool churns = false;  // see ClientKnobs::churn_rounds
  };
  struct Client {
    int id = 0;
    size_t machine = 0;  // of the last request
    uint64_t call = 0;   // number of the current or last call
    bool busy = false;
    bool asking = false;  // waits before its next operation
    ClientBehavior behavior;
    std::string user;
    std::unique_ptr<LibraryClient> library;  // null: calls the members directly, as root
  };
  enum class Kind : uint8_t { kv, grant, revoke, maintenance };
  struct Request {
    Kind kind = Kind::kv;
    KvOp op;
    int64_t lease = 0;  // key in leases_
    int64_t ttl_seconds = 0;
    EncodedRequest maintenance = {};
  };
  // A request in progress. Shared by its response, which may come too late, and its timeout.
  struct Call {
    int client;
    uint64_t number;
    size_t entry;  // index in the history, for kv requests
    Request request;
    UniqueFunction<void(const KvResponse&)> done;
  };

  void begin();
  void put_kept_key();
  void send_request_later(Client& client);
  void send_request(Client& client);
  // Sends a request and calls `done` once, with an unknown outcome if no response arrives in time.
  void send(Client& client, size_t machine, Request request, UniqueFunction<void(const KvResponse&)> done);
  void call_library(Client& client, size_t machine, env::Duration call_timeout, std::shared_ptr<Call> call);
  EncodedRequest encode_request(const Request& request) const;
  static KvResponse decode_kv_response(const Request& request, const absl::StatusOr<std::string>& response);
  void arrive(size_t machine, std::shared_ptr<Call> call);
  void respond(const std::shared_ptr<Call>& call, KvResponse result);
  void finish(Call& call, KvResponse result);
  void learn(const KvOp& op, const KvResponse& result);
  env::Duration travel();

  // The operator's steps, in their order. See ClientKnobs::has_operator.
  enum class OperatorStep : uint8_t { look, erase, compact, defragment, disarm };
  Client& operator_client() { return clients_[clients_.size() - 2]; }
  void operate_later();
  void operate(size_t machine, OperatorStep chore);

  // Keys of a lease have their own prefix, and only the end of the lease deletes them. If a client finds none after a
  // put was acknowledged, the lease has ended. In the model, the end of a lease is a deletion of the prefix that may
  // happen at any time after the grant request. The
  // prefix sorts before the other keys, so that deletions without an end don't reach it.
  struct Lease {
    LeaseHistory record;
    bool has_key = false;  // a put with this lease was acknowledged
  };
  static std::string prefix_of(int64_t lease) { return fmt::format("expiring{}/", lease); }
  bool draw_lease_request(Request& request);
  void learn_lease(const Request& request, env::Instant asked, bool had_key, const KvResponse& result);

  Request draw_request(const Client& client);
  KvOp next_churn();
  KvOp draw_operation();
  KvOp draw_put();
  KvOp draw_range(bool in_txn);
  KvOp draw_delete();
  int64_t draw_past_revision();
  KvOp draw_txn();
  KvCompare draw_compare();
  std::string draw_key();
  bool strikes(uint32_t ppm) { return ppm != 0 && random_.below(1'000'000) < ppm; }

  SimScheduler& scheduler_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  const ClientKnobs knobs_;
  PermissionChecker* const rights_;  // null: auth is off
  Random random_;
  HistoryRecorder recorder_;
  Counts counts_;
  std::vector<Client> clients_;
  bool stopped_ = true;
  bool lacks_space_ = false;  // a write was refused since the operator last looked
  int churn_steps_ = 0;
  uint64_t next_value_ = 1;
  // What clients know from responses. It is used to draw comparisons that hold and past revisions that exist.
  int64_t latest_revision_ = 1;
  int64_t compacted_ = 0;
  std::map<int64_t, Lease> leases_;
  int64_t next_lease_ = 1;
  std::vector<std::pair<std::string, KvPair>> recent_;  // some recently seen pairs
};

}  // namespace holdfast::sim
