// Parses and stores etcd 3.7's server feature gates (FG-01..FG-10): --feature-gates=A=true,B=false. The groups AllAlpha
// and AllBeta set all gates of a stage; a gate that is named explicitly takes precedence over its group.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::config {

enum class Feature : uint8_t {
  stop_grpc_service_on_defrag,
  txn_mode_write_with_shared_buffer,
  initial_corrupt_check,
  compact_hash_check,
  lease_checkpoint,
  lease_checkpoint_persist,
  set_member_local_addr,
  fast_lease_keep_alive,
  priority_request,
};
inline constexpr size_t kFeatureCount = 9;

enum class FeatureStage : uint8_t { alpha, beta };

struct FeatureSpec {
  Feature feature;
  std::string_view name;
  FeatureStage stage;
  bool enabled_by_default;
};
// One element per feature, in the order of the enum.
std::span<const FeatureSpec> feature_specs();
std::string_view to_string(FeatureStage stage);  // "ALPHA", "BETA"

class FeatureGates {
 public:
  FeatureGates();  // the defaults

  bool enabled(Feature feature) const { return enabled_[static_cast<size_t>(feature)]; }
  // Applies a flag's value. Later calls add to earlier ones. Leaves the gates unchanged on error. The error texts are
  // etcd's (FG-10).
  absl::Status set(std::string_view text);
  // Returns the explicitly set gates as "A=true,B=false", sorted and with groups, as etcd prints them.
  std::string text() const;
  // A feature or group as shown by the metric etcd_server_feature_enabled.
  struct Shown {
    std::string_view name;
    FeatureStage stage;
    bool enabled;
  };
  std::vector<Shown> shown() const;
  // Lines for --help: "Name=true|false (ALPHA - default=false)".
  static std::vector<std::string> known_features();

  bool operator==(const FeatureGates&) const = default;

 private:
  std::bitset<kFeatureCount> enabled_;
  std::bitset<kFeatureCount> chosen_;  // set by name or through its group
  // Values given for the groups.
  enum class Group : uint8_t { unset, off, on };
  Group all_alpha_ = Group::unset;
  Group all_beta_ = Group::unset;
};

}  // namespace holdfast::config
