#include "config/command_line.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <variant>

#include "base/errors.h"
#include "base/text.h"
#include "config/config_file.h"
#include "config/data_location.h"
#include "config/flag_table.h"
#include "config/foreign_settings.h"
#include "config/go_values.h"
#include "config/secrets.h"
#include "config/unknown_settings.h"
#include "config/validate.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

using Arguments = std::vector<std::string>;
constexpr env::Duration kRaftTimeoutMin = std::chrono::seconds(5);  // FLG-11

bool is_ignored(std::string_view name) {
  const auto ignored = ignored_flags();
  return std::find(ignored.begin(), ignored.end(), name) != ignored.end();
}

Outcome leave(Outcome outcome, int exit_code) {
  outcome.next = Outcome::Next::leave;
  outcome.exit_code = exit_code;
  return outcome;
}

// An error of Go's flag package: print it and the usage, and exit with code 2.
struct FlagError {
  std::string text;
};

enum class Special : uint8_t { none, help, version };

struct Parsed {
  Special special = Special::none;
  std::optional<size_t> stray;  // index of the first argument that isn't a flag
};

// Parses "-name", "--name", "-name=value" and "-name value", as Go's flag package does.
class FlagScanner {
 public:
  FlagScanner(const Arguments& arguments, ServerConfig& config, std::vector<Notice>& notices)
      : arguments_(arguments), config_(config), notices_(notices) {}

  std::variant<Parsed, FlagError> run() {
    while (next_ < arguments_.size()) {
      const std::string& argument = arguments_[next_];
      if (argument.size() < 2 || argument[0] != '-') break;
      ++next_;
      if (argument == "--") break;
      if (auto error = take(argument)) return *error;
      if (parsed_.special == Special::help) return parsed_;
    }
    if (next_ < arguments_.size()) parsed_.stray = next_;
    return parsed_;
  }

 private:
  std::optional<FlagError> take(const std::string& argument) {
    std::string_view name = argument;
    name.remove_prefix(argument[1] == '-' ? 2 : 1);
    if (name.empty() || name[0] == '-' || name[0] == '=')
      return FlagError{fmt::format("bad flag syntax: {}", without_passwords({argument})[0])};
    std::optional<std::string> value;
    if (const size_t equal = name.find('='); equal != std::string_view::npos) {
      value = std::string(name.substr(equal + 1));
      name = name.substr(0, equal);
    }
    if (is_ignored(name)) return std::nullopt;
    if (name == "version") return take_version(std::move(value));
    if (const RemovedFlag* removed = find_removed_flag(name)) return take_value(*removed, std::move(value));
    const ServerFlag* flag = find_flag(name);
    if (flag == nullptr) {
      if (name != "help" && name != "h") return FlagError{fmt::format("flag provided but not defined: -{}", name)};
      parsed_.special = Special::help;
      return std::nullopt;
    }
    return take_value(*flag, std::move(value));
  }

  absl::Status set(const ServerFlag& flag, std::string_view value) { return set_from_text(flag, value, config_); }
  absl::Status set(const RemovedFlag& flag, std::string_view value) {
    notices_.push_back(
        deprecation_notice(fmt::format("--{}", flag.name), replacement_hint(flag, Source::command_line, value)));
    return apply_removed_flag(flag, value, config_);
  }

  std::optional<FlagError> take_version(std::optional<std::string> value) {
    const auto on = parse_go_bool(value.value_or("true"));
    if (!on.ok()) return FlagError{fmt::format("invalid boolean value {} for -version: parse error", go_quote(*value))};
    parsed_.special = *on ? Special::version : Special::none;
    return std::nullopt;
  }

  std::optional<FlagError> take_value(const auto& flag, std::optional<std::string> value) {
    if (!value && is_bool(flag)) value = "true";
    if (!value && next_ < arguments_.size()) value = arguments_[next_++];
    if (!value) return FlagError{fmt::format("flag needs an argument: -{}", flag.name)};
    if (auto status = set(flag, *value); !status.ok())
      return FlagError{fmt::format("invalid {}value {} for {}-{}: {}", is_bool(flag) ? "boolean " : "",
                                   go_quote(without_password(flag.name, *value)), is_bool(flag) ? "" : "flag ",
                                   flag.name, std::string(status.message()))};
    config_.explicitly_set.emplace(flag.name);
    return std::nullopt;
  }

  const Arguments& arguments_;
  ServerConfig& config_;
  std::vector<Notice>& notices_;
  Parsed parsed_;
  size_t next_ = 0;
};

const RemovedFlag* removed_flag_of(const std::string& variable) {
  for (const RemovedFlag& removed : removed_flags())
    if (environment_name(removed.name) == variable) return &removed;
  return nullptr;
}

constexpr std::string_view kEtcdPrefix = "ETCD_", kOwnPrefix = "HOLDFAST_";
// Applies even with a configuration file, so that holdfast-migrate needn't edit etcd's.
constexpr std::string_view kMaxVersionVariable = "HOLDFAST_MAX_CLUSTER_VERSION";

std::string own_environment_name(std::string_view flag) {
  return environment_name(flag).replace(0, kEtcdPrefix.size(), kOwnPrefix);
}

// Kubernetes sets variables such as ETCD_SERVICE_HOST for each service, so only a near miss counts as an ignored setting.
void note_unrecognized(const std::string& variable, bool has_value, std::vector<Notice>& notices) {
  const bool is_own = variable.starts_with(kOwnPrefix);
  const ServerFlag* nearest = nearest_flag(variable.substr(is_own ? kOwnPrefix.size() : 0));
  const std::string meant =
      nearest == nullptr ? variable : (is_own ? own_environment_name : environment_name)(nearest->name);
  // Without the value, which may be a password for another program.
  Notice notice{LogLevel::warn, "unrecognized environment variable", {{"environment-variable", variable}}};
  if (meant != variable) notice.fields.emplace_back("hint", fmt::format("did you mean {}?", meant));
  if (meant != variable && edit_distance(meant, variable) <= 2)
    notice.ignored = fmt::format("{} (did you mean {}?)", variable, meant);
  notice.meant = has_value ? location_flag_like(variable.substr(is_own ? kOwnPrefix.size() : 0)) : "";
  if (!notice.meant.empty() && notice.ignored.empty())
    notice.ignored = fmt::format("{} (did you mean {}?)", variable, environment_name(notice.meant));
  if (!is_own || meant != variable || !notice.meant.empty()) notices.push_back(std::move(notice));
}

// Applies the ETCD_* and HOLDFAST_* variables (FLG-02). Returns an error if a flag and its variable are both given, even with the same
// value.
absl::Status apply_environment(const ProcessEnvironment& process_environment, ServerConfig& config,
                               std::vector<Notice>& notices) {
  std::map<std::string, const ServerFlag*> by_variable;
  for (const ServerFlag& flag : flag_table())
    by_variable[environment_name(flag.name)] = by_variable[own_environment_name(flag.name)] = &flag;
  std::set<std::string> ignored;
  for (std::string_view name : ignored_flags()) ignored.insert(environment_name(name));

  std::map<std::string, std::string> variables(process_environment.environment.begin(),
                                               process_environment.environment.end());
  if (auto found = variables.find("ETCD_VERSION"); found != variables.end()) {
    if (!found->second.empty())
      notices.push_back({LogLevel::warn,
                         "cannot set special environment variable",
                         {{"key", found->first}, {"value", found->second}}});
    variables.erase(found);
  }
  absl::Status failure;
  std::vector<Notice> unrecognized;
  for (const auto& [variable, value] : variables) {
    if (!variable.starts_with(kEtcdPrefix) && (!variable.starts_with(kOwnPrefix) || value.empty())) continue;
    const auto invalid_value = [&variable = variable, &value = value](const absl::Status& why) {
      return absl::InvalidArgumentError(fmt::format(
          "invalid value {} for {}: {}", go_quote(without_password("", value)), variable, std::string(why.message())));
    };
    const auto known = by_variable.find(variable);
    if (known != by_variable.end() && variable.starts_with(kOwnPrefix))
      if (const std::string twin = environment_name(known->second->name); !process_environment.value(twin).empty())
        return invalid_argument(fmt::format("both {} and {} are set; unset one of them", twin, variable));
    if (known != by_variable.end() && config.explicitly_set.count(std::string(known->second->name)) > 0)
      return absl::InvalidArgumentError(
          fmt::format("conflicting environment variable is shadowed by corresponding command-line flag (either "
                      "unset environment variable or disable flag)): {}",
                      variable));
    if (const RemovedFlag* removed = removed_flag_of(variable); removed != nullptr && !value.empty()) {
      notices.push_back(deprecation_notice(variable, replacement_hint(*removed, Source::environment, value)));
      if (config.explicitly_set.contains(std::string(removed->name))) continue;
      if (auto status = apply_removed_flag(*removed, value, config); !status.ok()) failure = invalid_value(status);
      continue;
    }
    if (value.empty() || (known == by_variable.end() && ignored.count(variable) == 0)) {
      note_unrecognized(variable, !value.empty(), unrecognized);
      continue;
    }
    if (known == by_variable.end()) continue;
    const ServerFlag& flag = *known->second;
    if (auto status = set_from_text(flag, value, config); !status.ok()) {
      failure = invalid_value(status);
      continue;
    }
    notices.push_back({LogLevel::info,
                       "recognized and used environment variable",
                       {{"variable-name", variable}, {"variable-value", without_password(flag.name, value)}}});
    config.explicitly_set.emplace(flag.name);
  }
  notices.insert(notices.end(), unrecognized.begin(), unrecognized.end());
  return failure;
}

// FLG-08: on architectures where etcd isn't tested, ETCD_UNSUPPORTED_ARCH must name the architecture. Removes the
// variable, so that it isn't reported as unrecognized.
bool is_supported(ProcessEnvironment& process_environment, std::vector<Notice>& notices) {
  static constexpr std::string_view kVariable = "ETCD_UNSUPPORTED_ARCH";
  const std::string& arch = process_environment.architecture;
  for (std::string_view supported : {"amd64", "arm64", "ppc64le", "s390x"})
    if (arch == supported) return true;
  const bool wanted = process_environment.value(kVariable) == arch;
  std::erase_if(process_environment.environment, [](const auto& variable) { return variable.first == kVariable; });
  if (wanted)
    notices.push_back({LogLevel::info,
                       "running etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is set",
                       {{"arch", arch}}});
  else
    notices.push_back({LogLevel::error,
                       "Refusing to run etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is not set",
                       {{"arch", arch}}});
  return wanted;
}

void raise_raft_timeout(env::Duration& timeout, std::string_view name, std::vector<Notice>& notices) {
  if (timeout >= kRaftTimeoutMin) return;
  timeout = kRaftTimeoutMin;
  notices.push_back(
      {LogLevel::info, fmt::format("{} increased to minimum value: {}", name, go_duration(kRaftTimeoutMin)), {}});
}

// Adjusts settings that depend on each other (etcd main/config.go configFromCmdLine).
void settle_command_line(ServerConfig& config, std::vector<Notice>& notices) {
  raise_raft_timeout(config.raft_read_timeout, "raft-read-timeout", notices);
  raise_raft_timeout(config.raft_write_timeout, "raft-write-timeout", notices);
  const auto given = [&](const char* name) { return config.explicitly_set.count(name) > 0; };
  if (given("listen-client-urls") && !given("advertise-client-urls")) config.advertise_client_urls.clear();
  const DiscoveryConfig& discovery = config.discovery;
  const bool discovers = !discovery.srv_domain.empty() || !discovery.srv_name.empty() || !discovery.endpoints.empty();
  if (discovers && !given("initial-cluster")) config.initial_cluster.clear();
}

// The file replaces all other settings, which surprises those who add a flag to a systemd unit.
void note_ignored_settings(const ProcessEnvironment& process_environment, const ServerConfig& config,
                           std::vector<Notice>& notices) {
  std::vector<std::string> ignored;
  for (const ServerFlag& flag : flag_table()) {
    if (flag.name == "config-file") continue;

    if (config.explicitly_set.contains(std::string(flag.name))) ignored.push_back(fmt::format("--{}", flag.name));
    for (const std::string& variable : {environment_name(flag.name), own_environment_name(flag.name)})
      if (variable != kMaxVersionVariable && !process_environment.value(variable).empty()) ignored.push_back(variable);
  }
  const bool has_data_dir = std::ranges::any_of(
      ignored, [](const std::string& name) { return name == "--data-dir" || name.ends_with("_DATA_DIR"); });
  if (!ignored.empty())
    notices.push_back(
        {LogLevel::warn,
         "these settings are ignored when a configuration file is used",
         {{"settings", ignored}},
         fmt::format("{} (--config-file replaces all flags and environment variables)", fmt::join(ignored, ", ")),
         has_data_dir ? "data-dir" : ""});
}

absl::Status read_file_settings(ProcessEnvironment& process_environment, const std::string& path, ServerConfig& config,
                                std::vector<Notice>& notices) {
  const auto text = process_environment.read_file(path);
  if (!text.ok()) return make_status(text.status().code(), without_url_secrets(message(text.status())));
  if (text->size() > kConfigFileBytesMax)
    return absl::InvalidArgumentError(
        fmt::format("config file {} has {} bytes, more than {}", path, text->size(), kConfigFileBytesMax));
  note_ignored_settings(process_environment, config, notices);
  const bool expects_auth = !config.root_password_file.empty();
  config = default_config();
  config.config_file = path;
  config.max_cluster_version = process_environment.value(kMaxVersionVariable);
  const absl::Status status = apply_config_file(*text, config, notices);
  if (status.ok() && expects_auth && config.root_password_file.empty())
    return invalid_argument(fmt::format("--config-file replaces all flags; set root-password-file in {}", path));
  return status.ok() ? status : invalid_argument(fmt::format("{}: {}", path, message(status)));
}

void note_deprecated_flags(const ServerConfig& config, std::vector<Notice>& notices) {
  if (config.explicitly_set.count("max-snapshots") > 0)
    notices.push_back({LogLevel::warn, "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.", {}});
  if (config.explicitly_set.count("v2-deprecation") > 0)
    notices.push_back({LogLevel::warn,
                       "--v2-deprecation is deprecated and scheduled for removal in v3.8. The "
                       "default value is enforced, ignoring user input.",
                       {}});
}

void enforce_fixed_values(ServerConfig& config) {
  config.v2_deprecation = find_flag("v2-deprecation")->default_text;
  if (config.warning_unary_request_duration.count() == 0)
    config.warning_unary_request_duration = std::chrono::milliseconds(300);
}

bool is_single_default(const std::vector<Url>& urls, std::string_view flag_name) {
  return urls.size() == 1 && urls[0].text() == find_flag(flag_name)->default_text;
}

// FLG-07: sets defaults that depend on other settings. A member that listens on all addresses advertises the host's
// address instead of localhost. If only the name is given, the initial cluster consists of this member.
void settle_defaults(ServerConfig& config, const ProcessEnvironment& process_environment,
                     std::vector<Notice>& notices) {
  const bool has_host = process_environment.default_host.ok();
  bool host_used = false;
  const auto advertise_host = [&](std::vector<Url>& advertised, std::string_view flag_name,
                                  const std::vector<Url>& listened) {
    if (!has_host || listened.empty() || listened[0].hostname() != "0.0.0.0") return;
    if (!is_single_default(advertised, flag_name)) return;
    advertised[0].host = fmt::format("{}:{}", *process_environment.default_host, listened[0].port());
    host_used = true;
  };
  advertise_host(config.initial_advertise_peer_urls, "initial-advertise-peer-urls", config.listen_peer_urls);
  if (config.name != "default" && config.initial_cluster == find_flag("initial-cluster")->default_text) {
    const std::string name = config.name.empty() ? "default" : config.name;
    std::vector<std::string> pairs;
    for (const Url& url : config.initial_advertise_peer_urls) pairs.push_back(fmt::format("{}={}", name, url.text()));
    config.initial_cluster = fmt::format("{}", fmt::join(pairs, ","));
  }
  advertise_host(config.advertise_client_urls, "advertise-client-urls", config.listen_client_urls);
  if (host_used)
    notices.push_back(
        {LogLevel::info, "detected default host for advertise", {{"host", *process_environment.default_host}}});
  if (!has_host)
    notices.push_back({LogLevel::info,
                       "failed to detect default host",
                       {{"error", std::string(process_environment.default_host.status().message())}}});
  if (config.data_dir.empty()) {
    config.data_dir = config.name + ".etcd";
    notices.push_back({LogLevel::warn, "'data-dir' was empty; using default", {{"data-dir", config.data_dir}}});
  }
}

// Adds the file, and the lines of the keys whose names or values the error mentions.
absl::Status with_location(const absl::Status& error, const ServerConfig& config) {
  if (config.config_file.empty()) return error;
  std::string text = fmt::format("{} (in {}", message(error), config.config_file);
  const auto mentions = [&](const std::string& word) { return message(error).contains(word); };
  for (const auto& [name, line] : config.file_lines)
    if (const ServerFlag* flag = find_flag(name);
        flag != nullptr && (mentions("-" + name) || mentions(go_quote(value_text(*flag, config)))))
      text += fmt::format("; line {}: {}", line, name);
  return make_status(error.code(), text + ")");
}

absl::Status read_discovery_password(ProcessEnvironment& process_environment, DiscoveryConfig& discovery) {
  if (discovery.password_file.empty()) return absl::OkStatus();
  if (!discovery.password.empty())
    return invalid_argument("--discovery-password and --discovery-password-file can't both be set");
  ASSIGN_OR_RETURN(const std::string bytes, process_environment.read_file(discovery.password_file));
  ASSIGN_OR_RETURN(const WrittenPassword password, WrittenPassword::parse(bytes));
  discovery.password = password.text;
  return absl::OkStatus();
}

// Does everything after the flags were parsed. Errors are logged as etcd's "failed to verify flags".
absl::Status complete(ProcessEnvironment& process_environment, Outcome& outcome) {
  ServerConfig& config = outcome.config;
  for (const char* variable : {"ETCD_CONFIG_FILE", "HOLDFAST_CONFIG_FILE"})
    if (config.config_file.empty()) config.config_file = process_environment.value(variable);
  const bool from_file = !config.config_file.empty();
  absl::Status status;
  if (from_file) {
    status = read_file_settings(process_environment, std::string(config.config_file), config, outcome.notices);
  } else {
    drop_stray_variables(process_environment, config, outcome.notices);
    status = apply_environment(process_environment, config, outcome.notices);
    settle_command_line(config, outcome.notices);
  }
  if (!status.ok()) return status;
  status = validate_logging(config);
  outcome.log_settings_valid = status.ok();
  if (!status.ok()) return with_location(status, config);
  if (from_file)
    outcome.notices.push_back({LogLevel::info,
                               "loaded server configuration, other configuration command line flags and environment "
                               "variables will be ignored if provided",
                               {{"path", config.config_file}}});
  if (status = validate(config, outcome.notices); !status.ok()) return with_location(status, config);
  enforce_fixed_values(config);
  note_deprecated_flags(config, outcome.notices);
  return read_discovery_password(process_environment, config.discovery);
}

}  // namespace

std::string ProcessEnvironment::value(std::string_view variable) const {
  for (const auto& [name, text] : environment)
    if (name == variable) return text;
  return "";
}

Notice deprecation_notice(std::string_view setting, const std::string& hint) {
  return {
      LogLevel::warn, "this setting from an older etcd release is deprecated", {{"setting", setting}, {"hint", hint}}};
}

Outcome read_configuration(const Arguments& arguments, ProcessEnvironment& process_environment) {
  Outcome outcome;
  outcome.config = default_config();
  if (!is_supported(process_environment, outcome.notices)) return leave(std::move(outcome), 1);
  const auto scanned = FlagScanner(arguments, outcome.config, outcome.notices).run();
  if (const auto* error = std::get_if<FlagError>(&scanned)) {
    outcome.to_stderr = error->text + "\n" + usage_text();
    return leave(std::move(outcome), 2);
  }
  const Parsed& parsed = std::get<Parsed>(scanned);
  if (parsed.special == Special::help) {
    outcome.to_stdout = help_text();
    return leave(std::move(outcome), 0);
  }
  absl::Status status;
  std::vector<std::string> command = without_passwords(arguments);
  command.insert(command.begin(), "holdfast");
  if (parsed.stray) {
    status = absl::InvalidArgumentError(fmt::format("{} is not a valid flag", go_quote(command[*parsed.stray + 1])));
  } else if (parsed.special == Special::version) {
    outcome.to_stdout = version_text();
    return leave(std::move(outcome), 0);
  } else {
    status = complete(process_environment, outcome);
  }
  outcome.notices.push_back({LogLevel::info, "Running: ", {{"args", command}}});
  if (status.ok()) {
    settle_defaults(outcome.config, process_environment, outcome.notices);
    status = check_bitnami_settings(process_environment, outcome.config, outcome.notices);
    status.Update(check_data_location(process_environment, outcome.config, outcome.notices));
  }
  if (!status.ok()) {
    outcome.error = message(status);
    outcome.notices.push_back({LogLevel::warn, "failed to verify flags", {{"error", outcome.error}}});
    return leave(std::move(outcome), 1);
  }
  for (const Notice& notice : outcome.notices)
    if (!notice.ignored.empty()) outcome.config.ignored_settings.push_back(notice.ignored);
  return outcome;
}

}  // namespace holdfast::config
