#include "rpc/audit_log.h"

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "base/log.h"
#include "base/text.h"
#include "fmt/format.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"
#include "rpc.pb.h"
#include "rpc/json_mapping.h"
#include "rpc/replies.h"

namespace holdfast::rpc {

namespace {

constexpr size_t kPendingBytesMax = 4 << 20;

constexpr std::array<std::string_view, 6> kAuthReads = {"Authenticate", "AuthStatus", "UserGet",
                                                        "UserList",     "RoleGet",    "RoleList"};
constexpr std::array<std::string_view, 3> kMaintenanceChanges = {"Alarm", "MoveLeader", "Downgrade"};
constexpr std::array<std::string_view, 4> kSecrets = {"password", "hashedPassword", "token", "simple_token"};

template <size_t n>
bool contains(const std::array<std::string_view, n>& names, std::string_view name) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

bool is_login(const grpc::MethodInfo& method) {
  return method.service == "etcdserverpb.Auth" && method.name == "Authenticate";
}

// Returns the request without its secrets, or null if it can't be parsed.
std::unique_ptr<google::protobuf::Message> request_of(const grpc::UnaryCall& call) {
  const grpc::MethodInfo& info = call.method();
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
      fmt::format("{}.{}", info.service, info.name));
  if (method == nullptr) return nullptr;
  std::unique_ptr<google::protobuf::Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(method->input_type())->New());
  if (!parse(call.request(), *message)) return nullptr;
  const google::protobuf::Descriptor& type = *message->GetDescriptor();
  for (int i = 0; i < type.field_count(); ++i)
    if (contains(kSecrets, type.field(i)->name())) message->GetReflection()->ClearField(message.get(), type.field(i));
  return message;
}

}  // namespace

AuditLog::~AuditLog() { flush(); }

bool AuditLog::is_change(const grpc::MethodInfo& method) {
  if (method.service == "etcdserverpb.Auth") return !contains(kAuthReads, method.name);
  if (method.service == "etcdserverpb.Cluster") return method.name != "MemberList";
  return method.service == "etcdserverpb.Maintenance" && contains(kMaintenanceChanges, method.name);
}

void AuditLog::accepted(const grpc::Call& call, const std::string& user) {
  MutexLock lock(mutex_);
  users_[&call] = user;
}

void AuditLog::call_handled(const grpc::Call& call, const grpc::CallSummary& summary) {
  next_->call_handled(call, summary);
  const grpc::MethodInfo& method = call.method();
  const bool change = is_change(method);
  const bool login = is_login(method);
  // "user name is empty" has this code.
  const bool anonymous = summary.code == absl::StatusCode::kInvalidArgument && user_of_(call) == "";
  const bool refused = anonymous || summary.code == absl::StatusCode::kPermissionDenied ||
                       summary.code == absl::StatusCode::kUnauthenticated ||
                       (login && summary.code != absl::StatusCode::kOk);
  if (!change && !refused) return;

  std::string user;
  if (change) {
    MutexLock lock(mutex_);
    if (const auto found = users_.find(&call); found != users_.end()) {
      user = std::move(found->second);
      users_.erase(found);
    }
  } else if (!login) {
    user = user_of_(call).value_or("");
  }
  std::string request;
  if ((change || login) && method.kind == grpc::MethodKind::unary) {
    const auto message = request_of(static_cast<const grpc::UnaryCall&>(call));
    // A question about alarms changes nothing.
    const auto* alarm = dynamic_cast<const etcdserverpb::AlarmRequest*>(message.get());
    if (alarm != nullptr && alarm->action() == etcdserverpb::AlarmRequest::GET && !refused) return;
    if (message != nullptr) append_json(request, *message, Html::plain);
  }
  record(call, user, summary.code, request);
}

void AuditLog::record(const grpc::Call& call, const std::string& user, absl::StatusCode code,
                      const std::string& request) {
  std::string line = fmt::format("{{\"ts\":\"{}\",\"user\":", utc_text(call.executor().clock().unix_nanoseconds()));
  holdfast::append_json_string(line, user);
  line += ",\"remote\":";
  holdfast::append_json_string(line, call.peer().address);
  line += fmt::format(",\"method\":\"{}\",\"code\":\"{}\"", call.method().path, absl::StatusCodeToString(code));
  if (!request.empty()) line += ",\"request\":" + request;
  append(line + "}\n");
}

void AuditLog::append(std::string line) {
  MutexLock lock(mutex_);
  if (pending_.size() + line.size() > kPendingBytesMax) {
    ++dropped_;
    return;
  }
  if (const size_t dropped = std::exchange(dropped_, 0); dropped > 0)
    pending_ += fmt::format("{{\"dropped_lines\":{}}}\n", dropped);
  pending_ += line;
  if (!std::exchange(scheduled_, true)) writer_.post([this] { flush(); });
}

void AuditLog::flush() {
  std::string lines;
  {
    MutexLock lock(mutex_);
    lines.swap(pending_);
    scheduled_ = false;
  }
  if (!lines.empty()) write_(lines);
}

}  // namespace holdfast::rpc
