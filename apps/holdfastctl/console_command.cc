// `holdfastctl console` serves the web console on localhost, and makes its calls with the user's certificates and
// login.
//
// Other users of the machine and other pages in the browser can reach that port too. So each path begins with a random
// secret, and only calls that read are passed on.
#include <openssl/crypto.h>
#include <openssl/pem.h>
#include <openssl/rand.h>

#include <atomic>
#include <future>
#include <thread>

#include "absl/strings/escaping.h"
#include "apps/console/console_files.h"
#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "doctor/diagnosis.h"
#include "grpc/protocol_choice.h"
#include "json/scanner.h"
#include "os/system.h"
#include "rpc/json_mapping.h"

namespace holdfast::ctl {

namespace {

constexpr int kConsoleCallsMax = 64;  // each has a thread
constexpr size_t kUnreadEventBytesMax = 16 << 20;

http::HttpFields json_fields() {
  return {{"Content-Type", "application/json"}, {"Cache-Control", "no-store"}, {"X-Content-Type-Options", "nosniff"}};
}

std::string status_json(const absl::Status& status) {
  const std::string reason = client::connection_error(status);
  std::string text = fmt::format(R"({{"code":{},"message":)",
                                 static_cast<int>(reason.empty() ? status.code() : absl::StatusCode::kUnavailable));
  append_json_string(text, reason.empty() ? message(status) : reason);
  return text + "}";
}

absl::Status parse_body(const http::HttpExchangeRef& exchange, google::protobuf::Message& request) {
  const std::string_view body = trim(exchange->request().body);
  if (body.empty() || json::Scanner::measure(body) != body.size()) return invalid_argument("the body isn't JSON");
  const std::optional<std::string> error = rpc::from_json(body, request);
  return error ? invalid_argument(*error) : absl::OkStatus();
}

// Any thread.
void respond_json(const http::HttpExchangeRef& exchange, absl::StatusOr<std::string> json) {
  exchange->executor().post([exchange, json = std::move(json)] {
    exchange->respond(json.ok() ? 200 : 502, json_fields(), json.ok() ? *json : status_json(json.status()));
  });
}

// Without a login, the server takes the certificate's common name. Empty if there is neither.
std::string user_of(CommandContext& session) {
  if (std::string user = session.client_options().user; !user.empty()) return user;
  const std::unique_ptr<BIO, int (*)(BIO*)> file(BIO_new_file(session.options().certificate.c_str(), "r"), BIO_free);
  const std::unique_ptr<X509, void (*)(X509*)> certificate(
      file ? PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr) : nullptr, X509_free);
  char name[256] = {};
  if (certificate)
    X509_NAME_get_text_by_NID(X509_get_subject_name(certificate.get()), NID_commonName, name, sizeof name);
  return name;
}

// Lives until the process exits.
class ConsoleProxy final : public http::HttpHandler {
 public:
  ConsoleProxy(CommandContext& session, std::string secret) : session_(session), root_("/" + std::move(secret)) {}

  void handle(http::HttpExchangeRef exchange) override {
    static constexpr std::pair<std::string_view, void (ConsoleProxy::*)(const http::HttpExchangeRef&)> kRoutes[] = {
        {"/v3/auth/role/get", &ConsoleProxy::forward<pb::AuthRoleGetRequest>},
        {"/v3/auth/role/list", &ConsoleProxy::forward<pb::AuthRoleListRequest>},
        {"/v3/auth/status", &ConsoleProxy::forward<pb::AuthStatusRequest>},
        {"/v3/auth/user/get", &ConsoleProxy::forward<pb::AuthUserGetRequest>},
        {"/v3/auth/user/list", &ConsoleProxy::forward<pb::AuthUserListRequest>},
        {"/v3/holdfast/decode", &ConsoleProxy::forward<holdfastpb::DecodeRequest>},
        {"/v3/holdfast/doctor", &ConsoleProxy::run_doctor},
        {"/v3/holdfast/history", &ConsoleProxy::forward<holdfastpb::HistoryRequest>},
        {"/v3/holdfast/overview", &ConsoleProxy::forward<holdfastpb::OverviewRequest>},
        {"/v3/holdfast/session", &ConsoleProxy::name_user},
        {"/v3/holdfast/top", &ConsoleProxy::forward<holdfastpb::TopRequest>},
        {"/v3/holdfast/usage", &ConsoleProxy::forward<holdfastpb::UsageRequest>},
        {"/v3/kv/range", &ConsoleProxy::forward<pb::RangeRequest>},
        {"/v3/lease/leases", &ConsoleProxy::forward<pb::LeaseLeasesRequest>},
        {"/v3/lease/timetolive", &ConsoleProxy::forward<pb::LeaseTimeToLiveRequest>},
        {"/v3/maintenance/status", &ConsoleProxy::forward<pb::StatusRequest>},
        {"/v3/watch", &ConsoleProxy::watch}};
    const http::HttpReply reply(exchange, {});
    std::string_view path = exchange->request().path();
    if (path.size() < root_.size() || CRYPTO_memcmp(path.data(), root_.data(), root_.size()) != 0)
      return reply.error(403, "Open the address that `holdfastctl console` has printed.");
    path.remove_prefix(root_.size());
    if (path.starts_with(app::kConsolePath)) return app::serve_console_file(path, reply);
    const auto* route = std::ranges::find_if(kRoutes, [&](const auto& each) { return each.first == path; });
    if (route == std::end(kRoutes)) return reply.not_found();
    if (!reply.require_method("POST")) return;
    if (calls_ >= kConsoleCallsMax) return respond_json(exchange, error(EtcdError::too_many_requests));
    ++calls_;
    std::thread([this, route, exchange] {
      (this->*route->second)(exchange);
      --calls_;
    }).detach();
  }

  // Stays with one member while it responds, because the page shows its history. Skips etcd members.
  template <class Request>
  absl::StatusOr<client::ResponseTo<Request>> call(const Request& request) {
    for (size_t tried = 1;; ++tried) {
      size_t used = endpoint_;
      auto response = session_.client().call(request, session_.short_call(endpoints_[used]));
      const absl::Status& status = response.status();
      if (!absl::IsUnimplemented(status) && !absl::IsUnavailable(status) && !absl::IsDeadlineExceeded(status))
        return response;
      endpoint_.compare_exchange_strong(used, (used + 1) % endpoints_.size());
      if (tried == endpoints_.size()) return response;
    }
  }

 private:
  template <class Request>
  void forward(const http::HttpExchangeRef& exchange) {
    Request request;
    if (const absl::Status status = parse_body(exchange, request); !status.ok()) return respond_json(exchange, status);
    const auto response = call(request);
    if (!response.ok()) return respond_json(exchange, response.status());
    std::string json;
    rpc::append_json(json, *response, Html::plain);
    respond_json(exchange, std::move(json));
  }

  void watch(const http::HttpExchangeRef& exchange) {
    pb::WatchRequest request;
    if (const absl::Status status = parse_body(exchange, request); !status.ok()) return respond_json(exchange, status);
    auto stream = session_.client().watch(request.create_request(), session_.short_call());
    exchange->executor().post([exchange] { exchange->start(200, json_fields()); });
    // Returns the bytes that the browser hasn't read.
    const auto send = [&](std::string line) {
      std::packaged_task<size_t()> task([&] {
        if (!line.empty()) exchange->write(line + "\n");
        return exchange->outbox_bytes();
      });
      std::future<size_t> unread = task.get_future();
      exchange->executor().post(std::move(task));
      return unread.get();
    };
    send(R"({"result":{"created":true}})");
    for (pb::WatchResponse response; !exchange->cancelled();) {
      if (!stream.next(response, std::chrono::seconds(1))) {
        if (stream.timed_out()) continue;
        send(R"({"error":)" + status_json(stream.status()) + "}");
        break;
      }
      std::string line = R"({"result":)";
      rpc::append_json(line, response, Html::plain);
      for (size_t unread = send(line + "}"); unread > kUnreadEventBytesMax && !exchange->cancelled(); unread = send(""))
        wait_for(std::chrono::milliseconds(100));
    }
    exchange->executor().post([exchange] { exchange->end(); });
  }

  void name_user(const http::HttpExchangeRef& exchange) {
    std::string json = R"({"user":)";
    append_json_string(json, user_);
    respond_json(exchange, json + "}");
  }

  void run_doctor(const http::HttpExchangeRef& exchange) {
    const MutexLock lock(doctor_mutex_);
    try {
      if (!exchange->cancelled()) respond_json(exchange, quick_diagnosis_json(session_));
    } catch (const cli::Exit& exit) {
      respond_json(exchange, absl::UnavailableError(exit.error));
    }
  }

  CommandContext& session_;
  const std::string root_;
  const std::vector<std::string> endpoints_ = session_.client().endpoints();
  const std::string user_ = user_of(session_);
  std::atomic<size_t> endpoint_ = 0;
  std::atomic<int> calls_ = 0;
  Mutex doctor_mutex_;
};

[[noreturn]] void serve_console(CommandContext& session, uint16_t port) {
  std::string secret(16, '\0');
  CHECK(RAND_bytes(reinterpret_cast<unsigned char*>(secret.data()), static_cast<int>(secret.size())) == 1);
  secret = absl::BytesToHexString(secret);
  if (session.client().endpoints().empty()) refuse_arguments("console needs an endpoint");
  ConsoleProxy proxy(session, secret);
  const absl::Status reached = proxy.call(holdfastpb::OverviewRequest()).status();
  if (absl::IsUnimplemented(reached))
    throw cli::Exit{cli::kExitError, "the console needs the endpoint of a Holdfast member"};
  if (!reached.ok()) session.fail(reached);

  const os::SystemClock clock;
  NullLogger log;
  net::IoPool threads(clock, 1);
  threads.start();
  net::Listener listener(threads, {.port = port, .max_connections = 256}, log);
  if (const absl::Status status = listener.start(grpc::choose_protocol({.http = &proxy})); !status.ok())
    throw cli::Exit{cli::kExitError, std::string(message(status)), "Choose another --port."};
  write(fmt::format("http://127.0.0.1:{}/{}{}\n", listener.port(), secret, app::kConsolePath));
  fmt::print(
      stderr,
      "Open this address in a browser. Anyone who knows it has your read access. Press Ctrl-C to stop the console.\n");
  while (true) wait_for(std::chrono::hours(1));
}

}  // namespace

cli::Command console_command(CommandContext& session) {
  const auto port = std::make_shared<uint64_t>(0);
  return {.usage = "console [options]",
          .summary = "Serve the web console on localhost, using your credentials",
          .description =
              "Serve the read-only web console on 127.0.0.1, and print its secret URL. The console uses your "
              "credentials, and includes doctor's findings.",
          .group = kClusterGroup,
          .flags = {{"port", port.get(), 0, UINT16_MAX, "`PORT` to listen on (default: any free port)"}},
          .run = [&session, port](const cli::Arguments& arguments) {
            if (!arguments.empty()) refuse_arguments("console takes no arguments");
            serve_console(session, static_cast<uint16_t>(*port));
          }};
}

}  // namespace holdfast::ctl
