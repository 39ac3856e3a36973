#include "client_grpc/network_transport.h"

#include <algorithm>
#include <cctype>
#include <chrono>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"

namespace holdfast::client {
namespace {

// Servers disconnect clients that ping more often (grpc-go's internal.KeepaliveMinPingTime).
constexpr env::Duration kShortestKeepAlive = std::chrono::seconds(10);
// For a dial timeout of 0, which means none to etcd's clients. grpc-go then gives an attempt this long.
constexpr env::Duration kUnsetDialTimeout = std::chrono::seconds(20);

absl::Status unusable_endpoint(const std::string& endpoint) {
  return invalid_argument(fmt::format("endpoint \"{}\" isn't host:port", endpoint));
}

tls::TlsClientOptions tls_options(const TlsOptions& options) {
  tls::TlsClientOptions tls;
  tls.trusted_ca_file = options.ca_file;
  tls.certificate_file = options.certificate_file;
  tls.key_file = options.key_file;
  tls.server_name = options.server_name;
  tls.verify = options.verify_server ? tls::TlsClientOptions::Verify::peer : tls::TlsClientOptions::Verify::nothing;
  return tls;
}

// Adapts a grpc::ClientCall to TransportCall.
class NetworkCall final : public TransportCall {
 public:
  static std::shared_ptr<TransportCall> start(grpc::GrpcClient& client, CallHead head,
                                              std::shared_ptr<CallEvents> events) {
    const auto call = std::make_shared<NetworkCall>();
    call->events_ = std::move(events);
    const grpc::GrpcCallOptions options{.timeout = head.timeout, .metadata = std::move(head.metadata)};
    call->call_ = client.start(head.path, options, std::make_unique<Listener>(call));
    return call;
  }

  void write(std::string message) override { call_->write(std::move(message)); }
  void half_close() override { call_->half_close(); }
  void cancel() override {
    events_.reset();
    call_->cancel();
  }
  void pause() override { call_->pause(); }
  void resume() override { call_->resume(); }

 private:
  class Listener final : public grpc::ClientCallEvents {
   public:
    explicit Listener(std::shared_ptr<NetworkCall> call) : call_(std::move(call)) {}
    void on_message(std::string_view message) override {
      if (const auto events = call_->events_) events->on_message(message);
    }
    void on_finished(const absl::Status& status) override {
      const auto events = std::exchange(call_->events_, nullptr);
      if (events) events->on_end(status, grpc::is_unsent(status) ? CallEvents::Sent::no : CallEvents::Sent::maybe);
    }

   private:
    const std::shared_ptr<NetworkCall> call_;  // shared with the caller
  };

  std::shared_ptr<CallEvents> events_;      // shared with the caller; null after the end
  std::shared_ptr<grpc::ClientCall> call_;  // shared with the connection
};

class NetworkChannel final : public Channel {
 public:
  NetworkChannel(net::IoThread& thread, grpc::GrpcClientOptions options, std::string marker)
      : client_(thread, std::move(options)), marker_(std::move(marker)) {}
  void connect(UniqueFunction<void(const absl::Status&)> done) override { client_.connect(std::move(done)); }
  bool connected() const override { return client_.connected(); }
  std::shared_ptr<TransportCall> start(CallHead head, std::shared_ptr<CallEvents> events) override {
    if (!marker_.empty()) head.metadata.emplace_back(marker_, "true");
    return NetworkCall::start(client_, std::move(head), std::move(events));
  }

 private:
  grpc::GrpcClient client_;
  const std::string marker_;
};

}  // namespace

tls::CredentialFiles credential_files(const Options& options) {
  return tls_options(options.tls.value_or(TlsOptions())).files();
}

absl::StatusOr<grpc::GrpcClientOptions> parse_endpoint(const std::string& endpoint, const Options& options) {
  const Url url = split_url(endpoint);
  if (!url.scheme.empty() && !url.is_unix() && !url.is_http())
    return invalid_argument(fmt::format("endpoint \"{}\" has an unknown scheme; use https, http, unixs or unix",
                                        without_url_secrets(endpoint)));
  grpc::GrpcClientOptions client;
  std::string server_name;
  if (url.is_unix()) {
    client.unix_path = url.user + url.socket_path();
    if (client.unix_path.empty()) return unusable_endpoint(without_url_secrets(endpoint));
    const std::string file = client.unix_path.substr(client.unix_path.rfind('/') + 1);
    const auto is_plain = [](unsigned char c) {
      return std::isalnum(c) || c == ':' || c == '.' || c == '-' || c == '_';
    };
    client.authority = !file.empty() && std::all_of(file.begin(), file.end(), is_plain) ? file : "localhost";
    server_name = file.substr(0, file.rfind(':'));
  } else {
    const std::optional<uint16_t> port = url.port_number();
    if (!port) return unusable_endpoint(without_url_secrets(endpoint));
    client.port = *port;
    // NET-05: without a host, Go connects to this machine.
    const bool has_host = !url.host.starts_with(':');
    client.authority = has_host ? url.host : "localhost" + url.host;
    server_name = client.address = has_host ? url.hostname() : "localhost";
  }
  // In etcd's client, the first endpoint's scheme holds for the others.
  const bool first_encrypts = !options.endpoints.empty() && split_url(options.endpoints.front()).scheme == "https";
  if (url.is_tls() || (options.tls && url.scheme != "http") || (first_encrypts && url.scheme.empty())) {
    client.tls = tls_options(options.tls.value_or(TlsOptions()));
    if (client.tls->server_name.empty()) client.tls->server_name = server_name;
  }
  client.connect_timeout = options.dial_timeout.count() > 0 ? options.dial_timeout : kUnsetDialTimeout;
  if (options.keep_alive_time.count() > 0) {
    client.ping_after_idle = std::max<env::Duration>(options.keep_alive_time, kShortestKeepAlive);
    client.ping_timeout = options.keep_alive_timeout;
    client.ping_without_calls = options.keep_alive_without_calls;
  }
  client.max_receive_message_bytes = options.max_response_bytes;
  return client;
}

NetworkTransport::NetworkTransport(net::IoThread& thread, const Options& options,
                                   std::shared_ptr<tls::CredentialLoader> loader, std::string marker)
    : thread_(thread),
      options_(options),
      loader_(loader ? std::move(loader) : std::make_shared<tls::CredentialLoader>(credential_files(options))),
      marker_(std::move(marker)) {}

absl::StatusOr<std::unique_ptr<Channel>> NetworkTransport::open(const std::string& endpoint) {
  auto client = parse_endpoint(endpoint, options_);
  if (!client.ok()) return client.status();
  if (auto& secure = client->tls) {
    secure->loader = loader_;
    if (const auto tls = tls::TlsContext::for_client(*secure); !tls.ok()) return tls.status();
  }
  return std::make_unique<NetworkChannel>(thread_, *std::move(client), marker_);
}

}  // namespace holdfast::client
