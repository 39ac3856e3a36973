#include "config/foreign_settings.h"

#include <algorithm>

#include "base/errors.h"
#include "base/text.h"
#include "config/flag_table.h"
#include "config/unknown_settings.h"
#include "config/validate.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words) {
  return std::ranges::find(words, word) != words.end();
}

bool means_off(std::string_view value) { return is_one_of(ascii_lower(value), {"", "no", "false", "off", "0"}); }

// True for the flags that etcd lacks, except those that protect something.
bool is_optional_extension(const ServerFlag& flag) {
  return flag.help.ends_with("Holdfast only.") && !is_security_flag(flag) && !flag.name.starts_with("restore-") &&
         !is_one_of(flag.name, {"backup-url", "backup-key-file", "members-file", "max-cluster-version",
                                "enable-console", "traffic-metrics"});
}

// Returns why the variable should be ignored, or OK.
absl::Status check_stray(const std::string& variable, const std::string& value, const ServerConfig& flags,
                         bool has_backup, bool has_restore_source) {
  if (variable == "ETCD_RESTORE_FROM_BACKUP" && means_off(value)) return invalid_argument("it requests no restore");
  if (variable == "ETCD_BACKUP_KEY_FILE" && !has_backup && !has_restore_source)
    return invalid_argument("--backup-url isn't set");
  if (variable == "ETCD_PROXY" && !is_one_of(value, {"on", "readonly", "off"}))
    return invalid_argument("it isn't a mode of etcd's v2 proxy");
  ServerConfig alone = default_config();
  for (const RemovedFlag& flag : removed_flags())
    if (flag.effect != RemovedFlag::Effect::refused && environment_name(flag.name) == variable)
      return apply_removed_flag(flag, value, alone);
  for (const ServerFlag& flag : flag_table()) {
    if (!is_optional_extension(flag) || environment_name(flag.name) != variable) continue;
    if (flags.explicitly_set.contains(std::string(flag.name))) return invalid_argument("the flag overrides it");
    if (flag.name.starts_with("backup-"))
      return has_backup ? absl::OkStatus() : invalid_argument("--backup-url isn't set");
    RETURN_IF_ERROR(set_from_text(flag, value, alone));
    std::vector<Notice> unused;
    return validate(alone, unused);
  }
  return absl::OkStatus();
}

// Returns what to do instead of setting a variable of Bitnami's image, or "" if ignoring it does no harm. The image's
// other variables only configure its scripts.
std::string bitnami_replacement(std::string_view variable, std::string_view value, const ServerConfig& config) {
  const bool expects_auth = is_one_of(variable, {"ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"}) ||
                            (variable == "ALLOW_NONE_AUTHENTICATION" && means_off(value));
  if (expects_auth && config.root_password_file.empty())
    return fmt::format("to enable authentication, put the root password in a file and set {}",
                       config.config_file.empty() ? "ETCD_ROOT_PASSWORD_FILE" : "root-password-file in --config-file");
  if (variable == "ETCD_START_FROM_SNAPSHOT" && !means_off(value))
    return "if the member has no data yet, run `holdfastutl snapshot restore`";
  if (variable == "ETCD_DISASTER_RECOVERY" && !means_off(value)) return "use --backup-url and --restore-from-backup";

  if (constexpr std::string_view kPrefix = "ETCD_CFG_"; variable.starts_with(kPrefix)) {
    const std::string name(variable.substr(kPrefix.size()));
    const ServerFlag* flag = suggest_flag(name);
    // CLIENT_ and PEER_ select a TLS section of the configuration file.
    for (const ServerFlag& each : flag_table())
      for (const std::string side : {"client", "peer"})
        if (const std::string section = side + "-transport-security/";
            each.file_key.starts_with(section) &&
            environment_name(fmt::format("cfg-{}-{}", side, each.file_key.substr(section.size()))) == variable)
          flag = &each;
    if (flag != nullptr) return "use " + environment_name(flag->name);
    if (name.starts_with("EXPERIMENTAL_")) return "use ETCD_" + name;
  }
  if (constexpr std::string_view kSuffix = "_FILE"; variable.ends_with(kSuffix)) {
    variable.remove_suffix(kSuffix.size());
    if (is_one_of(variable,
                  {"ALLOW_NONE_AUTHENTICATION", "ETCD_START_FROM_SNAPSHOT", "ETCD_DISASTER_RECOVERY", "ETCD_NAME",
                   "ETCD_LOG_LEVEL", "ETCD_LISTEN_CLIENT_URLS", "ETCD_ADVERTISE_CLIENT_URLS", "ETCD_LISTEN_PEER_URLS",
                   "ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_INITIAL_CLUSTER", "ETCD_INITIAL_CLUSTER_STATE",
                   "ETCD_INITIAL_CLUSTER_TOKEN", "ETCD_AUTO_TLS", "ETCD_PEER_AUTO_TLS", "ETCD_CERT_FILE",
                   "ETCD_KEY_FILE", "ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CERT_AUTH"}))
      return fmt::format("set {} to the file's content", variable);
  }
  return "";
}

// Bitnami's image uses its volume regardless of ETCD_DATA_DIR, so an explicit data directory can be wrong, too.
bool abandons_bitnami_volume(ProcessEnvironment& process, const ServerConfig& config) {
  const bool is_chosen = config.explicitly_set.contains("data-dir");
  // An error means that the path may exist: the directories in the volume are private to user 1001.
  if (!process.exists(is_chosen ? "/bitnami/etcd/data/member" : "/bitnami").value_or(true)) return false;
  return !process.exists(config.data_dir + "/member").value_or(true);
}

}  // namespace

void drop_stray_variables(ProcessEnvironment& process, const ServerConfig& flags, std::vector<Notice>& notices) {
  const bool has_backup =
      !(flags.backup_url + process.value("ETCD_BACKUP_URL") + process.value("HOLDFAST_BACKUP_URL")).empty();
  const bool has_restore_source =
      !(flags.restore_source + process.value("ETCD_RESTORE_SOURCE") + process.value("HOLDFAST_RESTORE_SOURCE")).empty();
  std::erase_if(process.environment, [&](const auto& entry) {
    const auto& [variable, value] = entry;
    if (!variable.starts_with("ETCD_") || value.empty()) return false;
    const absl::Status why = check_stray(variable, value, flags, has_backup, has_restore_source);
    if (why.ok()) return false;
    notices.push_back({LogLevel::warn,
                       "ignored an environment variable that etcd ignores too",
                       {{"environment-variable", variable}, {"reason", message(why)}},
                       fmt::format("{} ({})", variable, message(why))});
    return true;
  });
}

absl::Status check_bitnami_settings(ProcessEnvironment& process, const ServerConfig& config,
                                    std::vector<Notice>& notices) {
  std::vector<std::string> problems;
  for (const auto& [variable, value] : process.environment)
    if (const std::string advice = bitnami_replacement(variable, value, config); !advice.empty() && !value.empty())
      problems.push_back(fmt::format("{} (unset it; {})", variable, advice));
  for (const char* path : {"/opt/bitnami/etcd/conf/etcd.yaml", "/opt/bitnami/etcd/conf/etcd.conf.yml"})
    // A file that this user can't reach, as in a sandbox that hides /opt, didn't configure etcd either.
    if (const auto found = process.exists(path); config.config_file.empty() && found.ok() && *found)
      problems.push_back(fmt::format("{0} (set ETCD_CONFIG_FILE={0})", path));
  if (abandons_bitnami_volume(process, config))
    problems.push_back(
        fmt::format("the volume /bitnami/etcd (set ETCD_DATA_DIR=/bitnami/etcd/data, or unmount the "
                    "volume to create an empty store in {})",
                    config.data_dir));

  if ((config.data_dir.starts_with("/bitnami/") || !process.value("ALLOW_NONE_AUTHENTICATION").empty()) &&
      !config.explicitly_set.contains("listen-client-urls"))
    notices.push_back({LogLevel::warn,
                       "unlike Bitnami's image, Holdfast listens only on localhost by default",
                       {{"hint", "set ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 and ETCD_ADVERTISE_CLIENT_URLS"}}});
  if (problems.empty()) return absl::OkStatus();
  return invalid_argument(
      fmt::format("these settings of Bitnami's etcd image would have no effect: {}", fmt::join(problems, ", ")));
}

}  // namespace holdfast::config
