#include "sim/watch_clients.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "client/watcher.h"
#include "fmt/format.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "sim/library_client.h"

namespace holdfast::sim {

namespace {

// Longest pause between two steps of a client.
constexpr env::Duration kStepMax = std::chrono::milliseconds(400);

const std::string kNoEnd("\0", 1);

}  // namespace

// Records the responses for one range.
class WatchClients::Client {
 public:
  Client(WatchClients& all, uint64_t seed) : all_(all), random_(seed) {
    record_.start_revision = next_ = 1;
    draw_range();
  }
  virtual ~Client() = default;

  void arm() {
    all_.scheduler_.after(env::Duration(random_.between(1, kStepMax.count())), [this] { step(); });
  }

  int64_t next() const { return next_; }
  const WatchRecord& record() const { return record_; }
  const std::vector<WatchRecord>& earlier() const { return earlier_; }

 protected:
  virtual void step() = 0;
  void draw_range() {
    record_.key = fmt::format("k{}", random_.below(5));
    const std::string ends[] = {"", kNoEnd, record_.key + "\xff"};
    record_.end = ends[random_.below(3)];
  }
  void take(const etcdserverpb::WatchResponse& r) {
    if (r.created()) return;
    WatchRecord::Response response;
    if (r.canceled()) {
      response.compact_revision = r.compact_revision();
      record_.responses.push_back(response);
      earlier_.push_back(record_);
      record_.responses.clear();
      // Continues after the compacted revision, as a reflector does after a new list.
      record_.start_revision = next_ = std::max(next_, r.compact_revision());
      return;
    }
    for (const auto& event : r.events()) {
      const bool erased = event.type() == mvccpb::Event::DELETE;
      response.events.push_back({erased ? WatchEvent::Type::erase : WatchEvent::Type::put, event.kv().key(),
                                 event.kv().value(), event.kv().mod_revision()});
      next_ = event.kv().mod_revision() + 1;
      ++all_.events_;
    }
    if (r.events().empty()) {
      response.progress_revision = r.header().revision();
      next_ = std::max(next_, response.progress_revision + 1);
    }
    record_.responses.push_back(std::move(response));
  }

  WatchClients& all_;
  Random random_;
  WatchRecord record_;
  std::vector<WatchRecord> earlier_;  // watches that were cancelled by compactions
  int64_t next_ = 1;                  // the revision it resumes from
};

class WatchClients::DirectWatch final : public Client, public mvcc::WatchSink {
 public:
  using Client::Client;

  void step() override {
    if (hub_ != nullptr && (machine_->starts() != start_ || !machine_->serving())) drop();
    if (hub_ == nullptr) {
      connect();
    } else if (!all_.settled_ && random_.chance(1, 30)) {
      leave();
    } else {
      on_machine([this] {
        if (all_.settled_ || random_.chance(2, 3)) waiting_ = 0;
        hub_->on_drained(*stream_);
        if (random_.chance(1, 3)) hub_->request_progress(*stream_);
      });
    }
    arm();
  }

  void send(std::string head, SharedBytes tail) override {
    etcdserverpb::WatchResponse r;
    if (!r.ParseFromString(head + std::string(tail.view()))) return;
    // The member must not start an event response if the outbox is full. Answers to requests may still be sent.
    if (!r.events().empty() && waiting_ >= Thresholds().watch_outbox_bytes)
      all_.verdict_ = Verdict::violation("events were sent to a client that takes none");
    waiting_ += weight_;
    take(r);
    if (r.canceled() && !r.created()) on_machine([this] { leave(); });
  }
  size_t waiting_bytes() const override { return waiting_; }

 private:
  // Runs `act` on the member's RPC executor, or never if the connection ends first.
  void on_machine(std::function<void()> act) {
    machine_->rpc().post([this, act = std::move(act), connection = connections_] {
      if (connection == connections_ && hub_ != nullptr) act();
    });
  }
  void connect() {
    Machine& machine = *all_.machines_[random_.below(all_.machines_.size())];
    if (!machine.serving()) return;
    machine_ = &machine;
    start_ = machine.starts();
    ++connections_;
    waiting_ = 0;
    const size_t weights[] = {0, Thresholds().watch_outbox_bytes / 4, Thresholds().watch_outbox_bytes};
    weight_ = weights[random_.below(3)];
    hub_ = make_watch_hub(machine, all_.watch_metrics_);
    on_machine([this] {
      stream_ = hub_->open(*this, {});
      hub_->create(*stream_,
                   {.key = record_.key, .end = record_.end, .start = Revision(next_), .progress_notify = true});
    });
  }
  // Closes the watch normally.
  void leave() {
    on_machine([this] {
      hub_->close(stream_);
      drop();
    });
  }
  // Forgets the connection to a process that has ended. Must not use any of its objects.
  void drop() {
    ++connections_;
    hub_ = nullptr;
    stream_ = nullptr;
  }

  Machine* machine_ = nullptr;
  uint64_t start_ = 0;                   // the machine's start count
  uint64_t connections_ = 0;             // distinguishes this connection's tasks from those of earlier ones
  std::shared_ptr<mvcc::WatchHub> hub_;  // shared only with its tasks; null: not connected
  mvcc::WatchHub::Stream* stream_ = nullptr;
  size_t waiting_ = 0;
  size_t weight_ = 0;
};

// Leaves it to the library to find members and to resume. Only a compaction or a refused token may end the watch.
class WatchClients::LibraryWatch final : public Client {
 public:
  LibraryWatch(WatchClients& all, uint64_t seed, const ClientKnobs& knobs, const std::string& user)
      : Client(all, seed), client_(all.scheduler_, all.machines_, knobs, seed, user), watcher_(client_.library(), {}) {}
  ~LibraryWatch() override { watcher_.remove(number_); }

 private:
  struct Listener final : client::Watcher::Listener {
    explicit Listener(LibraryWatch& watch) : watch(watch) {}
    void on_response(etcdserverpb::WatchResponse response) override { watch.take(response); }
    void on_end(const absl::Status& status) override { watch.on_end(status); }
    LibraryWatch& watch;
  };

  void step() override {
    client_.library().executor().post([this] {
      if (number_ == 0) return add();
      if (!all_.settled_ && random_.chance(1, 20)) return watcher_.pause(number_);
      watcher_.resume(number_);
      if (random_.chance(1, 3)) watcher_.request_progress();
    });
    arm();
  }
  void add() {
    etcdserverpb::WatchCreateRequest request;
    request.set_key(record_.key);
    request.set_range_end(record_.end);
    request.set_start_revision(next_);
    number_ = watcher_.add(std::move(request), std::make_shared<Listener>(*this));
  }
  void on_end(const absl::Status& status) {
    number_ = 0;
    // The library gives up if members refuse several new tokens in a row.
    for (const EtcdError expected :
         {EtcdError::compacted, EtcdError::invalid_auth_token, EtcdError::auth_old_revision, EtcdError::user_empty})
      if (is(status, expected)) return;
    all_.verdict_ = Verdict::violation("the library ended a watch: " + status.ToString());
  }

  LibraryClient client_;
  client::Watcher watcher_;
  uint64_t number_ = 0;  // 0: no watch
};

WatchClients::WatchClients(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
                           const ClientKnobs& knobs, const std::string& user, int clients, uint64_t seed)
    : scheduler_(scheduler), machines_(machines), random_(seed) {
  for (int i = 0; i < clients; ++i) {
    if (knobs.library)
      clients_.push_back(std::make_unique<LibraryWatch>(*this, random_.next(), knobs, user));
    else
      clients_.push_back(std::make_unique<DirectWatch>(*this, random_.next()));
  }
}

WatchClients::~WatchClients() = default;

void WatchClients::start() {
  for (auto& client : clients_) client->arm();
}

void WatchClients::learn(Machine& machine) {
  if (has_gap_ || !machine.serving()) return;
  const std::shared_ptr<mvcc::Store> store = machine.member().info().store();  // shared with other readers
  const Revision current = store->current_revision();
  if (current.value <= known_) return;
  const absl::Status status = store->visit_changes(Revision(known_ + 1), current, [&](const mvcc::Change& change) {
    truth_.push_back({change.deleted ? WatchEvent::Type::erase : WatchEvent::Type::put, std::string(change.pair.key),
                      std::string(change.pair.value), change.revision.main, change.revision.sub});
    return true;
  });
  has_gap_ = !status.ok();
  known_ = current.value;
}

bool WatchClients::complete() const {
  return std::all_of(clients_.begin(), clients_.end(), [&](const auto& client) { return client->next() > known_; });
}

Verdict WatchClients::check() const {
  if (verdict_.violated()) return verdict_;
  if (has_gap_) return {};
  for (const auto& client : clients_) {
    for (const WatchRecord& record : client->earlier())
      if (Verdict verdict = check_watch(record, truth_); verdict.violated()) return verdict;
    WatchRecord last = client->record();
    last.complete_to = client->next() - 1;
    if (Verdict verdict = check_watch(last, truth_); verdict.violated()) return verdict;
  }
  return {};
}

std::string WatchClients::describe() const {
  std::string text = fmt::format("watchers, of {} revisions:", known_);
  for (const auto& client : clients_) text += fmt::format(" {}", client->next() - 1);
  return text;
}

}  // namespace holdfast::sim
