// PrefixRules parses the rules of --prefix-quotas-file, and finds the rules that match a key (docs/quotas.md). It is
// immutable, and so thread-safe.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "absl/status/statusor.h"

namespace holdfast::limits {

// One line of the file, such as "/tenants/*/ limit=500MB weight=2".
struct PrefixRule {
  static constexpr int64_t kNoLimit = INT64_MAX;
  bool is_nearly_full(int64_t bytes) const { return bytes > limit_bytes / 5 * 4; }
  bool refuses_writes() const { return limit_bytes != kNoLimit && !only_warns; }

  // The prefix as written in the file. The wildcard "*/" matches one path segment.
  std::string pattern;
  // `pattern` split at each "*/", with escapes decoded: "/a/*/b/" gives {"/a/", "b/"}.
  std::vector<std::string> parts;
  int64_t limit_bytes = kNoLimit;
  // The prefix's share of write throughput, relative to other prefixes.
  double weight = 1;
  // The option "warn": exceeding `limit_bytes` causes a warning instead of rejecting writes.
  bool only_warns = false;
  // The option "reserved": the prefix neither counts towards the limits of shorter prefixes, nor is subject to them.
  bool is_reserved = false;
  // The line number in the file, from 1. A rule of a preset has 0.
  int line = 0;
};

class PrefixRules {
 public:
  // Errors: InvalidArgument with the line number.
  static absl::StatusOr<PrefixRules> parse(std::string_view text);

  const std::vector<PrefixRule>& all() const { return rules_; }
  // Returns a checksum of the rules. It is equal for files that differ only in comments, order and units, and empty if
  // there are no rules.
  const std::string& digest() const { return digest_; }

  struct Match {
    // The rule's index in all().
    uint32_t rule;
    // The length of the key's prefix that the rule matches.
    uint32_t prefix_bytes;
  };
  // Returns each prefix of the key that has a rule, the shortest first. If several rules match one prefix, the more
  // specific wins: at the first difference, a literal overrides a wildcard. Prefixes that are shorter than a
  // reserved one are left out.
  using Matches = absl::InlinedVector<Match, 4>;
  Matches match(std::string_view key) const;
  // Returns the rule whose pattern matches the whole of `prefix`, or null. Rules for shorter prefixes don't count.
  const PrefixRule* find(std::string_view prefix) const;
  // Returns the reserved prefixes that don't count towards the limit of `prefix`. They don't overlap.
  std::vector<std::string_view> reserved_below(std::string_view prefix) const;

 private:
  static constexpr uint32_t kNone = UINT32_MAX;
  // A node of a radix tree. The others are named by their position in nodes_.
  struct Node {
    std::string label = {};               // the bytes that lead to it
    std::vector<uint32_t> children = {};  // by the first byte of their labels; 0: none
    uint32_t wildcard = kNone, rule = kNone;

    uint32_t child(uint8_t byte) const { return byte < children.size() ? children[byte] : 0; }
  };

  absl::Status add_line(const std::vector<std::string>& words, int number);
  void add_kubernetes_preset(const std::string& root);
  void add_preset_rule(const std::string& pattern, int64_t limit_bytes);
  uint32_t node_of(const PrefixRule& rule);  // creates it if necessary
  uint32_t descend(uint32_t node, std::string_view bytes);
  uint32_t add_node(Node node);
  void link(uint32_t parent, uint32_t child);
  void match_below(uint32_t node, std::string_view key, size_t at, Matches& matches) const;

  std::vector<PrefixRule> rules_;
  std::vector<Node> nodes_{1};
  std::set<std::string, std::less<>> reserved_;
  std::set<std::string> preset_roots_;
  std::string digest_;
};

}  // namespace holdfast::limits
