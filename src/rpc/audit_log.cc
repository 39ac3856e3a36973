#include "rpc/audit_log.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"
#include "rpc/call_gate.h"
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
constexpr std::string_view kLoginMethod = "/etcdserverpb.Auth/Authenticate", kHandshake = "TLS handshake";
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
      case FieldDescriptor::CPPTYPE_INT64:
        reflection.SetInt64(&to, field, reflection.GetInt64(from, field));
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

// JSON strings can't contain arbitrary bytes, and need six bytes for a control character.
void append_key(std::string& out, std::string_view name, std::string_view key, size_t bytes_max) {
  const std::string text = abbreviate(key, bytes_max);
  if (is_valid_utf8(text) && std::ranges::count_if(text, absl::ascii_iscntrl) <= 1)
    return holdfast::append_json_string(out.append(fmt::format(",\"{}\":", name)), text);
  out += fmt::format(R"(,"{}_base64":"{}")", name, absl::Base64Escape(text));
}

}  // namespace

AuditLog::AuditLog(Parts parts, limits::Limit refusals_per_minute, Prefixes prefixes)
    : parts_(std::move(parts)),
      refusals_per_minute_(refusals_per_minute),
      prefixes_(std::move(prefixes)),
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
  if (parts_.key_log != nullptr) parts_.key_log->on_started(applied);
  append(fmt::format("{},\"index\":{}}}\n", head("start", "", ""), applied.value), kWaitingBytesMax);
}

void AuditLog::on_proposed(uint64_t id, const api::CallContext& context) {
  MutexLock lock(mutex_);
  if (origins_.size() >= kOriginsMax) origins_.erase(origins_.begin());  // the oldest, which was never applied
  origins_[id] = origin_of(context.caller.username, *context.client);
  origins_[id].is_automatic = context.client == &limits::kOwnRequest;
}

AuditLog::Origin AuditLog::origin_of(std::string_view user, const limits::Requester& client) {
  return {std::string(user), std::string(client.address()), abbreviate(client.certificate_name(), kTextBytesMax)};
}

AuditLog::Origin AuditLog::origin_of(const Event& event) {
  MutexLock lock(mutex_);
  auto proposed = origins_.extract(event.id);
  if (proposed && (event.user.empty() || proposed.mapped().user == event.user)) return std::move(proposed.mapped());
  return origin_of(event.user, *event.client);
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
  const Origin origin = origin_of(user, call);
  const std::string_view method = called_method(call);
  if (!admit_refusal(method, origin, call.client_id().host)) return;
  const std::unique_ptr<Message> request = !user.empty() || method == kLoginMethod ? request_of(call) : nullptr;
  append(line("refusal", {.method = method, .status = status, .request = request.get()}, origin),
         kWaitingRefusalBytesMax);
}

void AuditLog::on_handshake_refused(const std::string& remote, limits::HostId host, std::string_view error) {
  const Origin origin{"", remote};
  if (!admit(handshake, origin, host)) return;
  const absl::Status status = absl::UnauthenticatedError(abbreviate(error, kTextBytesMax));
  append(line("refusal", {.method = kHandshake, .status = status}, origin), kWaitingRefusalBytesMax);
}

// Some clients log in for each request, so logins have the rate limit of refusals.
void AuditLog::on_login(const Event& event) {
  const Origin origin = origin_of(event.user, *event.client);
  if (admit(successful_login, origin, {})) append(line("login", event, origin), kWaitingRefusalBytesMax);
}

void AuditLog::on_automatic(Audited action, std::string_view reason, const std::vector<LogField>& fields) {
  constexpr std::string_view kNames[] = {"alarm",   "backup",     "compaction", "defragmentation", "deletion",
                                         "fence",   "leadership", "membership", "repair",          "restart",
                                         "restore", "setting",    "snapshot",   "version"};
  static_assert(std::size(kNames) == static_cast<size_t>(Audited::version) + 1);
  std::string text =
      fmt::format(R"({},"action":"{}","reason":)", head("automatic", "", ""), kNames[static_cast<size_t>(action)]);
  holdfast::append_json_string(text, reason);
  text += R"(,"details":{)";
  for (const LogField& field : fields)
    text += fmt::format("{}\"{}\":{}", &field == fields.data() ? "" : ",", field.name, field.json);
  append(text + "}}\n", kWaitingBytesMax);
}

bool AuditLog::audits(const KeyAccess& keys) const {
  const bool is_open = keys.end == std::string_view("\0", 1);
  return std::ranges::any_of(
      keys.access == auth::Access::read ? prefixes_.read : prefixes_.write, [&](std::string_view prefix) {
        return keys.key.starts_with(prefix) || (keys.key < prefix && (is_open || keys.end > prefix));
      });
}

bool AuditLog::on_key_access(const Event& event, std::span<const KeyAccess> keys) {
  const Origin origin = origin_of(event.user, *event.client);
  if (!event.status.ok()) {
    if (!admit_refusal(event.method, origin, event.client->client_id().host)) return true;
    keys = keys.first(std::min<size_t>(keys.size(), kListSizeMax));
  } else {
    // Otherwise a client could overflow the buffer to hide a request. A failed disk must not stop the service, though.
    constexpr env::Duration kStallTime = std::chrono::seconds(5);
    const MutexLock lock(mutex_);
    if (waiting_bytes_ > kWaitingBytesMax / 4 && parts_.writer.now() - progressed_at_ < kStallTime) return false;
  }
  append_access(event, origin, keys);
  return true;
}

void AuditLog::on_revocation_proposed(uint64_t id, const api::CallContext& context) {
  if (parts_.key_log != nullptr && context.client != &limits::kOwnRequest) parts_.key_log->on_proposed(id, context);
}

void AuditLog::on_lease_revoked(uint64_t id, std::span<const std::string> keys) {
  if (parts_.key_log != nullptr) return parts_.key_log->on_lease_revoked(id, keys);
  MutexLock lock(mutex_);
  const auto proposed = origins_.extract(id);
  lock.unlock();
  if (!proposed) return;  // not for a client of this member
  std::vector<KeyAccess> audited;
  for (const std::string& key : keys)
    if (const KeyAccess deletion{auth::Access::write, key, {}}; audits(deletion)) audited.push_back(deletion);
  append_access({.method = api::method_of(api::Command::lease_revoke)}, proposed.mapped(), audited);
}

void AuditLog::append_access(const Event& event, const Origin& origin, std::span<const KeyAccess> keys) {
  constexpr size_t kKeysPerLine = 256;
  const size_t bytes_max = event.status.ok() ? kTextBytesMax : kRefusedTextBytesMax;
  for (size_t first = 0; first < keys.size(); first += kKeysPerLine) {
    std::string list = R"(,"keys":[)";
    for (const KeyAccess& each : keys.subspan(first, std::min(kKeysPerLine, keys.size() - first))) {
      list += each.access == auth::Access::read ? R"({"access":"read")" : R"({"access":"write")";
      append_key(list, "key", each.key, bytes_max);
      if (!each.end.empty()) append_key(list, "range_end", each.end, bytes_max);
      list += "},";
    }
    list.back() = ']';
    append(line("access", event, origin, {}, list), event.status.ok() ? kWaitingBytesMax : kWaitingRefusalBytesMax);
  }
}

bool AuditLog::admit_refusal(std::string_view method, const Origin& origin, limits::HostId host) {
  const bool has_user = !origin.user.empty();
  const Kind kind = method == kLoginMethod      ? login
                    : is_administrative(method) ? (has_user ? administrative : anonymous_administrative)
                                                : (has_user ? ordinary : anonymous_ordinary);
  return admit(kind, origin, host);
}

// Returns false, and counts the event, if its source has had enough lines in this minute.
bool AuditLog::admit(Kind kind, const Origin& origin, limits::HostId host) {
  const bool has_user = !origin.user.empty();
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
  constexpr std::string_view kNames[kKinds] = {"ordinary", "administrative",   "ordinary", "administrative",
                                               "login",    "successful login", "handshake"};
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

std::string AuditLog::line(std::string_view kind, const Event& event, const Origin& origin, Index index,
                           std::string_view more_fields) const {
  const size_t text_bytes_max = kind == "refusal" ? kRefusedTextBytesMax : kTextBytesMax;
  std::string text = head(kind, abbreviate(origin.user, text_bytes_max), origin.remote);
  if (!origin.certificate.empty()) holdfast::append_json_string(text.append(",\"certificate\":"), origin.certificate);
  if (origin.is_automatic) text += ",\"automatic\":true";
  text += fmt::format(R"(,"method":"{}","code":"{}")", event.method, absl::StatusCodeToString(event.status.code()));
  if (!event.status.ok()) holdfast::append_json_string(text.append(",\"error\":"), message(event.status));
  if (index.value != 0) text += fmt::format(",\"index\":{}", index.value);
  if (event.member) text += fmt::format(R"(,"member":"{:x}")", event.member.value);
  if (!event.detail.empty()) holdfast::append_json_string(text.append(",\"detail\":"), event.detail);
  if (event.request != nullptr) {
    const std::unique_ptr<Message> request(event.request->New());
    copy_abbreviated(*event.request, *request, text_bytes_max);
    append_json(text.append(",\"request\":"), *request, Html::plain);
  }
  return text.append(more_fields) + "}\n";
}

void AuditLog::append(const std::string& line, size_t waiting_bytes_max) {
  MutexLock lock(mutex_);
  if (waiting_bytes_ + line.size() > waiting_bytes_max) {
    if (lost_++ == 0) parts_.log.error("the audit log is losing lines, because it can't be written");
    lost_metric_.increment();
    return;
  }
  pending_ += line;
  if (waiting_bytes_ == 0) progressed_at_ = parts_.writer.now();
  waiting_bytes_ += line.size();
  waiting_metric_.add(static_cast<double>(line.size()));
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
  if (status.ok()) progressed_at_ = parts_.writer.now();
  const size_t before = std::exchange(waiting_bytes_, writing_.size() + pending_.size());
  waiting_metric_.add(static_cast<double>(waiting_bytes_) - static_cast<double>(before));
  written_.notify_all();
  return writing_.empty();
}

void AuditLog::wait_until_written() {
  if (parts_.key_log != nullptr) parts_.key_log->wait_until_written();
  MutexLock lock(mutex_);
  written_.wait_for(lock, std::chrono::seconds(1),
                    [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return waiting_bytes_ == 0; });
}

void AuditLog::flush_until_done() {
  const env::Duration pause = flush() ? env::Duration::zero() : std::chrono::seconds(1);
  MutexLock lock(mutex_);
  scheduled_ = waiting_bytes_ > 0;
  if (scheduled_) parts_.writer.post_after(pause, [this] { flush_until_done(); });
}

}  // namespace holdfast::rpc
