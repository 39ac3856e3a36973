// Makes clients that have an I/O thread of their own.
#include <memory>
#include <utility>

#include "client/client.h"
#include "client/client_core.h"
#include "client_grpc/network_transport.h"
#include "net/io_thread.h"
#include "os/system.h"

namespace holdfast::client {
namespace {

class ThreadedTransport final : public Transport {
 public:
  explicit ThreadedTransport(const Options& options) : pool_(clock_, 1, "etcd-client"), network_(pool_.at(0), options) {
    pool_.start();
  }
  env::Executor& executor() override { return network_.executor(); }
  absl::StatusOr<std::unique_ptr<Channel>> open(const std::string& endpoint) override {
    return network_.open(endpoint);
  }

 private:
  os::SystemClock clock_;
  net::IoPool pool_;
  NetworkTransport network_;
};

}  // namespace

Client::Client(Options options) {
  auto transport = std::make_unique<ThreadedTransport>(options);
  core_ = std::make_unique<Core>(std::move(transport), std::move(options));
}

}  // namespace holdfast::client
