#include "s3/s3_store.h"

#include <openssl/evp.h>

#include <algorithm>
#include <set>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"

namespace holdfast::s3 {

namespace {

using namespace std::chrono_literals;

constexpr int kAttempts = 6;
constexpr env::Duration kFirstPause = 100ms;  // doubles
// A request may take this long, and as long as its bytes need at the lowest rate.
constexpr env::Duration kRequestTimeout = 10s;
constexpr size_t kBytesPerSecondMin = 100'000;
// An upload has at most 10,000 parts. Some stores want equal ones, so they only grow beyond 130 GB.
constexpr size_t kPartBytes = 16 << 20, kEqualParts = 8000, kLatePartBytes = 256 << 20;
// A year of objects at the shortest interval. Bounds the listing if a server paginates forever.
constexpr size_t kNamesMax = 32'000'000, kPagesMax = 100'000, kNameBytesMax = 64;

bool is_plain_name(std::string_view text) {
  return !text.empty() &&
         std::ranges::all_of(text, [](char c) { return absl::ascii_isalnum(c) || c == '-' || c == '.' || c == '_'; });
}

class S3Store final : public backup::ObjectStore {
 public:
  S3Store(BucketUrl url, std::optional<ServiceUrl> endpoint, const StoreParts& parts)
      : url_(std::move(url)),
        endpoint_(std::move(endpoint)),
        clock_(parts.clock),
        random_(parts.random),
        http_(parts.clock, url_.ca_file),
        credentials_(parts.files, parts.clock, parts.variable, http_, url_.endpoint) {}

  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) override {
    return std::make_unique<MultipartUpload>(*this, url_.prefix + name);
  }

  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    auto response = call({.key = url_.prefix + name,
                          .fields = {{"range", fmt::format("bytes={}-{}", offset, offset + size - 1)}},
                          .response_bytes = size});
    RETURN_IF_ERROR(response.status());
    if (response->status == 416) return "";
    if (response->status == 200) response->body.erase(0, offset);  // the whole object
    response->body.resize(std::min(response->body.size(), size));
    return std::move(response->body);
  }

  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    const std::string prefix = url_.prefix + directory;
    Request request{.query = {{"list-type", "2"}, {"delimiter", "/"}, {"max-keys", "1000"}, {"prefix", prefix}},
                    .response_bytes = 1 << 20};
    std::set<std::string> names;
    for (size_t pages = 0; pages < kPagesMax && names.size() < kNamesMax; ++pages) {
      const absl::StatusOr<XmlTexts> page = call_for(request, "/ListBucketResult");
      RETURN_IF_ERROR(page.status());
      for (const auto& [path, text] : *page)
        if ((path == "/ListBucketResult/Contents/Key" || path == "/ListBucketResult/CommonPrefixes/Prefix") &&
            text.starts_with(prefix) && text != prefix && text.size() <= prefix.size() + kNameBytesMax)
          names.emplace(trim(std::string_view(text).substr(prefix.size()), "/"));
      if (page->first("/ListBucketResult/IsTruncated") != "true") return std::vector(names.begin(), names.end());
      const std::string token = page->first("/ListBucketResult/NextContinuationToken");
      if (std::exchange(request.query["continuation-token"], token) == token) break;
    }
    return failure(absl::StatusCode::kFailedPrecondition, request, "the listing doesn't end");
  }

  absl::Status remove(const std::string& name) override {
    const absl::Status status = call({"DELETE", url_.prefix + name}).status();
    return absl::IsNotFound(status) ? absl::OkStatus() : status;
  }

  void cancel() override { http_.cancel(); }

 private:
  struct Request {
    std::string method = "GET";
    std::string key = {};
    Query query = {};
    http::HttpFields fields = {};
    std::string_view body = {};
    size_t response_bytes = 0;  // for the timeout
  };

  // An object that fits into one part is sent with one request.
  class MultipartUpload final : public Upload {
   public:
    MultipartUpload(S3Store& store, std::string key) : store_(store), key_(std::move(key)) {}
    ~MultipartUpload() override {
      if (id_.empty()) return;
      store_.http_.allow_last_request();  // the parts cost money until they are deleted
      store_.attempt({"DELETE", key_, {{"uploadId", id_}}}).IgnoreError();
    }

    absl::Status write(std::string_view bytes) override {
      while (!bytes.empty()) {
        const size_t free_bytes = (parts_ < kEqualParts ? kPartBytes : kLatePartBytes) - buffer_.size();
        if (free_bytes == 0) RETURN_IF_ERROR(send_part());
        buffer_ += bytes.substr(0, free_bytes);
        bytes.remove_prefix(std::min(free_bytes, bytes.size()));
      }
      return absl::OkStatus();
    }

    absl::Status finish() override {
      const http::HttpFields if_absent = {{"if-none-match", "*"}};
      if (id_.empty()) return store_.call({"PUT", key_, {}, if_absent, buffer_}).status();
      RETURN_IF_ERROR(send_part());
      const std::string body = fmt::format("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", part_list_);
      // Joining may take a second for each part.
      absl::Status status =
          store_
              .call_for({"POST", key_, {{"uploadId", id_}}, if_absent, body, parts_ * kBytesPerSecondMin},
                        "/CompleteMultipartUploadResult")
              .status();
      if (status.ok()) id_.clear();
      // After a lost response, some stores don't know the upload any more.
      if (absl::IsFailedPrecondition(status) && store_.read(key_.substr(store_.url_.prefix.size()), 0, 1).ok())
        return absl::AlreadyExistsError(status.message());
      return status;
    }

   private:
    absl::Status send_part() {
      if (id_.empty()) {
        const std::string element = "/InitiateMultipartUploadResult/UploadId";
        const absl::StatusOr<XmlTexts> begun = store_.call_for({"POST", key_, {{"uploads", ""}}}, element);
        RETURN_IF_ERROR(begun.status());
        id_ = begun->first(element);
        if (id_.empty()) return failed_precondition("S3 has begun an upload without an ID");
      }
      const auto response =
          store_.call({"PUT", key_, {{"partNumber", std::to_string(++parts_)}, {"uploadId", id_}}, {}, buffer_});
      RETURN_IF_ERROR(response.status());
      const std::string tag(response->field("etag").value_or(""));
      part_list_ += fmt::format("<Part><PartNumber>{}</PartNumber><ETag>{}</ETag></Part>", parts_,
                                absl::StrReplaceAll(tag, {{"&", "&amp;"}, {"<", "&lt;"}}));
      buffer_.clear();
      return absl::OkStatus();
    }

    S3Store& store_;
    const std::string key_;
    std::string id_, buffer_, part_list_;
    size_t parts_ = 0;
  };

  absl::Status failure(absl::StatusCode code, const Request& request, std::string_view why) const {
    return make_status(code, fmt::format("{} s3://{}/{}: {}", request.method, url_.bucket, request.key, why));
  }

  // A proxy's page must not pass for an empty listing or a finished upload.
  absl::StatusOr<XmlTexts> call_for(const Request& request, const std::string& element) {
    const auto response = call(request);
    RETURN_IF_ERROR(response.status());
    std::optional<XmlTexts> texts = parse_xml(response->body);
    if (texts && texts->contains(element)) return *std::move(texts);
    return failure(absl::StatusCode::kFailedPrecondition, request, "the answer isn't one of S3; check the endpoint");
  }

  absl::StatusOr<http::HttpResponse> call(const Request& request) {
    env::Duration pause = kFirstPause;
    for (int attempts = 1;; ++attempts, pause *= 2) {
      absl::StatusOr<http::HttpResponse> response = attempt(request);
      if (!absl::IsUnavailable(response.status()) || attempts == kAttempts) return response;
      http_.wait(pause / 2 + env::Duration(random_.next() % static_cast<uint64_t>(pause.count())));
    }
  }

  // Unavailable means that a retry may help.
  absl::StatusOr<http::HttpResponse> attempt(const Request& request) {
    const absl::StatusOr<AccessKey> key = credentials_.get(url_.region);
    RETURN_IF_ERROR(key.status());
    ServiceUrl to = endpoint_.value_or(ServiceUrl{.host = aws_host("s3", url_.region)});
    if (url_.style == "host")
      to.host = fmt::format("{}.{}", url_.bucket, to.host);
    else
      to.path += "/" + url_.bucket;
    if (to.path.empty() || !request.key.empty()) to.path += "/" + uri_encode(request.key, Slashes::kept);
    http::HttpClientRequest sent{
        request.method, request.query.empty() ? to.path : to.path + "?" + encode_query(request.query), request.fields,
        std::string(request.body),
        kRequestTimeout + std::chrono::seconds((request.body.size() + request.response_bytes) / kBytesPerSecondMin)};
    sent.fields.emplace_back("host", to.authority());
    // A bucket with Object Lock requires this header.
    if (std::string md5(16, '\0'); request.method == "PUT" && EVP_Digest(sent.body.data(), sent.body.size(),
                                                                         reinterpret_cast<unsigned char*>(md5.data()),
                                                                         nullptr, EVP_md5(), nullptr) == 1)
      sent.fields.emplace_back("content-md5", absl::Base64Escape(md5));
    sign(sent, *key, url_.region, clock_.unix_nanoseconds());
    absl::StatusOr<http::HttpResponse> response = http_.send(to, std::move(sent));
    if (absl::IsCancelled(response.status())) return response;
    if (!response.ok())
      return failure(absl::StatusCode::kUnavailable, request,
                     fmt::format("{}: {}", to.authority(), message(response.status())));
    RETURN_IF_ERROR(check_response(request, *response));
    return response;
  }

  absl::Status check_response(const Request& request, const http::HttpResponse& response) {
    using Code = absl::StatusCode;
    const int status = response.status;
    const bool is_success = status / 100 == 2;
    if (request.method == "GET" && (is_success || status == 416)) return absl::OkStatus();
    const XmlTexts texts = parse_xml(response.body).value_or(XmlTexts());
    if (is_success && !texts.contains("/Error")) return absl::OkStatus();
    const std::string name = texts.first("/Error/Code");
    const std::string region(response.field("x-amz-bucket-region").value_or(texts.first("/Error/Region")));
    if (status == 400 || status == 403) credentials_.forget();
    Code code = Code::kFailedPrecondition;
    if (status == 412 || name == "PreconditionFailed") {
      code = Code::kAlreadyExists;
    } else if (name == "NoSuchKey" && !request.key.empty()) {
      code = Code::kNotFound;
    } else if (is_plain_name(region) && region != url_.region) {
      url_.region = region;
      code = Code::kUnavailable;
    } else if (is_success || (status >= 500 && status != 501) || status == 408 || status == 409 || status == 429 ||
               name == "RequestTimeout" || name == "ExpiredToken" || name == "BadDigest") {
      code = Code::kUnavailable;
    }
    return failure(code, request,
                   fmt::format("HTTP {} {}", status,
                               go_quote(abbreviate(trim(name + ": " + texts.first("/Error/Message"), ": "), 300))));
  }

  BucketUrl url_;                             // the server may correct the region
  const std::optional<ServiceUrl> endpoint_;  // empty: AWS
  const env::Clock& clock_;
  env::RandomSource& random_;
  BlockingHttp http_;
  CredentialChain credentials_;
};

void fill_in(std::string& setting, std::initializer_list<std::string> sources) {
  for (const std::string& source : sources)
    if (setting.empty()) setting = source;
}

absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_bucket(const std::string& text, const StoreParts& parts) {
  absl::StatusOr<BucketUrl> url = parse_bucket_url(text);
  RETURN_IF_ERROR(url.status());
  const ReadVariable& variable = parts.variable;
  const absl::StatusOr<AwsSettings> profile = AwsSettings::load(parts.files, variable);
  RETURN_IF_ERROR(profile.status());
  fill_in(url->endpoint, {variable("AWS_ENDPOINT_URL_S3"), variable("AWS_ENDPOINT_URL"), (*profile)["endpoint_url"]});
  if (url->endpoint.empty() && !(*profile)["services"].empty())
    return invalid_argument("`services` in the profile isn't supported; use ?endpoint=URL");
  fill_in(url->region, {variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"), (*profile)["region"], "us-east-1"});
  fill_in(url->ca_file, {variable("AWS_CA_BUNDLE"), (*profile)["ca_bundle"]});
  // AWS's certificate doesn't cover a bucket with a dot.
  fill_in(url->style,
          {url->endpoint.empty() && url->bucket.find_first_of("._") == std::string::npos ? "host" : "path"});
  if (!is_plain_name(url->region)) return invalid_argument("the region is malformed");
  if (!url->ca_file.empty()) RETURN_IF_ERROR(tls::TlsContext::for_client({.trusted_ca_file = url->ca_file}).status());
  std::optional<ServiceUrl> endpoint;
  if (!url->endpoint.empty()) {
    absl::StatusOr<ServiceUrl> parsed = parse_service_url(url->endpoint);
    RETURN_IF_ERROR(parsed.status());
    endpoint = *std::move(parsed);
  }
  return std::make_unique<S3Store>(*std::move(url), std::move(endpoint), parts);
}

}  // namespace

absl::StatusOr<BucketUrl> parse_bucket_url(std::string_view text) {
  const Url parts = split_url(text);
  if (parts.scheme != "s3")
    return invalid_argument("it must be s3://BUCKET/PREFIX, or a directory that begins with / or ./");
  text = parts.path;
  const std::string_view path = text.substr(0, text.find('?'));
  BucketUrl url{.bucket = parts.host};
  if (!parts.user.empty() || !is_plain_name(url.bucket) || path.starts_with('#'))
    return invalid_argument("the bucket's name is malformed; another server than AWS is named with ?endpoint=URL");
  url.prefix = trim(path, "/");
  if (!url.prefix.empty()) url.prefix += '/';
  for (const char* odd : {"//", "/./", "/../"})
    if (("/" + url.prefix).find(odd) != std::string::npos)
      return invalid_argument(fmt::format("the prefix must not contain {}", odd));
  const std::map<std::string_view, std::string*> parameters = {
      {"endpoint", &url.endpoint}, {"region", &url.region}, {"style", &url.style}, {"ca-file", &url.ca_file}};
  for (text.remove_prefix(path.size()); text.size() > 1;) {
    const std::string_view pair = text.substr(1, text.find('&', 1) - 1), name = pair.substr(0, pair.find('='));
    text.remove_prefix(pair.size() + 1);
    const auto found = parameters.find(name);
    if (found == parameters.end())
      return invalid_argument(
          fmt::format("unknown parameter {}; there are endpoint, region, style and ca-file", go_quote(name)));
    if (pair.size() <= name.size() + 1 || !found->second->empty())
      return invalid_argument(fmt::format("the parameter {} needs exactly one value", name));
    *found->second = percent_decode(pair.substr(name.size() + 1));
  }
  if (!url.style.empty() && url.style != "path" && url.style != "host")
    return invalid_argument("the style must be path or host");
  return url;
}

// A mistyped URL must not become a directory on the member's own disk.
std::string directory_of(const std::string& url) {
  const Url parts = split_url(url);
  const std::string path = parts.scheme == "file" && parts.user.empty() && parts.host.empty() ? parts.path : url;
  return path.starts_with('/') || path.starts_with("./") || path.starts_with("../") || path == "." ? path : "";
}

absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_store(const std::string& url, const StoreParts& parts) {
  if (const std::string path = directory_of(url); !path.empty())
    return backup::open_directory_store(parts.files, parts.random, path);
  auto store = open_bucket(url, parts);
  if (!store.ok()) return invalid_argument(fmt::format("--backup-url: {}", message(store.status())));
  return store;
}

}  // namespace holdfast::s3
