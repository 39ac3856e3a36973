// S3Store implements RemoteStore with the S3 API, including the view of a versioned bucket at a past time.
#include "absl/strings/str_replace.h"
#include "backup/catalog.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "fmt/format.h"
#include "s3/remote_store.h"

namespace holdfast::s3 {

namespace {

std::string xml_escaped(const std::string& text) {
  return absl::StrReplaceAll(text, {{"&", "&amp;"}, {"<", "&lt;"}, {">", "&gt;"}});
}

struct ObjectVersion {
  int64_t time = INT64_MIN;
  std::string id;  // empty for a delete marker
};
using ObjectVersions = std::map<std::string, ObjectVersion>;

// Keeps each key's last version up to `as_of`. Returns false if the page is malformed.
bool add_versions(const XmlTexts& page, int64_t as_of, ObjectVersions& versions) {
  for (const bool is_marker : {false, true}) {
    const std::string at = is_marker ? "/DeleteMarker/" : "/Version/";
    const auto keys = page.all(at + "Key"), ids = page.all(at + "VersionId"), times = page.all(at + "LastModified");
    if (ids.size() != keys.size() || times.size() != keys.size()) return false;
    for (size_t i = 0; i < keys.size(); ++i) {
      const absl::StatusOr<int64_t> time = parse_time(times[i]);
      if (!time.ok()) return false;
      ObjectVersion& last = versions[keys[i]];
      // AWS has whole seconds. Names aren't reused, so a marker follows a version of the same second.
      if (*time <= as_of && (*time > last.time || (*time == last.time && is_marker)))
        last = {*time, is_marker ? "" : ids[i]};
    }
  }
  return true;
}

class S3Store final : public RemoteStore {
 public:
  S3Store(BucketUrl url, std::optional<ServiceUrl> endpoint, const StoreParts& parts)
      : RemoteStore(std::move(url), parts),
        endpoint_(std::move(endpoint)),
        credentials_(parts.files, parts.clock, parts.variable, http_,
                     !endpoint_ || is_aws_s3(*endpoint_) || url_.provider == "aws" ? Provider::aws : Provider::other) {}

  std::unique_ptr<RemoteStore> clone() const override {
    auto other = std::make_unique<S3Store>(url_, endpoint_, parts_);
    other->credentials_.copy_key(credentials_);
    other->listed_ = listed_;
    return other;
  }

  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    Request request{.key = url_.prefix + name};
    if (url_.as_of) {
      if (listed_version(request.key).empty()) RETURN_IF_ERROR(list_past(request.key, *url_.as_of).status());
      const std::string id = listed_version(request.key);
      if (id.empty()) return failure(absl::StatusCode::kNotFound, request, "it has no version at the as-of time");
      request.query["versionId"] = id;
    }
    return read_range(std::move(request), offset, size);
  }

  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    const std::string prefix = url_.prefix + directory;
    if (url_.as_of) return list_past(prefix, *url_.as_of);
    std::set<std::string> names;
    const auto visit = [&](const XmlTexts& page, Query& query) {
      for (const char* path : {"/Contents/Key", "/CommonPrefixes/Prefix"}) add_names(page.all(path), prefix, names);
      query["continuation-token"] = page.first("/NextContinuationToken");
      return page.first("/IsTruncated") == "true";
    };
    const Query query{{"list-type", "2"}, {"delimiter", "/"}, {"max-keys", "1000"}, {"prefix", prefix}};
    RETURN_IF_ERROR(visit_pages({.query = query}, "ListBucketResult", visit));
    return std::vector(names.begin(), names.end());
  }

  absl::StatusOr<bool> has_deleted_objects(const std::string& directory) override {
    const Request request{.query = {{"versions", ""}, {"prefix", url_.prefix + directory}}};
    const absl::StatusOr<XmlTexts> page = call_for(request, "ListVersionsResult");
    if (absl::IsUnavailable(page.status()) || absl::IsCancelled(page.status())) return page.status();
    return page.ok() && page->contains("/DeleteMarker");
  }

  absl::StatusOr<std::vector<std::string>> list_versioned_directories() override {
    auto names = list_past(url_.prefix, -1);  // no object is that old
    if (names.ok() || absl::IsUnavailable(names.status()) || absl::IsCancelled(names.status())) return names;
    return std::vector<std::string>();
  }

 private:
  // Shared with the clones, so that a read needs no listing of its own.
  struct ListedVersions {
    Mutex mutex;
    std::map<std::string, std::string> ids ABSL_GUARDED_BY(mutex);
  };

  std::string listed_version(const std::string& key) {
    const MutexLock lock(listed_->mutex);
    return listed_->ids[key];
  }

  // Includes directories that were empty at that time.
  absl::StatusOr<std::vector<std::string>> list_past(const std::string& prefix, int64_t as_of) {
    std::set<std::string> names;
    ObjectVersions versions;
    bool is_valid = true;
    const auto visit = [&](const XmlTexts& page, Query& query) {
      add_names(page.all("/CommonPrefixes/Prefix"), prefix, names);
      is_valid = add_versions(page, as_of, versions);
      query["key-marker"] = page.first("/NextKeyMarker");
      query["version-id-marker"] = page.first("/NextVersionIdMarker");
      if (query["version-id-marker"].empty()) query.erase("version-id-marker");
      return is_valid && page.first("/IsTruncated") == "true";
    };
    const Request request{.query = {{"versions", ""}, {"delimiter", "/"}, {"prefix", prefix}}};
    RETURN_IF_ERROR(visit_pages(request, "ListVersionsResult", visit));
    if (!is_valid) return failure(absl::StatusCode::kFailedPrecondition, request, "the list of versions is malformed");
    const MutexLock lock(listed_->mutex);
    for (const auto& [key, version] : versions) {
      if (version.id.empty()) continue;
      listed_->ids[key] = version.id;
      add_names({key}, prefix, names);
    }
    return std::vector(names.begin(), names.end());
  }

  http::HttpFields encryption_fields() const {
    http::HttpFields fields;
    if (!url_.sse.empty()) fields.emplace_back("x-amz-server-side-encryption", url_.sse);
    if (!url_.sse_kms_key_id.empty())
      fields.emplace_back("x-amz-server-side-encryption-aws-kms-key-id", url_.sse_kms_key_id);
    return fields;
  }

  absl::Status put_whole(const std::string& key, std::string_view bytes) override {
    return call({"PUT", key, {}, encryption_fields(), bytes}).status();
  }

  absl::Status put_part(UploadState& upload, std::string_view bytes) override {
    if (upload.id.empty()) {
      // rclone's root element lacks the suffix "Result".
      const auto begun =
          call_for({"POST", upload.key, {{"uploads", ""}}, encryption_fields()}, "InitiateMultipartUpload");
      RETURN_IF_ERROR(begun.status());
      upload.id = begun->first("/UploadId");
      if (upload.id.empty()) return failed_precondition("S3 has begun an upload without an ID");
    }
    const auto response =
        call({"PUT", upload.key, {{"partNumber", std::to_string(upload.parts)}, {"uploadId", upload.id}}, {}, bytes});
    RETURN_IF_ERROR(response.status());
    upload.xml += fmt::format("<Part><PartNumber>{}</PartNumber><ETag>{}</ETag></Part>", upload.parts,
                              xml_escaped(std::string(response->field("etag").value_or(""))));
    return absl::OkStatus();
  }

  absl::Status join_parts(const UploadState& upload) override {
    const std::string body = fmt::format("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", upload.xml);
    // Joining may take a second for each part.
    const Request request{"POST", upload.key, {{"uploadId", upload.id}}, {}, body, upload.parts * kBytesPerSecondMin};
    const absl::Status status = call_for(request, "CompleteMultipartUpload").status();
    // After a lost response, some stores don't know the upload any more. Nobody else writes this name.
    const bool was_joined = absl::IsFailedPrecondition(status) && message(status).contains("NoSuchUpload") &&
                            read_range({.key = upload.key}, 0, 1).ok();
    return was_joined ? absl::OkStatus() : status;
  }

  void abort_upload(const UploadState& upload) override {
    http_.allow_last_request();  // the parts cost money until they are deleted
    attempt({"DELETE", upload.key, {{"uploadId", upload.id}}}).IgnoreError();
  }

  absl::Status remove_batch(std::span<const std::string> names) override {
    std::string body = "<Delete><Quiet>true</Quiet>";
    for (const std::string& name : names)
      body += fmt::format("<Object><Key>{}</Key></Object>", xml_escaped(url_.prefix + name));
    body += "</Delete>";
    const auto result = call_for({"POST", "", {{"delete", ""}}, {}, body, 1 << 20}, "DeleteResult");
    RETURN_IF_ERROR(result.status());
    return result->contains("/Error") ? failed_precondition(result->first("/Error/Code")) : absl::OkStatus();
  }

  absl::StatusOr<ServiceUrl> address(const Request& request, http::HttpClientRequest& sent) override {
    const absl::StatusOr<AccessKey> key = credentials_.get(url_.region);
    RETURN_IF_ERROR(key.status());
    audit_if_replaced(*key);
    ServiceUrl to = endpoint_.value_or(ServiceUrl{.host = aws_host("s3", url_.region)});
    if (url_.style == "host")
      to.host = fmt::format("{}.{}", url_.bucket, to.host);
    else
      to.path += "/" + url_.bucket;
    if (to.path.empty() || !request.key.empty()) to.path += "/" + uri_encode(request.key, Slashes::kept);
    sent.target = request.query.empty() ? to.path : to.path + "?" + encode_query(request.query);
    sent.fields.emplace_back("host", to.authority());
    sign(sent, *key, url_.region, parts_.clock.unix_nanoseconds());
    return to;
  }

  // A role's temporary keys are replaced every few minutes, and keep their identity.
  void audit_if_replaced(const AccessKey& key) {
    if (parts_.log == nullptr || !key.token.empty()) return;
    const std::string previous = std::exchange(permanent_key_id_, key.id);
    if (!previous.empty() && previous != key.id)
      parts_.log->audited(Audited::setting, LogLevel::info, "reloaded the S3 access key", {{"access-key-id", key.id}});
  }

  absl::StatusCode classify(const http::HttpResponse& response, const XmlTexts& texts,
                            absl::StatusCode usual) override {
    const std::string name = texts.first("/Error/Code");
    const std::string region(response.field("x-amz-bucket-region").value_or(texts.first("/Error/Region")));
    if (response.status == 400 || response.status == 403) credentials_.forget();
    if (name == "NoSuchKey" || name == "NoSuchVersion") return absl::StatusCode::kNotFound;
    const bool has_moved = is_plain_name(region) && region != url_.region;
    if (has_moved) url_.region = region;
    const bool is_transient = has_moved || response.status == 409 || name == "RequestTimeout" ||
                              name == "ExpiredToken" || name == "RequestTimeTooSkewed" || name == "BadDigest" ||
                              name.ends_with("ThrottlingException");
    return is_transient ? absl::StatusCode::kUnavailable : usual;
  }

  const std::optional<ServiceUrl> endpoint_;  // empty: AWS
  CredentialChain credentials_;
  std::string permanent_key_id_;  // of the last request with such a key
  std::shared_ptr<ListedVersions> listed_ = std::make_shared<ListedVersions>();
};

}  // namespace

absl::StatusOr<std::unique_ptr<RemoteStore>> open_s3_bucket(BucketUrl url, const StoreParts& parts) {
  const ReadVariable& variable = parts.variable;
  const absl::StatusOr<AwsSettings> profile = AwsSettings::load(parts.files, variable);
  RETURN_IF_ERROR(profile.status());
  fill_in(url.endpoint, {variable("AWS_ENDPOINT_URL_S3"), variable("AWS_ENDPOINT_URL"), (*profile)["endpoint_url"]});
  if (url.endpoint.empty() && !(*profile)["services"].empty())
    return invalid_argument("`services` in the profile isn't supported; use ?endpoint=URL");
  fill_in(url.region, {variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"), (*profile)["region"], "us-east-1"});
  fill_in(url.ca_file, {variable("AWS_CA_BUNDLE"), (*profile)["ca_bundle"]});
  // AWS's certificate doesn't cover a bucket with a dot.
  fill_in(url.style, {url.endpoint.empty() && url.bucket.find_first_of("._") == std::string::npos ? "host" : "path"});
  if (!is_plain_name(url.region)) return invalid_argument("the region is malformed");
  RETURN_IF_ERROR(check_ca_file(url));
  std::optional<ServiceUrl> endpoint;
  if (!url.endpoint.empty()) {
    absl::StatusOr<ServiceUrl> parsed = parse_service_url(url.endpoint);
    RETURN_IF_ERROR(parsed.status());
    endpoint = *std::move(parsed);
  }
  return std::make_unique<S3Store>(std::move(url), std::move(endpoint), parts);
}

}  // namespace holdfast::s3
