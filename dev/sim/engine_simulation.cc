#include "sim/engine_simulation.h"

#include <cstdio>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "backend/lmdb/lmdb_engine.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "sim/sim_disk.h"
#include "sim/sim_process.h"

namespace holdfast::sim {

namespace {

using backend::Bucket;
using backend::Engine;
using Records = std::map<std::pair<Bucket, std::string>, std::string>;

constexpr DiskFaults kLargeDisk{.capacity_bytes = 1 << 30};

struct DyingProcess final : env::Process {
  [[noreturn]] void die(std::string_view message) override { throw ProcessDied{std::string(message)}; }
};

void expect_ok(const absl::Status& status, std::string_view what) {
  if (!status.ok()) throw ProcessDied{fmt::format("{}: {}", what, message(status))};
}

Records records_of(Engine::Reader& reader) {
  Records all;
  for (const Bucket bucket : {Bucket::key, Bucket::lease}) {
    const auto cursor = reader.cursor(bucket);
    absl::StatusOr<bool> more;
    while ((more = cursor->next()).value_or(false)) all[{bucket, std::string(cursor->key())}] = cursor->value();
    expect_ok(more.status(), "read");
  }
  return all;
}

void write_changes(Engine::Writer& writer, const Records& before, const Records& after) {
  for (const auto& [id, value] : before)
    if (!after.contains(id)) writer.erase(id.first, id.second);
  for (const auto& [id, value] : after)
    if (const auto old = before.find(id); old == before.end() || old->second != value)
      writer.put(id.first, id.second, value);
}

class EngineRun {
 public:
  explicit EngineRun(const SimOptions& options) : random_(options.seed), disk_(random_.next()), traces_(options.trace) {
    report_.seed = options.seed;
    report_.members = 1;
  }
  SimReport run();

 private:
  struct OpenReader {
    std::unique_ptr<Engine::Reader> reader;
    Records expected;
  };
  using Step = void (EngineRun::*)();

  void note(std::string_view what);
  void open(const std::vector<Records>& allowed);
  void close();
  Records changed(Records records, uint64_t puts, uint64_t erasures);
  void commit(Records next);
  void take_step();

  void write();
  void begin_read();
  void end_read();
  void defragment();
  void punch();
  void replace();
  void cut_power();
  void fill_disk();
  void delete_many_keys_on_full_disk();
  void flip_meta_page();
  void corrupt_page(SimDisk& disk, const std::string& earlier);
  void write_to_corrupt_copies();

  Random random_;
  SimDisk disk_;
  const bool traces_;
  const backend::LmdbOptions options_{.path = "/db", .map_bytes = 1 << 30, .reserve_bytes = 512 << 10};
  DyingProcess process_;
  NullLogger log_;
  std::unique_ptr<Engine> engine_;
  std::deque<OpenReader> readers_;
  Records before_, records_, next_;  // of the last two commits, and of the one in progress
  int64_t revision_ = 1;
  SimReport report_;
};

void EngineRun::note(std::string_view what) {
  if (traces_) fmt::print(stderr, "{} {}\n", report_.operations, what);
  report_.digest = report_.digest * 31 + crc32c(what) + disk_.used_bytes();
}

void EngineRun::open(const std::vector<Records>& allowed) {
  auto engine = backend::open_lmdb_engine(options_, disk_, process_, log_);
  expect_ok(engine.status(), "open");
  engine_ = *std::move(engine);
  const auto reader = engine_->make_reader();
  reader->begin();
  next_ = records_of(*reader);
  reader->end();
  if (std::ranges::count(allowed, next_) == 0) throw ProcessDied{"the records after a start aren't the committed ones"};
  if (next_ != records_) before_ = std::exchange(records_, next_);
  engine_->sizes();  // reserves space, as the backend does
}

void EngineRun::close() {
  disk_.halt();
  readers_.clear();
  engine_.reset();
}

Records EngineRun::changed(Records records, uint64_t puts, uint64_t erasures) {
  for (; erasures > 0 && !records.empty(); --erasures)
    records.erase(std::next(records.begin(), static_cast<ptrdiff_t>(random_.below(records.size()))));
  for (; puts > 0; --puts) {
    const std::string value(random_.below(20'000 >> random_.below(8)), static_cast<char>(++revision_));
    if (random_.chance(1, 5))
      records[{Bucket::lease, std::to_string(random_.below(20))}] = value;
    else
      records[{Bucket::key, std::string(backend::RevisionKeyBytes(backend::RevisionPair{revision_, 0}).view())}] =
          value;
  }
  return records;
}

void EngineRun::commit(Records next) {
  next_ = std::move(next);
  absl::Status status;
  do {
    status = engine_->commit([&](Engine::Writer& writer) { write_changes(writer, records_, next_); });
  } while (absl::IsResourceExhausted(status) && engine_->make_space());
  expect_ok(status, "commit");
  before_ = std::exchange(records_, next_);
  ++report_.acknowledged;
  engine_->sizes();
}

void EngineRun::write() {
  note("write");
  const bool compacts = random_.chance(1, 6);
  const uint64_t erasures = compacts ? random_.below(records_.size() + 1) : random_.below(3);
  commit(changed(records_, random_.below(30), erasures));
}

void EngineRun::begin_read() {
  note("begin a read");
  readers_.push_back({engine_->make_reader(), records_});
  readers_.back().reader->begin();
}

void EngineRun::end_read() {
  if (readers_.empty()) return;
  note("end a read");
  if (records_of(*readers_.front().reader) != readers_.front().expected)
    throw ProcessDied{"a reader doesn't see the records of its beginning"};
  readers_.front().reader->end();
  readers_.pop_front();
  engine_->take_replaced_file();
}

void EngineRun::defragment() {
  note("defragment");
  expect_ok(engine_->defragment_step(1 + random_.below(400'000)).status(), "defragment");
  engine_->sizes();
}

void EngineRun::punch() {
  note("punch holes");
  absl::StatusOr<bool> done = false;
  while (!done.value_or(true)) done = engine_->punch_step();
  expect_ok(done.status(), "punch");
}

// As for a received snapshot. A defragmentation that was queued meanwhile still reaches the old engine.
void EngineRun::replace() {
  while (!readers_.empty()) end_read();
  note("replace the database");
  auto successor = engine_->resume_successor(static_cast<uint64_t>(++revision_));
  expect_ok(successor.status(), "make a successor");
  next_ = changed({}, random_.below(50), 0);
  expect_ok((*successor)->commit([&](Engine::Writer& writer) {
    for (const auto& [id, value] : next_) writer.put(id.first, id.second, value);
  }),
            "import");
  expect_ok((*successor)->sync(), "sync");
  expect_ok((*successor)->take_place_of(*engine_), "take its place");
  before_ = records_ = next_;
  engine_.swap(*successor);
  engine_->sizes();
  if (random_.chance(1, 2)) expect_ok((*successor)->defragment(), "defragment the old database");
}

void EngineRun::take_step() {
  static constexpr Step kSteps[] = {&EngineRun::write,      &EngineRun::write,      &EngineRun::write,
                                    &EngineRun::write,      &EngineRun::begin_read, &EngineRun::end_read,
                                    &EngineRun::defragment, &EngineRun::defragment, &EngineRun::punch};
  ++report_.operations;
  (this->*(random_.chance(1, 30) ? &EngineRun::replace : kSteps[random_.below(std::size(kSteps))]))();
}

void EngineRun::cut_power() {
  note("the power will be cut");
  int64_t operations_left = random_.between(1, 60);
  disk_.set_hook([&](const DiskOperation&) {
    if (--operations_left == 0) disk_.halt();
    return absl::OkStatus();
  });
  try {
    while (operations_left > 0) take_step();
  } catch (const ProcessDied&) {
    if (operations_left > 0) throw;
  }
  disk_.set_hook(nullptr);
  close();
  disk_.crash();
  open({records_, next_});
}

// Another process repeatedly takes all free space.
void EngineRun::fill_disk() {
  while (!readers_.empty()) end_read();
  for (uint64_t rounds = 1 + random_.below(3); rounds > 0; --rounds) {
    note("the disk is full");
    disk_.set_faults({.capacity_bytes = disk_.used_bytes()});
    if (random_.chance(1, 4)) {
      close();
      disk_.end_process();
      open({records_});
    }
    commit(changed(records_, 0, 3));
  }
  disk_.set_faults(kLargeDisk);
  engine_->sizes();
}

// The tombstones are larger than the usual reserve.
void EngineRun::delete_many_keys_on_full_disk() {
  constexpr int kKeys = 6000;
  const auto add_records = [&] {
    Records next = records_;
    for (int i = 0; i < kKeys; ++i)
      next[{Bucket::key, std::string(backend::RevisionKeyBytes(backend::RevisionPair{++revision_, 0}).view())}].resize(
          80);
    commit(std::move(next));
  };
  while (!readers_.empty()) end_read();
  note("many keys are deleted on a full disk");
  expect_ok(engine_->defragment(), "defragment");  // holes would take the reserve's place
  add_records();
  disk_.set_faults({.capacity_bytes = disk_.used_bytes()});
  add_records();
  disk_.set_faults(kLargeDisk);
  commit({});
}

void EngineRun::flip_meta_page() {
  constexpr uint64_t kTransactionOffset = 144, kMetaBytes = 152;
  close();
  disk_.end_process();
  const auto transaction = [&](uint64_t slot) {
    return wire::read_le64(disk_.peek(options_.path, slot * kPageBytes + kTransactionOffset, 8).data());
  };
  const uint64_t slot = random_.below(2),
                 offset = random_.chance(1, 3) ? kTransactionOffset : random_.below(kMetaBytes);
  const bool is_newer = transaction(slot) > transaction(1 - slot);
  note(fmt::format("a bit flips in byte {} of the {} meta page", offset, is_newer ? "newer" : "older"));
  disk_.flip_bit(options_.path, slot * kPageBytes + offset, static_cast<int>(random_.below(8)));
  open({records_, is_newer ? before_ : records_});
  commit(records_);  // so that both meta pages have known records
}

void EngineRun::corrupt_page(SimDisk& disk, const std::string& earlier) {
  constexpr uint64_t kLastPageOffset = 136, kHeaderBytes = 32;
  const uint64_t pages = wire::read_le64(disk.peek(options_.path, kLastPageOffset, 8).data()) + 1;
  const uint64_t page = random_.below(pages) * kPageBytes, kind = random_.below(4);
  const uint64_t offset = page + (kind == 1 ? random_.below(kHeaderBytes)
                                            : kPageBytes - 1 - random_.below(kPageBytes >> 2 * random_.below(3)));
  note(fmt::format("corruption {} at byte {} of page {}", kind, offset - page, page / kPageBytes));
  if (kind != 0)
    disk.flip_bit(options_.path, offset, static_cast<int>(random_.below(8)));
  else if (page >= 2 * kPageBytes && page + kPageBytes <= earlier.size())
    disk.overwrite(options_.path, page, earlier.substr(page, kPageBytes));
}

// The engine may fail in any way, but must not let LMDB crash or assert. A large database isn't verified at startup.
void EngineRun::write_to_corrupt_copies() {
  constexpr int kCopies = 60, kCommits = 8;
  while (!readers_.empty()) end_read();
  commit({});
  expect_ok(engine_->defragment(), "defragment");
  std::string earlier;
  for (uint64_t commits = 2 + random_.below(8); commits > 0; --commits) {
    if (earlier.empty() || random_.chance(1, 3)) earlier = disk_.peek(options_.path, 0, SIZE_MAX);
    const uint64_t puts = random_.below(20);
    commit(changed(records_, puts, random_.below(10)));
  }
  backend::LmdbOptions options = options_;
  options.verified_bytes = 0;
  for (int copy = 0; copy < kCopies; ++copy) {
    const std::unique_ptr<SimDisk> disk = disk_.clone(0);
    const bool is_running = random_.chance(1, 2);
    if (!is_running) corrupt_page(*disk, earlier);
    const auto engine = backend::open_lmdb_engine(options, *disk, process_, log_);
    if (is_running) corrupt_page(*disk, earlier);
    Records records = records_;
    for (int i = 0; i < kCommits && engine.ok(); ++i) {
      const uint64_t puts = random_.below(8);
      Records next = changed(records, puts, random_.below(records.size() + 1));
      if (!(*engine)->commit([&](Engine::Writer& writer) { write_changes(writer, records, next); }).ok()) break;
      records = std::move(next);
    }
  }
}

SimReport EngineRun::run() {
  static constexpr Step kFaults[] = {&EngineRun::cut_power, &EngineRun::fill_disk, &EngineRun::flip_meta_page};
  disk_.set_faults(kLargeDisk);
  try {
    open({{}});
    while (report_.operations < 150) {
      take_step();
      if (!random_.chance(1, 8)) continue;
      ++report_.faults;
      (this->*kFaults[random_.below(std::size(kFaults))])();
    }
    if (random_.chance(1, 4)) delete_many_keys_on_full_disk();
    cut_power();
    write_to_corrupt_copies();
  } catch (const ProcessDied& died) {
    report_.violation = "engine: " + died.message;
  }
  disk_.set_hook(nullptr);
  close();
  return report_;
}

}  // namespace

SimReport simulate_engine(const SimOptions& options) { return EngineRun(options).run(); }

}  // namespace holdfast::sim
