#include "s3/aws_http.h"

#include <expat.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"

namespace holdfast::s3 {

namespace {

std::string sha256_hex(const std::string& bytes) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
         reinterpret_cast<unsigned char*>(digest.data()));
  return absl::BytesToHexString(digest);
}

struct XmlCollector {
  // A page of a listing has 1,000 objects of about ten elements each.
  static constexpr size_t kPathBytesMax = 300, kElementsMax = 200'000;

  static void on_start(void* data, const char* name, const char**) {
    auto& self = *static_cast<XmlCollector*>(data);
    self.path.append("/").append(name);
    self.text.clear();
    if (self.path.size() > kPathBytesMax || self.found.size() > kElementsMax) XML_StopParser(self.parser, XML_FALSE);
  }
  static void on_end(void* data, const char* name) {
    auto& self = *static_cast<XmlCollector*>(data);
    const auto depth = std::ranges::count(self.path, '/');
    if (depth == 3) self.children.emplace(name, self.text);
    if (depth == 2) self.found.records.emplace_back(name, std::exchange(self.children, {}));
    self.found.emplace(self.path, std::exchange(self.text, ""));
    self.path.resize(self.path.rfind('/'));
  }
  static void on_text(void* data, const char* text, int size) {
    static_cast<XmlCollector*>(data)->text.append(text, static_cast<size_t>(size));
  }
  static void on_doctype(void* data, const char*, const char*, const char*, int) {
    XML_StopParser(static_cast<XmlCollector*>(data)->parser, XML_FALSE);
  }

  XML_Parser parser;
  std::string path, text;
  std::map<std::string, std::string> children;
  XmlTexts found;
};

constexpr size_t kResponseBytesMax = 64 << 20;
constexpr env::Duration kResponseTimeMax = std::chrono::hours(4);  // in case a server sends white space forever
constexpr int kRetryAfterSecondsMax = 60;

}  // namespace

std::string ServiceUrl::authority() const {
  return port == (is_tls ? 443 : 80) ? host : fmt::format("{}:{}", host, port);
}

absl::StatusOr<ServiceUrl> parse_service_url(std::string_view text) {
  const Url url = split_url(text);
  const uint16_t port = url.port_number(url.is_tls() ? 443 : 80).value_or(0);
  const std::string host = url.host.starts_with('[') ? fmt::format("[{}]", url.hostname()) : url.hostname();
  // The error doesn't repeat the text, which may contain a password.
  if (!url.is_http() || !url.user.empty() || host.empty() || port == 0 || (!url.path.empty() && url.path[0] != '/') ||
      !std::ranges::all_of(text, absl::ascii_isgraph))
    return invalid_argument("an endpoint must be https://HOST[:PORT] or http://HOST[:PORT]");
  return ServiceUrl{url.is_tls(), host, port, url.path.substr(0, url.path.find_last_not_of('/') + 1)};
}

std::string uri_encode(std::string_view text, Slashes slashes) {
  const std::string_view plain = slashes == Slashes::kept ? "-._~/" : "-._~";
  std::string out;
  for (const char c : text)
    out += absl::ascii_isalnum(c) || plain.contains(c) ? std::string(1, c)
                                                       : fmt::format("%{:02X}", static_cast<uint8_t>(c));
  return out;
}

std::string encode_query(const Query& query) {
  std::string out;
  for (const auto& [name, value] : query)
    out += fmt::format("{}{}={}", out.empty() ? "" : "&", name, uri_encode(value, Slashes::encoded));
  return out;
}

std::string hmac(const std::string& key, const std::string& text) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  CHECK(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
             reinterpret_cast<const unsigned char*>(text.data()), text.size(),
             reinterpret_cast<unsigned char*>(digest.data()), nullptr) != nullptr);
  return digest;
}

void sign(http::HttpClientRequest& request, const AccessKey& key, const std::string& region, int64_t unix_nanoseconds) {
  std::string time = utc_text(unix_nanoseconds);
  std::erase_if(time, [](char c) { return c == '-' || c == ':'; });
  time = time.substr(0, time.find('.')) + "Z";
  const std::string day = time.substr(0, time.find('T')), payload = sha256_hex(request.body);
  request.fields.emplace_back("x-amz-content-sha256", payload);
  request.fields.emplace_back("x-amz-date", time);
  if (!key.token.empty()) request.fields.emplace_back("x-amz-security-token", key.token);
  std::ranges::sort(request.fields);
  std::string fields, names;
  for (const auto& [name, value] : request.fields) {
    fields += fmt::format("{}:{}\n", name, value);
    names += names.empty() ? name : ";" + name;
  }
  const size_t question = request.target.find('?');
  const std::string canonical =
      fmt::format("{}\n{}\n{}\n{}\n{}\n{}", request.method, request.target.substr(0, question),
                  question == std::string::npos ? "" : request.target.substr(question + 1), fields, names, payload);
  const std::string scope = fmt::format("{}/{}/s3/aws4_request", day, region);
  const std::string signature = hmac(hmac(hmac(hmac(hmac("AWS4" + key.secret, day), region), "s3"), "aws4_request"),
                                     fmt::format("AWS4-HMAC-SHA256\n{}\n{}\n{}", time, scope, sha256_hex(canonical)));
  request.fields.emplace_back(
      "authorization", fmt::format("AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}", key.id, scope,
                                   names, absl::BytesToHexString(signature)));
}

std::string XmlTexts::first(const std::string& path) const {
  const auto found = lower_bound(path);
  return found != end() && found->first == path ? found->second : "";
}

std::vector<std::string> XmlTexts::all(const std::string& path) const {
  std::vector<std::string> texts;
  for (auto [each, last] = equal_range(path); each != last; ++each) texts.push_back(each->second);
  return texts;
}

std::optional<XmlTexts> parse_xml(std::string_view document) {
  document = trim(document);  // S3 sends spaces while it completes an upload
  const std::unique_ptr<XML_ParserStruct, decltype(&XML_ParserFree)> parser(XML_ParserCreate(nullptr), XML_ParserFree);
  if (parser == nullptr || document.size() > INT32_MAX) return std::nullopt;
  XmlCollector collector{parser.get()};
  XML_SetUserData(parser.get(), &collector);
  XML_SetElementHandler(parser.get(), XmlCollector::on_start, XmlCollector::on_end);
  XML_SetCharacterDataHandler(parser.get(), XmlCollector::on_text);
  XML_SetStartDoctypeDeclHandler(parser.get(), XmlCollector::on_doctype);
  if (XML_Parse(parser.get(), document.data(), static_cast<int>(document.size()), XML_TRUE) != XML_STATUS_OK)
    return std::nullopt;
  return std::move(collector.found);
}

BlockingHttp::BlockingHttp(const env::Clock& clock, std::string ca_file)
    : clock_(clock), ca_file_(std::move(ca_file)) {}

BlockingHttp::~BlockingHttp() { disconnect(); }

void BlockingHttp::disconnect() {
  if (thread_ == nullptr) return;
  thread_->at(0).post([this] { client_.reset(); });
  thread_->stop();
  thread_.reset();
  origin_.clear();
}

class BlockingHttp::BodyCollector final : public http::HttpClient::Sink {
 public:
  BodyCollector(BlockingHttp& owner, uint64_t number) : owner_(owner), number_(number) {}
  void on_piece(std::string_view piece) override {
    const MutexLock lock(owner_.mutex_);
    if (number_ == owner_.requests_ && owner_.body_.size() <= kResponseBytesMax) owner_.body_ += piece;
  }

 private:
  BlockingHttp& owner_;
  const uint64_t number_;
};

// Runs on the I/O thread.
void BlockingHttp::start(uint64_t number, const http::HttpClientOptions& options, http::HttpClientRequest request,
                         bool is_last) {
  const std::string origin = (options.tls ? "https://" + options.tls->trusted_ca_file + "@" : "http://") + options.host;
  if (origin_ != origin || is_last) client_ = std::make_unique<http::HttpClient>(thread_->at(0), options);
  origin_ = origin;
  client_->send(std::move(request), std::make_unique<BodyCollector>(*this, number),
                [this, number](const absl::Status& status, http::HttpResponse response) {
                  if (!status.ok()) origin_.clear();  // the next client reads the CA again
                  const MutexLock lock(mutex_);
                  if (number != requests_) return;
                  response_ = status.ok() ? absl::StatusOr<http::HttpResponse>(std::move(response)) : status;
                  responded_ = true;
                  changed_.notify_all();
                });
}

absl::StatusOr<http::HttpResponse> BlockingHttp::send(const ServiceUrl& to, http::HttpClientRequest request,
                                                      Trust trust) {
  last_status_ = 0;
  retry_after_ = {};
  for (const auto& [name, value] : request.fields)
    if (std::ranges::any_of(value, absl::ascii_iscntrl))
      return invalid_argument(fmt::format("the value for {} has a control character", name));
  http::HttpClientOptions options{.address = std::string(trim(to.host, "[]")), .port = to.port, .host = to.authority()};
  if (to.is_tls)
    options.tls = {.trusted_ca_file = trust == Trust::ca_file ? ca_file_ : "",
                   .server_name = options.address,
                   .protocols = tls::TlsClientOptions::Protocols::http1};
  const env::Duration silence_max = std::exchange(request.timeout, kResponseTimeMax).value_or(kResponseTimeMax);
  MutexLock lock(mutex_);
  const bool is_last = std::exchange(allows_last_, false);
  if (cancelled_ && !is_last) return absl::CancelledError("stopped");
  responded_ = false;
  body_.clear();
  if (thread_ == nullptr) {
    thread_ = std::make_unique<net::IoPool>(clock_, 1, "backup-io");
    thread_->start();
  }
  thread_->at(0).post(
      [this, is_last, number = ++requests_, options = std::move(options), request = std::move(request)]() mutable {
        start(number, options, std::move(request), is_last);
      });
  const auto has_ended = [this, is_last]()
                             ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return responded_ || (cancelled_ && !is_last); };
  for (size_t received = SIZE_MAX; !has_ended() && received != body_.size();) {
    received = body_.size();
    changed_.wait_for(lock, is_last ? std::chrono::seconds(1) : silence_max, has_ended);
  }
  if (!responded_) {
    thread_->at(0).post([this] {
      client_.reset();
      origin_.clear();
    });
    return cancelled_ ? absl::CancelledError("stopped") : absl::DeadlineExceededError("context deadline exceeded");
  }
  RETURN_IF_ERROR(response_.status());
  if (body_.size() > kResponseBytesMax) return absl::UnavailableError("the response is too large");
  if (response_->body.empty()) response_->body = std::exchange(body_, {});
  last_status_ = response_->status;
  if (int seconds = 0; absl::SimpleAtoi(std::string(response_->field("retry-after").value_or("")), &seconds))
    retry_after_ = std::chrono::seconds(std::clamp(seconds, 0, kRetryAfterSecondsMax));
  return std::move(response_);
}

void BlockingHttp::wait(env::Duration time) {
  time = std::max(time, std::exchange(retry_after_, {}));
  MutexLock lock(mutex_);
  changed_.wait_for(lock, time, [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return cancelled_; });
}

void BlockingHttp::allow_last_request() {
  const MutexLock lock(mutex_);
  allows_last_ = cancelled_;
}

void BlockingHttp::cancel() {
  const MutexLock lock(mutex_);
  cancelled_ = true;
  changed_.notify_all();
}

}  // namespace holdfast::s3
