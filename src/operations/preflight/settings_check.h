// validate_settings() checks a configuration and the files that it names, for startup and `holdfast check`.
// SettingsWatch repeats that when one of those files changes, and keeps what is in effect (docs/decisions/0119).
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/finding.h"
#include "cluster/member_config.h"
#include "config/command_line.h"
#include "membership/cluster.h"
#include "net/listener.h"
#include "settings/loaded_tls.h"
#include "tls/credentials.h"

namespace holdfastpb {
class InspectResponse;
}

namespace holdfast::preflight {

// Reads the keys and the prefix rules, and checks the mounts. For the certificates, see plan_listeners(). Blocks.
absl::StatusOr<cluster::MemberConfig> validate_settings(const config::ServerConfig& config, env::FileSystem& files,
                                                        const env::Clock& clock, Logger& log);

// Returns the paths of the configuration file, and of the certificates, keys and passwords that it names.
std::vector<std::string> named_files(const config::ServerConfig& config);

// Returns the files as startup would use them. Those of --auto-tls aren't created.
config::TlsFiles planned_files(config::TlsFiles given);

struct PlannedListener {
  std::string_view use;  // "peers", "clients" or "metrics"
  std::string address;
  net::ListenerOptions options;
};
// Derives all listeners with the functions that startup uses, and loads their certificates. Binds nothing. Calls
// `on_error` for each problem. Blocks.
std::vector<PlannedListener> plan_listeners(const config::ServerConfig& config, Logger& log,
                                            const std::function<void(const absl::Status&)>& on_error);

// Returns a finding if the flags contradict the peer URLs that are stored for the member `self`.
std::optional<cluster::Finding> check_stored_peer_url(const config::ServerConfig& config, MemberId self,
                                                      const std::vector<membership::MemberRecord>& members);

// Not thread-safe. Its arguments must outlive it.
class SettingsWatch {
 public:
  // `read_again` reads the configuration as a restart would. `member` is what validate_settings() has just returned.
  SettingsWatch(const config::ServerConfig& config, const cluster::MemberConfig& member,
                std::function<config::Outcome()> read_again, const settings::LoadedTls& loaded_tls,
                env::FileSystem& files, const env::Clock& clock);

  // Looks for changed files, and returns the findings about them, about mounts and about ignored settings. Blocks.
  std::vector<cluster::Finding> check(size_t member_count);
  // The settings in effect that must agree on all members, by flag. Secrets appear as fingerprints.
  const std::map<std::string, std::string>& shared_settings() const { return shared_; }
  // Adds the certificates in use, which are the last ones that could be loaded.
  void add_certificates(holdfastpb::InspectResponse& response) const;

 private:
  absl::Status predict_restart();
  void check_handshakes(std::vector<cluster::Finding>& findings);

  const config::ServerConfig& config_;
  const std::function<config::Outcome()> read_again_;
  const settings::LoadedTls& loaded_tls_;
  env::FileSystem& files_;
  const env::Clock& clock_;
  std::map<std::string, std::string> shared_;
  settings::LoadedTls::State tls_;          // at the last check()
  std::set<std::string> issued_by_own_ca_;  // the flags of certificates for which that was true at any check()
  std::vector<std::string> paths_;
  std::vector<tls::FileStamp> stamps_;
  const bool can_read_again_;
  bool forces_new_cluster_ = config_.force_new_cluster;  // at the next start
  absl::Status error_;
  std::vector<std::string> ignored_ = config_.ignored_settings;
  std::vector<std::string> pending_;  // the flags that a restart would change
};

}  // namespace holdfast::preflight
