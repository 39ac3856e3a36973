#include "rpc/audit_log.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "base/check.h"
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

AuditLog::AuditLog(const AuditFile::Parts& parts, limits::Limit refusals_per_minute, KeyLog keys)
    : writer_(parts.writer),
      refusals_per_minute_(refusals_per_minute),
      read_prefixes_(std::move(keys.read_prefixes)),
      write_prefixes_(std::move(keys.write_prefixes)),
      file_(parts) {
  if (keys.write)
    key_file_ = std::make_unique<AuditFile>(AuditFile::Parts{.writer = writer_,
                                                             .write = std::move(keys.write),
                                                             .metrics = parts.metrics,
                                                             .log = parts.log,
                                                             .buffer_bytes = parts.buffer_bytes});
}

AuditLog::~AuditLog() { end_minute(); }

void AuditLog::on_started(Index applied) {
  const std::string text = fmt::format("{},\"index\":{}}}\n", file_.head("start", "", ""), applied.value);
  file_.append(text);
  if (has_key_log()) key_file_->append(text);
}

void AuditLog::wait_until_written() {
  file_.wait_until_written();
  if (has_key_log()) key_file_->wait_until_written();
}

bool AuditLog::is_failing() { return file_.is_failing() || (has_key_log() && key_file_->is_failing()); }

void AuditLog::on_proposed(uint64_t id, const api::CallContext& context) {
  const MutexLock lock(mutex_);
  remember(origins_, id, context);
}

void AuditLog::remember(Origins& origins, uint64_t id, const api::CallContext& context) {
  if (origins.size() >= kOriginsMax) origins.erase(origins.begin());  // the oldest, which was never applied
  origins[id] = origin_of(context.caller.username, *context.client);
  origins[id].is_automatic = context.client == &limits::kOwnRequest;
}

AuditLog::Origin AuditLog::origin_of(std::string_view user, const limits::Requester& client) {
  return {std::string(user), std::string(client.address()), abbreviate(client.certificate_name(), kTextBytesMax)};
}

AuditLog::Origin AuditLog::origin_of(const Event& event) {
  const MutexLock lock(mutex_);
  return take_origin(origins_, event);
}

AuditLog::Origin AuditLog::take_origin(Origins& origins, const Event& event) {
  auto proposed = origins.extract(event.id);
  if (proposed && (event.user.empty() || proposed.mapped().user == event.user)) return std::move(proposed.mapped());
  return origin_of(event.user, *event.client);
}

void AuditLog::on_applied(Index index, const Event& event) {
  file_.append(line("change", event, origin_of(event), index));
}

void AuditLog::on_snapshot_installed(Index applied, Index snapshot) {
  file_.append(fmt::format("{},\"first_index\":{},\"last_index\":{}}}\n", file_.head("gap", "", ""), applied.value + 1,
                           snapshot.value));
}

void AuditLog::on_allowed(const Event& event) { file_.append(line("action", event, origin_of(event))); }

void AuditLog::on_refused(const Event& event) {
  const Origin origin = origin_of(event);
  if (admit_refusal(event.method, origin, event.client->client_id().host))
    file_.append(line("refusal", event, origin), Priority::low);
}

void AuditLog::on_refused(const grpc::Call& call, std::string_view user, const absl::Status& status) {
  const Origin origin = origin_of(user, call);
  const std::string_view method = called_method(call);
  if (!admit_refusal(method, origin, call.client_id().host)) return;
  const std::unique_ptr<Message> request = !user.empty() || method == kLoginMethod ? request_of(call) : nullptr;
  file_.append(line("refusal", {.method = method, .status = status, .request = request.get()}, origin), Priority::low);
}

void AuditLog::on_handshake_refused(const std::string& remote, limits::HostId host, std::string_view error) {
  const Origin origin{"", remote};
  if (!admit(handshake, origin, host)) return;
  const absl::Status status = absl::UnauthenticatedError(abbreviate(error, kTextBytesMax));
  file_.append(line("refusal", {.method = kHandshake, .status = status}, origin), Priority::low);
}

// Some clients log in for each request, so logins have the rate limit of refusals.
void AuditLog::on_login(const Event& event) {
  const Origin origin = origin_of(event.user, *event.client);
  if (admit(successful_login, origin, {})) file_.append(line("login", event, origin), Priority::low);
}

void AuditLog::on_automatic(Audited action, std::string_view reason, const std::vector<LogField>& fields) {
  constexpr std::string_view kNames[] = {"alarm",   "backup",     "compaction", "defragmentation", "deletion",
                                         "fence",   "leadership", "membership", "repair",          "restart",
                                         "restore", "setting",    "snapshot",   "version"};
  static_assert(std::size(kNames) == static_cast<size_t>(Audited::version) + 1);
  std::string text = fmt::format(R"({},"action":"{}","reason":)", file_.head("automatic", "", ""),
                                 kNames[static_cast<size_t>(action)]);
  holdfast::append_json_string(text, reason);
  text += R"(,"details":{)";
  for (const LogField& field : fields)
    text += fmt::format("{}\"{}\":{}", &field == fields.data() ? "" : ",", field.name, field.json);
  file_.append(text + "}}\n");
}

bool AuditLog::audits(const KeyAccess& keys) const {
  const bool is_open = keys.end == std::string_view("\0", 1);
  return std::ranges::any_of(
      keys.access == auth::Access::read ? read_prefixes_ : write_prefixes_, [&](std::string_view prefix) {
        return keys.key.starts_with(prefix) || (keys.key < prefix && (is_open || keys.end > prefix));
      });
}

bool AuditLog::on_key_access(const Event& event, std::span<const KeyAccess> keys) {
  CHECK(has_key_log());
  const Origin origin = origin_of(event.user, *event.client);
  if (!event.status.ok()) {
    if (!admit(origin.user.empty() ? anonymous_key_access : key_access, origin, event.client->client_id().host))
      return true;
    keys = keys.first(std::min<size_t>(keys.size(), kListSizeMax));
  } else if (key_file_->is_congested()) {
    return false;  // or a client could overflow the buffer to hide a request
  }
  append_access(event, origin, keys, event.status.ok() ? Priority::high : Priority::low);
  return true;
}

void AuditLog::on_revocation_proposed(uint64_t id, const api::CallContext& context) {
  if (!has_key_log()) return;
  const MutexLock lock(mutex_);
  remember(revocation_origins_, id, context);
}

// The keys are known only at apply. Every member records them, because the proposer may have crashed by then.
void AuditLog::on_lease_revoked(Index index, const Event& event, std::span<const std::string> keys) {
  if (!has_key_log()) return;
  MutexLock lock(mutex_);
  const Origin origin = take_origin(revocation_origins_, event);
  lock.unlock();
  std::vector<KeyAccess> audited;
  for (const std::string& key : keys)
    if (const KeyAccess deletion{auth::Access::write, key, {}}; audits(deletion)) audited.push_back(deletion);
  append_access(event, origin, audited, Priority::required, index);
}

void AuditLog::append_access(const Event& event, const Origin& origin, std::span<const KeyAccess> keys,
                             Priority priority, Index index) {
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
    key_file_->append(line("access", event, origin, index, list), priority);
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
    writer_.post_after(std::chrono::minutes(1), [this] { end_minute(); });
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
  constexpr std::string_view kNames[kKinds] = {"ordinary",       "administrative", "ordinary",
                                               "administrative", "login",          "successful login",
                                               "handshake",      "ordinary",       "ordinary"};
  for (size_t kind = 0; kind < kKinds; ++kind) {
    for (const auto& [key, source] : ended[kind].sources)
      if (source.suppressed > 0)
        (kind >= key_access ? *key_file_ : file_)
            .append(fmt::format(R"({},"calls":"{}","count":{}}})",
                                file_.head("suppressed", source.first.user, source.first.remote), kNames[kind],
                                source.suppressed) +
                        "\n",
                    Priority::low);
  }
}

std::string AuditLog::line(std::string_view kind, const Event& event, const Origin& origin, Index index,
                           std::string_view more_fields) const {
  const size_t text_bytes_max = kind == "refusal" ? kRefusedTextBytesMax : kTextBytesMax;
  std::string text = file_.head(kind, abbreviate(origin.user, text_bytes_max), origin.remote);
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

}  // namespace holdfast::rpc
