#include "net/connector.h"

#include <utility>

namespace holdfast::net {

void ClientLink::open(std::shared_ptr<void> owner, UniqueFunction<void(const absl::Status&)> opened) {
  opening_ = true;
  opened_ = std::move(opened);
  if (const absl::Status prepared = prepare_tls(); !prepared.ok()) {
    thread_.post([this, owner = std::move(owner), prepared] { end(prepared, nullptr); });
    return;
  }
  DialTarget target{server_.address, server_.port, server_.unix_path, server_.local_address, {}, server_.timeout};
  if (server_.uses_https_proxy && server_.unix_path.empty())
    target.proxy = find_https_proxy(server_.address, server_.port);
  dial(thread_.context(), std::move(target), [this, owner](const absl::Status& status, StreamSocket socket) {
    if (!status.ok()) return end(status, nullptr);
    auto connection = std::make_shared<Connection>(
        Connection::Parts{.thread = thread_, .counters = counters_, .on_gone = [owner](Connection&) {}},
        std::move(socket));
    if (tls_) connection->use_tls(tls_, server_.timeout);
    end(status, std::move(connection));
  });
}

// Creates the TLS context. With a shared loader it does so for each connection, to notice replaced files.
absl::Status ClientLink::prepare_tls() {
  if (!server_.tls || (tls_ && !server_.tls->loader)) return absl::OkStatus();
  auto tls = tls::TlsContext::for_client(*server_.tls);
  if (tls.ok()) tls_ = *std::move(tls);
  return tls.status();
}

void ClientLink::end(const absl::Status& status, std::shared_ptr<Connection> connection) {
  opening_ = false;
  if (shut_) {
    if (connection) connection->close_now();
    return;
  }
  if (status.ok()) connection_ = std::move(connection);
  std::exchange(opened_, nullptr)(status);
}

void ClientLink::shut() {
  shut_ = true;
  opened_ = nullptr;
  if (connection_) connection_->close_now();
  connection_.reset();
}

}  // namespace holdfast::net
