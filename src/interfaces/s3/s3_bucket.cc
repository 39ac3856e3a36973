// S3Store implements RemoteStore with the S3 API, including the view of a versioned bucket at a past time.
#include "absl/strings/str_replace.h"
#include "backup/catalog.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"
#include "s3/remote_store.h"

namespace holdfast::s3 {

namespace {

std::string xml_escaped(const std::string& text) {
  return absl::StrReplaceAll(text, {{"&", "&amp;"}, {"<", "&lt;"}, {">", "&gt;"}});
}

struct ObjectVersion {
  int64_t time = INT64_MIN;
  Query selector = {};  // for reading it; empty if the object is deleted
};
using ObjectVersions = std::map<std::string, ObjectVersion>;

// Keeps each key's last version up to `as_of`. Google has generations instead of version IDs, and a time of deletion
// instead of a delete marker.
absl::Status add_versions(const XmlTexts& page, int64_t as_of, ObjectVersions& versions) {
  for (auto [element, fields] : page.records) {
    const bool is_marker = element == "DeleteMarker";
    if (!is_marker && element != "Version") continue;
    const absl::StatusOr<int64_t> time = parse_time(fields["LastModified"]);
    const absl::StatusOr<int64_t> deleted =
        fields["DeletedTime"].empty() ? INT64_MAX : parse_time(fields["DeletedTime"]);
    const Query selector = fields["Generation"].empty() ? Query{{"versionId", fields["VersionId"]}}
                                                        : Query{{"generation", fields["Generation"]}};
    if (!time.ok() || !deleted.ok() || fields["Key"].empty() || selector.begin()->second.empty())
      return failed_precondition("the list of versions is malformed");
    ObjectVersion& last = versions[fields["Key"]];
    // AWS has whole seconds. Names aren't reused, so a marker follows a version of the same second.
    if (*time <= as_of && (*time > last.time || (*time == last.time && is_marker)))
      last = {*time, is_marker || *deleted <= as_of ? Query() : selector};
  }
  return absl::OkStatus();
}

// Sets `parameter` to the text of `element`, or removes it.
void continue_at(const XmlTexts& page, const char* element, Query& query, const char* parameter) {
  query[parameter] = page.first(element);
  if (query[parameter].empty()) query.erase(parameter);
}

bool is_truncated(const XmlTexts& page) {
  const std::string flag = ascii_lower(trim(page.first("/IsTruncated")));
  return flag.empty() ? !page.first("/NextContinuationToken").empty() : flag != "false";
}

class S3Store final : public RemoteStore {
 public:
  S3Store(BucketUrl url, std::optional<ServiceUrl> endpoint, HostVariant variant, const StoreParts& parts)
      : RemoteStore(std::move(url), parts),
        endpoint_(std::move(endpoint)),
        variant_(variant),
        credentials_(parts.files, parts.clock, parts.variable, http_,
                     !endpoint_ || is_aws_s3(*endpoint_) || url_.provider == "aws" ? Provider::aws : Provider::other) {}

  std::unique_ptr<RemoteStore> clone() const override {
    auto other = std::make_unique<S3Store>(url_, endpoint_, variant_, parts_);
    other->credentials_.copy_key(credentials_);
    other->clock_offset_ = clock_offset_;
    other->listed_ = listed_;
    return other;
  }

  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    Request request{.key = url_.prefix + name};
    if (url_.as_of) {
      if (listed_version(request.key).empty()) RETURN_IF_ERROR(list_versions(request.key, url_.as_of).status());
      request.query = listed_version(request.key);
      if (request.query.empty())
        return failure(absl::StatusCode::kNotFound, request, "it has no version at the as-of time");
    }
    return read_range(request, offset, size);
  }

  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    const std::string prefix = url_.prefix + directory;
    if (url_.as_of) return list_versions(prefix, url_.as_of);
    std::set<std::string> names;
    const auto visit = [&](const XmlTexts& page, Query& query) -> absl::StatusOr<bool> {
      for (const char* path : {"/Contents/Key", "/CommonPrefixes/Prefix"})
        RETURN_IF_ERROR(add_names(page.all(path), prefix, names));
      continue_at(page, "/NextContinuationToken", query, "continuation-token");
      return is_truncated(page);
    };
    const Query query{{"list-type", "2"}, {"delimiter", "/"}, {"max-keys", "1000"}, {"prefix", prefix}};
    RETURN_IF_ERROR(visit_pages({.query = query, .roots = {"ListBucketResult"}}, visit));
    return std::vector(names.begin(), names.end());
  }

  absl::StatusOr<std::vector<std::string>> list_with_deleted(const std::string& directory) override {
    return list_versions(url_.prefix + directory, std::nullopt);
  }

 private:
  // Shared with the clones, so that a read needs no listing of its own.
  struct ListedVersions {
    Mutex mutex;
    std::map<std::string, Query> selectors ABSL_GUARDED_BY(mutex);
  };

  Query listed_version(const std::string& key) {
    const MutexLock lock(listed_->mutex);
    return listed_->selectors[key];
  }

  // Returns the objects that existed at `as_of`, or at any time, and all directories. A store without versions may
  // respond with an ordinary listing, which has the same root element as Google's.
  absl::StatusOr<std::vector<std::string>> list_versions(const std::string& prefix, std::optional<int64_t> as_of) {
    std::set<std::string> names;
    ObjectVersions versions;
    const auto visit = [&](const XmlTexts& page, Query& query) -> absl::StatusOr<bool> {
      if (page.contains("/Contents")) return absl::UnimplementedError("the store doesn't list versions");
      RETURN_IF_ERROR(add_names(page.all("/CommonPrefixes/Prefix"), prefix, names));
      RETURN_IF_ERROR(add_versions(page, as_of.value_or(INT64_MIN), versions));
      continue_at(page, "/NextKeyMarker", query, "key-marker");
      continue_at(page, "/NextVersionIdMarker", query, "version-id-marker");
      continue_at(page, "/NextMarker", query, "marker");
      continue_at(page, "/NextGenerationMarker", query, "generation-marker");
      return is_truncated(page);
    };
    RETURN_IF_ERROR(visit_pages(
        {.query = {{"versions", ""}, {"delimiter", "/"}, {"prefix", prefix}},
         .roots = {"ListVersionsResult", "ListBucketResult", "ListBucketVersionsResult", "ListObjectVersionsResult"}},
        visit));
    const MutexLock lock(listed_->mutex);
    for (const auto& [key, version] : versions) {
      if (as_of && version.selector.empty()) continue;
      if (as_of) listed_->selectors[key] = version.selector;
      RETURN_IF_ERROR(add_names({key}, prefix, names));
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
      const auto begun = call({.method = "POST",
                               .key = upload.key,
                               .query = {{"uploads", ""}},
                               .fields = encryption_fields(),
                               .roots = {"InitiateMultipartUploadResult", "InitiateMultipartUpload"}});
      RETURN_IF_ERROR(begun.status());
      upload.id = begun->document.first("/UploadId");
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
    const Request request{.method = "POST",
                          .key = upload.key,
                          .query = {{"uploadId", upload.id}},
                          .body = body,
                          .roots = {"CompleteMultipartUploadResult", "CompleteMultipartUpload"},
                          .work = time_to_join(upload)};
    const absl::Status status = call(request).status();
    // After a lost response, some stores don't know the upload any more. Nobody else writes this name.
    const bool was_joined = absl::IsFailedPrecondition(status) && message(status).contains("NoSuchUpload") &&
                            read_range({.key = upload.key}, 0, 1).ok();
    return was_joined ? absl::OkStatus() : status;
  }

  void abort_upload(const UploadState& upload) override {
    http_.allow_last_request();  // the parts cost money until they are deleted
    attempt({"DELETE", upload.key, {{"uploadId", upload.id}}}).IgnoreError();
  }

  absl::StatusOr<std::string> remove_batch(std::span<const std::string> names) override {
    std::string body = "<Delete><Quiet>true</Quiet>";
    for (const std::string& name : names)
      body += fmt::format("<Object><Key>{}</Key></Object>", xml_escaped(url_.prefix + name));
    body += "</Delete>";
    ASSIGN_OR_RETURN(const Reply reply,
                     call({"POST", "", {{"delete", ""}}, {}, body, {"DeleteResult"}, std::chrono::seconds(10)}));
    std::string refusal;
    for (auto [element, fields] : reply.document.records) {
      if (element != "Error" || fields["Code"] == "NoSuchKey") continue;
      refusal = go_quote(abbreviate(fmt::format("{}: {}: {}", fields["Key"], fields["Code"], fields["Message"]), 600));
      if (is_transient_code(fields["Code"])) return absl::UnavailableError(refusal);
    }
    return refusal;
  }

  absl::StatusOr<ServiceUrl> address(const Request& request, http::HttpClientRequest& sent) override {
    const absl::StatusOr<AccessKey> key = credentials_.get(url_.region);
    RETURN_IF_ERROR(key.status());
    audit_if_replaced(*key);
    ServiceUrl to = endpoint_.value_or(ServiceUrl{.host = aws_host("s3", url_.region, variant_)});
    if (url_.style == "host")
      to.host = fmt::format("{}.{}", url_.bucket, to.host);
    else
      to.path += "/" + url_.bucket;
    if (to.path.empty() || !request.key.empty()) to.path += "/" + uri_encode(request.key, Slashes::kept);
    if (!redirect_.empty()) {
      ASSIGN_OR_RETURN(to, follow_redirect(to, *key));
    }
    sent.target = request.query.empty() ? to.path : to.path + "?" + encode_query(request.query);
    sent.fields.emplace_back("host", to.authority());
    sign(sent, *key, url_.region, server_time());
    return to;
  }

  // A redirect must not take a request out of TLS, or a session token to a stranger.
  absl::StatusOr<ServiceUrl> follow_redirect(const ServiceUrl& from, const AccessKey& key) const {
    absl::StatusOr<ServiceUrl> to = parse_service_url(redirect_.substr(0, redirect_.find('?')));
    if (!to.ok() || (from.is_tls && !to->is_tls) || (!key.token.empty() && to->host != from.host && !is_aws_s3(*to)))
      return failed_precondition(fmt::format("{} redirects to {}, which isn't trusted; check the endpoint",
                                             from.authority(), to.ok() ? to->authority() : "a malformed URL"));
    to->path = to->path.empty() ? "/" : uri_encode(percent_decode(to->path), Slashes::kept);
    return to;
  }

  // A role's temporary keys are replaced every few minutes, and keep their identity.
  void audit_if_replaced(const AccessKey& key) {
    if (parts_.log == nullptr || !key.token.empty()) return;
    const std::string previous = std::exchange(permanent_key_id_, key.id);
    if (!previous.empty() && previous != key.id)
      parts_.log->audited(Audited::setting, LogLevel::info, "reloaded the S3 access key", {{"access-key-id", key.id}});
  }

  bool adapt(const http::HttpResponse& response, const ServiceError& error) override {
    const std::string region(response.field("x-amz-bucket-region").value_or(error.texts.first("/Error/Region")));
    const bool has_moved = is_plain_name(region) && region != url_.region;
    if (has_moved) url_.region = region;
    if (const auto location = response.field("location"); location && (error.status == 307 || error.status == 308)) {
      redirect_ = *location;
      return true;
    }
    if (error.rejects_the_key()) credentials_.forget();
    const bool suspects_key = error.rejects_the_key() || ((error.status == 400 || error.status == 403) &&
                                                          error.kind() == absl::StatusCode::kFailedPrecondition);
    return (suspects_key && credentials_.refresh()) || has_moved;
  }

  const std::optional<ServiceUrl> endpoint_;  // empty: AWS
  const HostVariant variant_;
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
  return std::make_unique<S3Store>(std::move(url), std::move(endpoint), HostVariant::choose(*profile, variable), parts);
}

}  // namespace holdfast::s3
