#include "apps/holdfastctl/http_page.h"

#include <future>

#include "client_grpc/network_transport.h"
#include "net/io_thread.h"
#include "os/system.h"

namespace holdfast::ctl {

namespace {

absl::StatusOr<http::HttpClientOptions> address_of(const std::string& endpoint, const client::Options& options) {
  auto member = client::parse_endpoint(endpoint, options);
  if (!member.ok()) return member.status();
  http::HttpClientOptions to{
      .address = member->address, .port = member->port, .unix_path = member->unix_path, .tls = member->tls};
  if (to.tls) to.tls->protocols = tls::TlsClientOptions::Protocols::http1;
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
  threads.at(0).post([&] {
    client.send({.target = target, .timeout = timeout}, [&](const absl::Status& status, http::HttpResponse response) {
      promise.set_value(status.ok() ? absl::StatusOr<http::HttpResponse>(std::move(response)) : status);
    });
  });
  return future.get();
}

}  // namespace holdfast::ctl
