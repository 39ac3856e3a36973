#include "sim/simulated_backup.h"

#include "backup/ownership.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "json/struct_codec.h"
#include "sim/machine.h"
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

SimulatedBackup::SimulatedBackup(SimScheduler& scheduler, uint64_t seed)
    : scheduler_(scheduler), random_(seed), fault_percent_(random_.below(12)) {
  options_ = {.interval = std::chrono::milliseconds(random_.between(200, 1500)),
              .retention = std::chrono::seconds(random_.chance(1, 2) ? 0 : random_.between(10, 40)),
              .keys = backup::UserKeys(random_.below(2), "secret"),
              .object_bytes = size_t{1} << random_.between(9, 20),
              .snapshot_log_bytes = 1,
              .time_index_entries_max = size_t{1} << random_.between(3, 12),
              .audit_intervals = random_.between(2, 11)};
  faulty_.before_read = [this](const std::string& name) {
    const auto found = objects_.find(name);
    return found != objects_.end() && found->second.empty() ? failed_precondition("it is archived") : connect();
  };
  faulty_.change = std::bind_front(&SimulatedBackup::change, this);
}

backup::BackupOptions SimulatedBackup::options_for_start(const Machine& machine) {
  if (moves_members_ && !is_healed_ && machine.has_had_data() && random_.chance(1, 2)) moves_.insert(&machine);
  backup::BackupOptions options = options_;
  options.locate = [location = location_of(machine)](const std::string&) { return location; };
  return options;
}

std::string SimulatedBackup::location_of(const Machine& machine) const {
  return fmt::format("{} {}", machine.address().value, moves_.count(&machine));
}

bool SimulatedBackup::knows_owner(const Machine& machine) const {
  return confirmed_.contains({machine.id(), location_of(machine)}) && !machine.has_lost_fsyncs;
}

absl::Status SimulatedBackup::connect() {
  if (is_healed_) return absl::OkStatus();
  if (scheduler_.now() >= down_until_ && !strikes()) return absl::OkStatus();
  if (scheduler_.now() >= down_until_ && random_.chance(1, 20))
    down_until_ = scheduler_.now() + std::chrono::seconds(random_.below(30));
  return absl::UnavailableError("the store is down");
}

absl::Status SimulatedBackup::change(const std::function<void()>& request) {
  RETURN_IF_ERROR(connect());
  if (strikes()) {
    scheduler_.after(std::chrono::milliseconds(random_.below(5000)), request);
    if (random_.chance(1, 2)) return absl::UnavailableError("the request is late");
  }
  request();
  return strikes() ? absl::UnavailableError("the response is lost") : absl::OkStatus();
}

// Spares the copies of the manifest, because nothing can replace the last one.
void SimulatedBackup::damage() {
  auto& [name, bytes] = *std::next(objects_.begin(), static_cast<ptrdiff_t>(random_.below(objects_.size())));
  const auto is_copy = [&name = name](const auto& each) { return each.first.ends_with("/" + name); };
  if (bytes.empty() || (name.contains("manifest") && std::ranges::none_of(objects_, is_copy))) return;
  switch (random_.below(4)) {
    case 0:
      return void(objects_.erase(std::string(name)));
    case 1:
      return void(objects_.emplace(std::string(name).replace(name.rfind('/') + 10, 1, "9"), bytes));
    case 2:
      bytes.clear();
      break;
    default:
      ++bytes[random_.below(bytes.size())];
  }
  unreadable_.insert(name);
}

void SimulatedBackup::observe(mvcc::Store& store, bool may_be_corrupt) {
  revisions_[scheduler_.now()] = std::max(store.current_revision(), revision_at(scheduler_.now()));
  if (may_be_corrupt || !random_.chance(1, 10)) return;
  if (const absl::StatusOr<uint32_t> digest = digest_of_keys(store); digest.ok())
    digests_[store.current_revision()] = *digest;
}

Revision SimulatedBackup::revision_at(env::Instant time) const {
  const auto later = revisions_.upper_bound(time);
  return later == revisions_.begin() ? Revision(1) : std::prev(later)->second;
}

Verdict SimulatedBackup::check_members(const std::vector<std::unique_ptr<Machine>>& machines) {
  if (can_restore(Revision(0), false)) restorable_at_ = scheduler_.now();
  if (damages_objects_ && !is_healed_ && !objects_.empty() && random_.chance(1, 4)) damage();
  // The documented delay, on a clock at half its rate.
  const env::Duration delay = 2 * (options_.audit_intervals + 16) * options_.interval + std::chrono::seconds(1);
  const SimClock truth(scheduler_);
  for (const auto& machine : machines) {
    const std::string stored = machine->disk().peek(machine->config().member_dir() + "/backup", 0, SIZE_MAX);
    const auto record = json::read_record<backup::BackupRecord>(stored);
    if (machine->serving() && !machine->is_detached() && record && record->is_confirmed())
      confirmed_.emplace(machine->id(), record->location);
    const env::Clock& clock = machine->clock();
    if (std::abs(clock.unix_nanoseconds() - truth.unix_nanoseconds()) > 100'000'000)
      wrong_clocks_.insert(machine->name());
    if (std::chrono::abs(clock.now() - truth.now()) > std::chrono::milliseconds(500)) has_right_time_ = false;
    if (!machine->serving()) continue;
    const size_t voters = machine->member().info().cluster()->voters().size();
    if (2 * wrong_clocks_.size() > voters && voters > 0) has_right_time_ = false;
    if (scheduler_.now() > restorable_at_ + delay && machine->uploader().state().is_restorable)
      return Verdict::violation(machine->name() + " wrongly reports that it is restorable");
  }
  return {};
}

bool SimulatedBackup::has_log_objects() const {
  return std::ranges::any_of(objects_, [](const auto& each) { return each.first.contains("/log/"); });
}

bool SimulatedBackup::can_restore(Revision revision, bool reads) {
  const auto repository = backup::open_repository(reliable_, options_.keys);
  if (!repository.ok()) return false;
  const backup::Catalog catalog = backup::read_catalog(reliable_, *repository);
  const backup::StoredTimeline* const latest = backup::choose_timeline(catalog, "", {}).value_or(nullptr);
  if (latest == nullptr || latest->head()->reached.revision < revision) return false;
  backup::Objects needed = backup::chain_after(latest->recent_logs, latest->snapshots.back().end.index);
  needed.insert(needed.begin(), latest->snapshots.back());
  return !objects_.at(needed.front().name).empty() && needed.back().end == latest->head()->end &&
         std::ranges::none_of(needed, [&](const backup::ObjectInfo& each) {
           return reads && unreadable_.contains(each.name) &&
                  !backup::ObjectReader::check(reliable_, repository->keys, each.name).ok();
         });
}

absl::Status SimulatedBackup::check_timeline(const backup::BackupReader& reader,
                                             const backup::StoredTimeline& timeline) {
  const backup::Verification verified = *backup::verify(reader, timeline);
  // A late request may bring an expired snapshot back, without the log after it.
  for (const absl::Status& fault : verified.faults)
    if (!damages_objects_ && (!absl::IsNotFound(fault) || options_.retention == env::Duration())) return fault;
  if (verified.ranges.empty()) return absl::OkStatus();
  const auto& [first, last] = verified.ranges.back();
  if (!damages_objects_ && last.revision != timeline.head()->reached.revision)
    return absl::DataLossError("its last revision can't be reached");
  const bool keeps_all = options_.retention == env::Duration();
  const Revision oldest_needed =
      std::max(timeline.info.first_revision,
               keeps_all ? Revision(0) : revision_at(scheduler_.now() - options_.retention + std::chrono::seconds(1)));
  if (!damages_objects_ && has_right_time_ && first.revision > oldest_needed)
    return absl::DataLossError(fmt::format("revision {} has expired too early", oldest_needed.value));
  const std::vector<std::pair<Revision, uint32_t>> known(digests_.lower_bound(first.revision),
                                                         digests_.upper_bound(last.revision));
  for (size_t i = 0; i < std::min<size_t>(known.size(), 3); ++i) {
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

// A refusal is always allowed. The probe shows that not everything is refused.
absl::Status SimulatedBackup::check_time(const backup::BackupReader& reader, const backup::Catalog& catalog,
                                         env::Instant time) {
  const backup::RestoreTarget target{.time =
                                         SimClock(scheduler_).unix_nanoseconds() - (scheduler_.now() - time).count()};
  const auto timeline = backup::choose_timeline(catalog, "", target);
  if (!timeline.ok()) return absl::OkStatus();
  RestoringMachine machine;
  const auto restored = backup::restore(reader, machine.place(), **timeline, target);
  if (!restored.ok()) return absl::OkStatus();
  coverage_probe<"backup.time_restored">();
  const Revision found = restored->machine->store().current_revision();
  const Revision earliest = revision_at(time - std::chrono::seconds(5)),
                 latest = revision_at(time + std::chrono::seconds(1));
  if (found >= earliest && found <= latest) return absl::OkStatus();
  return absl::DataLossError(fmt::format("{} is restored as revision {}, not {} to {}",
                                         utc_text(target.time.value_or(0)), found.value, earliest.value, latest.value));
}

std::optional<std::string> SimulatedBackup::find_needless_timeline() {
  const auto repository = backup::open_repository(reliable_, options_.keys);
  if (!repository.ok() || damages_objects_ || !wrong_clocks_.empty()) return std::nullopt;
  for (const backup::StoredTimeline& timeline : backup::read_catalog(reliable_, *repository))
    if (backup::timeline_number(timeline.info.name) > 1) return timeline.info.cause;
  return std::nullopt;
}

Verdict SimulatedBackup::check() {
  const auto repository = backup::open_repository(reliable_, options_.keys);
  if (!repository.ok()) return {};  // Simulation has judged that
  const backup::BackupReader reader{reliable_, repository->keys};
  const backup::Catalog catalog = backup::read_catalog(reliable_, *repository);
  absl::Status status;
  for (const backup::StoredTimeline& timeline : catalog) status.Update(check_timeline(reader, timeline));
  for (int i = 0; i < 4 && has_right_time_ && !revisions_.empty(); ++i)
    status.Update(
        check_time(reader, catalog, env::Instant{random_.between(0, revisions_.rbegin()->first.nanoseconds)}));
  return status.ok() ? Verdict() : Verdict::violation(std::string(message(status)));
}

}  // namespace holdfast::sim
