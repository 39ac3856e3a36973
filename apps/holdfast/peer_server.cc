#include "apps/holdfast/peer_server.h"

#include <future>

#include "base/errors.h"
#include "grpc/protocol_choice.h"
#include "peer/lease_forwarder.h"
#include "peer/peer_endpoints.h"
#include "settings/client_ports.h"

namespace holdfast::app {

static peer::TransportSettings with_credentials(peer::TransportSettings settings, const PeerServer::Parts& parts) {
  constexpr size_t kSecretBytes = 32;
  parts.loaded_tls.attach(settings.tls);
  settings.secret.resize(kSecretBytes);
  parts.secrets.fill(settings.secret.data(), kSecretBytes);
  return settings;
}

PeerServer::PeerServer(const config::ServerConfig& config, const cluster::MemberConfig& member, config::TlsFiles tls,
                       const settings::PeerDialling& dialling, const Parts& parts)
    : config_(config),
      member_config_(member),
      tls_(std::move(tls)),
      parts_(parts),
      io_(parts.clock, 1, "peer"),
      transfers_("transfer", parts.clock),
      settings_(with_credentials(settings::transport_settings(config, member, tls_, dialling, parts.log), parts)),
      remote_(io_.at(0), settings_),
      transport_({.thread = io_.at(0),
                  .background = transfers_,
                  .files = parts.files,
                  .metrics = parts.metrics,
                  .log = parts.log},
                 settings_),
      gate_(io_.at(0), settings_, member),
      endpoints_(transport_, parts.log, peer::kMessageBytesMax, &gate_),
      lease_forwarder_(io_.at(0), settings_, parts.lease_connections, parts.descriptors),
      waiting_endpoints_(settings::peer_http_settings(config), gate_, member.auditor) {
  std::vector<env::Executor*> helpers;
  helpers.reserve(parts.tls_helpers);
  for (size_t i = 0; i < parts.tls_helpers; ++i)
    helpers.push_back(&tls_helpers_.emplace_back("peer-tls-" + std::to_string(i), parts.clock));
  io_.at(0).set_tls_helpers(std::move(helpers));
}

absl::Status PeerServer::bind() {
  for (const Url& url : config_.listen_peer_urls) {
    auto options = settings::peer_listener_settings(config_, url, tls_);
    if (!options.ok()) return options.status();
    if (auto& secure = options->tls) parts_.loaded_tls.attach(*secure);
    options->on_refusal = parts_.on_refusal;
    options->memory = &parts_.memory;
    options->connections = &parts_.connections;
    RETURN_IF_ERROR(settings::remove_socket_file(parts_.files, *options));
    ports_.push_back(*options);
    listeners_.push_back(std::make_unique<net::Listener>(io_, *std::move(options), parts_.log));
    RETURN_IF_ERROR(listeners_.back()->bind());
  }
  io_.start();
  for (const auto& listener : listeners_)
    listener->start_early(local_access_.guard(waiting_endpoints_.choose_protocol()));
  return absl::OkStatus();
}

void PeerServer::serve_while_waiting(startup::AutoFinder* finder, startup::DataRepair* repair) {
  if (repair != nullptr) gate_.use([repair] { return repair->status(); });
  waiting_endpoints_.use(finder, repair);
  for (const auto& listener : listeners_) listener->choose_again();
}

absl::Status PeerServer::serve(member::Member& member) {
  const consensus::MemberInfo& info = member.info();
  transport_.start({info.member_id(), info.cluster_id(), member_config_.advertise_peer_urls, member.incarnation()},
                   member);
  gate_.use([&member] { return member.status(); });
  peer::add_lease_endpoints(endpoints_, member.leases());
  endpoints_.add(peer::kPromotePath,
                 peer::promote_endpoint(
                     transport_.environment().self, member.cluster_services().membership,
                     [&users = member.authenticator()](std::string_view token, bool is_verified) {
                       // A client that is identified by its certificate has no token to forward. The other member has
                       // checked its permission, and a verified peer could propose the change itself.
                       return users.identify({.token = token.empty() ? std::nullopt : std::optional(token),
                                              .certificate = is_verified ? std::optional(auth::kRoot) : std::nullopt});
                     },
                     parts_.log));
  endpoints_.add(peer::kRepairPath, peer::repair_endpoint(member.repair_source(), member_config_.auditor));
  endpoints_.add(peer::kStatusPath, peer::status_endpoint([&member] { return member.status(); }));
  endpoints_.use({.member = info,
                  .operations = member.operations(),
                  .reader = member.proposer(),
                  .max_cluster_version = member_config_.max_cluster_version});
  const auto choose = local_access_.guard(
      grpc::choose_protocol({.http = &endpoints_, .http_options = settings::peer_http_settings(config_)}));
  for (size_t i = 0; i < listeners_.size(); ++i) {
    RETURN_IF_ERROR(listeners_[i]->start(choose));
    parts_.log.info(
        "serving peer traffic",
        {{"address", config_.listen_peer_urls[i].is_unix() ? ports_[i].unix_path : config_.listen_peer_urls[i].host}});
  }
  return absl::OkStatus();
}

void PeerServer::stop() {
  std::promise<void> stopped;
  transport_.stop([this, &stopped] {
    lease_forwarder_.stop();
    gate_.stop();
    stopped.set_value();
  });
  stopped.get_future().wait();
  listeners_.clear();
  for (const net::ListenerOptions& port : ports_) settings::remove_socket_file(parts_.files, port).IgnoreError();
  io_.stop();
  for (os::ThreadExecutor& helper : tls_helpers_) helper.stop();
  transfers_.stop();
}

}  // namespace holdfast::app
