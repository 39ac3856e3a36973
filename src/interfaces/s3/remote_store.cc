#include "s3/remote_store.h"

#include <openssl/evp.h>

#include <algorithm>

#include "absl/strings/escaping.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/thresholds.h"
#include "fmt/format.h"

namespace holdfast::s3 {

namespace {

constexpr int kAttempts = 6;
constexpr env::Duration kRequestTimeout = std::chrono::seconds(10);
// An upload has at most 10,000 parts. Some stores want equal ones, so they only grow beyond 40 to 130 GB.
constexpr size_t kEqualParts = 8000, kLatePartBytes = 256 << 20;
constexpr size_t kPagesMax = 10'000;  // in case a server paginates forever
constexpr size_t kBatchNames = 256;   // Azure's limit

}  // namespace

// An object that fits into one part is sent with one request.
class RemoteStore::PartUpload final : public Upload {
 public:
  PartUpload(RemoteStore& store, std::string key) : store_(store), state_{std::move(key)} {}
  ~PartUpload() override {
    if (!state_.id.empty()) store_.abort_upload(state_);
  }

  absl::Status write(std::string_view bytes) override {
    constexpr size_t kPartBytesMin = 5 << 20;  // S3's limit
    const size_t part_bytes = scale_to_memory(kPartBytes, store_.parts_.memory_bytes, kPartBytesMin);
    while (!bytes.empty()) {
      const size_t free_bytes = (state_.parts < kEqualParts ? part_bytes : kLatePartBytes) - buffer_.size();
      if (free_bytes == 0) RETURN_IF_ERROR(send_part());
      buffer_ += bytes.substr(0, free_bytes);
      bytes.remove_prefix(std::min(free_bytes, bytes.size()));
    }
    return absl::OkStatus();
  }

  absl::Status finish() override {
    if (state_.parts == 0) return store_.put_whole(state_.key, buffer_);
    RETURN_IF_ERROR(send_part());
    RETURN_IF_ERROR(store_.join_parts(state_));
    state_.id.clear();
    return absl::OkStatus();
  }

 private:
  absl::Status send_part() {
    ++state_.parts;
    RETURN_IF_ERROR(store_.put_part(state_, buffer_));
    buffer_.clear();
    return absl::OkStatus();
  }

  RemoteStore& store_;
  UploadState state_;
  std::string buffer_;
};

absl::StatusOr<std::unique_ptr<RemoteStore::Upload>> RemoteStore::create(const std::string& name) {
  return std::make_unique<PartUpload>(*this, url_.prefix + name);
}

absl::StatusOr<std::string> RemoteStore::read(const std::string& name, uint64_t offset, size_t size) {
  return read_range({.key = url_.prefix + name}, offset, size);
}

absl::StatusOr<std::string> RemoteStore::read_range(Request request, uint64_t offset, size_t size) {
  request.fields.emplace_back("range", fmt::format("bytes={}-{}", offset, offset + size - 1));
  request.response_bytes = size;
  auto response = call(request);
  RETURN_IF_ERROR(response.status());
  if (response->status == 416) return "";
  if (response->status == 200 && !response->field("content-range")) response->body.erase(0, offset);  // it is whole
  response->body.resize(std::min(response->body.size(), size));
  return std::move(response->body);
}

absl::Status RemoteStore::remove(const std::vector<std::string>& names) {
  for (size_t begin = 0; begin < names.size(); begin += kBatchNames) {
    const auto batch = std::span(names).subspan(begin, std::min(kBatchNames, names.size() - begin));
    if (batch.size() > 1 && remove_batch(batch).ok()) continue;
    // Stores refuse batches in many ways, even with HTTP 500. If an object was refused, this returns its error.
    for (const std::string& name : batch)
      if (const auto response = call({"DELETE", url_.prefix + name}); !absl::IsNotFound(response.status()))
        RETURN_IF_ERROR(response.status());
  }
  return absl::OkStatus();
}

absl::Status RemoteStore::visit_pages(Request request, const std::string& root,
                                      absl::FunctionRef<bool(const XmlTexts&, Query&)> visit) {
  for (size_t pages = 0; pages < kPagesMax; ++pages) {
    request.response_bytes = has_responded_ ? 1 << 20 : 0;  // a wrong endpoint should fail soon
    const absl::StatusOr<XmlTexts> page = call_for(request, root);
    RETURN_IF_ERROR(page.status());
    const Query before = request.query;
    if (!visit(*page, request.query)) return absl::OkStatus();
    if (request.query == before) break;
  }
  return failure(absl::StatusCode::kFailedPrecondition, request, "the listing doesn't end");
}

void RemoteStore::add_names(const std::vector<std::string>& keys, const std::string& prefix,
                            std::set<std::string>& names) {
  for (const std::string_view key : keys) {
    const std::string_view name = key.starts_with(prefix) ? trim(key.substr(prefix.size()), "/") : "";
    if (!name.empty() && name.size() <= backup::kNameBytesMax && !name.contains('/')) names.emplace(name);
  }
}

absl::Status RemoteStore::failure(absl::StatusCode code, const Request& request, std::string_view why) const {
  const std::string origin = url_.account.empty() ? "s3://" : fmt::format("azure://{}/", url_.account);
  return make_status(code, fmt::format("{} {}{}/{}: {}", request.method, origin, url_.bucket, request.key, why));
}

// A proxy's page must not pass for an empty listing or a finished upload.
absl::StatusOr<XmlTexts> RemoteStore::call_for(const Request& request, const std::string& root) {
  const auto response = call(request);
  RETURN_IF_ERROR(response.status());
  XmlTexts texts = parse_xml(response->body).value_or(XmlTexts()), inner;
  if (texts.empty() || !texts.begin()->first.starts_with("/" + root))
    return failure(absl::StatusCode::kFailedPrecondition, request,
                   fmt::format("the response isn't a {} document; check the endpoint", root));
  for (auto& [path, text] : texts) inner.emplace(path.substr(texts.begin()->first.size()), std::move(text));
  return inner;
}

absl::StatusOr<http::HttpResponse> RemoteStore::call(const Request& request) {
  const int attempts_max = retries_ ? kAttempts : 1;
  env::Backoff backoff = kBackoff;
  for (int attempts = 1;; ++attempts) {
    absl::StatusOr<http::HttpResponse> response = attempt(request);
    if (!absl::IsUnavailable(response.status()) || attempts == attempts_max) return response;
    back_off(backoff);
  }
}

absl::StatusOr<http::HttpResponse> RemoteStore::attempt(const Request& request) {
  http::HttpClientRequest sent{
      request.method, "", request.fields, std::string(request.body),
      kRequestTimeout + std::chrono::seconds((request.body.size() + request.response_bytes) / kBytesPerSecondMin)};
  // DeleteObjects, and a bucket with Object Lock, require this header.
  if (std::string md5(16, '\0');
      (request.method == "PUT" || request.query.contains("delete")) &&
      EVP_Digest(sent.body.data(), sent.body.size(), reinterpret_cast<unsigned char*>(md5.data()), nullptr, EVP_md5(),
                 nullptr) == 1)
    sent.fields.emplace_back("content-md5", absl::Base64Escape(md5));
  const absl::StatusOr<ServiceUrl> to = address(request, sent);
  RETURN_IF_ERROR(to.status());
  absl::StatusOr<http::HttpResponse> response = http_.send(*to, std::move(sent));
  if (absl::IsCancelled(response.status())) return response;
  if (!response.ok())
    return failure(absl::StatusCode::kUnavailable, request,
                   fmt::format("{}: {}", to->authority(), message(response.status())));
  has_responded_ = true;
  RETURN_IF_ERROR(check_response(request, *response));
  return response;
}

absl::Status RemoteStore::check_response(const Request& request, const http::HttpResponse& response) {
  using Code = absl::StatusCode;
  const int status = response.status;
  const bool is_success = status / 100 == 2;
  if (request.method == "GET" && (is_success || status == 416)) return absl::OkStatus();
  const XmlTexts texts = parse_xml(response.body).value_or(XmlTexts());
  if (is_success && !texts.contains("/Error")) return absl::OkStatus();
  const bool is_transient = is_success || (status >= 500 && status != 501) || status == 408 || status == 429;
  Code code = classify(response, texts, is_transient ? Code::kUnavailable : Code::kFailedPrecondition);
  if (code == Code::kNotFound && request.key.empty()) code = Code::kFailedPrecondition;
  const std::string text = texts.first("/Error/Code") + ": " + texts.first("/Error/Message");
  return failure(code, request, fmt::format("HTTP {} {}", status, go_quote(abbreviate(trim(text, ": "), 300))));
}

}  // namespace holdfast::s3
