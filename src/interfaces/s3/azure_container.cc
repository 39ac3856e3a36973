// AzureStore implements RemoteStore with the block blobs of Azure Blob Storage.
#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "base/errors.h"
#include "base/text.h"
#include "env/text_file.h"
#include "fmt/format.h"
#include "json/reader.h"
#include "s3/remote_store.h"

namespace holdfast::s3 {

namespace {

constexpr env::Duration kAzureTokenRefresh = std::chrono::minutes(4);

// Without a key or a shared access signature, the store uses the token of a workload identity or managed identity.
struct AzureCredentials {
  std::string key, sas;
  std::string token = {};
  env::Instant token_read_at = {};
};

std::string connection_setting(const std::string& connection_string, const std::string& name) {
  const std::vector<std::string> pairs = absl::StrSplit(connection_string, ';');
  for (const std::string_view pair : pairs)
    if (const size_t equals = pair.find('=');
        equals != std::string_view::npos && ascii_lower(trim(pair.substr(0, equals))) == ascii_lower(name))
      return std::string(trim(pair.substr(equals + 1)));
  return "";
}

struct AzureSettings {
  AzureCredentials credentials;
  std::string endpoint;
};

absl::StatusOr<AzureSettings> read_azure_settings(const BucketUrl& url, const StoreParts& parts) {
  const ReadVariable& variable = parts.variable;
  std::string connection = variable("AZURE_STORAGE_CONNECTION_STRING");
  if (const std::string file = variable("AZURE_STORAGE_CONNECTION_STRING_FILE"); connection.empty() && !file.empty()) {
    ASSIGN_OR_RETURN(const std::string text, env::read_text_file(parts.files, file, 1 << 20));
    connection = trim(text);
    if (connection.empty()) return invalid_argument(fmt::format("{} has no connection string", file));
  }
  const auto setting = [&](const char* in_connection, const char* name) {
    return connection.empty() ? variable(name) : connection_setting(connection, in_connection);
  };
  const std::optional<std::string> key = decode_base64(setting("AccountKey", "AZURE_STORAGE_KEY"));
  const std::string sas(trim(setting("SharedAccessSignature", "AZURE_STORAGE_SAS_TOKEN"), "?"));
  if (!key) return invalid_argument("the storage account's key isn't base64");
  if (!connection.empty() && key->empty() && sas.empty())
    return invalid_argument(
        "the connection string needs an AccountKey or a SharedAccessSignature, even for an emulator. To use an "
        "identity, unset it");
  if (!std::ranges::all_of(sas, absl::ascii_isgraph)) return invalid_argument("the SAS token must be URL-encoded");
  if (const std::string account = setting("AccountName", "AZURE_STORAGE_ACCOUNT");
      !account.empty() && account != url.account)
    return invalid_argument(
        fmt::format("the AZURE_STORAGE_* variables are for the account {}, not {}", go_quote(account), url.account));
  std::string suffix = connection_setting(connection, "EndpointSuffix"), endpoint = url.endpoint;
  fill_in(suffix, {"core.windows.net"});
  fill_in(endpoint, {setting("BlobEndpoint", "AZURE_STORAGE_SERVICE_ENDPOINT"),
                     fmt::format("https://{}.blob.{}", url.account, suffix)});
  return AzureSettings{{*key, sas}, endpoint};
}

size_t count_occurrences(std::string_view text, std::string_view part) {
  size_t count = 0;
  for (size_t at = text.find(part); at != std::string_view::npos; at = text.find(part, at + 1)) ++count;
  return count;
}

bool is_azure_blob(const ServiceUrl& url) {
  return url.is_tls &&
         (url.host.ends_with(".blob.core.windows.net") || url.host.ends_with(".blob.core.usgovcloudapi.net") ||
          url.host.ends_with(".blob.core.chinacloudapi.cn"));
}

class AzureStore final : public RemoteStore {
 public:
  AzureStore(BucketUrl url, ServiceUrl endpoint, AzureCredentials credentials, const StoreParts& parts)
      : RemoteStore(std::move(url), parts), endpoint_(std::move(endpoint)), credentials_(std::move(credentials)) {}

  std::unique_ptr<RemoteStore> clone() const override {
    auto other = std::make_unique<AzureStore>(url_, endpoint_, credentials_, parts_);
    other->clock_offset_ = clock_offset_;
    return other;
  }

  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    return list_blobs(directory, "");
  }

  // An account with a hierarchical namespace has soft deletion, but refuses to list versions.
  absl::StatusOr<std::vector<std::string>> list_with_deleted(const std::string& directory) override {
    auto names = list_blobs(directory, "deleted,versions");
    const bool is_refused = !names.ok() && (http_.last_status() == 400 || http_.last_status() == 409);
    return is_refused ? list_blobs(directory, "deleted") : names;
  }

  // With a hierarchical namespace, directories outlive their blobs.
  absl::Status remove(const std::vector<std::string>& names) override {
    RETURN_IF_ERROR(RemoteStore::remove(names));
    std::string directory = names.empty() ? "." : env::parent_of(names.back());
    for (; directory != "."; directory = env::parent_of(directory)) {
      const auto rest = list(directory + "/");
      if (!rest.ok() || !rest->empty() || !attempt({"DELETE", url_.prefix + directory}).ok()) break;
    }
    return absl::OkStatus();
  }

 private:
  absl::StatusOr<std::vector<std::string>> list_blobs(const std::string& directory, const std::string& include) {
    const std::string prefix = url_.prefix + directory;
    std::set<std::string> names;
    const auto visit = [&](const XmlTexts& page, Query& query) -> absl::StatusOr<bool> {
      for (const char* path : {"/Blobs/Blob/Name", "/Blobs/BlobPrefix/Name"})
        RETURN_IF_ERROR(add_names(page.all(path), prefix, names));
      if (page.contains("/Containers")) return failed_precondition("this is a list of containers; check the endpoint");
      query["marker"] = page.first("/NextMarker");
      return !query["marker"].empty();
    };
    Query query{{"restype", "container"}, {"comp", "list"}, {"delimiter", "/"}, {"maxresults", "1000"}};
    if (!prefix.empty()) query["prefix"] = prefix;
    if (!include.empty()) query["include"] = include;
    RETURN_IF_ERROR(visit_pages({.query = query, .roots = {"EnumerationResults"}}, visit));
    return std::vector(names.begin(), names.end());
  }

  absl::Status put_whole(const std::string& key, std::string_view bytes) override {
    return put({"PUT", key, {}, {{"x-ms-blob-type", "BlockBlob"}}, bytes});
  }

  absl::Status put_part(UploadState& upload, std::string_view bytes) override {
    const std::string id = encode_base64(fmt::format("{:06}", upload.parts));  // all must have the same length
    upload.xml += fmt::format("<Latest>{}</Latest>", id);
    return put({"PUT", upload.key, {{"comp", "block"}, {"blockid", id}}, {}, bytes});
  }

  absl::Status join_parts(const UploadState& upload) override {
    const std::string body =
        fmt::format(R"(<?xml version="1.0" encoding="utf-8"?><BlockList>{}</BlockList>)", upload.xml);
    return put({"PUT", upload.key, {{"comp", "blocklist"}}, {}, body, {}, time_to_join(upload)});
  }

  absl::Status put(const Request& request) {
    const auto response = call(request);
    if (!response.ok() || response->status == 201) return response.status();
    return failure(absl::StatusCode::kFailedPrecondition, request,
                   "the response isn't 201 Created; check the endpoint");
  }

  absl::StatusOr<std::string> remove_batch(std::span<const std::string> names) override {
    const std::string boundary = fmt::format("batch_00000000-0000-4000-8000-{:012x}", parts_.random.next() >> 16);
    std::string body;
    for (size_t i = 0; i < names.size(); ++i) {
      http::HttpClientRequest inner{.method = "DELETE"};
      RETURN_IF_ERROR(authorize({.key = url_.prefix + names[i]}, inner));
      body += fmt::format(
          "--{}\r\nContent-Type: application/http\r\nContent-Transfer-Encoding: binary\r\n"
          "Content-ID: {}\r\n\r\nDELETE {} HTTP/1.1\r\n",
          boundary, i, inner.target);
      for (const auto& [name, value] : inner.fields) body += fmt::format("{}: {}\r\n", name, value);
      body += "Content-Length: 0\r\n\r\n";
    }
    body += fmt::format("--{}--\r\n", boundary);
    const http::HttpFields fields = {{"content-type", "multipart/mixed; boundary=" + boundary}};
    const auto response =
        call({"POST", "", {{"restype", "container"}, {"comp", "batch"}}, fields, body, {}, std::chrono::seconds(10)});
    RETURN_IF_ERROR(response.status());
    const size_t gone = count_occurrences(response->body, "\nHTTP/1.1 202") +
                        count_occurrences(response->body, "\nx-ms-error-code: BlobNotFound");
    if (gone == names.size()) return "";
    return failed_precondition("the batch hasn't deleted all blobs");  // single requests will tell why
  }

  absl::StatusOr<ServiceUrl> address(const Request& request, http::HttpClientRequest& sent) override {
    sent.fields.emplace_back("x-ms-version", "2021-08-06");  // forbidden inside a batch
    RETURN_IF_ERROR(authorize(request, sent));
    return endpoint_;
  }

  absl::Status authorize(const Request& request, http::HttpClientRequest& sent) {
    std::string path = endpoint_.path + "/" + url_.bucket, query = encode_query(request.query);
    if (!request.key.empty()) path += "/" + uri_encode(request.key, Slashes::kept);
    const absl::Time now = absl::FromUnixNanos(server_time());
    sent.fields.emplace_back("x-ms-date", absl::FormatTime("%a, %d %b %Y %H:%M:%S GMT", now, absl::UTCTimeZone()));
    if (!credentials_.key.empty()) {
      sign_with_key(path, request.query, sent);
    } else if (!credentials_.sas.empty()) {
      query += (query.empty() ? "" : "&") + credentials_.sas;
    } else {
      RETURN_IF_ERROR(refresh_token());
      sent.fields.emplace_back("authorization", "Bearer " + credentials_.token);
    }
    sent.target = query.empty() ? path : path + "?" + query;
    return absl::OkStatus();
  }

  // Follows Microsoft's "Authorize with Shared Key". The empty lines stand for headers that are never sent.
  void sign_with_key(const std::string& path, const Query& query, http::HttpClientRequest& sent) const {
    std::ranges::sort(sent.fields);
    const auto field = [&](const char* name) { return http::find_field(sent.fields, name).value_or(""); };
    std::string text = fmt::format("{}\n\n\n{}\n{}\n{}\n\n\n\n\n\n{}\n", sent.method,
                                   sent.body.empty() ? "" : std::to_string(sent.body.size()), field("content-md5"),
                                   field("content-type"), field("range"));
    for (const auto& [name, value] : sent.fields)
      if (name.starts_with("x-ms-")) text += fmt::format("{}:{}\n", name, value);
    text += "/" + url_.account + path;
    for (const auto& [name, value] : query) text += fmt::format("\n{}:{}", name, value);
    sent.fields.emplace_back("authorization", fmt::format("SharedKey {}:{}", url_.account,
                                                          absl::Base64Escape(hmac(credentials_.key, text))));
  }

  // Keeps the previous token if it gets no new one.
  absl::Status refresh_token() {
    const env::Instant now = parts_.clock.now();
    was_token_cached_ = !std::exchange(is_token_due_, false) && !credentials_.token.empty() &&
                        now - credentials_.token_read_at < kAzureTokenRefresh;
    if (was_token_cached_) return absl::OkStatus();
    credentials_.token_read_at = now;
    const absl::StatusOr<std::string> text = request_token();
    std::string token;
    const auto visit = [&](std::string_view name, json::JsonReader& value) {
      return name == "access_token" ? value.string(token) : value.skip();
    };
    if (text.ok() && json::JsonReader(*text).object(visit) && !token.empty()) credentials_.token = token;
    if (!credentials_.token.empty()) return absl::OkStatus();
    return credentials_error("Azure (AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN, or an identity)",
                             text.ok() ? absl::UnavailableError("the response has no token") : text.status());
  }

  absl::StatusOr<std::string> request_token() {
    const ReadVariable& variable = parts_.variable;
    const std::string file = variable("AZURE_FEDERATED_TOKEN_FILE"), client = variable("AZURE_CLIENT_ID");
    std::string host(trim(variable(file.empty() ? "AZURE_POD_IDENTITY_AUTHORITY_HOST" : "AZURE_AUTHORITY_HOST"), "/"));
    fill_in(host, {file.empty() ? "http://169.254.169.254" : "https://login.microsoftonline.com"});
    if (file.empty()) {
      Query query{{"api-version", "2018-02-01"}, {"resource", "https://storage.azure.com/"}};
      if (!client.empty()) query["client_id"] = client;
      return fetch_credentials(http_, host + "/metadata/identity/oauth2/token?" + encode_query(query),
                               {.fields = {{"metadata", "true"}}});
    }
    const absl::StatusOr<std::string> assertion = env::read_text_file(parts_.files, file, 1 << 20);
    RETURN_IF_ERROR(assertion.status());
    const Query form{{"client_assertion", std::string(trim(*assertion))},
                     {"client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"},
                     {"client_id", client},
                     {"grant_type", "client_credentials"},
                     {"scope", "https://storage.azure.com/.default"}};
    return fetch_credentials(http_, fmt::format("{}/{}/oauth2/v2.0/token", host, variable("AZURE_TENANT_ID")),
                             {.method = "POST",
                              .fields = {{"content-type", "application/x-www-form-urlencoded"}},
                              .body = encode_query(form)});
  }

  // A token may have expired, or the file with the connection string may have a new key.
  bool adapt(const http::HttpResponse&, const ServiceError& error) override {
    if (error.status != 401 && error.status != 403) return false;
    if (!credentials_.token.empty()) {
      if (error.status == 401) credentials_.token.clear();
      is_token_due_ = true;
      return was_token_cached_;
    }
    const absl::StatusOr<AzureSettings> settings = read_azure_settings(url_, parts_);
    if (!settings.ok()) return false;
    const AzureCredentials before = std::exchange(credentials_, settings->credentials);
    return before.key != credentials_.key || before.sas != credentials_.sas;
  }

  const ServiceUrl endpoint_;
  AzureCredentials credentials_;
  bool is_token_due_ = false, was_token_cached_ = false;
};

}  // namespace

absl::StatusOr<std::unique_ptr<RemoteStore>> open_azure_container(BucketUrl url, const StoreParts& parts) {
  ASSIGN_OR_RETURN(const AzureSettings settings, read_azure_settings(url, parts));
  const absl::StatusOr<ServiceUrl> endpoint = parse_service_url(settings.endpoint);
  RETURN_IF_ERROR(endpoint.status());
  RETURN_IF_ERROR(check_ca_file(url));
  if (settings.credentials.key.empty() && settings.credentials.sas.empty() && !is_azure_blob(*endpoint) &&
      url.provider != "azure")
    return invalid_argument(
        "set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN. The token of an Azure identity is sent to this "
        "endpoint only if the URL has provider=azure");
  return std::make_unique<AzureStore>(std::move(url), *endpoint, settings.credentials, parts);
}

}  // namespace holdfast::s3
