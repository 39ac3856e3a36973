#include "s3/aws_credentials.h"

#include <algorithm>
#include <array>
#include <cstdlib>

#include "absl/strings/ascii.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "env/text_file.h"
#include "fmt/format.h"
#include "json/reader.h"
#include "s3/service_error.h"

namespace holdfast::s3 {

namespace {

constexpr uint64_t kFileBytesMax = 1 << 20;
// AWS offers a new key at least five minutes before the old one expires.
constexpr env::Duration kRefreshInterval = std::chrono::minutes(4);

struct Partition {
  std::string_view regions, domain, dual_stack_domain;  // `regions` is their prefix
};
constexpr auto kPartitions = std::to_array<Partition>({{"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
                                                       {"eusc-", "amazonaws.eu", "api.amazonwebservices.eu"},
                                                       {"us-iso-", "c2s.ic.gov", "api.aws.ic.gov"},
                                                       {"us-isob-", "sc2s.sgov.gov", "api.aws.scloud"},
                                                       {"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"},
                                                       {"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"},
                                                       {"", "amazonaws.com", "api.aws"}});

bool has_key_source(const ReadVariable& variable) {
  return std::ranges::any_of(std::array{"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE",
                                        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"},
                             [&](const char* name) { return !variable(name).empty(); });
}

absl::StatusOr<AccessKey> parse_json_key(const absl::StatusOr<std::string>& text) {
  RETURN_IF_ERROR(text.status());
  AccessKey key;
  const bool is_whole = json::JsonReader(*text).object([&](std::string_view name, json::JsonReader& value) {
    if (name == "AccessKeyId") return value.string(key.id);
    if (name == "SecretAccessKey") return value.string(key.secret);
    return name == "Token" ? value.string(key.token) : value.skip();
  });
  if (!is_whole) return absl::UnavailableError("the response isn't JSON");
  return key;
}

absl::Status foreign_endpoint_error() {
  return failed_precondition(
      "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, to a key of this store. The "
      "credentials of an AWS role are sent to an endpoint outside AWS only if the URL has provider=aws");
}

}  // namespace

// A Kubernetes secret often ends with a newline by mistake.
std::string process_variable(const char* name) {
  const char* const value = std::getenv(name);
  return std::string(trim(value != nullptr ? value : ""));
}

HostVariant HostVariant::choose(const AwsSettings& profile, const ReadVariable& variable) {
  return {ascii_lower(profile.get(variable, "use_fips_endpoint")) == "true",
          ascii_lower(profile.get(variable, "use_dualstack_endpoint")) == "true"};
}

std::string aws_host(std::string_view service, const std::string& region, HostVariant variant) {
  const Partition& partition =
      *std::ranges::find_if(kPartitions, [&](const Partition& each) { return region.starts_with(each.regions); });
  const bool is_s3 = service == "s3";
  const bool is_always_fips = !is_s3 && !variant.is_dual_stack && region.starts_with("us-gov-");
  return fmt::format("{}{}{}.{}.{}", service, variant.is_fips && !is_always_fips ? "-fips" : "",
                     is_s3 && variant.is_dual_stack ? ".dualstack" : "", region,
                     !is_s3 && variant.is_dual_stack ? partition.dual_stack_domain : partition.domain);
}

bool is_aws_s3(const ServiceUrl& endpoint) {
  std::string host = "." + ascii_lower(endpoint.host);
  const auto strip = [&](std::string_view suffix) {
    const bool is_found = host.ends_with(suffix);
    if (is_found) host.resize(host.size() - suffix.size());
    return is_found;
  };
  const auto last_label = [&] { return host.empty() ? "" : host.substr(host.rfind('.')); };
  const auto is_service = [&] { return last_label() == ".s3" || last_label().starts_with(".s3-"); };
  const auto strip_domain = [&](const Partition& each) { return strip(fmt::format(".{}", each.domain)); };
  if (!endpoint.is_tls || std::ranges::none_of(kPartitions, strip_domain)) return false;
  strip(".vpce");
  if (!is_service() && last_label().contains('-')) strip(last_label());  // the region
  strip(".dualstack");
  return is_service();
}

absl::Status credentials_error(std::string_view service, const absl::Status& cause) {
  if (absl::IsCancelled(cause)) return cause;
  const bool is_transient = absl::IsUnavailable(cause) || absl::IsDeadlineExceeded(cause);
  return make_status(is_transient ? absl::StatusCode::kUnavailable : absl::StatusCode::kPermissionDenied,
                     fmt::format("no credentials for {}: {}", service, message(cause)));
}

absl::StatusOr<AwsSettings> AwsSettings::load(env::FileSystem& files, const ReadVariable& variable) {
  const std::string chosen = variable("AWS_PROFILE"), profile = chosen.empty() ? "default" : chosen;
  AwsSettings settings;
  bool is_found = profile == "default";
  for (const auto& [name, usual] :
       {std::pair("AWS_CONFIG_FILE", "/.aws/config"), std::pair("AWS_SHARED_CREDENTIALS_FILE", "/.aws/credentials")}) {
    const std::string given = variable(name);
    const auto text = env::read_text_file(files, given.empty() ? variable("HOME") + usual : given, kFileBytesMax);
    const bool may_be_missing = std::string_view(name) == "AWS_CONFIG_FILE" || has_key_source(variable);
    const bool is_skipped =
        given.empty() ? !absl::IsInvalidArgument(text.status()) : may_be_missing && absl::IsNotFound(text.status());
    if (!text.ok() && !is_skipped) return invalid_argument(fmt::format("{}: {}", name, message(text.status())));
    for (const std::string& section : {profile, "profile " + profile})
      is_found |= settings.add_section(text.value_or(""), section);
  }
  if (!is_found) return invalid_argument(fmt::format("AWS_PROFILE: the shared files have no profile {}", profile));
  return settings;
}

bool AwsSettings::add_section(std::string_view file, const std::string& section) {
  bool is_inside = false, is_found = false;
  while (!file.empty()) {
    const std::string_view whole = file.substr(0, file.find('\n')), line = trim(whole);
    file.remove_prefix(std::min(file.size(), whole.size() + 1));
    if (line.starts_with('[')) is_inside = trim(line.substr(1, line.find(']') - 1)) == section;
    is_found |= is_inside;
    if (const size_t equals = line.find('='); is_inside && equals != std::string_view::npos)
      values_[ascii_lower(trim(line.substr(0, equals)))] = trim(line.substr(equals + 1));
  }
  return is_found;
}

std::string AwsSettings::operator[](const std::string& name) const {
  const auto found = values_.find(name);
  return found == values_.end() ? "" : found->second;
}

std::string AwsSettings::get(const ReadVariable& variable, const std::string& name) const {
  const std::string value = variable(("AWS_" + absl::AsciiStrToUpper(name)).c_str());
  return value.empty() ? (*this)[name] : value;
}

absl::StatusOr<AccessKey> CredentialChain::get(const std::string& region) {
  was_cached_ = !std::exchange(is_due_, false) && !key_.id.empty() && clock_.now() - read_at_ < kRefreshInterval;
  if (was_cached_) return key_;
  read_at_ = clock_.now();
  absl::StatusOr<AccessKey> found = find(region);
  if (found.ok() && (found->id.empty() || found->secret.empty()))
    found = failed_precondition("the access key lacks its ID or its secret");
  if (found.ok() && provider_ != Provider::aws && found->id.starts_with("ASIA") && !found->token.empty())
    found = foreign_endpoint_error();  // AWS STS issues the keys with this prefix
  if (found.ok()) key_ = *found;
  if (!key_.id.empty()) return key_;
  return credentials_error("S3", found.status());
}

absl::StatusOr<AccessKey> CredentialChain::find(const std::string& region) {
  AccessKey key{variable_("AWS_ACCESS_KEY_ID"), variable_("AWS_SECRET_ACCESS_KEY"), variable_("AWS_SESSION_TOKEN")};
  if (!key.id.empty() || !key.secret.empty()) return key;
  const bool has_sts = provider_ == Provider::aws || !variable_("AWS_ENDPOINT_URL_STS").empty();
  if (const std::string file = variable_("AWS_WEB_IDENTITY_TOKEN_FILE"); has_sts && !file.empty())
    return assume_role(variable_("AWS_ROLE_ARN"), file, region);

  const absl::StatusOr<AwsSettings> loaded = AwsSettings::load(files_, variable_);
  RETURN_IF_ERROR(loaded.status());
  const AwsSettings& profile = *loaded;
  if (const std::string file = profile["web_identity_token_file"]; !file.empty())
    return has_sts ? assume_role(profile["role_arn"], file, region) : foreign_endpoint_error();
  for (const char* name : {"role_arn", "credential_process", "sso_session", "sso_start_url"})
    if (!profile[name].empty())
      return failed_precondition(
          fmt::format("{} in the profile isn't supported; use `aws configure export-credentials`", name));
  key = {profile["aws_access_key_id"], profile["aws_secret_access_key"], profile["aws_session_token"]};
  if (!key.id.empty() || !key.secret.empty()) return key;

  if (provider_ != Provider::aws) return foreign_endpoint_error();
  if (const std::string path = variable_("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"); !path.empty())
    return query_container("http://169.254.170.2" + path);
  if (const std::string url = variable_("AWS_CONTAINER_CREDENTIALS_FULL_URI"); !url.empty())
    return query_container(url);
  absl::StatusOr<AccessKey> found = query_instance(profile);
  if (found.ok() || absl::IsCancelled(found.status())) return found;
  return make_status(
      found.status().code(),
      fmt::format("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE (EC2's "
                  "metadata service: {})",
                  message(found.status())));
}

absl::StatusOr<std::string> fetch_credentials(BlockingHttp& client, const std::string& url,
                                              http::HttpClientRequest request) {
  const absl::StatusOr<ServiceUrl> to = parse_service_url(url);
  RETURN_IF_ERROR(to.status());
  request.target = to->path + (to->path.empty() || url.ends_with('/') ? "/" : "");
  request.timeout = request.timeout.value_or(std::chrono::seconds(10));
  auto response = client.send(*to, request);
  // The CA file may be only for the store.
  if (client.has_ca_file() && absl::IsUnavailable(response.status()) &&
      message(response.status()).contains("certificate"))
    response = client.send(*to, request, BlockingHttp::Trust::system);
  RETURN_IF_ERROR(response.status());
  if (response->status == 200) return std::string(trim(response->body));
  const ServiceError error(*response);
  // Azure's instance metadata service responds with 404 or 410 while it is being updated.
  const bool is_updating = http::find_field(request.fields, "metadata") && (error.status == 404 || error.status == 410);
  return make_status(
      error.is_transient() || is_updating ? absl::StatusCode::kUnavailable : absl::StatusCode::kFailedPrecondition,
      fmt::format("{} responded with {}", to->authority(), error.text()));
}

absl::StatusOr<AccessKey> CredentialChain::assume_role(const std::string& role, const std::string& token_file,
                                                       const std::string& region) {
  const absl::StatusOr<std::string> token = env::read_text_file(files_, token_file, kFileBytesMax);
  RETURN_IF_ERROR(token.status());
  std::string url = variable_("AWS_ENDPOINT_URL_STS");
  const AwsSettings profile = AwsSettings::load(files_, variable_).value_or(AwsSettings());
  if (url.empty()) url = "https://" + aws_host("sts", region, HostVariant::choose(profile, variable_));
  const std::string session = variable_("AWS_ROLE_SESSION_NAME");
  Query form{{"Action", "AssumeRoleWithWebIdentity"},
             {"RoleSessionName", session.empty() ? "holdfast" : session},
             {"Version", "2011-06-15"},
             {"WebIdentityToken", std::string(trim(*token))}};
  if (!role.empty()) form["RoleArn"] = role;
  const auto response = fetch_credentials(http_, url,
                                          {.method = "POST",
                                           .fields = {{"content-type", "application/x-www-form-urlencoded"}},
                                           .body = encode_query(form)});
  RETURN_IF_ERROR(response.status());
  const XmlTexts texts = parse_xml(*response).value_or(XmlTexts());
  const std::string at = "/AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/";
  if (!texts.contains(at + "AccessKeyId")) return absl::UnavailableError("the response of STS has no key");
  return AccessKey{texts.first(at + "AccessKeyId"), texts.first(at + "SecretAccessKey"),
                   texts.first(at + "SessionToken")};
}

absl::StatusOr<AccessKey> CredentialChain::query_container(const std::string& url) {
  constexpr auto kAgents = std::to_array<std::string_view>({"169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"});
  ASSIGN_OR_RETURN(const ServiceUrl to, parse_service_url(url));
  if (!to.is_tls && !is_loopback_host(to.host) && !std::ranges::contains(kAgents, to.host))
    return failed_precondition(
        "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, a loopback address, or the address of ECS or EKS");
  const std::string file = variable_("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
  const absl::StatusOr<std::string> token =
      file.empty() ? variable_("AWS_CONTAINER_AUTHORIZATION_TOKEN") : env::read_text_file(files_, file, kFileBytesMax);
  RETURN_IF_ERROR(token.status());
  http::HttpClientRequest request;
  if (!token->empty()) request.fields.emplace_back("authorization", trim(*token));
  return parse_json_key(fetch_credentials(http_, url, std::move(request)));
}

absl::StatusOr<AccessKey> CredentialChain::query_instance(const AwsSettings& profile) {
  if (ascii_lower(variable_("AWS_EC2_METADATA_DISABLED")) == "true") return failed_precondition("disabled");
  std::string url(trim(profile.get(variable_, "ec2_metadata_service_endpoint"), "/"));
  const bool is_ipv6 = ascii_lower(profile.get(variable_, "ec2_metadata_service_endpoint_mode")) == "ipv6";
  if (url.empty()) url = is_ipv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
  const auto token = fetch_credentials(http_, url + "/latest/api/token",
                                       {.method = "PUT",
                                        .fields = {{"x-aws-ec2-metadata-token-ttl-seconds", "60"}},
                                        .timeout = std::chrono::seconds(2)});
  RETURN_IF_ERROR(token.status());
  const http::HttpClientRequest request{.fields = {{"x-aws-ec2-metadata-token", *token}}};
  url += "/latest/meta-data/iam/security-credentials/";
  const auto role = fetch_credentials(http_, url, request);
  RETURN_IF_ERROR(role.status());
  return parse_json_key(fetch_credentials(http_, url + *role, request));
}

}  // namespace holdfast::s3
