#include "config/config_file.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <sstream>

#include "absl/strings/str_replace.h"
#include "base/decode_text.h"
#include "base/errors.h"
#include "base/text.h"
#include "config/data_location.h"
#include "config/flag_table.h"
#include "config/go_values.h"
#include "config/unknown_settings.h"
#include "fmt/format.h"
#include "yaml-cpp/eventhandler.h"
#include "yaml-cpp/yaml.h"

namespace holdfast::config {
namespace {

absl::Status type_error(std::string_view key, std::string_view expected) {
  return invalid_argument(fmt::format("{} must be {}", key, expected));
}

// Returns true for a scalar without quotes. Only such scalars can be numbers and bools.
bool is_plain(const YAML::Node& node) { return node.IsScalar() && node.Tag() != "!"; }

std::optional<bool> yaml_bool(const YAML::Node& node) {
  if (!is_plain(node)) return std::nullopt;
  const std::string& text = node.Scalar();
  const std::string lower = ascii_lower(text);
  // YAML 1.1 accepts these words in lower case, in upper case and capitalized.
  const bool capitals =
      std::all_of(text.begin() + (text.empty() ? 0 : 1), text.end(), [](char c) { return c >= 'A' && c <= 'Z'; });
  const bool small = text.substr(text.empty() ? 0 : 1) == lower.substr(lower.empty() ? 0 : 1);
  if (!capitals && !small) return std::nullopt;
  for (std::string_view word : {"true", "yes", "on", "y"})
    if (lower == word) return true;
  for (std::string_view word : {"false", "no", "off", "n"})
    if (lower == word) return false;
  return std::nullopt;
}

// Converts a YAML number to Go's integer syntax if it is whole. Helm, for example, writes 8589934592 as 8.589934592e+09.
std::string integer_text(std::string text) {
  if (!text.starts_with('_')) std::erase(text, '_');
  if (const auto integer = parse_go_int(text); integer.ok()) return std::to_string(*integer);
  if (parse_go_uint(text, 64).ok()) return text;
  double number = 0;
  const char* end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data() + (text.starts_with('+') ? 1 : 0), end, number);
  const bool is_whole = parsed.ec == std::errc() && parsed.ptr == end && number == std::trunc(number);
  return is_whole ? fmt::format("{:.0f}", number) : text;
}

// Sets `to` from a plain integer scalar of at most `bits` bits.
template <class Int>
absl::Status set_integer(Int& to, const YAML::Node& node, std::string_view key, std::string_view expected) {
  if (!is_plain(node)) return type_error(key, expected);
  if constexpr (std::is_signed_v<Int>) {
    const auto value = parse_go_int(integer_text(node.Scalar()));
    if (!value.ok()) return type_error(key, expected);
    to = *value;
  } else {
    const auto value = parse_go_uint(integer_text(node.Scalar()), sizeof(Int) * 8);
    if (!value.ok()) return type_error(key, expected);
    to = static_cast<Int>(*value);
  }
  return absl::OkStatus();
}

absl::Status set_texts(std::vector<std::string>& to, const YAML::Node& node, const ServerFlag& flag,
                       ServerConfig& config) {
  if (node.IsScalar())  // host-whitelist is a single string in etcd's files; the other lists may be, too
    return set_from_text(flag, node.Scalar(), config);
  if (!node.IsSequence()) return type_error(flag.name, "a list of strings");
  std::vector<std::string> texts;
  for (const YAML::Node& element : node) {
    if (!element.IsScalar()) return type_error(flag.name, "a list of strings");
    texts.push_back(element.Scalar());
  }
  to = std::move(texts);
  return absl::OkStatus();
}

// Sets a value that the file contains in the same text form as the command line.
absl::Status set_as_text(const YAML::Node& node, const ServerFlag& flag, ServerConfig& config) {
  if (!node.IsScalar()) return type_error(flag.name, "a single string");
  if (node.Scalar().empty()) return absl::OkStatus();
  if (auto status = set_from_text(flag, node.Scalar(), config); !status.ok())
    return absl::InvalidArgumentError(
        fmt::format("unexpected error setting up {}: {}", flag.name, std::string(status.message())));
  return absl::OkStatus();
}

bool has_no_value(const YAML::Node& node) { return node.IsNull() || (node.IsScalar() && node.Scalar().empty()); }

bool is_integer(const YAML::Node& node) { return is_plain(node) && parse_go_int(integer_text(node.Scalar())).ok(); }

// True if the flag takes a size or a duration, and the value isn't a plain number.
bool has_unit(const ServerFlag& flag, const YAML::Node& node) {
  return node.IsScalar() && !is_integer(node) && parse_in_unit(node.Scalar(), flag.unit).has_value();
}

absl::Status set_with_unit(const ServerFlag& flag, const YAML::Node& node, ServerConfig& config) {
  const absl::Status status = set_from_text(flag, node.Scalar(), config);
  return status.ok() ? status : invalid_argument(fmt::format("{}: {}", flag.name, message(status)));
}

absl::Status set_from_node(const ServerFlag& flag, const YAML::Node& node, ServerConfig& config) {
  if (node.IsNull()) return absl::OkStatus();
  return std::visit(
      Overloaded{[&](bool& (*get)(ServerConfig&)) {
                   const auto value = yaml_bool(node);
                   if (!value) return type_error(flag.name, "true or false, without quotes");
                   get(config) = *value;
                   return absl::OkStatus();
                 },
                 [&](uint32_t& (*get)(ServerConfig&)) {
                   return set_integer(get(config), node, flag.name, "an integer from 0 to 4294967295, without quotes");
                 },
                 [&](uint64_t& (*get)(ServerConfig&)) {
                   if (has_unit(flag, node)) return set_with_unit(flag, node, config);
                   return set_integer(get(config), node, flag.name, "a non-negative integer, without quotes or a unit");
                 },
                 [&](int64_t& (*get)(ServerConfig&)) {
                   if (has_unit(flag, node)) return set_with_unit(flag, node, config);
                   return set_integer(get(config), node, flag.name, "an integer, without quotes or a unit");
                 },
                 [&](env::Duration& (*get)(ServerConfig&)) {
                   if (node.IsScalar() && !is_integer(node)) return set_with_unit(flag, node, config);
                   int64_t nanoseconds = 0;
                   RETURN_IF_ERROR(set_integer(nanoseconds, node, flag.name, "a duration, such as 5s"));
                   get(config) = env::Duration(nanoseconds);
                   return absl::OkStatus();
                 },
                 [&](std::string& (*get)(ServerConfig&)) {
                   if (!node.IsScalar()) return type_error(flag.name, "a single string");
                   get(config) = node.Scalar();
                   return absl::OkStatus();
                 },
                 [&](const Choice& choice) {  // validate() checks the word, as etcd does
                   if (!node.IsScalar()) return type_error(flag.name, "a single string");
                   if (!node.Scalar().empty()) choice.get(config) = ascii_lower(node.Scalar());
                   return absl::OkStatus();
                 },
                 [&](const SortedTexts& field) { return set_texts(field.get(config), node, flag, config); },
                 [&](const OrderedTexts& field) { return set_texts(field.get(config), node, flag, config); },
                 [&](FeatureGates& (*get)(ServerConfig&)) {
                   if (!node.IsScalar()) return type_error(flag.name, "a single string");
                   return get(config).set(node.Scalar());
                 },
                 [&](auto&&) { return set_as_text(node, flag, config); }},
      flag.field);
}

absl::Status apply_removed_key(const RemovedFlag& flag, const YAML::Node& node, ServerConfig& config,
                               std::vector<Notice>& notices) {
  if (node.IsNull()) return absl::OkStatus();
  std::string text = node.IsScalar() ? node.Scalar() : "";
  if (const auto on = yaml_bool(node); on && is_bool(flag)) text = *on ? "true" : "false";
  if (flag.value == "off" && yaml_bool(node) == false) text = "off";  // YAML tools rewrite `off` as `false`
  notices.push_back(deprecation_notice(flag.name, replacement_hint(flag, Source::file, text)));
  // Durations and lists have other forms in a file.
  if (flag.effect == RemovedFlag::Effect::renamed && !config.explicitly_set.contains(std::string(flag.replacement)))
    return set_from_node(*find_flag(flag.replacement), node, config);
  const absl::Status status = apply_removed_flag(flag, text, config);
  return status.ok() ? status
                     : absl::InvalidArgumentError(fmt::format("{}: {}", flag.name, std::string(status.message())));
}

// Finds out what yaml-cpp's nodes don't show: which of them are used through an alias, and whether more documents
// follow.
class Outline final : public YAML::EventHandler {
 public:
  explicit Outline(const std::string& text) {
    std::istringstream input(text);
    YAML::Parser parser(input);
    constexpr int kDocumentsMax = 10;  // yaml-cpp finds empty ones without end in some malformed texts
    while (documents_ < kDocumentsMax && parser.HandleNextDocument(*this)) ++documents_;
  }
  // True if the value of `key` is written directly after it, and is used elsewhere through an alias.
  bool defines_template(const YAML::Node& key, const YAML::Node& value) const {
    return value.Mark().pos > key.Mark().pos && aliased_.contains(value.Mark().pos);
  }
  bool has_later_settings() const { return has_later_settings_; }

 private:
  using Style = YAML::EmitterStyle::value;
  void on_node(const YAML::Mark& mark, YAML::anchor_t anchor) {
    if (anchor != YAML::NullAnchor) anchors_[anchor] = mark.pos;
  }
  void OnAlias(const YAML::Mark&, YAML::anchor_t anchor) override { aliased_.insert(anchors_[anchor]); }
  void OnNull(const YAML::Mark& mark, YAML::anchor_t anchor) override { on_node(mark, anchor); }
  void OnScalar(const YAML::Mark& mark, const std::string&, YAML::anchor_t anchor, const std::string&) override {
    on_node(mark, anchor);
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string&, YAML::anchor_t anchor, Style) override {
    on_node(mark, anchor);
  }
  void OnMapStart(const YAML::Mark& mark, const std::string&, YAML::anchor_t anchor, Style) override {
    on_node(mark, anchor);
    has_later_settings_ = has_later_settings_ || documents_ > 0;
  }
  void OnDocumentStart(const YAML::Mark&) override {}
  void OnDocumentEnd() override {}
  void OnSequenceEnd() override {}
  void OnMapEnd() override {}

  int documents_ = 0;
  std::map<YAML::anchor_t, int> anchors_;  // positions in the text
  std::set<int> aliased_;
  bool has_later_settings_ = false;
};

bool is_tls_section(std::string_view prefix) {
  return prefix == "client-transport-security/" || prefix == "peer-transport-security/" ||
         prefix == "discovery-config/client/secure/";
}

// etcd reads both TLS sections into the same structure, so the first two keys exist without a flag.
const ServerFlag kKeysWithoutFlag[] = {
    {.name = "allowed-cn",
     .field = OrderedTexts{[](ServerConfig& config) -> auto& { return config.client_tls.allowed_cns; }},
     .file_key = "client-transport-security/allowed-cn"},
    {.name = "skip-client-san-verification",
     .field = +[](ServerConfig& config) -> auto& { return config.client_tls.skip_client_san_verification; },
     .file_key = "client-transport-security/skip-client-san-verification"},
    {.name = "server-name",
     .field = +[](ServerConfig& config) -> auto& { return config.discovery.server_name; },
     .file_key = "discovery-config/client/secure/server-name"}};

const ServerFlag* flag_at(std::string_view path) {
  for (const std::span<const ServerFlag> flags : {flag_table(), std::span<const ServerFlag>(kKeysWithoutFlag)})
    if (const auto found = std::ranges::find(flags, path, file_key); found != flags.end() && path != "-")
      return &*found;
  return nullptr;
}

bool is_section(const std::string& path) {
  return std::ranges::any_of(flag_table(),
                             [&](const ServerFlag& flag) { return flag.file_key.starts_with(path + "/"); });
}

// Applies the keys of a file. A key's path is written like ServerFlag::file_key.
class FileReader {
 public:
  FileReader(const Outline& outline, ServerConfig& config, std::vector<Notice>& notices)
      : outline_(outline), config_(config), notices_(notices) {}

  absl::Status apply_map(const YAML::Node& map, const std::string& prefix) {
    Entries entries;
    RETURN_IF_ERROR(collect(map, prefix, 0, entries));
    for (const Entry& entry : entries) {
      line_ = entry.written.Mark().line + 1;
      if (is_tls_section(prefix) && is_harmless_leftover(entry, entries))
        warn("unknown key in the configuration file", prefix + entry.key, "remove it");
      else
        RETURN_IF_ERROR(apply_entry(entry, prefix));
    }
    return absl::OkStatus();
  }
  int line() const { return line_; }  // of the key that was read last

 private:
  // Aliases can make a small file expand without bound.
  static constexpr size_t kKeysMax = 4096;
  static constexpr int kDepthMax = 16;
  static constexpr size_t kKeyBytesMax = 200;  // in messages

  struct Entry {
    const std::string key;  // in lower case
    const YAML::Node written, value;
    const int depth;  // of merges; 0: it is written in the map itself
  };
  using Entries = std::list<Entry>;

  // Lists the keys of a map, with those that it merges. As in etcd, the last of equal keys counts, and a merge counts
  // where it stands. Of the maps in one merge, the first counts.
  absl::Status collect(const YAML::Node& map, const std::string& prefix, int depth, Entries& entries) {
    for (const auto& pair : map) {
      line_ = pair.first.Mark().line + 1;
      ++keys_;
      if (keys_ > kKeysMax || depth > kDepthMax) return invalid_argument("the file has too many keys or merges");
      if (!pair.first.IsScalar()) return invalid_argument("a key must be a string");
      if (!is_plain(pair.first) || pair.first.Scalar() != "<<") {
        RETURN_IF_ERROR(add({ascii_lower(pair.first.Scalar()), pair.first, pair.second, depth}, prefix, entries));
        continue;
      }
      const bool is_list = pair.second.IsSequence();
      for (size_t i = is_list ? pair.second.size() : 1; i > 0; --i) {
        const YAML::Node merged = is_list ? pair.second[i - 1] : pair.second;
        if (!merged.IsMap()) return invalid_argument("map merge requires map or sequence of maps as the value");
        RETURN_IF_ERROR(collect(merged, prefix, depth + 1, entries));
      }
    }
    return absl::OkStatus();
  }

  absl::Status add(const Entry& entry, const std::string& prefix, Entries& entries) {
    if (const auto earlier = std::ranges::find(entries, entry.key, &Entry::key); earlier != entries.end()) {
      const std::string path = prefix + entry.key;
      if (is_tls_section(path + "/"))
        return invalid_argument(
            fmt::format("the section `{}` is given or merged twice, and only one would count", path));
      if (earlier->depth == 0)
        warn("a later key or merge in the configuration file replaces this key", path, "keep one, or put `<<` first");
      entries.erase(earlier);
    }
    entries.push_back(entry);
    return absl::OkStatus();
  }

  // Many files have two keys from the sample of etcd 3.2. They do no harm if they enable nothing, or if the section
  // has a trusted CA, which demands certificates anyway (TLS-03).
  static bool is_harmless_leftover(const Entry& entry, const Entries& section) {
    const auto trusted = std::ranges::find(section, "trusted-ca-file", &Entry::key);
    const std::string authority = trusted != section.end() ? trusted->value.Scalar() : "";
    if (entry.key == "ca-file") return entry.value.Scalar().empty() || entry.value.Scalar() == authority;
    return entry.key == "peer-client-cert-auth" && (yaml_bool(entry.value) == false || !authority.empty());
  }

  absl::Status apply_entry(const Entry& entry, const std::string& prefix) {
    const std::string path = prefix + entry.key;
    if (const ServerFlag* flag = flag_at(path)) {
      RETURN_IF_ERROR(set_from_node(*flag, entry.value, config_));
      // etcd's sample file has an empty `cors`, which must not count as its default, "*".
      const bool has_default_list = flag->name == "cors" || flag->name == "host-whitelist";
      if (!has_default_list || !has_no_value(entry.value)) config_.explicitly_set.emplace(flag->name);
      config_.file_lines.emplace(flag->name, line_);
      return absl::OkStatus();
    }
    if (is_section(path)) {
      if (entry.value.IsMap()) return apply_map(entry.value, path + "/");
      return entry.value.IsNull() ? absl::OkStatus() : invalid_argument(fmt::format("invalid {}", path));
    }
    if (const RemovedFlag* removed = find_removed_flag(path)) {
      absl::Status status = apply_removed_key(*removed, entry.value, config_, notices_);
      if (status.ok() || removed->effect == RemovedFlag::Effect::refused) return status;
      warn("invalid value for a key that etcd 3.7 ignores", path, std::string(message(status)));
      return absl::OkStatus();
    }
    return judge_unknown(entry, prefix);
  }

  absl::Status judge_unknown(const Entry& entry, const std::string& prefix) {
    // yaml-cpp takes a last line that isn't a pair for a key. The line isn't repeated, because it may have a secret.
    if (entry.value.IsNull() && entry.key.find_first_of(":=/ ") != std::string::npos)
      return invalid_argument("expected `key: value`, with a space after the colon");
    // A missing space or quote turns a part of the password into a key.
    const std::string path = abbreviate(prefix + (prefix.ends_with("/auth/") ? "(secret)" : entry.key), kKeyBytesMax);
    const ServerFlag* meant = suggest_flag(entry.key);
    const bool is_empty = has_no_value(entry.value);
    // A misspelling in a TLS section doesn't belong in the other one.
    const bool is_misplaced = meant != nullptr && file_key(*meant) != "-" && !is_empty &&
                              (meant->name == entry.key || (is_security_flag(*meant) && !is_tls_section(prefix)));
    if (is_misplaced && !meant->file_key.starts_with("socket-options/")) return misplaced(path, *meant);
    const ServerFlag* nearest = nearest_flag(entry.key);
    std::string hint = nearest != nullptr ? fmt::format("did you mean {}?", place_in_file(*nearest)) : "remove it";
    if (is_tls_section(prefix)) {
      if (nearest != nullptr && nearest->file_key.contains('/'))
        hint = fmt::format("did you mean `{}`?", nearest->file_key.substr(nearest->file_key.rfind('/') + 1));
      return invalid_argument(fmt::format("unknown key `{}`; {}", path, hint));
    }
    for (const std::string_view section : {"client-transport-security", "peer-transport-security"})
      if (prefix.empty() && edit_distance(path, section) <= 2)
        return invalid_argument(fmt::format("unknown key `{}`; did you mean `{}`?", path, section));
    located_ = is_empty ? "" : location_flag_like(entry.key);
    ASSIGN_OR_RETURN(const bool is_template, search_unknown(entry.written, entry.value, path, 0));
    if (!is_template && !is_empty && meant != nullptr && meant->group == Group::backup) return misplaced(path, *meant);
    if (!is_template || (nearest != nullptr && entry.value.IsScalar())) {
      warn("unknown key in the configuration file", path, hint);
      notices_.back().meant = located_;
    }
    return absl::OkStatus();
  }

  // Refuses security settings below an unknown key, such as a misspelled section. Returns true if the key holds
  // templates for other keys.
  absl::StatusOr<bool> search_unknown(const YAML::Node& key, const YAML::Node& value, const std::string& path,
                                      int depth) {
    if (outline_.defines_template(key, value)) return true;
    if (const ServerFlag* meant = suggest_flag(key.Scalar()); depth > 0 && meant != nullptr && is_security_flag(*meant))
      return misplaced(path, *meant);
    if (depth > 0 && value.IsScalar() && location_flag_like(key.Scalar()).ends_with("-dir"))
      located_ = location_flag_like(key.Scalar());
    bool holds_template = false;
    for (const auto& inner : value) {
      ++keys_;
      if (keys_ > kKeysMax || depth > kDepthMax) return invalid_argument("the file has too many keys or merges");
      const auto found = value.IsMap()
                             ? search_unknown(inner.first, inner.second,
                                              path + "/" + abbreviate(inner.first.Scalar(), kKeyBytesMax), depth + 1)
                             : search_unknown(key, inner, path, depth + 1);
      if (!found.ok()) return found.status();
      holds_template = holds_template || *found;
    }
    return holds_template;
  }

  static absl::Status misplaced(const std::string& path, const ServerFlag& flag) {
    return invalid_argument(fmt::format("the key `{}` would have no effect; write {}", path, place_in_file(flag)));
  }

  void warn(const std::string& message, const std::string& path, const std::string& hint) {
    notices_.push_back({LogLevel::warn,
                        message,
                        {{"key", path}, {"hint", hint}, {"line", line_}},
                        fmt::format("`{}` in {}, line {} ({}; {})", path, config_.config_file, line_, message, hint)});
  }

  const Outline& outline_;
  ServerConfig& config_;
  std::vector<Notice>& notices_;
  size_t keys_ = 0;
  int line_ = 0;
  std::string_view located_;  // Notice::meant for the unknown key that is being judged
};

// Adjusts settings that depend on each other (etcd embed/config.go configFromFile).
void settle(ServerConfig& config) {
  const bool found_otherwise = !config.discovery.srv_domain.empty() || !config.discovery.endpoints.empty();
  if (found_otherwise && config.initial_cluster == find_flag("initial-cluster")->default_text)
    config.initial_cluster.clear();
  if (config.self_signed_cert_validity_years == 0) config.self_signed_cert_validity_years = 1;
}

}  // namespace

absl::Status apply_config_file(std::string_view text, ServerConfig& config, std::vector<Notice>& notices) {
  ASSIGN_OR_RETURN(const std::string decoded, decode_text(text));
  try {
    // etcd's parser knows more line breaks than ours, for which a comment would swallow the next line.
    const std::string yaml = absl::StrReplaceAll(decoded, {{"\xc2\x85", "\n"}, {"\u2028", "\n"}, {"\u2029", "\n"}});
    // yaml-cpp lets a quote that isn't closed swallow the rest of the file, but not the end of a document.
    (void)YAML::Load(yaml + "\n...\n");
    const YAML::Node root = YAML::Load(yaml);
    const Outline outline(yaml);
    if (outline.has_later_settings()) return invalid_argument("the settings after the line `---` would have no effect");
    if (root.IsNull()) return absl::OkStatus();
    if (!root.IsMap()) return invalid_argument("expected lines such as `name: m1`");
    FileReader reader(outline, config, notices);
    if (const absl::Status status = reader.apply_map(root, ""); !status.ok())
      return invalid_argument(fmt::format("line {}: {}", reader.line(), message(status)));
  } catch (const YAML::Exception& error) {
    return absl::InvalidArgumentError(fmt::format("line {}: invalid YAML: {}", error.mark.line + 1, error.msg));
  }
  settle(config);
  return absl::OkStatus();
}

absl::StatusOr<LogRotation> parse_log_rotation(std::string_view json) {
  const auto improper = [](std::string_view why) {
    return absl::InvalidArgumentError(fmt::format("improperly formatted log rotation config: {}", why));
  };
  const size_t begin = json.find_first_not_of(" \t\r\n");
  const size_t end = json.find_last_not_of(" \t\r\n");
  if (begin == std::string_view::npos) return improper("unexpected end of JSON input");
  if (json[begin] != '{') return improper("invalid character looking for beginning of value");
  if (json[end] != '}') return improper("unexpected end of JSON input");
  LogRotation rotation;
  try {
    const YAML::Node root = YAML::Load(std::string(json));
    if (!root.IsMap()) return improper("invalid character looking for beginning of value");
    for (const auto& entry : root) {
      if (!entry.first.IsScalar()) return improper("invalid character looking for object key");
      const std::string key = ascii_lower(entry.first.Scalar());
      absl::Status status;
      const auto set_flag = [&](bool& to) {
        const auto value = yaml_bool(entry.second);
        if (value)
          to = *value;
        else
          status = type_error(key, "true or false");
      };
      const auto set_number = [&](int64_t& to) { status = set_integer(to, entry.second, key, "an integer"); };
      if (key == "maxsize") set_number(rotation.size_megabytes_max);
      if (key == "maxage") set_number(rotation.age_days_max);
      if (key == "maxbackups") set_number(rotation.backups_max);
      if (key == "localtime") set_flag(rotation.local_time);
      if (key == "compress") set_flag(rotation.compress);
      if (!status.ok()) return invalid_argument(fmt::format("invalid log rotation config: {}", message(status)));
    }
  } catch (const YAML::Exception& error) {
    return improper(error.what());
  }
  return rotation;
}

}  // namespace holdfast::config
