#include "s3/remote_store.h"

#include <openssl/evp.h>

#include <algorithm>

#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "base/text.h"
#include "base/thresholds.h"
#include "fmt/format.h"

namespace holdfast::s3 {

namespace {

constexpr int kAttempts = 6;
constexpr int kCorrectionsMax = 3;  // of the region, the host, the clock and the key, within one attempt
// A server may be silent for this long, plus the time that the request's bytes need at this rate. After a timeout, the
// limit is a minute, as in AWS's SDKs.
constexpr env::Duration kSilenceMax = std::chrono::seconds(10);
constexpr size_t kBytesPerSecondMin = 100'000;
constexpr int kSlowFactor = 6;
// An upload has at most 10,000 parts. Some stores want equal ones, so they only grow if the size wasn't expected.
constexpr size_t kEqualParts = 8000, kLatePartBytes = 256 << 20;
constexpr size_t kPagesMax = 10'000;  // in case a server paginates forever
constexpr size_t kBatchNames = 256;   // Azure's limit

// "bytes FIRST-LAST/TOTAL". `total` is 0 if it is unknown.
struct ContentRange {
  uint64_t first = 0, last = 0, total = 0;
};
std::optional<ContentRange> parse_content_range(const http::HttpResponse& response) {
  const std::string field(response.field("content-range").value_or(""));
  const std::vector<std::string> words = absl::StrSplit(field, absl::ByAnyChar(" -/"));
  ContentRange range;
  if (words.size() != 4 || !absl::SimpleAtoi(words[1], &range.first) || !absl::SimpleAtoi(words[2], &range.last) ||
      !(words[3] == "*" || absl::SimpleAtoi(words[3], &range.total)))
    return std::nullopt;
  return range;
}

// The bytes of an object may look like anything.
bool is_error(const http::HttpResponse& response) {
  if (response.status == 206 || response.status == 416) return false;
  return response.status / 100 != 2 ||
         (response.body.contains("<Error") && parse_xml(response.body).value_or(XmlTexts()).root() == "Error");
}

bool is_web_page(const http::HttpResponse& response) {
  const std::string start = ascii_lower(std::string_view(response.body).substr(0, 1024));
  return trim(start, "\xef\xbb\xbf \t\r\n").starts_with('<') && start.contains("html");
}

// A proxy's page, or another range, must not pass for an object's bytes, because the object would seem corrupt.
bool has_requested_range(std::string_view requested, const http::HttpResponse& response) {
  if (response.status == 416) return !is_web_page(response);
  if (const std::optional<ContentRange> range = parse_content_range(response))
    return requested.starts_with(fmt::format("bytes={}-", range->first)) && !response.body.empty() &&
           range->last - range->first + 1 == response.body.size();
  const bool is_complete = response.field("content-length") || response.field("transfer-encoding");
  const bool is_whole_object = response.status == 200 && response.field("etag") && is_complete &&
                               !response.body.empty() && !is_web_page(response);
  return response.status == 206 || is_whole_object;
}

}  // namespace

// An object that fits into one part is sent with one request.
class RemoteStore::PartUpload final : public Upload {
 public:
  PartUpload(RemoteStore& store, std::string key) : store_(store), state_{std::move(key)} {}
  ~PartUpload() override {
    if (!state_.id.empty()) store_.abort_upload(state_);
  }

  void expect(uint64_t bytes) override {
    if (state_.parts == 0) part_bytes_ = std::max<uint64_t>(part_bytes_, bytes / kEqualParts + 1);
  }

  absl::Status write(std::string_view bytes) override {
    while (!bytes.empty()) {
      const size_t free_bytes = std::max(part_bytes_, state_.parts < kEqualParts ? 0 : kLatePartBytes) - buffer_.size();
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

  static constexpr size_t kPartBytesMin = 5 << 20;  // S3's limit

  RemoteStore& store_;
  size_t part_bytes_ = scale_to_memory(kPartBytes, store_.parts_.memory_bytes, kPartBytesMin);
  UploadState state_;
  std::string buffer_;
};

absl::StatusOr<std::unique_ptr<RemoteStore::Upload>> RemoteStore::create(const std::string& name) {
  return std::make_unique<PartUpload>(*this, url_.prefix + name);
}

absl::StatusOr<std::string> RemoteStore::read(const std::string& name, uint64_t offset, size_t size) {
  return read_range({.key = url_.prefix + name}, offset, size);
}

// A server may send less than the requested range.
absl::StatusOr<std::string> RemoteStore::read_range(const Request& request, uint64_t offset, size_t size) {
  std::string bytes;
  for (bool has_more = true; has_more && bytes.size() < size;) {
    Request ranged = request;
    ranged.fields.emplace_back("range", fmt::format("bytes={}-{}", offset + bytes.size(), offset + size - 1));
    ASSIGN_OR_RETURN(Reply reply, call(ranged));
    if (reply.status == 416) break;
    const std::optional<ContentRange> range = parse_content_range(reply);
    if (!range && reply.status == 200) reply.body.erase(0, offset + bytes.size());
    has_more = range && range->last + 1 < range->total;
    bytes = bytes.empty() ? std::move(reply.body) : std::move(bytes) + reply.body;
  }
  bytes.resize(std::min(bytes.size(), size));
  return bytes;
}

absl::Status RemoteStore::remove(const std::vector<std::string>& names) {
  absl::Status result;
  for (size_t begin = 0, outages = 0; begin < names.size() && outages < 2; begin += kBatchNames) {
    const auto batch = std::span(names).subspan(begin, std::min(kBatchNames, names.size() - begin));
    const absl::Status status = remove_some(batch);
    if (absl::IsCancelled(status)) return status;
    outages = absl::IsUnavailable(status) ? outages + 1 : 0;
    result.Update(status);
  }
  return result;
}

// Stores refuse batches in many ways, even with HTTP 500. Single requests end after a few errors, because all objects
// may be locked. They begin anywhere, so that the next call gets further.
absl::Status RemoteStore::remove_some(std::span<const std::string> names) {
  if (names.size() > 1)
    if (const absl::StatusOr<std::string> error = remove_batch(names); error.ok())
      return error->empty() ? absl::OkStatus() : failure(absl::StatusCode::kFailedPrecondition, {"DELETE"}, *error);
  constexpr int kFailedRequestsMax = 3 * kAttempts;
  const size_t first = parts_.random.next() % names.size();
  absl::Status result;
  int failed_requests = 0;
  for (size_t i = 0; i < names.size() && failed_requests < kFailedRequestsMax; ++i) {
    const absl::Status status = call({"DELETE", url_.prefix + names[(first + i) % names.size()]}).status();
    if (status.ok() || absl::IsNotFound(status)) continue;
    failed_requests += absl::IsUnavailable(status) ? kAttempts : 1;
    result.Update(status);
  }
  return result;
}

absl::Status RemoteStore::visit_pages(Request request,
                                      absl::FunctionRef<absl::StatusOr<bool>(const XmlTexts&, Query&)> visit) {
  for (size_t pages = 0; pages < kPagesMax; ++pages) {
    ASSIGN_OR_RETURN(const Reply page, call(request));
    const Query before = request.query;
    const absl::StatusOr<bool> has_more = visit(page.document, request.query);
    if (!has_more.ok()) return failure(has_more.status().code(), request, message(has_more.status()));
    if (!*has_more) return absl::OkStatus();
    if (request.query == before) break;
  }
  return failure(absl::StatusCode::kFailedPrecondition, request, "the listing doesn't end");
}

absl::Status RemoteStore::add_names(const std::vector<std::string>& keys, const std::string& prefix,
                                    std::set<std::string>& names) {
  for (const std::string& key : keys) {
    if (!(key + "/").starts_with(prefix))
      return failed_precondition(fmt::format("the listing of {} contains {}; check the endpoint", go_quote(prefix),
                                             go_quote(abbreviate(key, 300))));
    const std::string_view name = trim(std::string_view(key).substr(std::min(key.size(), prefix.size())), "/");
    if (!name.empty() && name.size() <= backup::kNameBytesMax && !name.contains('/')) names.emplace(name);
  }
  return absl::OkStatus();
}

absl::Status RemoteStore::failure(absl::StatusCode code, const Request& request, std::string_view why) const {
  const std::string origin = url_.account.empty() ? "s3://" : fmt::format("azure://{}/", url_.account);
  return make_status(code, fmt::format("{} {}{}/{}: {}", request.method, origin, url_.bucket, request.key, why));
}

absl::StatusOr<RemoteStore::Reply> RemoteStore::call(const Request& request) {
  const int attempts_max = retries_ ? kAttempts : 1;
  env::Backoff backoff = kBackoff;
  for (int attempts = 1;; ++attempts) {
    absl::StatusOr<Reply> response = attempt(request);
    if (!absl::IsUnavailable(response.status()) || attempts == attempts_max) return response;
    back_off(backoff);
  }
}

absl::StatusOr<RemoteStore::Reply> RemoteStore::attempt(const Request& request) {
  redirect_.clear();
  for (int corrections = 0;; ++corrections) {
    ASSIGN_OR_RETURN(http::HttpResponse response, send(request));
    if (!is_error(response)) return understand(request, std::move(response));
    const ServiceError error(response);
    const bool has_adapted = adapt(response, error);
    if ((correct_clock(response, error) || has_adapted) && corrections < kCorrectionsMax) continue;
    if (error.code.empty() && error.kind() == absl::StatusCode::kFailedPrecondition && is_web_page(response))
      return failure(absl::StatusCode::kUnavailable, request,
                     fmt::format("HTTP {} with a web page; check the endpoint", response.status));
    has_responded_ = true;
    const bool is_about_nothing = error.kind() == absl::StatusCode::kNotFound && request.key.empty();
    return failure(is_about_nothing ? absl::StatusCode::kFailedPrecondition : error.kind(), request, error.text());
  }
}

absl::StatusOr<http::HttpResponse> RemoteStore::send(const Request& request) {
  const env::Duration usual = kSilenceMax + std::chrono::seconds(request.body.size() / kBytesPerSecondMin);
  http::HttpClientRequest sent{request.method, "", request.fields, std::string(request.body),
                               (is_slow_ ? kSlowFactor : 1) * usual + request.work};
  // DeleteObjects, and a bucket with Object Lock, require this header.
  if (std::string md5(16, '\0');
      (request.method == "PUT" || request.query.contains("delete")) &&
      EVP_Digest(sent.body.data(), sent.body.size(), reinterpret_cast<unsigned char*>(md5.data()), nullptr, EVP_md5(),
                 nullptr) == 1)
    sent.fields.emplace_back("content-md5", absl::Base64Escape(md5));
  const absl::StatusOr<ServiceUrl> to = address(request, sent);
  if (absl::IsUnavailable(to.status()) && http_.last_status() >= 400) has_responded_ = true;
  RETURN_IF_ERROR(to.status());
  const env::Instant began = parts_.clock.now();
  absl::StatusOr<http::HttpResponse> response = http_.send(*to, std::move(sent));
  is_slow_ = has_responded_ && parts_.clock.now() - began >= usual;
  if (response.ok() || absl::IsCancelled(response.status())) return response;
  return failure(absl::StatusCode::kUnavailable, request,
                 fmt::format("{}: {}", to->authority(), message(response.status())));
}

// A response that was cut off, or comes from a proxy, must not pass for an empty listing or a finished upload.
absl::StatusOr<RemoteStore::Reply> RemoteStore::understand(const Request& request, http::HttpResponse response) {
  Reply reply{std::move(response)};
  const auto range = http::find_field(request.fields, "range");
  if (range ? !has_requested_range(*range, reply) : reply.status == 416)
    return failure(absl::StatusCode::kUnavailable, request, "the response isn't the requested part of an object");
  if (request.method == "PUT" && !reply.body.empty() && (!reply.field("etag") || is_web_page(reply)))
    return failure(absl::StatusCode::kUnavailable, request, "the response doesn't confirm the upload");
  if (!request.roots.empty()) {
    XmlTexts texts = parse_xml(reply.body).value_or(XmlTexts());
    const std::string root = texts.root();
    if (!std::ranges::contains(request.roots, root))
      return failure(root.empty() || ascii_lower(root) == "html" ? absl::StatusCode::kUnavailable
                                                                 : absl::StatusCode::kFailedPrecondition,
                     request, fmt::format("the response isn't a {} document; check the endpoint", request.roots[0]));
    for (auto& [path, text] : texts) reply.document.emplace(path.substr(root.size() + 1), std::move(text));
    reply.document.records = std::move(texts.records);
  }
  has_responded_ = true;
  return reply;
}

// The providers accept a signature for 15 minutes, and have different codes for one that is older.
bool RemoteStore::correct_clock(const http::HttpResponse& response, const ServiceError& error) {
  constexpr int64_t kSkewMax = env::Duration(std::chrono::minutes(4)).count();
  absl::StatusOr<int64_t> time = parse_time(error.texts.first("/Error/ServerTime"));
  if (absl::Time date; !time.ok() && absl::ParseTime("%a, %d %b %Y %H:%M:%S GMT",
                                                     std::string(response.field("date").value_or("")), &date, nullptr))
    time = absl::ToUnixNanos(date);
  if (error.status < 400 || error.status > 403 || time.value_or(0) <= 0 || *time > INT64_MAX / 2 ||
      std::abs(*time - server_time()) < kSkewMax)
    return false;
  clock_offset_ = *time - parts_.clock.unix_nanoseconds();
  return true;
}

}  // namespace holdfast::s3
