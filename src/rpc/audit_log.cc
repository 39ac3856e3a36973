#include "rpc/audit_log.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"
#include "rpc/json_mapping.h"
#include "rpc/replies.h"

namespace holdfast::rpc {

namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

// An unauthenticated client can send any name, but a change should be recorded with its whole key.
constexpr size_t kRefusedTextBytesMax = 64, kTextBytesMax = 1024;
constexpr int kListSizeMax = 4;
// In multiples of the limit for one host's refusals.
constexpr uint64_t kShareOfUser = 10, kShareOfAllHosts = 3;
constexpr std::string_view kLoginMethod = "/etcdserverpb.Auth/Authenticate";
constexpr size_t kSourcesMax = 100;  // of each kind in a minute; further ones count as one
constexpr size_t kOriginsMax = 10'000;

// Copies a request without its secrets, truncating strings and lists. In logged requests, all lists contain strings.
void copy_abbreviated(const Message& from, Message& to, size_t text_bytes_max) {
  const auto& reflection = *from.GetReflection();
  std::vector<const FieldDescriptor*> fields;
  reflection.ListFields(from, &fields);
  for (const FieldDescriptor* field : fields) {
    if (field->name() == "password" || field->name() == "hashedPassword") continue;
    if (field->is_repeated()) {
      for (int i = 0; i < std::min(reflection.FieldSize(from, field), kListSizeMax); ++i)
        reflection.AddString(&to, field, abbreviate(reflection.GetRepeatedString(from, field, i), text_bytes_max));
      continue;
    }
    switch (field->cpp_type()) {
      case FieldDescriptor::CPPTYPE_STRING:
        reflection.SetString(&to, field, abbreviate(reflection.GetString(from, field), text_bytes_max));
        break;
      case FieldDescriptor::CPPTYPE_MESSAGE:
        copy_abbreviated(reflection.GetMessage(from, field), *reflection.MutableMessage(&to, field), text_bytes_max);
        break;
      case FieldDescriptor::CPPTYPE_ENUM:
        reflection.SetEnumValue(&to, field, reflection.GetEnumValue(from, field));
        break;
      case FieldDescriptor::CPPTYPE_BOOL:
        reflection.SetBool(&to, field, reflection.GetBool(from, field));
        break;
      case FieldDescriptor::CPPTYPE_UINT64:
        reflection.SetUInt64(&to, field, reflection.GetUInt64(from, field));
        break;
      default:
        break;
    }
  }
}

bool is_administrative(std::string_view method) {
  return method.starts_with("/etcdserverpb.Auth/") || method.starts_with("/etcdserverpb.Cluster/") ||
         method.starts_with("/etcdserverpb.Maintenance/");
}

// Returns the request of a login or an administrative call; otherwise null, because it may contain values.
std::unique_ptr<Message> request_of(const grpc::Call& call) {
  const grpc::MethodInfo& info = call.method();
  if (!is_administrative(info.path) || info.kind != grpc::MethodKind::unary) return nullptr;
  const auto* method =
      google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(info.service + "." + info.name);
  std::unique_ptr<Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(method->input_type())->New());
  return parse_request(static_cast<const grpc::UnaryCall&>(call).request(), *message).empty() ? std::move(message)
                                                                                              : nullptr;
}

}  // namespace

AuditLog::AuditLog(Parts parts, limits::Limit refusals_per_minute)
    : parts_(std::move(parts)),
      refusals_per_minute_(refusals_per_minute),
      lost_metric_(parts_.metrics.counter("holdfast_audit_lost_lines_total",
                                          "Lines that the audit log has lost, because it couldn't be written.")),
      errors_metric_(parts_.metrics.counter("holdfast_audit_write_errors_total", "Failed writes to the audit log.")),
      waiting_metric_(parts_.metrics.gauge("holdfast_audit_waiting_bytes",
                                           "Size of the lines that the audit log has yet to write.")) {}

AuditLog::~AuditLog() {
  end_minute();
  append(head("stop", "", "") + "}\n", kWaitingBytesMax);
  if (flush() && flush()) return;  // the second one may report lost lines
  MutexLock lock(mutex_);
  parts_.log.error("the member stops, and the last lines of its audit log are lost",
                   {{"lost-lines", lost_ + static_cast<uint64_t>(std::ranges::count(writing_, '\n'))}});
}

void AuditLog::on_started(Index applied) {
  append(fmt::format("{},\"index\":{}}}\n", head("start", "", ""), applied.value), kWaitingBytesMax);
}

void AuditLog::on_proposed(uint64_t id, const api::CallContext& context) {
  MutexLock lock(mutex_);
  if (origins_.size() >= kOriginsMax) origins_.erase(origins_.begin());  // the oldest, which was never applied
  origins_[id] = {context.caller.username, std::string(context.client->address())};
}

AuditLog::Origin AuditLog::origin_of(const Event& event) {
  MutexLock lock(mutex_);
  auto proposed = origins_.extract(event.id);
  if (proposed && (event.user.empty() || proposed.mapped().user == event.user)) return std::move(proposed.mapped());
  return {std::string(event.user), std::string(event.client->address())};
}

void AuditLog::on_applied(Index index, const Event& event) {
  append(line("change", event, origin_of(event), index), kWaitingBytesMax);
}

void AuditLog::on_snapshot_installed(Index applied, Index snapshot) {
  append(fmt::format("{},\"first_index\":{},\"last_index\":{}}}\n", head("gap", "", ""), applied.value + 1,
                     snapshot.value),
         kWaitingBytesMax);
}

void AuditLog::on_allowed(const Event& event) { append(line("action", event, origin_of(event)), kWaitingBytesMax); }

void AuditLog::on_refused(const Event& event) {
  const Origin origin = origin_of(event);
  if (admit_refusal(event.method, origin, event.client->client_id().host))
    append(line("refusal", event, origin), kWaitingRefusalBytesMax);
}

void AuditLog::on_refused(const grpc::Call& call, std::string_view user, const absl::Status& status) {
  const Origin origin{std::string(user), std::string(call.address())};
  const std::string_view method = call.peer().on_behalf_of.empty() ? call.method().path : call.peer().on_behalf_of;
  if (!admit_refusal(method, origin, call.client_id().host)) return;
  const std::unique_ptr<Message> request = !user.empty() || method == kLoginMethod ? request_of(call) : nullptr;
  append(line("refusal", {.method = method, .status = status, .request = request.get()}, origin),
         kWaitingRefusalBytesMax);
}

// Returns false, and counts the refusal, if its source has had enough lines in this minute.
bool AuditLog::admit_refusal(std::string_view method, const Origin& origin, limits::HostId host) {
  const bool has_user = !origin.user.empty();
  const Kind kind = method == kLoginMethod      ? login
                    : is_administrative(method) ? (has_user ? administrative : anonymous_administrative)
                                                : (has_user ? ordinary : anonymous_ordinary);
  Origin first{abbreviate(origin.user, kRefusedTextBytesMax), origin.remote};
  std::pair key(first.user, has_user ? limits::HostId() : host);
  MutexLock lock(mutex_);
  if (std::ranges::all_of(budgets_, [](const Budget& each) { return each.sources.empty(); }))
    parts_.writer.post_after(std::chrono::minutes(1), [this] { end_minute(); });
  Budget& budget = budgets_[kind];
  if (budget.sources.size() >= kSourcesMax && !budget.sources.contains(key)) {
    first = {has_user ? "(others)" : "", "(others)"};
    key = {"(others)", {}};
  }
  Source& source = budget.sources.try_emplace(std::move(key), Source{std::move(first)}).first->second;
  const uint64_t limit = refusals_per_minute_.value;
  if (has_user ? source.written >= kShareOfUser * limit
               : source.written >= limit || budget.written >= kShareOfAllHosts * limit) {
    ++source.suppressed;
    refusals_per_minute_.count_action();
    return false;
  }
  ++source.written;
  ++budget.written;
  return true;
}

void AuditLog::end_minute() {
  MutexLock lock(mutex_);
  const Budgets ended = std::exchange(budgets_, {});
  lock.unlock();
  constexpr std::string_view kNames[kKinds] = {"ordinary", "administrative", "ordinary", "administrative", "login"};
  for (size_t kind = 0; kind < kKinds; ++kind) {
    for (const auto& [key, source] : ended[kind].sources)
      if (source.suppressed > 0)
        append(
            fmt::format(R"({},"calls":"{}","count":{}}})", head("suppressed", source.first.user, source.first.remote),
                        kNames[kind], source.suppressed) +
                "\n",
            kWaitingRefusalBytesMax);
  }
}

std::string AuditLog::head(std::string_view event, std::string_view user, std::string_view remote) const {
  std::string text =
      fmt::format(R"({{"ts":"{}","event":"{}","user":)", utc_text(parts_.writer.clock().unix_nanoseconds()), event);
  holdfast::append_json_string(text, user);
  text += ",\"remote\":";
  holdfast::append_json_string(text, remote);
  return text;
}

std::string AuditLog::line(std::string_view kind, const Event& event, const Origin& origin, Index index) const {
  const size_t text_bytes_max = kind == "refusal" ? kRefusedTextBytesMax : kTextBytesMax;
  std::string text = head(kind, abbreviate(origin.user, text_bytes_max), origin.remote);
  text += fmt::format(R"(,"method":"{}","code":"{}")", event.method, absl::StatusCodeToString(event.status.code()));
  if (!event.status.ok()) holdfast::append_json_string(text.append(",\"error\":"), message(event.status));
  if (index.value != 0) text += fmt::format(",\"index\":{}", index.value);
  if (event.member) text += fmt::format(R"(,"member":"{:x}")", event.member.value);
  if (event.request != nullptr) {
    const std::unique_ptr<Message> request(event.request->New());
    copy_abbreviated(*event.request, *request, text_bytes_max);
    append_json(text.append(",\"request\":"), *request, Html::plain);
  }
  return text + "}\n";
}

void AuditLog::append(const std::string& line, size_t waiting_bytes_max) {
  MutexLock lock(mutex_);
  if (waiting_bytes_ + line.size() > waiting_bytes_max) {
    if (lost_++ == 0) parts_.log.error("the audit log is losing lines, because it can't be written");
    lost_metric_.increment();
    return;
  }
  pending_ += line;
  waiting_bytes_ += line.size();
  waiting_metric_.set(static_cast<double>(waiting_bytes_));
  if (!std::exchange(scheduled_, true)) parts_.writer.post([this] { flush_until_done(); });
}

bool AuditLog::flush() {
  MutexLock lock(mutex_);
  writing_ += std::exchange(pending_, {});
  lock.unlock();
  std::string_view rest = writing_;
  const absl::Status status = rest.empty() ? absl::OkStatus() : parts_.write(rest);
  writing_ = std::string(rest);
  if (!status.ok()) errors_metric_.increment();
  if (is_failing_ == status.ok()) {
    is_failing_ = !status.ok();
    if (is_failing_)
      parts_.log.error("failed to write the audit log", {{"error", message(status)}});
    else
      parts_.log.info("the audit log is written again");
  }
  lock.lock();
  if (writing_.empty() && lost_ > 0)
    pending_ += fmt::format("{},\"count\":{}}}\n", head("lost", "", ""), std::exchange(lost_, 0));
  waiting_bytes_ = writing_.size() + pending_.size();
  waiting_metric_.set(static_cast<double>(waiting_bytes_));
  return writing_.empty();
}

void AuditLog::flush_until_done() {
  const env::Duration pause = flush() ? env::Duration::zero() : std::chrono::seconds(1);
  MutexLock lock(mutex_);
  scheduled_ = waiting_bytes_ > 0;
  if (scheduled_) parts_.writer.post_after(pause, [this] { flush_until_done(); });
}

}  // namespace holdfast::rpc
