// Simulates HTTP requests and snapshot transfers between members. SimRemoteCalls carries the requests,
// and SnapshotStream transfers a snapshot in pieces. Connections to a process that has exited are refused.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "cluster/remote_cluster.h"
#include "consensus/peers.h"
#include "consensus/received_snapshots.h"
#include "consensus/snapshot.h"
#include "server/lease_requests.h"
#include "sim/machine.h"
#include "sim/network.h"

namespace holdfast::sim {

// Simulates refused connections: a dial to a machine whose process has exited fails at once (peer/streams). The
// dialing member can then start an election without waiting for the lost leader (ElectionAfterLeaderExit). A
// machine without power doesn't respond. Call when the process on `gone` has exited. Every serving member dials it
// once, within a short time, unless the link is blocked. The refusal may arrive after the machine was started again.
void refuse_dials(SimScheduler& scheduler, SimNetwork& network, Machine& gone,
                  const std::vector<std::unique_ptr<Machine>>& machines);

// Simulates the HTTP calls between members over the simulated network. Requests and responses may be delayed or lost
// with their connection. The caller then gets an error after its timeout. Belongs to one process. Responses that arrive
// after it exits are dropped.
class SimRemoteCalls final : public cluster::RemoteCluster, public server::LeaderLessor {
 public:
  SimRemoteCalls(SimScheduler& scheduler, SimNetwork& network, Machine& self,
                 std::function<Machine*(const std::string&)> find_url);

  void get_members(const Request& request, Done<Membership> done) override;
  void get_versions(const Request& request, Done<Versions> done) override;
  void get_status(const Request& request, const std::vector<std::string>& own_urls,
                  Done<cluster::MemberStatus> done) override;
  void is_downgrading(const Request& request, Done<bool> done) override;
  void get_hash(const Request& request, ClusterId cluster, Revision revision, Done<mvcc::HashResult> done) override;
  void request_repair(const Request& request, std::string body, Done<std::string> done) override;
  void promote(const Request& request, MemberId id, const std::string& token,
               Done<std::vector<membership::MemberRecord>> done) override;

  void renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) override;
  void time_to_live(Question question, server::LeaseKeys keys,
                    UniqueFunction<void(absl::StatusOr<server::LeaseInfo>)> done) override;

 private:
  template <class T>
  struct Call;
  // Runs on the called machine's RPC executor and responds there at most once.
  template <class T>
  using Serve = UniqueFunction<void(Machine&, Done<T>)>;
  template <class T>
  void call(const Request& request, Serve<T> serve, Done<T> done, bool is_repair = false);

  SimScheduler& scheduler_;
  SimNetwork& network_;
  Machine& self_;
  const std::function<Machine*(const std::string&)> find_url_;
};

// Sends a snapshot from one machine to another over the simulated network. The sender's bulk executor reads the
// body piece by piece; the receiver writes the pieces to its disk and passes the complete file to its member, as
// peer/snapshots do. Only one piece is in flight at a time.
//
// The sender's member gets exactly one result, unless its process exits first. If the receiver's response is lost, the
// result is a failure, even if the receiver has installed the snapshot.
//
// Shared by its pending tasks.
class SnapshotStream : public std::enable_shared_from_this<SnapshotStream> {
 public:
  // `piece_bytes`: size of a piece; larger for a very large body, to limit the number of pieces.
  SnapshotStream(SimScheduler& scheduler, SimNetwork& network, Machine& from, Machine& to,
                 consensus::OutgoingSnapshot snapshot, size_t piece_bytes);
  // Must be called from a task of the sender.
  void start();
  // Aborts the transfer without reporting a result. Call it when the sender's process has exited.
  void give_up();
  // Cancels the transfer at the sender's request. The result is reported as a failure.
  void cut();
  bool over() const { return over_; }
  MemberId to_member() const { return to_member_; }

 private:
  template <class Act>
  void on_sender(Act act);
  template <class Act>
  void on_receiver(Act act);
  void read();
  void watch();
  void write(std::string piece);
  void complete();
  void respond_with(const absl::Status& result);
  void respond(env::Instant leaves, UniqueFunction<void()> then);
  void broke();
  void finish(raft::SnapshotStatus status);
  void discard();

  SimScheduler& scheduler_;
  SimNetwork& network_;
  Machine& from_;
  Machine& to_;
  const uint64_t from_start_;
  const uint64_t to_start_;  // 0: the receiver was down
  const MemberId to_member_;
  const size_t piece_bytes_;
  consensus::OutgoingSnapshot snapshot_;
  std::shared_ptr<consensus::SnapshotDownload>
      download_;  // shared with the receiver's tasks; null before the first piece
  uint64_t steps_ = 0;
  bool end_on_its_way_ = false;  // the final message is in flight: the receiver may still complete the transfer
  bool over_ = false;
};

}  // namespace holdfast::sim
