#include "sim/simulated_backup.h"

#include <set>

#include "base/crc32c.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "sim/restoring_machine.h"

namespace holdfast::sim {

absl::StatusOr<uint32_t> digest_of_keys(mvcc::Store& store) {
  constexpr std::string_view kAll("\0", 1);
  uint32_t digest = 0;
  RETURN_IF_ERROR(
      store.read()
          .visit(kAll, kAll, {}, [&](const mvcc::KeyValueView& pair) { digest = crc32c_extend(digest, pair.encoded); })
          .status());
  return digest;
}

class SimulatedBackup::BufferedUpload final : public Upload {
 public:
  BufferedUpload(SimulatedBackup& store, std::string name) : store_(store), name_(std::move(name)) {}
  absl::Status write(std::string_view bytes) override {
    bytes_ += bytes;
    return absl::OkStatus();
  }
  absl::Status finish() override {
    return store_.change([&objects = store_.objects_, name = name_, bytes = std::move(bytes_)] {
      return objects.emplace(name, bytes).second ? absl::OkStatus() : absl::AlreadyExistsError(name);
    });
  }

 private:
  SimulatedBackup& store_;
  std::string name_, bytes_;
};

SimulatedBackup::SimulatedBackup(SimScheduler& scheduler, uint64_t seed)
    : scheduler_(scheduler), random_(seed), fault_percent_(random_.below(12)) {
  options_ = {.interval = std::chrono::milliseconds(random_.between(200, 1500)),
              .retention = std::chrono::seconds(random_.chance(1, 2) ? 0 : random_.between(10, 40)),
              .key = backup::EncryptionKey(random_.chance(1, 2) ? "" : "secret"),
              .object_bytes = size_t{1} << random_.between(9, 20),
              .snapshot_log_bytes = 1,
              .time_index_entries_max = size_t{1} << random_.between(3, 12),
              .audit_rounds = 2 + random_.below(10)};
}

absl::Status SimulatedBackup::connect() {
  if (is_healed_) return absl::OkStatus();
  if (scheduler_.now() >= down_until_ && !strikes()) return absl::OkStatus();
  if (scheduler_.now() >= down_until_ && random_.chance(1, 20))
    down_until_ = scheduler_.now() + std::chrono::seconds(random_.below(30));
  return absl::UnavailableError("the store is down");
}

absl::Status SimulatedBackup::change(const std::function<absl::Status()>& request) {
  RETURN_IF_ERROR(connect());
  if (strikes()) {
    scheduler_.after(std::chrono::milliseconds(random_.below(5000)), [request] { request().IgnoreError(); });
    if (random_.chance(1, 2)) return absl::UnavailableError("the request is late");
  }
  if (strikes()) request().IgnoreError();  // and the client repeats it
  const absl::Status status = request();
  return strikes() ? absl::UnavailableError("the answer is lost") : status;
}

absl::StatusOr<std::unique_ptr<backup::ObjectStore::Upload>> SimulatedBackup::create(const std::string& name) {
  return std::make_unique<BufferedUpload>(*this, name);
}

absl::StatusOr<std::string> SimulatedBackup::read(const std::string& name, uint64_t offset, size_t size) {
  RETURN_IF_ERROR(connect());
  const auto found = objects_.find(name);
  if (found == objects_.end()) return absl::NotFoundError(name);
  return found->second.substr(std::min<uint64_t>(offset, found->second.size()), size);
}

absl::StatusOr<std::vector<std::string>> SimulatedBackup::list(const std::string& directory) {
  RETURN_IF_ERROR(connect());
  std::set<std::string> names;
  for (auto at = objects_.lower_bound(directory); at != objects_.end() && at->first.starts_with(directory); ++at)
    names.insert(at->first.substr(directory.size(), at->first.find('/', directory.size()) - directory.size()));
  return std::vector(names.begin(), names.end());
}

absl::Status SimulatedBackup::remove(const std::string& name) {
  return change([this, name] {
    objects_.erase(name);
    return absl::OkStatus();
  });
}

void SimulatedBackup::observe(mvcc::Store& store) {
  if (!random_.chance(1, 10)) return;
  if (const absl::StatusOr<uint32_t> digest = digest_of_keys(store); digest.ok())
    digests_[store.current_revision()] = *digest;
}

bool SimulatedBackup::can_restore(Revision revision) {
  const backup::Catalog catalog = *backup::read_catalog(*this);
  return std::ranges::any_of(catalog, [&](const backup::StoredTimeline& timeline) {
    return timeline.head && timeline.head->reached.revision >= revision && !timeline.snapshots.empty();
  });
}

absl::Status SimulatedBackup::check_timeline(const backup::StoredTimeline& timeline) {
  if (!timeline.head || timeline.snapshots.empty()) return absl::OkStatus();
  const backup::BackupReader reader{*this, options_.key};
  const backup::Verification verified = *backup::verify(reader, timeline);
  // A late request may bring an expired snapshot back, without the log after it.
  for (const absl::Status& fault : verified.faults)
    if (!absl::IsNotFound(fault) || options_.retention == env::Duration()) return fault;
  const auto& [first, last] = verified.ranges.back();
  if (last != timeline.head->reached) return absl::DataLossError("its last moment can't be reached");
  const std::vector<std::pair<Revision, uint32_t>> known(digests_.lower_bound(first.revision),
                                                         digests_.upper_bound(last.revision));
  for (size_t i = 0; i < std::min<size_t>(known.size(), 4); ++i) {
    const auto [revision, digest] = i == 0 ? known.back() : known[random_.below(known.size())];
    RestoringMachine machine;
    const auto restored = backup::restore(reader, machine.place(), timeline, {.revision = revision});
    RETURN_IF_ERROR(restored.status());
    if (restored->restore_point.revision != revision ||
        digest_of_keys(restored->machine->store()).value_or(~digest) != digest)
      return absl::DataLossError(fmt::format("revision {} is restored with other keys", revision.value));
  }
  return absl::OkStatus();
}

Verdict SimulatedBackup::check() {
  const backup::Catalog catalog = *backup::read_catalog(*this);
  for (const backup::StoredTimeline& timeline : catalog)
    if (const absl::Status status = check_timeline(timeline); !status.ok())
      return Verdict::violation(fmt::format("{}: {}", timeline.id.text(), message(status)));
  return {};
}

}  // namespace holdfast::sim
