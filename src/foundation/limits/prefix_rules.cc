#include "limits/prefix_rules.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <set>

#include "absl/strings/str_split.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/kubernetes_magic.h"
#include "base/quantities.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::limits {

namespace {

constexpr size_t kRulesMax = 4000, kPatternBytesMax = 1024, kWildcardsMax = 4, kReservedMax = 32;
constexpr double kWeightMin = 0.01, kWeightMax = 100;
constexpr int64_t kLimitMax = 1'000'000'000'000'000'000;

// Removes the number from the front of the text. Returns NaN if there is none.
double take_number(std::string_view& text) {
  double number = NAN;
  text = {std::from_chars(text.begin(), text.end(), number, std::chars_format::fixed).ptr, text.end()};
  return number;
}

absl::Status parse_pattern(PrefixRule& rule) {
  const std::string& pattern = rule.pattern;
  if (pattern.starts_with("limit=") || pattern.starts_with("weight="))
    return invalid_argument("the prefix must come first");
  if (std::ranges::any_of(pattern, [](uint8_t c) { return c <= ' ' || c > '~' || c == '"' || c == '\''; }))
    return invalid_argument(R"(a prefix has no quotes, and other bytes than ASCII are written like \xc3\xa4)");
  const std::vector<std::string> parts = absl::StrSplit(pattern, "*/");
  if (pattern.size() > kPatternBytesMax || parts.size() > kWildcardsMax + 1)
    return invalid_argument(
        fmt::format("a prefix has at most {} bytes and {} wildcards", kPatternBytesMax, kWildcardsMax));
  for (const std::string& part : parts) {
    if (part.contains('*') || (&part != &parts.back() && !part.empty() && !part.ends_with('/')))
      return invalid_argument("a * must match a whole path component, as in /tenants/*/");
    std::string& bytes = rule.parts.emplace_back();
    for (std::string_view rest = part; !rest.empty();) {
      const bool is_escape = rest[0] == '\\';
      if (is_escape && (rest.size() < 4 || rest[1] != 'x' || hex_value(rest[2]) < 0 || hex_value(rest[3]) < 0))
        return invalid_argument(R"(a backslash must begin a byte such as \x20)");
      bytes += is_escape ? static_cast<char>(hex_value(rest[2]) * 16 + hex_value(rest[3])) : rest[0];
      rest.remove_prefix(is_escape ? 4 : 1);
    }
  }
  return absl::OkStatus();
}

absl::StatusOr<PrefixRule> parse_rule(const std::vector<std::string>& words) {
  PrefixRule rule{.pattern = words.front()};
  RETURN_IF_ERROR(parse_pattern(rule));
  std::set<std::string_view> seen;
  for (size_t i = 1; i < words.size(); ++i) {
    const std::string_view word = words[i], name = word.substr(0, word.find('='));
    std::string_view value = word.substr(std::min(word.size(), name.size() + 1));
    if (!seen.insert(name).second) return invalid_argument(fmt::format("{} occurs twice", name));
    if (word == "warn") {
      rule.only_warns = true;
    } else if (word == "reserved") {
      if (rule.parts.size() > 1) return invalid_argument("a reserved prefix can't have a wildcard");
      rule.is_reserved = true;
    } else if (name == "limit") {
      const std::string with_next = fmt::format("{} {}", value, i + 1 < words.size() ? words[i + 1] : "");
      const bool has_separate_unit = !parse_size(value).ok() && parse_size(with_next).ok();
      if (has_separate_unit) ++i;
      ASSIGN_OR_RETURN(rule.limit_bytes, parse_size(has_separate_unit ? with_next : value));
      if (rule.limit_bytes > kLimitMax) return invalid_argument("the limit is too large");
    } else if (name == "weight") {
      rule.weight = take_number(value);
      if (!value.empty() || std::isnan(rule.weight) || rule.weight < kWeightMin || rule.weight > kWeightMax)
        return invalid_argument(fmt::format("a weight is a number from {} to {}", kWeightMin, kWeightMax));
    } else {
      return invalid_argument(
          fmt::format("expected limit=SIZE, weight=NUMBER, reserved or warn, not {}", go_quote(abbreviate(word, 50))));
    }
  }
  if (seen.empty()) return invalid_argument("a rule needs limit=SIZE, weight=NUMBER or reserved");
  if (rule.only_warns && !seen.contains("limit")) return invalid_argument("warn needs limit=SIZE");
  return rule;
}

}  // namespace

absl::StatusOr<PrefixRules> PrefixRules::parse(std::string_view text) {
  PrefixRules rules;
  int number = 0;
  for (const absl::string_view line : absl::StrSplit(absl::string_view(text.data(), text.size()), '\n')) {
    ++number;
    std::vector<std::string> words = absl::StrSplit(line, absl::ByAnyChar(" \t"), absl::SkipEmpty());
    words.erase(std::ranges::find_if(words, [](const std::string& word) { return word.starts_with('#'); }),
                words.end());
    if (words.empty()) continue;
    if (const absl::Status status = rules.add_line(words, number); !status.ok())
      return invalid_argument(fmt::format("line {}: {}", number, message(status)));
  }
  for (const std::string& root : rules.preset_roots_) rules.add_kubernetes_preset(root);
  std::set<std::string> lines;
  for (const PrefixRule& rule : rules.rules_)
    lines.insert(fmt::format("{} {} {} {} {}\n", rule.pattern, rule.limit_bytes, rule.weight, rule.only_warns,
                             rule.is_reserved));
  uint32_t digest = 0;
  for (const std::string& line : lines) digest = crc32c_extend(digest, line);
  if (!lines.empty()) rules.digest_ = fmt::format("{:08x}", digest);
  return rules;
}

absl::Status PrefixRules::add_line(const std::vector<std::string>& words, int number) {
  if (words.size() > 1 && words[0] == "preset" && !words[1].contains('=')) {
    if (words[1] != "kubernetes") return invalid_argument("the only preset is kubernetes");
    PrefixRule root{.pattern = words.size() > 2 ? words[2] : std::string(kKubernetesRoot)};
    RETURN_IF_ERROR(parse_pattern(root));
    if (words.size() > 3 || !root.pattern.starts_with('/') || root.parts.front() != root.pattern)
      return invalid_argument("the preset takes only kube-apiserver's --etcd-prefix, such as /registry");
    preset_roots_.insert(root.pattern.substr(0, root.pattern.find_last_not_of('/') + 1));
    return preset_roots_.size() <= kReservedMax
               ? absl::OkStatus()
               : invalid_argument(fmt::format("there are more than {} presets", kReservedMax));
  }
  absl::StatusOr<PrefixRule> rule = parse_rule(words);
  RETURN_IF_ERROR(rule.status());
  rule->line = number;
  if (rules_.size() == kRulesMax) return invalid_argument(fmt::format("there are more than {} rules", kRulesMax));
  if (rule->is_reserved) reserved_.insert(rule->parts.front());
  if (reserved_.size() > kReservedMax)
    return invalid_argument(fmt::format("there are more than {} reserved prefixes", kReservedMax));
  const uint32_t node = node_of(*rule);
  if (nodes_[node].rule != kNone) return invalid_argument(rule->pattern + " has a rule already");
  nodes_[node].rule = static_cast<uint32_t>(rules_.size());
  rules_.push_back(*std::move(rule));
  return absl::OkStatus();
}

// The control plane's directories get no limit, because their size depends on that of the cluster.
void PrefixRules::add_kubernetes_preset(const std::string& root) {
  constexpr int64_t kLeasesBytes = 200'000'000, kNamespaceLeasesBytes = 50'000'000;
  add_preset_rule(root + "/leases/", kLeasesBytes);
  // It would override the limit and weight of the operator's own rule for the parent.
  if (find(root + "/leases/")->line == 0) add_preset_rule(root + "/leases/*/", kNamespaceLeasesBytes);
  for (const std::string_view directory : kKubernetesControlPlaneDirectories)
    add_preset_rule(root + std::string(directory), PrefixRule::kNoLimit);
  add_preset_rule(std::string(kKubernetesCompactionKey), PrefixRule::kNoLimit);
}

// The file's own rule for the pattern keeps its limit and weight.
void PrefixRules::add_preset_rule(const std::string& pattern, int64_t limit_bytes) {
  PrefixRule preset{.pattern = pattern, .parts = absl::StrSplit(pattern, "*/")};
  const uint32_t node = node_of(preset);
  if (nodes_[node].rule == kNone) {
    nodes_[node].rule = static_cast<uint32_t>(rules_.size());
    rules_.push_back(std::move(preset));
  }
  PrefixRule& rule = rules_[nodes_[node].rule];
  if (rule.limit_bytes == PrefixRule::kNoLimit) rule.limit_bytes = limit_bytes;
  rule.is_reserved = rule.parts.size() == 1;
  if (rule.is_reserved) reserved_.insert(pattern);
}

uint32_t PrefixRules::node_of(const PrefixRule& rule) {
  uint32_t node = descend(0, rule.parts.front());
  for (size_t i = 1; i < rule.parts.size(); ++i) {
    const uint32_t wildcard = nodes_[node].wildcard != kNone ? nodes_[node].wildcard : add_node({});
    nodes_[node].wildcard = wildcard;
    node = descend(wildcard, rule.parts[i]);
  }
  return node;
}

uint32_t PrefixRules::add_node(Node node) {
  nodes_.push_back(std::move(node));
  return static_cast<uint32_t>(nodes_.size() - 1);
}

void PrefixRules::link(uint32_t parent, uint32_t child) {
  const auto byte = static_cast<uint8_t>(nodes_[child].label[0]);
  std::vector<uint32_t>& children = nodes_[parent].children;
  children.resize(std::max<size_t>(children.size(), byte + 1));
  children[byte] = child;
}

// Creates and splits nodes on its way.
uint32_t PrefixRules::descend(uint32_t node, std::string_view bytes) {
  while (!bytes.empty()) {
    uint32_t child = nodes_[node].child(bytes[0]);
    if (child == 0) child = add_node({std::string(bytes)});
    const std::string label = nodes_[child].label;
    const auto shared = static_cast<size_t>(std::ranges::mismatch(label, bytes).in1 - label.begin());
    if (shared < label.size()) {
      const uint32_t lower = std::exchange(child, add_node({label.substr(0, shared)}));
      nodes_[lower].label.erase(0, shared);
      link(child, lower);
    }
    link(node, child);
    node = child;
    bytes.remove_prefix(shared);
  }
  return node;
}

PrefixRules::Matches PrefixRules::match(std::string_view key) const {
  Matches matches;
  match_below(0, key, 0, matches);
  for (size_t i = matches.size(); i > 1; --i)
    if (rules_[matches[i - 1].rule].is_reserved) {
      matches.erase(matches.begin(), matches.begin() + i - 1);
      break;
    }
  return matches;
}

// Follows the wildcards first, so that the rules with a name replace theirs.
void PrefixRules::match_below(uint32_t node, std::string_view key, size_t at, Matches& matches) const {
  for (const Node* here = &nodes_[node];; at += here->label.size()) {
    if (here->rule != kNone) {
      const Match found{here->rule, static_cast<uint32_t>(at)};
      const auto place = std::ranges::lower_bound(matches, at, {}, &Match::prefix_bytes);
      if (place == matches.end())
        matches.push_back(found);
      else if (place->prefix_bytes == at)
        *place = found;
      else
        matches.insert(place, found);
    }
    if (here->wildcard != kNone)
      if (const size_t slash = key.find('/', std::max<size_t>(at, 1)); slash != std::string_view::npos)
        match_below(here->wildcard, key, slash + 1, matches);
    const uint32_t child = at < key.size() ? here->child(key[at]) : 0;
    if (child == 0) return;
    here = nodes_.data() + child;
    if (here->label.size() > 1 && !key.substr(at).starts_with(here->label)) return;
  }
}

const PrefixRule* PrefixRules::find(std::string_view prefix) const {
  const Matches matches = match(prefix);
  return !matches.empty() && matches.back().prefix_bytes == prefix.size() ? &rules_[matches.back().rule] : nullptr;
}

std::vector<std::string_view> PrefixRules::reserved_below(std::string_view prefix) const {
  std::vector<std::string_view> found;
  for (auto each = reserved_.upper_bound(prefix); each != reserved_.end() && each->starts_with(prefix); ++each)
    if (found.empty() || !each->starts_with(found.back())) found.emplace_back(*each);
  return found;
}

}  // namespace holdfast::limits
