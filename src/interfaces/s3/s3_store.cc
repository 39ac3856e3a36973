#include "s3/s3_store.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"
#include "s3/remote_store.h"

namespace holdfast::s3 {

namespace {

using UrlParameters = std::map<std::string_view, std::string*>;

// `text` is empty, or begins with the question mark.
absl::Status read_parameters(std::string_view text, const UrlParameters& parameters) {
  while (text.size() > 1) {
    const std::string_view pair = text.substr(1, text.find('&', 1) - 1), name = pair.substr(0, pair.find('='));
    text.remove_prefix(pair.size() + 1);
    const auto found = parameters.find(name);
    if (found == parameters.end()) {
      std::string known;
      for (const auto& parameter : parameters) known.append(known.empty() ? "" : ", ").append(parameter.first);
      const bool may_be_secret = pair.size() <= name.size() + 2;  // without a value, or base64
      return invalid_argument(
          fmt::format("unknown parameter{}; there are {}", may_be_secret ? "" : " " + go_quote(name), known));
    }
    if (pair.size() <= name.size() + 1 || !found->second->empty())
      return invalid_argument(fmt::format("the parameter {} needs exactly one value", name));
    *found->second = percent_decode(pair.substr(name.size() + 1));
  }
  return absl::OkStatus();
}

absl::Status parse_parameters(std::string_view text, BucketUrl& url) {
  std::string as_of;
  UrlParameters parameters = {{"endpoint", &url.endpoint}, {"ca-file", &url.ca_file}, {"provider", &url.provider}};
  if (url.account.empty())
    parameters.insert({{"region", &url.region},
                       {"style", &url.style},
                       {"sse", &url.sse},
                       {"sse-kms-key-id", &url.sse_kms_key_id},
                       {"as-of", &as_of}});
  RETURN_IF_ERROR(read_parameters(text, parameters));
  if (!url.style.empty() && url.style != "path" && url.style != "host")
    return invalid_argument("the style must be path or host");
  if (const char* own = url.account.empty() ? "aws" : "azure"; !url.provider.empty() && url.provider != own)
    return invalid_argument(fmt::format("provider must be {}, or be left out", own));
  if (!url.sse.empty() && url.sse != "AES256" && url.sse != "aws:kms")
    return invalid_argument("sse must be AES256 or aws:kms");
  if (!url.sse_kms_key_id.empty() && url.sse != "aws:kms") return invalid_argument("sse-kms-key-id needs sse=aws:kms");
  if (as_of.empty()) return absl::OkStatus();
  const absl::StatusOr<int64_t> time = parse_time(as_of);
  if (!time.ok()) return invalid_argument(fmt::format("as-of must be a time: {}", message(time.status())));
  url.as_of = *time;
  return absl::OkStatus();
}

}  // namespace

bool is_plain_name(std::string_view text) {
  return !text.empty() &&
         std::ranges::all_of(text, [](char c) { return absl::ascii_isalnum(c) || c == '-' || c == '.' || c == '_'; });
}

void fill_in(std::string& setting, std::initializer_list<std::string> sources) {
  for (const std::string& source : sources)
    if (setting.empty()) setting = source;
}

absl::Status check_ca_file(const BucketUrl& url) {
  return url.ca_file.empty() ? absl::OkStatus()
                             : tls::TlsContext::for_client({.trusted_ca_file = url.ca_file}).status();
}

absl::StatusOr<BucketUrl> parse_bucket_url(std::string_view text) {
  const Url parts = split_url(text);
  if (parts.scheme != "s3" && parts.scheme != "azure")
    return invalid_argument(
        "it must be s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX, or a directory that begins with / or ./");
  text = parts.path;
  const std::string_view path = text.substr(0, text.find('?'));
  BucketUrl url{.bucket = parts.host};
  if (!parts.user.empty() || !is_plain_name(url.bucket) || path.starts_with('#'))
    return invalid_argument("the name of the bucket or account is malformed; specify a server with ?endpoint=URL");
  url.prefix = trim(path, "/");
  if (!url.prefix.empty()) url.prefix += '/';
  for (const char* odd : {"//", "/./", "/../"})
    if (("/" + url.prefix).contains(odd)) return invalid_argument(fmt::format("the prefix must not contain {}", odd));
  if (parts.scheme == "azure") {
    url.account = std::exchange(url.bucket, url.prefix.substr(0, url.prefix.find('/')));
    url.prefix.erase(0, url.bucket.size() + 1);
    if (!is_plain_name(url.bucket)) return invalid_argument("it must be azure://ACCOUNT/CONTAINER/PREFIX");
  }
  RETURN_IF_ERROR(parse_parameters(text.substr(path.size()), url));
  return url;
}

absl::StatusOr<std::unique_ptr<RemoteStore>> open_remote_store(const std::string& url, const StoreParts& parts,
                                                               StoreAccess access) {
  const bool writes = access == StoreAccess::read_write;
  const auto refuse = [&](std::string_view why) {
    return invalid_argument(fmt::format("{}: {}", writes ? "--backup-url" : "the backup's URL", why));
  };
  const absl::StatusOr<BucketUrl> parsed = parse_bucket_url(url);
  if (!parsed.ok()) return refuse(message(parsed.status()));
  if (writes && parsed->as_of) return refuse("as-of is read-only; use it in --restore-source or with holdfastutl");
  auto store = parsed->account.empty() ? open_s3_bucket(*parsed, parts) : open_azure_container(*parsed, parts);
  if (!store.ok()) return refuse(message(store.status()));
  return store;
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
  return open_remote_store(url, parts, StoreAccess::read_write);
}

}  // namespace holdfast::s3
