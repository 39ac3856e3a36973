#include "startup/copy_check.h"

#include <optional>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "base/url.h"
#include "cluster/desired_members.h"
#include "cluster/identity_rules.h"
#include "datadir/cluster_identity.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "startup/repair_peers.h"

namespace holdfast::startup {

namespace {

std::string settings_path(const cluster::MemberConfig& config) { return config.member_dir() + "/last-start"; }

cluster::StartSettings settings_of(const cluster::MemberConfig& config) {
  cluster::StartSettings settings{
      config.name, cluster::token_digest(config.initial_cluster_token), config.advertise_peer_urls, {}};
  for (const auto& [name, urls] : config.initial_cluster)
    if (name != config.name) settings.peer_urls.insert(settings.peer_urls.end(), urls.begin(), urls.end());
  return settings;
}

// One line for each field, and one for a checksum.
std::string encode_settings(const cluster::StartSettings& settings) {
  const std::string text = fmt::format("{}\n{}\n{}\n{}\n", settings.name, settings.token,
                                       fmt::join(settings.own_urls, ","), fmt::join(settings.peer_urls, ","));
  return text + cluster::token_digest(text) + "\n";
}

// Returns nullopt if the file is missing or corrupt.
absl::StatusOr<std::optional<cluster::StartSettings>> read_settings(env::FileSystem& files, const std::string& path) {
  const absl::StatusOr<std::string> text = env::read_file(files, path, 1 << 20);
  if (absl::IsNotFound(text.status()) || absl::IsDataLoss(text.status())) return std::nullopt;
  RETURN_IF_ERROR(text.status());
  std::vector<std::string> lines = absl::StrSplit(*text, '\n');
  lines.resize(4);
  const cluster::StartSettings settings{lines[0], lines[1], absl::StrSplit(lines[2], ',', absl::SkipEmpty()),
                                        absl::StrSplit(lines[3], ',', absl::SkipEmpty())};
  return encode_settings(settings) == *text ? std::optional(settings) : std::nullopt;
}

// Returns each "address:port" that the URLs lead to. A name that can't be resolved has none.
std::vector<std::string> addresses_of(env::NameResolver& names, const std::vector<std::string>& urls) {
  std::vector<std::string> addresses;
  for (const std::string& text : urls)
    if (const Url url = split_url(text); url.is_http())
      for (const std::string& address : names.addresses(url.hostname()).value_or(std::vector<std::string>()))
        addresses.push_back(fmt::format("{}:{}", address, url.port()));
  return addresses;
}

}  // namespace

absl::StatusOr<bool> check_for_copy(const wal::WalEnvironment& environment, env::NameResolver& names,
                                    const cluster::MemberConfig& config) {
  const auto stored = read_settings(environment.files, settings_path(config));
  RETURN_IF_ERROR(stored.status());
  if (!stored->has_value() || config.force_new_cluster) return true;
  cluster::StartSettings last = stored->value_or(cluster::StartSettings());
  const cluster::StartSettings now = settings_of(config);
  if (!cluster::has_new_address(last, now)) return encode_settings(last) != encode_settings(now);
  if (!datadir::check_same_cluster(environment, config).ok()) return false;  // opening refuses that
  // Such a member won't use its ID again.
  if (config.is_auto() && datadir::needs_new_id(datadir::check_markers(environment.files, config))) return false;
  const absl::StatusOr<LocalData> local = read_local_data(
      environment, {.data_dir = config.data_dir, .wal_dir = config.wal_dir, .thresholds = config.thresholds});
  if (local.ok() && cluster::overlap(local->own_urls, now.own_urls)) return true;
  // A member that is still where its stored URL leads is no copy, however that is spelled. A shared proxy may have the
  // same address for several clusters, though.
  if (now.name == last.name && now.token == last.token &&
      cluster::overlap(addresses_of(names, local.ok() ? local->own_urls : last.own_urls),
                       addresses_of(names, now.own_urls)))
    return true;
  const std::vector<std::string> peers = local.ok() ? local->peer_urls : last.peer_urls;
  if (config.read_members_file && last.peer_urls.empty()) last.peer_urls = peers;  // the file changes without a restart
  const std::string evidence = cluster::find_foreign_setting(last, now, peers);
  // It may be the directory of another member of this cluster, whose database doesn't have that member's name yet.
  const membership::MemberRecord previous{.peer_urls = last.own_urls, .name = last.name};
  if (config.is_auto() &&
      (evidence.empty() || cluster::overlap(peers, now.own_urls) || cluster::overlap(last.own_urls, now.peer_urls)))
    RETURN_IF_ERROR(datadir::check_not_copied(config, &previous));
  if (evidence.empty()) return peers.empty();
  if (config.read_members_file) RETURN_IF_ERROR(config.read_members_file().status());
  return failed_precondition(fmt::format(
      "{0} looks like a copy of the member {1} at {2}: its peer URL is now {3}, and {4}. It would act as that member "
      "towards {5}, so it doesn't start. To fork a separate cluster with a new ID, run `holdfastutl recover {0} --name "
      "{6} "
      "--initial-advertise-peer-urls {3} --data-dir NEW`. To move the member, stop the original, run `holdfastctl "
      "member "
      "update {7} --peer-urls {3}`, and delete {8}. If it hasn't moved, check that DNS resolves its name",
      config.data_dir, last.name, fmt::join(last.own_urls, ","), fmt::format("{}", fmt::join(now.own_urls, ",")),
      evidence, fmt::join(peers, ","), config.name, local.ok() ? fmt::format("{:x}", local->self.node_id.value) : "ID",
      settings_path(config)));
}

absl::Status store_start_settings(env::FileSystem& files, const cluster::MemberConfig& config) {
  return env::replace_file(files, settings_path(config), encode_settings(settings_of(config)));
}

}  // namespace holdfast::startup
