#include "apply/peer_releases.h"

#include <algorithm>
#include <vector>

#include "base/wire.h"

namespace holdfast::apply {

namespace {

// The record has big-endian 64-bit numbers: minor and patch of the release, and last_alarm if there is one. There is no
// record for api::kOwnRelease.
constexpr std::string_view kOldestReleaseKey = "oldestRelease";
constexpr size_t kNumberBytes = sizeof(uint64_t);

std::vector<uint64_t> numbers_in(std::string_view record) {
  std::vector<uint64_t> numbers;
  for (; record.size() >= kNumberBytes; record.remove_prefix(kNumberBytes))
    numbers.push_back(wire::read_be64(record.data()));
  return numbers;
}

void store_if_changed(backend::Backend& backend, std::string_view key, std::string record, std::string& stored) {
  if (record == stored) return;
  if (record.empty())
    backend.erase(backend::Bucket::local, key);
  else
    backend.put(backend::Bucket::local, key, record);
  stored = std::move(record);
}

}  // namespace

MemberId PeerReleases::oldest_member() const {
  MutexLock lock(mutex_);
  for (const auto& [member, release] : seen_)
    if (release == oldest()) return member;
  return MemberId(0);
}

void PeerReleases::observe(MemberId member, api::Release release) {
  MutexLock lock(mutex_);
  seen_[member] = release;
  if (release.minor >= cluster_minor_) set_oldest(std::min(oldest(), release));
}

void PeerReleases::set_oldest(api::Release release) {
  const bool is_older_series =
      cluster_minor_ && *cluster_minor_ >= api::kOldestMinor && *cluster_minor_ < api::kOwnRelease.minor;
  oldest_possible_ = is_older_series ? std::min(release, {*cluster_minor_, 0}) : release;
  oldest_ = release;
}

void PeerReleases::set_cluster_version(const std::optional<membership::Version>& version) {
  if (!version) return;
  const auto minor = static_cast<uint16_t>(version->minor);
  MutexLock lock(mutex_);
  if (std::exchange(cluster_minor_, minor) == minor) return;
  api::Release release = oldest().minor >= minor ? oldest() : api::kOwnRelease;
  for (const auto& [member, seen] : seen_)
    if (seen.minor >= minor) release = std::min(release, seen);
  set_oldest(release);
}

std::optional<api::Release> PeerReleases::oldest_of(const membership::RaftCluster& cluster) const {
  api::Release release = api::kOwnRelease;
  for (const auto& [id, member] : cluster.members()) {
    if (id == self_) continue;
    const auto found = seen_.find(id);
    if (found == seen_.end()) return std::nullopt;
    release = std::min(release, found->second);
  }
  return release;
}

std::optional<api::Release> PeerReleases::oldest_present(const membership::RaftCluster& cluster) const {
  MutexLock lock(mutex_);
  return oldest_of(cluster);
}

void PeerReleases::raise(const membership::RaftCluster& cluster, api::Release release) {
  MutexLock lock(mutex_);
  if (oldest_of(cluster) == release) set_oldest(release);
}

void PeerReleases::load(backend::ReadView& view) {
  stored_learners_ = view.get(backend::Bucket::local, kMistakenLearnersKey).value_or("");
  for (const uint64_t id : numbers_in(stored_learners_)) mistaken_learners.emplace(id);
  stored_release_ = view.get(backend::Bucket::local, kOldestReleaseKey).value_or("");
  const std::vector<uint64_t> numbers = numbers_in(stored_release_);
  last_alarm = numbers.size() > 2 ? std::optional(static_cast<AlarmType>(numbers[2])) : std::nullopt;
  if (numbers.size() < 2) return;
  MutexLock lock(mutex_);
  set_oldest(std::min(oldest(), {static_cast<uint16_t>(numbers[0]), static_cast<uint16_t>(numbers[1])}));
}

void PeerReleases::save(backend::Backend& backend) {
  std::string release_record, learners_record;
  if (const api::Release release = oldest(); release != api::kOwnRelease) {
    wire::append_be64(release_record, release.minor);
    wire::append_be64(release_record, release.patch);
    if (last_alarm) wire::append_be64(release_record, static_cast<uint64_t>(*last_alarm));
  }
  for (const MemberId id : mistaken_learners) wire::append_be64(learners_record, id.value);
  store_if_changed(backend, kOldestReleaseKey, std::move(release_record), stored_release_);
  store_if_changed(backend, kMistakenLearnersKey, std::move(learners_record), stored_learners_);
}

}  // namespace holdfast::apply
