#include "proxy/upstream.h"

#include <memory>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "rpc/call_gate.h"
#include "rpc/json_mapping.h"
#include "rpc/replies.h"

namespace holdfast::proxy {

namespace {

// Larger messages would take the I/O thread too long, and fill the logger's buffer.
constexpr size_t kLoggedBytesMax = 64 * 1024;

enum class Direction : uint8_t { request, response };

std::string message_as_json(const grpc::MethodInfo& info, Direction direction, std::string_view bytes) {
  using google::protobuf::DescriptorPool, google::protobuf::Message, google::protobuf::MessageFactory;
  const auto* method = DescriptorPool::generated_pool()->FindMethodByName(info.service + "." + info.name);
  const auto* type = direction == Direction::request ? method->input_type() : method->output_type();
  const std::unique_ptr<Message> parsed(MessageFactory::generated_factory()->GetPrototype(type)->New());
  if (bytes.size() > kLoggedBytesMax || !rpc::parse(bytes, *parsed)) return fmt::format("({} bytes)", bytes.size());
  for (const char* secret : {"password", "hashedPassword", "token"})
    if (const auto* field = type->FindFieldByName(secret)) parsed->GetReflection()->ClearField(parsed.get(), field);
  std::string json;
  rpc::append_json(json, *parsed, Html::plain);
  return json;
}

void log_message(Logger& log, const grpc::Call& call, Direction direction, std::string_view bytes) {
  const bool is_request = direction == Direction::request;
  const std::string_view field = is_request ? "grpc.request.content" : "grpc.response.content";
  log.info(fmt::format("{} payload logged as {} field", is_request ? "received" : "returned response", field),
           {{field, message_as_json(call.method(), direction, bytes)},
            {"grpc.service", call.method().service},
            {"grpc.method", call.method().name},
            {"peer.address", call.peer().address}});
}

}  // namespace

ClientIdentity::ClientIdentity(const grpc::Call& call)
    : token(rpc::token_of(call).value_or("")), require_leader(rpc::CallGate::requires_leader(call)) {}

client::CallOptions ClientIdentity::options() const {
  client::CallOptions options{.require_leader = require_leader};
  if (!token.empty()) options.metadata.emplace_back("token", token);
  return options;
}

client::CallOptions forwarding_options(const grpc::Call& call) {
  client::CallOptions options = ClientIdentity(call).options();
  if (call.deadline()) options.timeout = *call.deadline() - call.executor().now();
  for (const char* name : {"traceparent", "tracestate", "baggage"})
    if (const auto value = call.metadata(name)) options.metadata.emplace_back(name, *value);
  return options;
}

bool needs_user(const absl::Status& status) {
  return is(status, EtcdError::user_empty) || is(status, EtcdError::permission_denied);
}

void Upstream::received(const grpc::Call& call, std::string_view request) const {
  if (logs_messages) log_message(log, call, Direction::request, request);
}

void Upstream::finish(grpc::UnaryCall& call, grpc::OutMessage response) const {
  if (logs_messages) log_message(log, call, Direction::response, response.head + std::string(response.tail));
  call.finish(std::move(response));
}

void Upstream::write(grpc::StreamCall& call, grpc::OutMessage response) const {
  if (logs_messages) log_message(log, call, Direction::response, response.head + std::string(response.tail));
  call.write(std::move(response));
}

}  // namespace holdfast::proxy
