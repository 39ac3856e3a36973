// FuzzCall makes a gRPC call inside the process and collects its responses. run_steps() drives an I/O thread for it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "base/check.h"
#include "google/protobuf/descriptor.h"
#include "grpc/local_call.h"
#include "net/io_thread.h"

namespace holdfast {

// Returns the descriptor of "/package.Service/Method".
inline const google::protobuf::MethodDescriptor& method_at(std::string path) {
  path[path.rfind('/')] = '.';
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(path.substr(1));
  CHECK(method != nullptr, "{}", path);
  return *method;
}

class FuzzCall final : public grpc::LocalClient {
 public:
  FuzzCall(const grpc::GrpcServer& server, net::IoThread& thread, const std::string& path, const std::string& token)
      : method(method_at(path)) {
    grpc::LocalCall::Request request{.path = path, .peer = std::make_shared<tls::PeerInfo>()};
    if (!token.empty()) request.metadata.add("token", token);
    call = grpc::LocalCall::start(server, thread, std::move(request), *this, grpc::LocalCall::Counted::yes);
  }
  ~FuzzCall() override { call->cancel(); }

  void on_message(std::string_view head, std::string_view tail) override { responses.append(head).append(tail); }
  void on_end(const absl::Status& result) override { status = result; }

  const google::protobuf::MethodDescriptor& method;
  std::shared_ptr<grpc::LocalCall> call;
  std::string responses;
  std::optional<absl::Status> status;
};

// Calls `step` on the thread, once in each round, until it returns false.
inline void run_steps(net::IoThread& thread, const std::function<bool()>& step) {
  std::function<void()> next = [&] { step() ? thread.post([&] { next(); }) : thread.stop(); };
  thread.post([&] { next(); });
  thread.run();
}

}  // namespace holdfast
