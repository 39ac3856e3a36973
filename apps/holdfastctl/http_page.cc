#include "apps/holdfastctl/http_page.h"

#include <charconv>
#include <future>

#include "config/url.h"
#include "net/io_thread.h"
#include "os/system.h"

namespace holdfast::ctl {

namespace {

absl::StatusOr<http::HttpClientOptions> address_of(const std::string& endpoint, const client::Options& options) {
  const auto urls = config::parse_urls(endpoint.find("://") == std::string::npos ? "http://" + endpoint : endpoint);
  if (!urls.ok()) return urls.status();
  const config::Url& url = urls->front();
  http::HttpClientOptions to;
  if (url.is_unix()) {
    to.unix_path = url.socket_path();
  } else {
    to.address = url.hostname();
    const std::string port = url.port();
    std::from_chars(port.data(), port.data() + port.size(), to.port);
  }
  if (!url.is_tls()) return to;
  const client::TlsOptions tls = options.tls.value_or(client::TlsOptions());
  to.tls = net::TlsClientOptions{.trusted_ca_file = tls.ca_file,
                                 .certificate_file = tls.certificate_file,
                                 .key_file = tls.key_file,
                                 .server_name = tls.server_name.empty() ? url.hostname() : tls.server_name,
                                 .protocols = net::TlsClientOptions::Protocols::http1};
  if (!tls.verify_server) to.tls->verify = net::TlsClientOptions::Verify::nothing;
  return to;
}

}  // namespace

absl::StatusOr<http::HttpResponse> get_page(const std::string& endpoint, const std::string& target,
                                            const client::Options& options, env::Duration timeout) {
  const auto address = address_of(endpoint, options);
  if (!address.ok()) return address.status();
  std::promise<absl::StatusOr<http::HttpResponse>> promise;
  auto future = promise.get_future();
  const os::SystemClock clock;
  net::IoPool threads(clock, 1);
  threads.start();
  http::HttpClient client(threads.at(0), *address);
  client.send({.target = target, .timeout = timeout}, [&](const absl::Status& status, http::HttpResponse response) {
    promise.set_value(status.ok() ? absl::StatusOr<http::HttpResponse>(std::move(response)) : status);
  });
  return future.get();
}

}  // namespace holdfast::ctl
