#include "sim/peer_traffic.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/version.h"

namespace holdfast::sim {

namespace {
constexpr uint64_t kRefusalBytes = 60;
// Longest interval between two dials of a peer, in nanoseconds.
constexpr int64_t kDialIntervalMax = 100'000'000;
}  // namespace

void refuse_dials(SimScheduler& scheduler, SimNetwork& network, Machine& gone,
                  const std::vector<std::unique_ptr<Machine>>& machines) {
  const MemberId id = gone.id();
  for (const auto& machine : machines) {
    if (machine.get() == &gone || !machine->serving()) continue;
    const env::Duration dial(scheduler.random().between(0, kDialIntervalMax));
    scheduler.after(
        dial, [&network, &gone, id, last = gone.starts(), &other = *machine, start = machine->starts(), &scheduler] {
          if (!gone.down() || gone.starts() != last || network.blocked(other.address(), gone.address())) return;
          network.carry(
              gone.address(), other.address(), kRefusalBytes, scheduler.now(),
              [id, &other, start] {
                if (other.starts() == start && other.serving()) other.member().report_gone(id);
              },
              [] {});
        });
  }
}

namespace {

constexpr uint64_t kQuestionBytes = 200;
constexpr uint64_t kResponseBytes = 400;

absl::Status unavailable(std::string_view why) { return make_status(absl::StatusCode::kUnavailable, why); }

}  // namespace

template <class T>
struct SimRemoteCalls::Call {
  Machine& from;
  const uint64_t start;
  env::Executor& reply_on;
  Done<T> done;
  bool over = false;

  void respond(absl::StatusOr<T> result) {
    if (over || from.starts() != start || from.process() == nullptr || !from.process()->alive()) return;
    over = true;
    reply_on.post([done = std::move(done), result = std::move(result)]() mutable { done(std::move(result)); });
  }
};

SimRemoteCalls::SimRemoteCalls(SimScheduler& scheduler, SimNetwork& network, Machine& self,
                               std::function<Machine*(const std::string&)> find_url)
    : scheduler_(scheduler), network_(network), self_(self), find_url_(std::move(find_url)) {}

template <class T>
void SimRemoteCalls::call(const Request& request, Serve<T> serve, Done<T> done, bool is_repair) {
  // Shared by the response, the broken connection and the timeout.
  auto call = std::make_shared<Call<T>>(Call<T>{self_, self_.starts(), *request.reply_on, std::move(done)});
  request.reply_on->post_after(request.timeout, [call] { call->respond(unavailable("no answer in time")); });
  Machine* to = find_url_(request.url);
  const env::Instant now = self_.process()->effect_time();
  if (to == nullptr) {
    scheduler_.at(now, [call] { call->respond(unavailable("no such host")); });
    return;
  }
  SimNetwork& network = network_;
  network_.carry(
      self_.address(), to->address(), kQuestionBytes, now,
      [call, to, is_repair, &network, &scheduler = scheduler_, serve = std::move(serve)]() mutable {
        const auto reply = [call, to, &network](env::Instant leaves, absl::StatusOr<T> result) {
          network.carry(
              to->address(), call->from.address(), kResponseBytes, leaves,
              [call, result = std::move(result)]() mutable { call->respond(std::move(result)); }, [] {});
        };
        const bool responds = to->serving() || (std::is_same_v<T, cluster::MemberStatus> && to->waiting() != nullptr) ||
                              (is_repair && to->repairing() != nullptr);
        if (!responds) return reply(scheduler.now(), unavailable("connection refused"));
        to->rpc().post([to, reply, serve = std::move(serve)]() mutable {
          serve(*to, [to, reply](absl::StatusOr<T> result) { reply(to->process()->effect_time(), std::move(result)); });
        });
      },
      [call] { call->respond(unavailable("connection reset")); });
}

void SimRemoteCalls::get_members(const Request& request, Done<Membership> done) {
  call<Membership>(
      request,
      [](Machine& to, Done<Membership> respond) {
        const consensus::MemberInfo& info = to.member().info();
        Membership membership{info.cluster_id(), {}};
        const auto cluster = info.cluster();
        // A member that knows the cluster only from its flags may have an outdated list, and keeps it
        // while there is no leader. Administrators don't let new members join through it; in etcd, such a
        // list misleads new members.
        if (!cluster->is_established()) return respond(unavailable("knows nobody yet"));
        for (const auto& [id, member] : cluster->members()) membership.members.push_back(member);
        respond(std::move(membership));
      },
      std::move(done));
}

void SimRemoteCalls::get_versions(const Request& request, Done<Versions> done) {
  call<Versions>(
      request,
      [](Machine& to, Done<Versions> respond) {
        const consensus::MemberInfo& info = to.member().info();
        const auto version = info.cluster()->version();
        respond(Versions{.server = std::string(membership::kEtcdVersion),
                         .cluster = version ? version->to_string() : "not_decided",
                         .is_holdfast = true});
      },
      std::move(done));
}

void SimRemoteCalls::get_status(const Request& request, const std::vector<std::string>& own_urls,
                                Done<cluster::MemberStatus> done) {
  call<cluster::MemberStatus>(
      request,
      [own_urls](Machine& to, Done<cluster::MemberStatus> respond) {
        startup::AutoFinder* const finder = to.waiting();
        if (finder != nullptr) finder->on_call_from(own_urls);
        const auto status =
            cluster::parse_member_status(to_json(finder != nullptr ? finder->status() : to.member().status()));
        if (!status) return respond(unavailable("it hasn't started yet"));
        respond(*status);
      },
      std::move(done));
}

void SimRemoteCalls::request_repair(const Request& request, std::string body, Done<std::string> done) {
  call<std::string>(
      request,
      [body = std::move(body)](Machine& to, Done<std::string> respond) {
        if (startup::DataRepair* repair = to.repairing()) return repair->respond(body, std::move(respond));
        if (!to.serving()) return respond(unavailable("it hasn't started yet"));
        to.member().repair_source().respond(body, std::move(respond));
      },
      std::move(done), /*is_repair=*/true);
}

void SimRemoteCalls::is_downgrading(const Request& request, Done<bool> done) {
  call<bool>(
      request,
      [](Machine& to, Done<bool> respond) {
        to.member().proposer().wait_read({.reply_on = &to.rpc()},
                                         [&to, respond = std::move(respond)](const absl::Status& status) mutable {
                                           if (!status.ok()) return respond(unavailable(message(status)));
                                           respond(to.member().info().cluster()->downgrade().enabled);
                                         });
      },
      std::move(done));
}

void SimRemoteCalls::get_hash(const Request& request, ClusterId cluster, Revision revision,
                              Done<mvcc::HashResult> done) {
  call<mvcc::HashResult>(
      request,
      [cluster, revision](Machine& to, Done<mvcc::HashResult> respond) {
        if (to.member().info().cluster_id() != cluster) return respond(error(EtcdError::cluster_id_mismatch));
        to.member().operations().comparable_hash_kv(to.rpc(), revision, std::move(respond));
      },
      std::move(done));
}

void SimRemoteCalls::promote(const Request& request, MemberId id, const std::string& token,
                             Done<std::vector<membership::MemberRecord>> done) {
  using Members = std::vector<membership::MemberRecord>;
  call<Members>(
      request,
      [id, token](Machine& to, Done<Members> respond) {
        to.member().cluster_services().membership.promote(
            to.root_context(), id, token, [respond = std::move(respond)](absl::StatusOr<Members> members) mutable {
              const absl::Status status = members.status();
              if (status.ok() || is(status, EtcdError::member_not_found) || is(status, EtcdError::member_not_learner) ||
                  is(status, EtcdError::learner_not_ready))
                return respond(std::move(members));
              respond(make_status(absl::StatusCode::kUnknown,
                                  fmt::format("member promote: unknown error({})", message(status))));
            });
      },
      std::move(done));
}

namespace {
// Peers distinguish only this error.
absl::Status as_peers_see(const absl::Status& status) {
  if (is(status, EtcdError::lease_not_found)) return status;
  return unavailable(message(status));
}
}  // namespace

void SimRemoteCalls::renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) {
  call<int64_t>(
      {question.url, question.call_timeout, question.reply_on},
      [id = question.id](Machine& to, Done<int64_t> respond) {
        to.member().leases().renew_for_peer(to.rpc(), id,
                                            [respond = std::move(respond)](const absl::StatusOr<int64_t>& ttl) mutable {
                                              ttl.ok() ? respond(*ttl) : respond(as_peers_see(ttl.status()));
                                            });
      },
      std::move(done));
}

void SimRemoteCalls::time_to_live(Question question, server::LeaseKeys keys,
                                  UniqueFunction<void(absl::StatusOr<server::LeaseInfo>)> done) {
  using Info = server::LeaseInfo;
  call<Info>(
      {question.url, question.call_timeout, question.reply_on},
      [id = question.id, keys](Machine& to, Done<Info> respond) {
        to.member().leases().time_to_live_for_peer(
            to.rpc(), id, keys, [respond = std::move(respond)](absl::StatusOr<Info> info) mutable {
              info.ok() ? respond(*std::move(info)) : respond(as_peers_see(info.status()));
            });
      },
      std::move(done));
}

namespace {
// The transfer fails after this time without a response, as in peer/.
constexpr env::Duration kSilenceMax = std::chrono::seconds(5);
constexpr uint64_t kSnapshotResponseBytes = 64;
// Each piece waits for the response to the previous one. Large bodies are sent in larger pieces, because otherwise they
// would take minutes even over a good network.
constexpr uint64_t kPiecesMax = 200;
}  // namespace

SnapshotStream::SnapshotStream(SimScheduler& scheduler, SimNetwork& network, Machine& from, Machine& to,
                               consensus::OutgoingSnapshot snapshot, size_t piece_bytes)
    : scheduler_(scheduler),
      network_(network),
      from_(from),
      to_(to),
      from_start_(from.starts()),
      to_start_(to.serving() ? to.starts() : 0),
      to_member_(snapshot.message.to),
      piece_bytes_(std::max<uint64_t>(piece_bytes, snapshot.body_bytes / kPiecesMax)),
      snapshot_(std::move(snapshot)) {}

template <class Act>
void SnapshotStream::on_sender(Act act) {
  if (over_ || from_.starts() != from_start_ || !from_.running()) return;
  from_.bulk().post([self = shared_from_this(), act = std::move(act)]() mutable {
    if (!self->over_) act(*self);
  });
}

template <class Act>
void SnapshotStream::on_receiver(Act act) {
  if (to_.starts() != to_start_ || !to_.running()) return;
  to_.bulk().post([self = shared_from_this(), act = std::move(act)]() mutable { act(*self); });
}

void SnapshotStream::start() {
  if (to_start_ == 0) return on_sender([](SnapshotStream& s) { s.finish(raft::SnapshotStatus::failed); });
  on_sender([](SnapshotStream& s) { s.read(); });
}

void SnapshotStream::read() {
  std::string piece(piece_bytes_, '\0');
  const absl::StatusOr<size_t> size = snapshot_.body->read(piece);
  if (!size.ok()) return finish(raft::SnapshotStatus::failed);
  piece.resize(*size);
  watch();
  end_on_its_way_ = piece.empty();
  const uint64_t bytes = piece.size() + kSnapshotResponseBytes;
  network_.carry(
      from_.address(), to_.address(), bytes, from_.process()->effect_time(),
      [self = shared_from_this(), piece = std::make_unique<std::string>(std::move(piece))] {
        self->on_receiver([piece = std::move(*piece)](SnapshotStream& s) mutable {
          if (piece.empty()) return s.complete();
          if (!s.over_) s.write(std::move(piece));
        });
      },
      [self = shared_from_this()] { self->broke(); });
}

void SnapshotStream::broke() {
  end_on_its_way_ = false;
  if (over_) return on_receiver([](SnapshotStream& s) { s.discard(); });
  on_sender([](SnapshotStream& s) { s.finish(raft::SnapshotStatus::failed); });
}

void SnapshotStream::cut() {
  on_sender([](SnapshotStream& s) { s.finish(raft::SnapshotStatus::failed); });
}

void SnapshotStream::watch() {
  scheduler_.after(kSilenceMax, [self = shared_from_this(), step = ++steps_] {
    if (self->steps_ == step) self->on_sender([](SnapshotStream& s) { s.finish(raft::SnapshotStatus::failed); });
  });
}

void SnapshotStream::write(std::string piece) {
  if (download_ == nullptr) {
    download_ = std::make_shared<consensus::SnapshotDownload>();
    download_->is_expected = true;
    // An old and a new leader may send snapshots of the same index at the same time.
    download_->path =
        fmt::format("{}/tmp{:016x}-{:x}{}", to_.snap_dir(), snapshot_.message.snapshot->metadata.index.value,
                    scheduler_.now().nanoseconds, from_.address().value);
    download_->sender = from_.name();
    download_->announced_bytes = snapshot_.body_bytes;
    to_.snapshot_admission().admit(to_.disk(), *download_, scheduler_.now());
  }
  download_->write(to_.disk(), piece);
  if (!download_->status.ok()) return respond_with(download_->status);
  respond(to_.process()->effect_time(),
          [self = shared_from_this()] { self->on_sender([](SnapshotStream& s) { s.read(); }); });
}

void SnapshotStream::complete() {
  if (download_ == nullptr || download_->size != snapshot_.body_bytes)
    return respond_with(absl::DataLossError("unexpected EOF"));
  absl::Status result = download_->complete(to_.disk());
  if (result.ok()) result = to_.member().receive_snapshot(std::move(snapshot_.message), download_->path);
  respond_with(result);
  download_ = nullptr;  // the file is deleted, or the member owns it
}

void SnapshotStream::respond_with(const absl::Status& result) {
  if (download_ != nullptr) to_.snapshot_admission().on_result(*download_, result, scheduler_.now());
  respond(to_.process()->effect_time(), [self = shared_from_this(), result] {
    self->on_sender([result](SnapshotStream& s) {
      if (absl::IsResourceExhausted(result)) s.from_.member().report_snapshot_refused(s.to_member_);
      s.finish(result.ok() ? raft::SnapshotStatus::finished : raft::SnapshotStatus::failed);
    });
  });
}

void SnapshotStream::respond(env::Instant leaves, UniqueFunction<void()> then) {
  // If the response is lost, the sender's timeout ends the transfer.
  network_.carry(to_.address(), from_.address(), kSnapshotResponseBytes, leaves, std::move(then), [] {});
}

void SnapshotStream::finish(raft::SnapshotStatus status) {
  give_up();
  member::Member& member = from_.member();
  if (status == raft::SnapshotStatus::failed) member.report_unreachable(to_member_);
  member.report_snapshot(to_member_, status);
}

void SnapshotStream::give_up() {
  if (std::exchange(over_, true)) return;
  snapshot_.body.reset();
  if (!end_on_its_way_) on_receiver([](SnapshotStream& s) { s.discard(); });
}

void SnapshotStream::discard() {
  if (download_ == nullptr) return;
  download_->discard(to_.disk());
  download_ = nullptr;
}

}  // namespace holdfast::sim
