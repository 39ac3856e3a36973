#include "apply/peer_releases.h"

#include <algorithm>
#include <vector>

#include "base/wire.h"

namespace holdfast::apply {

namespace {

// The record has minor and patch of the release as big-endian 64-bit numbers. There is none for api::kOwnRelease.
constexpr std::string_view kOldestReleaseKey = "oldestRelease";
constexpr size_t kNumberBytes = sizeof(uint64_t);

std::vector<uint64_t> numbers_in(std::string_view record) {
  std::vector<uint64_t> numbers;
  for (; record.size() >= kNumberBytes; record.remove_prefix(kNumberBytes))
    numbers.push_back(wire::read_be64(&record.front()));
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

// Members that are older than the cluster's version must have been upgraded since they were seen.
std::optional<api::Release> PeerReleases::oldest_etcd() const {
  api::Release oldest = api::kOwnRelease;
  for (const auto& [member, release] : seen_)
    if (release.minor >= cluster_minor_) oldest = std::min(oldest, release);
  return oldest == api::kOwnRelease ? std::nullopt : std::optional(oldest);
}

void PeerReleases::observe(MemberId member, api::Release release, std::optional<api::Release> followed) {
  MutexLock lock(mutex_);
  seen_[member] = release;
  holdfasts_.erase(member);
  if (followed) holdfasts_.insert(member);
  running_etcds_.erase(member);
  if (release != api::kOwnRelease) running_etcds_.insert(member);
  // An upgraded etcd proposes by its new rules at once, and a member that is behind can't tell from which entry on.
  if (const std::optional<api::Release> etcd = oldest_etcd())
    set_oldest(*etcd);
  else if (followed && *followed != api::kOwnRelease && followed->minor >= cluster_minor_)
    set_oldest(*followed);
}

void PeerReleases::on_gone(MemberId member) {
  MutexLock lock(mutex_);
  if (running_etcds_.erase(member) > 0 && running_etcds_.empty()) last_alarm = std::nullopt;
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
  set_oldest(oldest_etcd().value_or(oldest().minor >= minor ? oldest() : api::kOwnRelease));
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

bool PeerReleases::may_have_etcd(const membership::RaftCluster& cluster) const {
  MutexLock lock(mutex_);
  for (const auto& [id, member] : cluster.members())
    if (id != self_ && !holdfasts_.contains(id)) return true;
  return false;
}

void PeerReleases::raise(const membership::RaftCluster& cluster, api::Release release) {
  MutexLock lock(mutex_);
  if (oldest_of(cluster) != release) return;
  std::erase_if(seen_, [&](const auto& seen) { return cluster.find(seen.first) == nullptr; });
  set_oldest(release);
}

void PeerReleases::follow(api::Release release) {
  MutexLock lock(mutex_);
  set_oldest(release);
}

void PeerReleases::load(backend::ReadView& view) {
  stored_learners_ = view.get(backend::Bucket::local, kMistakenLearnersKey).value_or("");
  for (const uint64_t id : numbers_in(stored_learners_)) mistaken_learners.emplace(id);
  stored_release_ = view.get(backend::Bucket::local, kOldestReleaseKey).value_or("");
  const std::vector<uint64_t> numbers = numbers_in(stored_release_);
  last_alarm = std::nullopt;
  if (numbers.size() < 2) return;
  MutexLock lock(mutex_);
  set_oldest(std::min(oldest(), {static_cast<uint16_t>(numbers[0]), static_cast<uint16_t>(numbers[1])}));
}

void PeerReleases::save(backend::Backend& backend) {
  std::string release_record, learners_record;
  if (const api::Release release = oldest(); release != api::kOwnRelease) {
    wire::append_be64(release_record, release.minor);
    wire::append_be64(release_record, release.patch);
  }
  for (const MemberId id : mistaken_learners) wire::append_be64(learners_record, id.value);
  store_if_changed(backend, kOldestReleaseKey, std::move(release_record), stored_release_);
  store_if_changed(backend, kMistakenLearnersKey, std::move(learners_record), stored_learners_);
}

}  // namespace holdfast::apply
