#include "net/connector.h"

#include <utility>

namespace holdfast::net {

ClientLink::ClientLink(IoThread& thread, Server server) : thread_(thread), server_(std::move(server)) {
  if (server_.tls && !server_.tls->loader)
    server_.tls->loader = std::make_shared<tls::CredentialLoader>(server_.tls->files());
}

void ClientLink::open(std::shared_ptr<void> owner, UniqueFunction<void(const absl::Status&)> opened) {
  opening_ = true;
  opened_ = std::move(opened);
  if (const absl::Status loaded = server_.tls ? server_.tls->loader->load().status() : absl::OkStatus(); !loaded.ok()) {
    thread_.post([this, owner = std::move(owner), loaded] { end(loaded, nullptr); });
    return;
  }
  DialTarget target{server_.address, server_.port, server_.unix_path, server_.local_address, {}, server_.timeout};
  target.accepts_stale_address = server_.accepts_stale_address;
  target.dead_server_timeout = server_.dead_server_timeout;
  if (server_.uses_https_proxy && server_.unix_path.empty())
    target.proxy = find_https_proxy(server_.address, server_.port);
  dial(thread_.context(), std::move(target), [this, owner](const absl::Status& status, StreamSocket socket) {
    if (!status.ok()) return end(status, nullptr);
    // Only now, because it costs more than a refused dial.
    const auto context = server_.tls ? tls::TlsContext::for_client(*server_.tls) : std::shared_ptr<tls::TlsContext>();
    if (!context.ok()) return end(context.status(), nullptr);
    auto connection = std::make_shared<Connection>(
        Connection::Parts{.thread = thread_, .counters = counters_, .on_gone = [owner](Connection&) {}},
        std::move(socket));
    if (server_.tls) connection->use_tls(*context, server_.timeout);
    end(status, std::move(connection));
  });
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
