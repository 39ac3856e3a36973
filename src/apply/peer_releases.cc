#include "apply/peer_releases.h"

#include <algorithm>

#include "base/wire.h"

namespace holdfast::apply {

namespace {

// The record is a list of big-endian 64-bit numbers: minor and patch of the release, then the mistaken learners. There
// is none for api::kOwnRelease.
constexpr std::string_view kOldestReleaseKey = "oldestRelease";
constexpr size_t kNumberBytes = sizeof(uint64_t);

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
  oldest_ = std::min(oldest(), release);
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
  if (oldest_of(cluster) == release) oldest_ = release;
}

void PeerReleases::load(backend::ReadView& view) {
  stored_ = view.get(backend::Bucket::local, kOldestReleaseKey).value_or("");
  if (stored_.size() < 2 * kNumberBytes) return;
  const auto number = [this](size_t i) { return wire::read_be64(stored_.data() + i * kNumberBytes); };
  for (size_t i = 2; i < stored_.size() / kNumberBytes; ++i) mistaken_learners_.emplace(number(i));
  MutexLock lock(mutex_);
  oldest_ = std::min(oldest(), {static_cast<uint16_t>(number(0)), static_cast<uint16_t>(number(1))});
}

void PeerReleases::save(backend::Backend& backend) {
  std::string record;
  if (const api::Release release = oldest(); release != api::kOwnRelease) {
    wire::append_be64(record, release.minor);
    wire::append_be64(record, release.patch);
    for (const MemberId id : mistaken_learners_) wire::append_be64(record, id.value);
  }
  if (record == stored_) return;
  if (record.empty())
    backend.erase(backend::Bucket::local, kOldestReleaseKey);
  else
    backend.put(backend::Bucket::local, kOldestReleaseKey, record);
  stored_ = std::move(record);
}

}  // namespace holdfast::apply
