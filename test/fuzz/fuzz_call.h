// FuzzCall makes a gRPC call inside the process and collects its responses.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/check.h"
#include "google/protobuf/descriptor.h"
#include "grpc/local_call.h"
#include "net/io_thread.h"
#include "test/fuzz/fuzz_input.h"

namespace holdfast {

// Returns the descriptor of "/package.Service/Method".
inline const google::protobuf::MethodDescriptor& method_at(std::string path) {
  path[path.rfind('/')] = '.';
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(path.substr(1));
  CHECK(method != nullptr, "{}", path);
  return *method;
}

// Chooses a service and then one of its methods, so that a new method doesn't change the meaning of the seeds.
inline std::string choose_path(FuzzInput& input) {
  constexpr const char* kServices[] = {"etcdserverpb.KV",   "etcdserverpb.Watch",   "etcdserverpb.Lease",
                                       "etcdserverpb.Auth", "etcdserverpb.Cluster", "etcdserverpb.Maintenance",
                                       "v3lockpb.Lock",     "v3electionpb.Election"};
  const auto& service = *google::protobuf::DescriptorPool::generated_pool()->FindServiceByName(
      kServices[input.below(std::size(kServices))]);
  return "/" + service.full_name() + "/" +
         service.method(static_cast<int>(input.below(service.method_count())))->name();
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

  // Does something with a call that has sent its first request.
  void proceed(FuzzInput& input) {
    const size_t action = input.below(8);
    if (action == 0) return call->cancel();
    if (action == 1) return call->report_outbox(input.below(2) << 24);  // the client stops or resumes reading
    if (!method.client_streaming()) return;
    if (action == 2) return call->half_close();
    call->send(action == 3 ? input.bytes(input.below(32)) : input.message(*method.input_type()));
  }

  void on_message(std::string_view head, std::string_view tail) override { responses.append(head).append(tail); }
  void on_end(const absl::Status& result) override { status = result; }

  const google::protobuf::MethodDescriptor& method;
  std::shared_ptr<grpc::LocalCall> call;
  std::string responses;
  std::optional<absl::Status> status;
};

}  // namespace holdfast
