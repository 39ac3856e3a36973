// Gives arbitrary responses to the clients of other services: S3, Azure and their credential services, an HTTPS proxy,
// DNS and the discovery service. The first byte selects the service, and the second what is asked of it. The rest are
// the responses, separated by '|'.
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "base/check.h"
#include "fmt/format.h"
#include "http/http_request_parser.h"
#include "membership/initial_cluster.h"
#include "net/dial.h"
#include "s3/remote_store.h"
#include "sim/sim_disk.h"
#include "startup/discovery.h"
#include "test/fuzz/counting_random.h"
#include "test/manual_executor.h"
#include "test/member/startup/fake_names.h"

namespace {

using namespace holdfast;
using boost::asio::ip::tcp;

std::string take_until(std::string& text, char separator) {
  std::string part = text.substr(0, text.find(separator));
  text.erase(0, part.size() + 1);
  return part;
}

int64_t take_number(std::string& text) { return std::strtoll(take_until(text, ' ').c_str(), nullptr, 10); }

// Turns "STATUS HEADER BODY" into valid HTTP, because client_wire_fuzz covers the framing.
std::string as_http(std::string text) {
  const int64_t status = std::clamp<int64_t>(take_number(text), 200, 599);
  std::string value = take_until(text, ' '), head = fmt::format("HTTP/1.1 {} A\r\n", status);
  std::erase_if(value, absl::ascii_iscntrl);
  for (const char* name : {"etag", "content-range", "x-amz-bucket-region", "x-ms-error-code"})
    if (!value.empty()) head += fmt::format("{}: {}\r\n", name, value);
  if (status == 204 || status == 304) text.clear();
  return fmt::format("{}content-length: {}\r\n\r\n{}", head, text.size(), text);
}

// Serves one connection at a time, on its own thread. No response may make a client send a malformed request.
class CannedServer {
 public:
  ~CannedServer() { shutdown(acceptor_.native_handle(), SHUT_RDWR); }
  uint16_t port() const { return acceptor_.local_endpoint().port(); }
  void set_responses(const std::string& responses) {
    const std::lock_guard lock(mutex_);
    responses_ = responses;
  }

 private:
  void run() {
    for (int connection = 0;
         (connection = accept(acceptor_.native_handle(), nullptr, nullptr)) >= 0 || errno == EINTR;) {
      if (connection < 0) continue;
      const linger reset{.l_onoff = 1};  // TIME_WAIT would use up the machine's ports
      setsockopt(connection, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
      serve(connection);
      close(connection);
    }
  }

  void serve(int connection) {
    using enum http::HttpRequestParser::Event;
    http::HttpRequestParser parser(1 << 20);
    char buffer[4096];
    for (ssize_t size = 0; (size = recv(connection, buffer, sizeof buffer, 0)) > 0;) {
      const std::lock_guard lock(mutex_);
      const auto respond = [&](const std::string& bytes) {
        send(connection, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      };
      std::string_view bytes(buffer, size);
      if (bytes.starts_with("CONNECT ")) return respond(responses_);
      for (auto event = parser.consume(bytes); event != need_more; event = parser.consume(bytes)) {
        CHECK(event != failed, "{}", std::string_view(buffer, size));
        if (event == end) respond(as_http(take_until(responses_, '|')));
      }
    }
  }

  boost::asio::io_context io_;
  tcp::acceptor acceptor_{io_, {boost::asio::ip::address_v4::loopback(), 0}};
  std::mutex mutex_;
  std::string responses_;
  std::jthread thread_{[this] { run(); }};
};

// Calls the protected steps of an upload in parts, for which the public interface needs 16 MiB.
struct SmallParts : s3::RemoteStore {
  static void upload(s3::RemoteStore& store) {
    UploadState state{.key = "a", .parts = 1};
    if (!(store.*&SmallParts::put_part)(state, "part").ok() || !(store.*&SmallParts::join_parts)(state).ok())
      (store.*&SmallParts::abort_upload)(state);
  }
};

void use_store(s3::RemoteStore& store, size_t operation) {
  if (operation == 0)
    for (const std::string& name : store.list("d/").value_or(std::vector<std::string>()))
      CHECK(!name.empty() && name.size() <= backup::kNameBytesMax && name.find('/') == std::string::npos, "{}", name);
  if (operation == 1) CHECK(store.read("d/a", 2, 4).value_or("").size() <= 4);
  if (operation == 2) backup::put_object(store, "a", "bytes").IgnoreError();
  if (operation == 3) store.remove({"a", "b"}).IgnoreError();
  if (operation == 4) store.list_with_deleted("d/").IgnoreError();
  if (operation == 5) SmallParts::upload(store);
}

// `choice` selects the operation and the source of the credentials.
void query_store(const std::string& url, uint16_t port, uint8_t choice) {
  const std::string server = fmt::format("http://127.0.0.1:{}", port);
  std::map<std::string, std::string> variables;
  for (const char* name :
       {"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_AUTHORITY_HOST", "AZURE_POD_IDENTITY_AUTHORITY_HOST"})
    variables[name] = server;
  const int source = choice / 6 % 4;
  if (source == 0)
    variables["AWS_ACCESS_KEY_ID"] = variables["AWS_SECRET_ACCESS_KEY"] = variables["AZURE_STORAGE_KEY"] = "abcd";
  if (source == 1) variables["AWS_WEB_IDENTITY_TOKEN_FILE"] = variables["AZURE_FEDERATED_TOKEN_FILE"] = "/token";
  if (source == 2) {
    variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = server;
    variables["AZURE_STORAGE_CONNECTION_STRING"] = "SharedAccessSignature=a;BlobEndpoint=" + server;
  }
  sim::SimDisk disk(1);
  CHECK(disk.open("/token", env::OpenMode::create).ok());
  ManualClock clock;
  CountingRandom random;
  const auto store = s3::open_remote_store(
      url, {disk, clock, random, [&](const char* name) { return variables[name]; }}, s3::StoreAccess::read_only);
  CHECK(store.ok(), "{}", store.status().ToString());
  (*store)->disable_retries();  // they sleep
  use_store(**store, choice % 6);
}

void query_proxy(uint16_t port, const std::string& response) {
  boost::asio::io_context io;
  net::dial(
      io, {.address = "a", .port = 1, .proxy = net::HttpsProxy{"127.0.0.1", port}, .timeout = std::chrono::minutes(1)},
      [&](const absl::Status& status, net::StreamSocket) { CHECK(!status.ok() || response.substr(8, 4) == " 200"); });
  io.run();
}

// Each response is an SRV record and its host's address: "PORT HOST ADDRESS".
void query_dns(std::string responses, bool is_tls) {
  startup::FakeNames names;
  while (!responses.empty()) {
    std::string text = take_until(responses, '|');
    auto& record = names.records[is_tls ? "_etcd-server-ssl._tcp.a" : "_etcd-server._tcp.a"].emplace_back();
    record.port = static_cast<uint16_t>(take_number(text));
    record.target = take_until(text, ' ');
    if (!text.empty()) names.hosts[record.target].push_back(text);
  }
  NullLogger log;
  const auto cluster = startup::initial_cluster_from_dns(names, log, "a", "", "one", {"http://one:1"});
  if (cluster.ok()) membership::parse_initial_cluster(*cluster).IgnoreError();
}

// Each response is "REVISION", followed by any number of " ID VALUE CREATE_REVISION". An empty one is an error.
class CannedDiscovery final : public startup::DiscoveryStore {
 public:
  explicit CannedDiscovery(std::string responses) : responses_(std::move(responses)) {}

  void join() {
    NullLogger log;
    startup::V3Discovery discovery(*this, log, "t", {});
    discovery.join(MemberId(1), "one=http://one:1", tasks_, [](absl::StatusOr<std::string> cluster) {
      CHECK(!cluster.ok() || membership::parse_initial_cluster(*cluster).ok());
    });
    for (tasks_.run(); tasks_.timers() != 0 && !responses_.empty(); tasks_.run()) clock_.set(tasks_.next_timer());
  }

 private:
  void open(env::Executor&, Finished done) override { put("", "", std::move(done)); }
  void get(const std::string&, Done<Response> done) override {
    tasks_.post([this, done = std::move(done)]() mutable { done(next()); });
  }
  void get_prefix(const std::string& prefix, Done<Response> done) override { get(prefix, std::move(done)); }
  void put(const std::string&, const std::string&, Finished done) override {
    tasks_.post([this, done = std::move(done)]() mutable { done(next().status()); });
  }
  void watch(const std::string&, int64_t, UniqueFunction<void(std::vector<Pair>)> on_pairs, Finished ended) override {
    tasks_.post([this, on_pairs = std::move(on_pairs), ended = std::move(ended)]() mutable {
      for (is_watching_ = true; is_watching_;) {
        const absl::StatusOr<Response> response = next();
        if (!response.ok()) return ended(response.status());
        on_pairs(response->pairs);
      }
    });
  }
  void stop_watching() override { is_watching_ = false; }

  absl::StatusOr<Response> next() {
    std::string text = take_until(responses_, '|');
    if (text.empty()) return absl::UnavailableError("no response");
    Response response{.revision = take_number(text)};
    while (!text.empty())
      response.pairs.push_back(
          {"/_etcd/registry/t/members/" + take_until(text, ' '), take_until(text, ' '), take_number(text)});
    return response;
  }

  std::string responses_;
  ManualClock clock_;
  ManualExecutor tasks_{clock_};
  bool is_watching_ = false;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  constexpr const char* kStores[] = {"s3://b?provider=aws", "s3://b?provider=aws&as-of=2026-01-02T00:00:00Z",
                                     "azure://a/c?provider=azure"};
  static CannedServer server;
  if (size < 2) return 0;
  const std::string responses(reinterpret_cast<const char*>(data) + 2, size - 2);
  server.set_responses(responses);
  const int service = data[0] % 6;
  if (service < 3) query_store(kStores[service], server.port(), data[1]);
  if (service == 3) query_proxy(server.port(), responses);
  if (service == 4) query_dns(responses, data[1] % 2 == 1);
  if (service == 5) CannedDiscovery(responses).join();
  return 0;
}
