#include "sim/machine.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "cluster/desired_members.h"
#include "datadir/file_names.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "server/long_reads.h"
#include "sim/literal_addresses.h"
#include "sim/peer_traffic.h"
#include "sim/simulated_backup.h"
#include "sim/simulated_lmdb.h"

namespace holdfast::sim {

namespace {
// How long a process continues after it has learned that its member was removed.
constexpr env::Duration kStopAfterRemoval = std::chrono::milliseconds(500);
// How long the threads may keep running after the member has stopped: the server closes its connections first.
constexpr env::Duration kExitMax = std::chrono::milliseconds(100);
// How long a member runs without the entries that it has lost, until an operator kills it.
constexpr env::Duration kEndAfterLoss = std::chrono::seconds(5);

LiteralAddresses addresses;

Index stored_index(member::Member& member) {
  backend::ReadView view = member.backend()->view();
  return Index(backend::read_consistent_index(view).index);
}

MemberId initial_member_id(const cluster::MemberConfig& config) {
  const auto initial_members = membership::bootstrap_members(config.initial_cluster, config.initial_cluster_token);
  CHECK(initial_members.ok());
  for (const membership::MemberRecord& m : *initial_members)
    if (m.name == config.name) return m.id;
  return {};
}
}  // namespace

// Sends a member's messages and snapshots over the simulated network.
class Machine::Link : public consensus::Peers {
 public:
  Link(Machine& machine, SimProcess& process) : machine_(machine), process_(process) {}
  void send(std::vector<raft::Message> messages) override {
    for (raft::Message& m : messages) {
      if (!known_.contains(m.to)) continue;
      if (machine_.is_clone_) {
        send_as_clone(m);
        continue;
      }
      if (m.type == raft::MessageType::vote_resp && !m.reject)
        machine_.given_votes_.push_back({m.term, m.to, process_.effect_time()});
      if (m.type == raft::MessageType::read_index_resp) check_read_index(m);
      if (Machine* other = wrong_machine_for(m.to); other != nullptr && !has_stream_from(m.to)) {
        misdeliver(*other, std::move(m));
      } else {
        machine_.world_.network.send(machine_.address_, std::move(m), process_.effect_time());
      }
    }
  }
  void send_snapshot(consensus::OutgoingSnapshot snapshot) override {
    ++machine_.snapshots_sent_;
    const MemberId to = snapshot.message.to;
    Machine* target = known_.contains(to) ? machine_.world_.find(to) : nullptr;
    if (target == nullptr || machine_.is_clone_ || wrong_machine_for(to) != nullptr) {
      machine_.member_->report_unreachable(to);
      return machine_.member_->report_snapshot(to, raft::SnapshotStatus::failed);
    }
    std::erase_if(streams_, [](const auto& stream) { return stream->over(); });
    if (streams_.size() >= consensus::kSnapshotsInFlightMax)
      machine_.world_.violation(fmt::format("{} sends {} snapshots at once", machine_.name(), streams_.size() + 1));
    streams_.push_back(std::make_shared<SnapshotStream>(machine_.world_.scheduler, machine_.world_.network, machine_,
                                                        *target, std::move(snapshot), machine_.snapshot_piece_bytes_));
    streams_.back()->start();
  }
  // Aborts all snapshot transfers after the process has exited.
  void give_up() {
    for (const auto& stream : streams_) stream->give_up();
  }
  // The network could reach every machine, but messages go only to members that were added.
  void add(MemberId id, const std::vector<std::string>& urls) override {
    known_[id] = urls.empty() ? nullptr : machine_.world_.find_url(urls.front());
  }
  void add_remote(MemberId id, const std::vector<std::string>&) override { known_.try_emplace(id); }
  void remove(MemberId id) override {
    known_.erase(id);
    for (const auto& stream : streams_)
      if (stream->to_member() == id) stream->cut();
  }
  void update(MemberId id, const std::vector<std::string>& urls) override { add(id, urls); }
  void remove_all() override {
    known_.clear();
    for (const auto& stream : streams_) stream->cut();
  }
  // Simulates a connection that exists whenever it can.
  env::Instant active_since(MemberId id) const override {
    const Machine* other = known_.contains(id) ? machine_.world_.find(id) : nullptr;
    if (other == nullptr || !other->serving() || other->cluster_ != machine_.cluster_) return {};
    SimNetwork& network = machine_.world_.network;
    if (network.blocked(machine_.address_, other->address_) || network.blocked(other->address_, machine_.address_))
      return {};
    const env::Instant both_run = std::max(machine_.started_at_, other->started_at_);
    return machine_.clock_.now() - (machine_.world_.scheduler.now() - both_run);
  }

 private:
  void send_as_clone(const raft::Message& message) {
    if (machine_.must_stay_silent_)
      machine_.world_.violation("a copy with other settings contacts the original cluster");
    Machine* const to = machine_.world_.find(message.to);
    if (to == nullptr) return;
    machine_.world_.network.carry(
        machine_.address_, to->address_, 64, process_.effect_time(),
        [to, from = message.from, incarnation = machine_.member_->incarnation()] {
          if (to->serving()) to->link_->expect_refusal(from, incarnation);
        },
        [] {});
  }
  // The simulated network has no connections, so the gate learns their state only now.
  void expect_refusal(MemberId id, cluster::Incarnation clone) {
    using enum cluster::IncarnationGate::Verdict;
    Gate& peer = gates_[id];
    const env::Instant now = machine_.clock_.now();
    peer.gate.on_closed(peer.original);
    if (active_since(id) != env::Instant{}) {
      peer.original = machine_.world_.find(id)->member_->incarnation();
      if (peer.gate.on_response(peer.original, now) != admitted)
        machine_.world_.violation("a clone keeps the original out");
    } else if (peer.has_reported) {
      peer.gate.on_dial_failed();
    } else {
      return;  // this can't be told from a move (docs/guarantees.md)
    }
    const auto verdict = peer.gate.on_request(clone, now);
    if (verdict == admitted)
      machine_.world_.violation(fmt::format("{} admits a clone of {:x}", machine_.name(), id.value));
    if (verdict != duplicate) return;
    peer.has_reported = true;
    machine_.member_->report_duplicate(id, "a clone");
  }
  // Raft dissertation 6.4: a leader knows the commit index only after it has committed an entry of its own term.
  void check_read_index(const raft::Message& response) const {
    const auto term = machine_.member_->node().raft().log().term(response.index);
    if (term.ok() && *term != response.term)
      machine_.world_.violation(fmt::format("{} confirms a read with an index of an earlier term", machine_.name()));
  }
  // Returns the machine at the member's URL if it runs another member.
  Machine* wrong_machine_for(MemberId id) const {
    const auto found = known_.find(id);
    Machine* const machine = found == known_.end() ? nullptr : found->second;
    return machine != nullptr && machine->id() != id ? machine : nullptr;
  }
  // A member receives messages over a stream that it has opened itself, even if its own URL is wrong.
  bool has_stream_from(MemberId id) const {
    const Machine* const other = machine_.world_.find(id);
    return other != nullptr && other->link_ != nullptr && other->link_->wrong_machine_for(machine_.id()) == nullptr;
  }
  void misdeliver(Machine& other, raft::Message message) {
    machine_.member_->report_unreachable(message.to);
    machine_.world_.network.carry(
        machine_.address_, other.address_, 64, process_.effect_time(),
        [&other, url = machine_.peer_url(), message = std::move(message)]() mutable {
          if (startup::AutoFinder* finder = other.waiting()) finder->on_call_from({url});
          if (!other.serving()) return;
          ++other.misdelivered_;
          other.receive(std::move(message));
        },
        [] {});
  }

  struct Gate {
    cluster::IncarnationGate gate{std::chrono::seconds(5)};
    cluster::Incarnation original = cluster::Incarnation::unknown;
    bool has_reported = false;
  };
  std::map<MemberId, Gate> gates_;
  Machine& machine_;
  SimProcess& process_;
  std::map<MemberId, Machine*> known_;                    // with the machine at the member's URL, or null
  std::vector<std::shared_ptr<SnapshotStream>> streams_;  // shared with their pending tasks
};

Machine::Machine(World world, Address address, Role role, cluster::MemberConfig config, Wiring wiring,
                 size_t snapshot_piece_bytes, SimProcess::Options process_options)
    : world_(std::move(world)),
      address_(address),
      is_clone_(role == Role::clone),
      config_(std::move(config)),
      wiring_(wiring),
      snapshot_piece_bytes_(snapshot_piece_bytes),
      process_options_(process_options),
      clock_(world_.scheduler),
      disk_(world_.scheduler.random().next()),
      id_(role == Role::initial_member && !config_.is_auto() ? initial_member_id(config_) : MemberId{}),
      in_cluster_(role != Role::spare || config_.is_auto()) {
  if (config_.is_auto()) {
    members_file = membership::to_string(config_.initial_cluster);
    is_wanted = role == Role::initial_member;
    config_.read_members_file = [this] { return members_file; };
  }
  config_.client_memory = &client_memory_;
  disk_.on_rename([this](std::string_view from) {
    if (from.contains(".import-") && !from.ends_with("-lock") && !from.ends_with(".successor")) ++snapshots_installed_;
  });
}

Machine::~Machine() { crash(Loss::process); }

void Machine::join(MemberId id) {
  CHECK(down() && !in_cluster_);
  in_cluster_ = true;
  begin_life(id);
  config_.initial_cluster_state = cluster::ClusterState::existing;
}

void Machine::begin_life(MemberId id) {
  id_ = id;
  ++lives_;
  invariants_ = {};
  given_votes_.clear();
}

void Machine::wipe() {
  CHECK(down() && config_.is_auto());
  id_ = {};
  has_had_data_ = false;
  last_cluster_.reset();
  disk_.wipe();
  disk_.set_faults({});
}

void Machine::leave() {
  CHECK(down() && in_cluster_);
  in_cluster_ = false;
  id_ = {};
  last_cluster_.reset();
  disk_.wipe();
  disk_.set_faults({});
}

Machine::Backup Machine::back_up() {
  CHECK(down());
  Backup backup;
  for (const std::string& path : disk_.files_under(config_.data_dir))
    backup.files[path] = *env::read_file(disk_, path, UINT32_MAX);
  return backup;
}

void Machine::restore(const Backup& backup) {
  CHECK(down());
  disk_.wipe();
  for (const auto& [path, bytes] : backup.files) {
    CHECK(disk_.create_directories(path.substr(0, path.rfind('/'))).ok());
    CHECK((*disk_.open(path, env::OpenMode::create))->write_at(0, bytes).ok());
  }
  may_lose_id = true;
  invariants_ = {};
  given_votes_.clear();
}

Machine::Volume Machine::copy_volume() const {
  return {disk_.clone(0), mounted_id_.value_or(id_), has_had_data_, expects_corruption, has_lost_fsyncs};
}

void Machine::mount(Volume volume) {
  disk_.mount(std::move(volume.disk));
  last_cluster_.reset();
  mounted_id_ = volume.id;
  has_had_data_ = volume.has_had_data;
  expects_corruption |= volume.expects_corruption;
  has_lost_fsyncs |= volume.has_lost_fsyncs;
  if (down()) use_mounted_id();
}

void Machine::use_mounted_id() {
  if (!mounted_id_) return;
  id_ = *mounted_id_;
  mounted_id_.reset();
  may_lose_id = true;
  invariants_ = {};
  given_votes_.clear();
}

std::unique_ptr<Machine> Machine::make_clone(Address address, bool is_staging) const {
  World world = world_;
  world.ended = [](Machine&) {};
  world.gives_up_id = nullptr;
  world.refuses = nullptr;
  cluster::MemberConfig config = config_;
  if (is_staging) {
    config.advertise_peer_urls = {"http://10.1.0.1:2380"};
    config.initial_cluster = {{name(), config.advertise_peer_urls}};
    config.initial_cluster_token = "staging";
  }
  auto clone = std::make_unique<Machine>(std::move(world), address, Role::clone, std::move(config), wiring_,
                                         snapshot_piece_bytes_, process_options_);
  clone->database_options = database_options;
  // While the repository is empty, it belongs to whichever cluster writes first.
  if (backup_store != nullptr && backup_store->has_log_objects()) clone->backup_store = backup_store;
  clone->mount(copy_volume());
  clone->must_stay_silent_ = is_staging && !expects_corruption &&
                             disk_.peek(config_.member_dir() + "/last-start", 0, SIZE_MAX).ends_with('\n');
  return clone;
}

void Machine::start() {
  CHECK(process_ == nullptr && in_cluster_);
  if (is_held_down) return;
  ++starts_;
  disk_.begin_process();
  start_error_ = {};
  started_at_ = world_.scheduler.now();
  metrics_.clear();
  if (config_.read_members_file)  // as settings/member_settings.cc does
    config_.initial_cluster = cluster::parse_members_file(members_file).value_or(membership::InitialCluster());
  is_joining_ = false;
  started_ = stopping_ = told_ = lacks_entries_ = power_is_cut_ = false;
  process_options_.seed = world_.scheduler.random().next();
  process_ = std::make_unique<SimProcess>(world_.scheduler, clock_, process_options_);
  disk_.set_return_time([this] { return process_ != nullptr ? process_->effect_time() : world_.scheduler.now(); });
  process_->set_busy_time([this] { return disk_.take_busy_time(); });
  process_->set_before_task([this] { database_reads_ = database_reads(); });
  process_->set_after_task([this](SimExecutor& e) { inspect(e); });
  process_->on_death([this](std::string message) { on_death(std::move(message)); });
  raft_ = &process_->add_executor("raft");
  const auto executor = [&](const char* name, bool shares) -> SimExecutor& {
    return shares ? *raft_ : process_->add_executor(name);
  };
  const bool all = wiring_ == Wiring::all_share;
  SimExecutor& log = executor("log", wiring_ != Wiring::own_executors);
  apply_ = &executor("apply", all);
  SimExecutor& backend = executor("backend", all);
  bulk_ = &executor("bulk", all);
  timers_ = &executor("timers", all);
  rpc_ = &process_->add_executor("rpc");
  link_ = std::make_unique<Link>(*this, *process_);
  calls_ = std::make_unique<SimRemoteCalls>(world_.scheduler, world_.network, *this, world_.find_url);
  member::Member::Executors executors{.raft = *raft_,
                                      .log = log,
                                      .apply = *apply_,
                                      .backend = backend,
                                      .bulk = *bulk_,
                                      .timers = *timers_,
                                      .readers = {&executor("reader", all), bulk_}};
  // Simulated tasks use hardly any CPU time, so every long pause of apply is a stall.
  if (detects_stalls) executors.apply_cpu_time = [] { return env::Duration(); };
  member::Boot::Parts parts{
      .executor = executor("boot", all),
      .environment = {clock_, process_->random(), process_->secrets(), disk_, *process_, metrics_, world_.log},
      .member_executors = executors,
      .network = {*link_, calls_.get(), calls_.get()},
      .names = addresses,
      .database = database_options,
      .on_transition = [this](auto, auto to) { on_transition(to); },
      .on_progress =
          [this](const std::string& line) {
            boot_progress_ = line;
            // The leader's reasons may quote the corruption of another member.
            if (line.find("is corrupt") < line.find("hasn't added this member") && !expects_corruption)
              world_.violation(fmt::format("{} finds corruption at startup", name()));
          }};
  if (backup_store != nullptr)
    parts.backup.emplace(member::BackupParts{.log = {executor("backup-log", false), backup_store->store()},
                                             .bulk = {executor("backup-bulk", false), backup_store->store()},
                                             .options = backup_store->options_for_start(*this)});
  if (!config_.restore_from_backup.empty())
    parts.restore.emplace(
        member::RestoreSource{backup_store->store(), backup_store->options().keys, config_.restore_from_backup});
  boot_state_ = {};
  boot_ = std::make_unique<member::Boot>(std::move(parts), config_);
  boot_->open([this](const absl::Status& status) {
    if (!status.ok()) fail_start(status);
    take_part();
  });
}

void Machine::fail_start(absl::Status status) {
  start_error_ = std::move(status);
  process_->die(fmt::format("does not start: {}", message(start_error_)));
}

void Machine::on_death(std::string message) {
  using enum OwnExit::Cause;
  const OwnExit::Cause cause = power_is_cut_               ? power_cut
                               : process_->wants_restart() ? restart
                               : start_error_.ok()         ? error
                               : is_joining_               ? failed_join
                                                           : failed_start;
  end_after({}, {.cause = cause, .message = std::move(message), .status = start_error_});
}

void Machine::examine(absl::FunctionRef<void()> use) {
  try {
    use();
  } catch (const ProcessDied& died) {
    process_->kill();
    on_death(died.message);
  }
}

void Machine::on_transition(member::Boot::State to) {
  using enum member::Boot::State;
  boot_state_ = to;
  if (to == finding_cluster && config_.initial_cluster_state == cluster::ClusterState::existing) {
    is_joining_ = true;
    config_.initial_cluster = world_.initial_cluster();
  }
  // A lagging member may still list this address under an earlier ID, whose disk was wiped. An ID must not be reused.
  if (const auto& origin = boot_->origin(); to == opening && is_joining_ && origin && origin->self != id_)
    fail_start(failed_precondition(fmt::format("{:x} is listed", origin->self.value)));
  if (to == opening && boot_->origin()) {
    expects_corruption = has_lost_fsyncs = false;
    may_lose_id = may_lose_id && id_;
    mounted_id_.reset();
  }
  if (to == waiting_for_cluster && id_ && world_.gives_up_id) world_.gives_up_id(*this);
  if (to == waiting_for_cluster) id_ = {};
  if (to == verifying) on_opened();
}

void Machine::on_opened() {
  member_ = boot_->member();
  if (is_clone_) return;
  is_joining_ = false;
  const std::string marker = datadir::marker_path(config_, datadir::Marker::lacks_entries);
  if (std::ranges::count(disk_.files_under(config_.member_dir()), marker) != 0 && !member_->status().lacks_entries)
    world_.violation(fmt::format("{} has forgotten that it lost acknowledged entries", name()));
  has_had_data_ = true;
  cluster_ = member_->info().cluster_id();
  if (const Machine* other = world_.find(member_->info().member_id()); other != nullptr && other != this)
    world_.violation(fmt::format("{} starts under the ID of {}", name(), other->name()));
  if (config_.is_auto() && !id_) begin_life(member_->info().member_id());
  note_applied();
  index_at_open_ = stored_index(*member_);
  world_.configurations.restarted(id_, index_at_open_);
  raft_changes_.reset();
  const MemberId self = member_->info().member_id();
  if (self != id_) world_.violation(fmt::format("{} is {:x} instead of {:x}", name(), self.value, id_.value));
}

void Machine::note_applied() {
  if (is_detached()) return;
  last_applied_ = member_->info().applied();
  last_cluster_ = member_->info().cluster();
}

void Machine::take_part() {
  started_ = true;
  if (!is_clone_)
    world_.network.attach(
        id_, address_,
        {[this](raft::Message m) { receive(std::move(m)); }, [this](MemberId to) { member_->report_unreachable(to); }});
  boot_->start({.ready = [] {}, .removed = [this] { told_of_removal(); }});
}

void Machine::receive(raft::Message message) {
  if (const Machine* from = world_.find(message.from); from != nullptr && from->cluster_ != cluster_)
    return;  // RAFT-03
  if (!member_->info().cluster()->is_removed(message.from)) {
    // Allows responses to a sender that isn't in the member list yet, so that it can catch up (RAFT-23).
    link_->add_remote(message.from, {});
    return member_->receive({std::move(message)}, [] {});
  }
  // Rejects messages of removed members and tells the sender the reason (RAFT-07).
  Machine* sender = world_.find(message.from);
  if (sender == nullptr) return;
  world_.network.carry(
      address_, sender->address_, 64, world_.scheduler.now(),
      [sender, start = sender->starts_] {
        if (sender->starts_ == start) sender->told_of_removal();
      },
      [] {});
}

void Machine::told_of_removal() {
  if (config_.is_auto()) {
    if (serving()) member_->removed_by_peers();
    return;
  }
  removed_id_ = id_;
  if (std::exchange(told_, true)) return;
  world_.scheduler.after(kStopAfterRemoval, [this, start = starts_] {
    if (start == starts_) stop();
  });
}

void Machine::inspect(const SimExecutor& executor) {
  if (power_is_cut_) return end_after({}, {.cause = OwnExit::Cause::power_cut, .message = "power cut"});
  const uint64_t reads = database_reads();
  const bool has_read = reads != database_reads_;
  database_reads_ = reads;
  if (has_read && &executor == timers_ && timers_ != raft_)
    world_.violation(fmt::format("a task on the timers executor of {} has read the database", name()));
  if (member_ == nullptr || is_clone_) return;
  if (&executor == timers_ && !expects_corruption && !stopping_ && !member_->backend()->corruption().empty())
    world_.violation(fmt::format("{} finds damage: {}", name(), message(member_->backend()->corruption().structure())));
  if (world_.ends_after_loss && member_->has_missed_entries() && !lacks_entries_) {
    lacks_entries_ = true;
    end_after(kEndAfterLoss,
              {.cause = OwnExit::Cause::lost_entries, .message = "it lacks entries that it has acknowledged"});
  }
  const raft::Raft& raft = member_->node().raft();
  // Skips the check if raft's state hasn't changed.
  if (&executor == raft_ && raft_changes_ != raft.changes()) {
    raft_changes_ = raft.changes();
    absl::Status status = invariants_.check(raft);
    // A cluster that was bootstrapped while a disk was replaced may never get a leader.
    const bool is_unborn = config_.is_auto() && !raft.lead() && raft.log().last_id().term <= Term(1);
    if (status.ok() && !is_unborn) status = world_.cluster_invariants.check(raft);
    if (status.ok() && !is_unborn) status = world_.configurations.check(raft);
    if (const GivenVote* last = given_votes_.empty() ? nullptr : &given_votes_.back();
        last != nullptr && raft.term() <= last->term && raft.vote() != last->candidate &&
        !(may_lose_id && raft.term() == last->term && raft.vote() == id_))  // how a member with a lost vote abstains
      status.Update(absl::DataLossError(fmt::format("it has forgotten its vote in term {}", last->term.value)));
    if (member_->info().fence() != consensus::Fence::none && !may_lose_id)
      status.Update(absl::DataLossError("it is fenced, although no disk was rolled back"));
    if (!status.ok()) world_.violation(fmt::format("raft of {}: {}", name(), message(status)));
    if (world_.stepped) world_.stepped(raft);
  }
  if (&executor != apply_) return;
  note_applied();
  world_.applied(*this);
}

api::CallContext Machine::root_context() {
  return {.reply_on = rpc_, .caller = *member_->authenticator().identify({.token = {}, .certificate = auth::kRoot})};
}

const std::shared_ptr<watch::WatchHub>& Machine::watch_hub() {
  if (watch_hub_ != nullptr) return watch_hub_;
  watch::WatchHub::Options options{.fragment_bytes_max = fragment_bytes_max,
                                   .progress_interval = std::chrono::seconds(2),
                                   .thresholds = config_.thresholds,
                                   .post_to_reader = member_->readers().poster()};
  options.append_header = [](std::string& out, Revision revision) {
    std::string header;
    wire::Writer(header).put_int64(3, revision.value);
    wire::Writer(out).put_bytes(1, header);
  };
  return watch_hub_ =
             std::make_shared<watch::WatchHub>(member_->watch_feed(), *rpc_, watch_metrics_, std::move(options));
}

void Machine::stop() {
  if (!serving()) return;
  stopping_ = true;
  boot_->cancel();
  member_->stop([this, start = starts_] {
    world_.scheduler.after(env::Duration(world_.scheduler.random().between(0, kExitMax.count())), [this, start] {
      if (start == starts_ && process_ != nullptr) end(Loss::process);
    });
  });
}

void Machine::crash_at_disk_operation(uint64_t nth) {
  CHECK(nth > 0);
  disk_operations_left_ = nth;
  disk_.set_hook([this](const DiskOperation&) {
    if (process_ == nullptr) return absl::OkStatus();
    --disk_operations_left_;
    if (disk_operations_left_ != 0) return absl::OkStatus();
    power_is_cut_ = true;
    disk_.halt();
    // Destructors use the disk too, and can't throw. So the process dies of the error, or after its task.
    return absl::UnavailableError("the power is cut");
  });
}

void Machine::crash(Loss loss) {
  // The clone of a sole voter has a quorum of its own, so it can't tell (docs/guarantees.md).
  if (is_clone_ && serving() && backup_store != nullptr && uploader().state().is_restorable &&
      member_->info().cluster()->voters() != std::vector{id_})
    world_.violation("a clone takes its original's backup for its own");
  if (process_ != nullptr) end(loss);
}

size_t Machine::deepest_queue() const {
  return process_ == nullptr ? deepest_queue_ : std::max(deepest_queue_, process_->deepest_queue());
}

// The process can't be destroyed at once, because one of its executors is on the stack.
void Machine::end_after(env::Duration delay, OwnExit exit) {
  world_.scheduler.after(delay, [this, start = starts_, exit = std::move(exit)] {
    if (start != starts_ || process_ == nullptr) return;
    last_exit_ = exit;
    last_exit_.given = disk_.given_faults();
    last_exit_.was_detached = is_detached();
    end(exit.cause == OwnExit::Cause::power_cut ? Loss::power : Loss::process);
    world_.ended(*this);
  });
}

void Machine::end(Loss loss) {
  process_->kill();
  disk_.halt();
  const env::Instant at = process_->ended_at();
  link_->give_up();
  if (!is_clone_) world_.network.detach(id_, at);
  deepest_queue_ = deepest_queue();
  disk_.set_hook(nullptr);
  watch_hub_.reset();
  member_ = nullptr;
  boot_.reset();
  calls_.reset();
  link_.reset();
  process_.reset();
  invariants_.restarted();
  std::erase_if(given_votes_, [&](const GivenVote& vote) { return vote.sent >= at || loss == Loss::cache; });
  if (loss != Loss::process) {
    if (loss == Loss::power) disk_.write_back(at);
    disk_.crash(loss == Loss::cache ? SimDisk::Unsynced::gone : SimDisk::Unsynced::kept_in_part, at);
  } else {
    disk_.end_process();
    if (world_.refuses) world_.refuses(*this);
  }
  (void)disk_.take_busy_time();
  use_mounted_id();
  for (const std::string& path : disk_.files_under(config_.data_dir))
    if (datadir::classify_file(path.substr(path.rfind('/') + 1)) == datadir::FileKind::foreign &&
        !path.starts_with(config_.restore_dir()))
      world_.violation(fmt::format("{} is missing from datadir/file_names.cc", path));
}

}  // namespace holdfast::sim
