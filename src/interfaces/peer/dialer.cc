#include "peer/dialer.h"

#include <utility>

#include "base/url.h"
#include "net/resolver.h"

namespace holdfast::peer {

namespace {

// For TLS, `name` is the name of the socket file, or of the host that the file is named after.
std::optional<DialAddress> socket_address(DialAddress address, std::string_view path) {
  if (path.empty()) return std::nullopt;
  address.unix_path = path;
  const std::string_view file = path.substr(path.rfind('/') + 1);
  address.name = file.substr(0, file.rfind(':'));
  address.host = path.contains('/') ? "localhost" : std::string(path);
  return address;
}

http::HttpClientOptions client_options(const TransportSettings& settings, const DialAddress& address,
                                       size_t response_bytes_max) {
  net::mark_peer_name(address.name);
  http::HttpClientOptions options;
  options.address = address.name;
  options.port = address.port;
  options.unix_path = address.unix_path;
  options.local_address = settings.local_address;
  options.host = address.host;
  if (!settings.secret.empty()) options.fields.emplace_back(kProofField, keyed_hash(settings.secret, address.url));
  options.connect_timeout = settings.dial_timeout;
  options.write_timeout = settings.write_timeout;
  options.max_body_bytes = response_bytes_max;
  if (address.tls) {
    options.tls = settings.tls;
    if (options.tls->server_name.empty()) options.tls->server_name = address.name;
    options.tls->protocols = tls::TlsClientOptions::Protocols::http1;
  }
  return options;
}

}  // namespace

std::optional<DialAddress> parse_address(std::string_view text) {
  const Url url = split_url(text);
  DialAddress address{.url = std::string(text), .tls = url.is_tls()};
  if (url.is_unix()) return socket_address(std::move(address), url.socket_path());
  const std::optional<uint16_t> port = url.port_number();
  if (!url.is_http() || !port || url.hostname().empty()) return std::nullopt;
  address.host = url.host;
  address.name = url.hostname();
  address.port = *port;
  return address;
}

void UrlPicker::update(const std::vector<std::string>& urls) {
  addresses_.clear();
  picked_ = 0;
  for (const std::string& url : urls)
    if (auto address = parse_address(url)) addresses_.push_back(*std::move(address));
}

std::optional<DialAddress> UrlPicker::pick() const {
  if (addresses_.empty()) return std::nullopt;
  return addresses_[picked_];
}

void UrlPicker::unreachable(const DialAddress& address) {
  if (!addresses_.empty() && addresses_[picked_] == address) picked_ = (picked_ + 1) % addresses_.size();
}

std::unique_ptr<http::HttpClient> make_client(net::IoThread& thread, const TransportSettings& settings,
                                              const DialAddress& address, size_t response_bytes_max) {
  return std::make_unique<http::HttpClient>(thread, client_options(settings, address, response_bytes_max));
}

std::unique_ptr<http::HttpClient> make_raft_client(net::IoThread& thread, const TransportSettings& settings,
                                                   const DialAddress& address) {
  http::HttpClientOptions options = client_options(settings, address, kResponseBytesMax);
  options.accepts_stale_address = true;
  return std::make_unique<http::HttpClient>(thread, std::move(options));
}

void dispose(net::IoThread& thread, std::unique_ptr<http::HttpClient> client) {
  if (client == nullptr) return;
  thread.post([client = std::move(client)]() mutable { client.reset(); });
}

}  // namespace holdfast::peer
