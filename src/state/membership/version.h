// Parses and compares semantic versions as etcd does, and decides which changes of the cluster's version are allowed
// (VER-01..03; etcd es/version/downgrade.go, coreos/go-semver).
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::membership {

// The etcd version that this server implements. Clients, other members and metrics see it as the server's version.
inline constexpr std::string_view kEtcdVersion = "3.7.5";
// Older members can't be in a cluster with this server (docs/decisions/0089).
inline constexpr std::string_view kOldestPeerVersion = "3.5.0";

struct Version {
  int64_t major = 0;
  int64_t minor = 0;
  int64_t patch = 0;
  std::string pre_release;  // for example "alpha.0"; sorts before the release

  std::string to_string() const;    // "3.7.0", "3.8.0-alpha.0"
  std::string major_minor() const;  // "3.7"
  Version without_patch() const { return {major, minor, 0, {}}; }
  bool operator==(const Version&) const = default;
  std::strong_ordering operator<=>(const Version& other) const;
};

// Returns kEtcdVersion.
Version own_version();

// Accepts "X.Y.Z", "X.Y.Z-pre" and "X.Y.Z+metadata" (the metadata is dropped). Returns nothing for other texts.
std::optional<Version> parse_version(std::string_view text);
// Also accepts "X.Y" (MNT-10).
std::optional<Version> parse_version_or_major_minor(std::string_view text);

// Whether `version` is older than kOldestPeerVersion. Ignores the patch number and a pre-release.
bool is_too_old_for_a_peer(const Version& version);

// Returns the server version to report to other members. The leader derives the cluster version from these reports, so
// a lower one holds back an upgrade. If `limit` (--max-cluster-version) is empty, the result is kEtcdVersion. Otherwise
// it is min(kEtcdVersion, max(limit, cluster)), where `cluster` is the current cluster version.
std::string limited_server_version(std::string_view limit, const std::optional<Version>& cluster);

// Allows one minor version down, or any minor version up within the same major version (VER-03). Ignores the patch
// number.
bool is_valid_cluster_version_change(const Version& from, const Version& to);
// Returns the only version to which a cluster of version `cluster` may be downgraded: "X.(Y-1).0" (MNT-10).
Version allowed_downgrade(const Version& cluster);
// A server must not be older than its cluster (VER-02). Returns FailedPrecondition with the text of etcd's log message.
absl::Status check_not_older(const Version& server, const Version& cluster);

}  // namespace holdfast::membership
