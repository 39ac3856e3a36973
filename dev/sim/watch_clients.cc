#include "sim/watch_clients.h"

#include <algorithm>
#include <utility>

#include "backend/corruption.h"
#include "base/errors.h"
#include "client/watcher.h"
#include "fmt/format.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "sim/kv_client.h"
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
  Client(WatchClients& all, uint64_t seed) : all_(all), random_(seed), prev_kv_(random_.chance(1, 2)) {
    record_.start_revision = next_ = 1;
    draw_range();
  }
  virtual ~Client() = default;

  void arm() {
    all_.scheduler_.after(env::Duration(random_.between(1, kStepMax.count())), [this] { step(); });
  }

  // Called after each task of a member's apply executor.
  virtual void on_applied(Machine& machine) {}

  int64_t next() const { return next_; }
  const WatchRecord& record() const { return record_; }
  const std::vector<WatchRecord>& earlier() const { return earlier_; }

 protected:
  virtual void step() = 0;
  void draw_range() {
    record_.key = fmt::format("k{}", random_.below(5));
    const std::string ends[] = {"", kNoEnd, record_.key + "\xff"};
    record_.end = ends[random_.below(3)];
    if (record_.end == kNoEnd && random_.chance(1, 2)) record_.key = "a";  // all keys, including those of leases
  }
  // Ends the record of the current watch, and begins that of the next one.
  void start_again(int64_t revision) {
    record_.complete_to = next_ - 1;
    earlier_.push_back(record_);
    record_.responses.clear();
    record_.start_revision = next_ = revision;
  }
  void take(const etcdserverpb::WatchResponse& r) {
    if (r.created()) return;
    WatchRecord::Response response;
    if (r.canceled()) {
      response.compact_revision = r.compact_revision();
      record_.responses.push_back(response);
      // Continues at the compacted revision, as a reflector does after a new list.
      return start_again(std::max(next_, r.compact_revision()));
    }
    for (const auto& event : r.events()) {
      const bool erased = event.type() == mvccpb::Event::DELETE;
      response.events.push_back({erased ? WatchEvent::Type::erase : WatchEvent::Type::put, event.kv().key(),
                                 event.kv().value(), event.kv().mod_revision()});
      next_ = event.kv().mod_revision() + 1;
      ++all_.events_;
      if (event.has_prev_kv()) all_.check_previous(event.kv().mod_revision(), pair_of(event.prev_kv()));
    }
    if (r.events().empty()) {
      response.progress_revision = r.header().revision();
      next_ = std::max(next_, response.progress_revision + 1);
    }
    record_.responses.push_back(std::move(response));
  }

  WatchClients& all_;
  Random random_;
  const bool prev_kv_;
  const bool fragment_ = random_.chance(1, 3);
  WatchRecord record_;
  std::vector<WatchRecord> earlier_;  // watches that have ended
  int64_t next_ = 1;                  // the revision it resumes from
};

class WatchClients::DirectWatch final : public Client {
 public:
  using Client::Client;
  void stall() {
    is_stalled_ = true;
    record_.key = "a";
    record_.end = kNoEnd;
  }

 private:
  void step() override {
    arm();
    if (watch_ != nullptr && (ended_ || machine_->starts() != start_ || !machine_->serving())) watch_ = nullptr;
    if (watch_ == nullptr) return connect(draw_machine());
    if (is_stalled_ && !all_.settled_) return;
    if (follow_compaction()) return;
    if (!all_.settled_ && random_.chance(1, 30)) return watch_.reset();
    on_machine([this] {
      if (all_.settled_ || random_.chance(2, 3)) unread_ = 0;
      watch_->on_drained();
      if (random_.chance(1, 3)) watch_->hub().request_progress(watch_->stream());
    });
  }

  void on_applied(Machine& machine) override {
    if (prompt_ && !is_stalled_ && watch_ != nullptr && &machine == machine_) follow_compaction();
  }
  // After a new compaction, may start again at its revision, while its records are still being deleted.
  bool follow_compaction() {
    const int64_t compacted = machine_->member().info().store()->compacted_revision().value;
    if (all_.settled_) return false;
    const int64_t previous = std::exchange(compacted_, compacted);
    if (previous >= compacted || random_.chance(1, 3)) return false;
    start_again(compacted);
    connect(*machine_);
    return true;
  }
  // Prefers the first machines, so that a hub often has several watchers.
  Machine& draw_machine() { return *all_.machines_[random_.below(1 + random_.below(all_.machines_.size()))]; }

  void receive(const absl::StatusOr<std::string>& response) {
    ended_ = ended_ || !response.ok();
    if (ended_) return;
    const auto r = decode<etcdserverpb::WatchResponse>(*response);
    ++unread_;
    const bool too_large = r.events_size() > 1 && response->size() >= machine_->fragment_bytes_max;
    if (fragment_ ? too_large : r.fragment())
      all_.verdict_ = Verdict::violation(fmt::format("a response of {} bytes is split wrongly", response->size()));
    joined_.MergeFrom(r);
    if (r.fragment()) return;
    take(std::exchange(joined_, {}));
    ended_ = r.canceled();
  }
  // Runs `act` on the member's RPC executor, or never if the connection ends first.
  void on_machine(std::function<void()> act) {
    machine_->rpc().post([act = std::move(act), watch = std::weak_ptr(watch_)] {
      if (!watch.expired()) act();
    });
  }
  void connect(Machine& machine) {
    if (!machine.serving()) return;
    machine_ = &machine;
    start_ = machine.starts();
    ended_ = false;
    unread_ = 0;
    joined_.Clear();
    const size_t windows[] = {1, 4, SIZE_MAX};
    watch_ = std::make_shared<SlowWatchStream>(
        machine, SlowWatchStream::Client{
                     [this](const auto& response) { receive(response); },
                     [this, window = windows[is_stalled_ ? 0 : random_.below(3)]] { return unread_ >= window; }});
    on_machine([this] {
      watch_->hub().create(watch_->stream(), {.key = record_.key,
                                              .end = record_.end,
                                              .start = Revision(next_),
                                              .prev_kv = prev_kv_,
                                              .fragment = fragment_,
                                              .progress_notify = true});
    });
  }

  const bool prompt_ = random_.chance(1, 2);  // notices a compaction at once
  Machine* machine_ = nullptr;
  uint64_t start_ = 0;                      // the machine's start count
  std::shared_ptr<SlowWatchStream> watch_;  // null: not connected
  bool is_stalled_ = false;
  bool ended_ = false;                  // by the member
  size_t unread_ = 0;                   // responses
  etcdserverpb::WatchResponse joined_;  // the fragments of an incomplete response
  int64_t compacted_ = 0;               // as last seen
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
    request.set_prev_kv(prev_kv_);
    request.set_fragment(fragment_);
    request.set_progress_notify(true);  // otherwise the library would advance silently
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
                           const ClientKnobs& knobs, const std::string& user, uint64_t seed)
    : scheduler_(scheduler), machines_(machines), random_(seed) {
  for (int i = 0; i < knobs.watchers; ++i) {
    if (knobs.library)
      clients_.push_back(std::make_unique<LibraryWatch>(*this, random_.next(), knobs, user));
    else
      clients_.push_back(std::make_unique<DirectWatch>(*this, random_.next()));
  }
  if (!knobs.stalls_a_watcher || !user.empty()) return;  // it doesn't log in
  auto stalled = std::make_unique<DirectWatch>(*this, random_.next());
  stalled->stall();
  clients_.push_back(std::move(stalled));
}

WatchClients::~WatchClients() = default;

void WatchClients::start() {
  for (auto& client : clients_) client->arm();
}

void WatchClients::learn(Machine& machine) {
  if (!machine.serving()) return;
  for (auto& client : clients_) client->on_applied(machine);
  const std::shared_ptr<mvcc::Store> store = machine.member().info().store();  // shared with other readers
  const Revision current = store->current_revision();
  if (current.value <= known_) return;
  const size_t known_events = truth_.size();
  const int64_t from = std::max(known_ + 1, store->compacted_revision().value);
  const absl::Status status = store->visit_changes(Revision(from), current, [&](const mvcc::Change& change) {
    truth_.push_back({change.deleted ? WatchEvent::Type::erase : WatchEvent::Type::put, std::string(change.pair.key),
                      std::string(change.pair.value), change.revision.main, change.revision.sub});
    return true;
  });
  if (backend::is_corrupt_read(status)) return truth_.resize(known_events);  // another member will supply them
  if (!status.ok()) verdict_ = Verdict::violation(fmt::format("the changes from revision {} can't be read", from));
  while (++known_ < from) unknown_.insert(known_);
  known_ = current.value;
}

void WatchClients::check_previous(int64_t revision, const KvPair& previous) {
  const auto gap = unknown_.lower_bound(previous.mod_revision);
  if (revision > known_ || (gap != unknown_.end() && *gap < revision)) return;
  const auto older = std::make_reverse_iterator(std::ranges::lower_bound(truth_, revision, {}, &WatchEvent::revision));
  const auto last = std::ranges::find(older, truth_.rend(), previous.key, &WatchEvent::key);
  if (last == truth_.rend() || last->revision != previous.mod_revision || last->value != previous.value)
    verdict_ = Verdict::violation(fmt::format("the previous pair of {} at {} is wrong", previous.key, revision));
}

bool WatchClients::complete() const {
  return std::all_of(clients_.begin(), clients_.end(), [&](const auto& client) { return client->next() > known_; });
}

Verdict WatchClients::check() const {
  if (verdict_.violated()) return verdict_;
  for (const auto& client : clients_) {
    std::vector<WatchRecord> records = client->earlier();
    records.emplace_back(client->record()).complete_to = client->next() - 1;
    for (WatchRecord& record : records) {
      for (WatchRecord::Response& response : record.responses)
        std::erase_if(response.events, [this](const WatchEvent& event) { return unknown_.contains(event.revision); });
      if (Verdict verdict = check_watch(record, truth_); verdict.violated()) return verdict;
    }
  }
  return {};
}

std::string WatchClients::describe() const {
  std::string text = fmt::format("watchers, of {} revisions:", known_);
  for (const auto& client : clients_) text += fmt::format(" {}", client->next() - 1);
  return text;
}

}  // namespace holdfast::sim
