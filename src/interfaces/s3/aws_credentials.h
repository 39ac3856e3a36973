// CredentialChain finds an access key in the same places as the AWS tools. The first configured source wins:
// environment variables, a web identity token, the shared credentials and config files, the container credentials
// endpoint, and the EC2 instance metadata service.
//
// AwsSettings reads the environment variables and the shared files. All calls block, and are for one thread at a time.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "env/file_system.h"
#include "s3/aws_http.h"

namespace holdfast::s3 {

// Returns an environment variable, or an empty string.
using ReadVariable = std::function<std::string(const char* name)>;
// The ReadVariable for this process's environment. Trims white space from the value.
std::string process_variable(const char* name);

class AwsSettings {
 public:
  // Reads the profile AWS_PROFILE, or "default", from ~/.aws/config and ~/.aws/credentials. AWS_CONFIG_FILE and
  // AWS_SHARED_CREDENTIALS_FILE override the paths. Fails if a file is malformed or unreadable, if the profile is
  // missing, or if the credentials file that the variable names is missing and is the only configured source.
  static absl::StatusOr<AwsSettings> load(env::FileSystem& files, const ReadVariable& variable);
  // Returns the setting of the chosen profile, or an empty string.
  std::string operator[](const std::string& name) const;
  // Returns the setting `name`, unless the environment variable AWS_NAME overrides it.
  std::string get(const ReadVariable& variable, const std::string& name) const;

 private:
  bool add_section(std::string_view file, const std::string& section);
  std::map<std::string, std::string> values_;
};

struct HostVariant {
  bool is_fips = false, is_dual_stack = false;
  static HostVariant choose(const AwsSettings& profile, const ReadVariable& variable);
};
// Returns the host of "s3" or "sts" in the region's partition, such as "s3.eu-west-1.amazonaws.com".
std::string aws_host(std::string_view service, const std::string& region, HostVariant variant);

// True for S3's own HTTPS endpoints, but not for customers' servers under amazonaws.com, such as load balancers.
bool is_aws_s3(const ServiceUrl& endpoint);

// Returns the response body of a service that issues credentials.
absl::StatusOr<std::string> fetch_credentials(BlockingHttp& client, const std::string& url,
                                              http::HttpClientRequest request);
// Returns Unavailable if a retry may help, and otherwise Cancelled or PermissionDenied.
absl::Status credentials_error(std::string_view service, const absl::Status& cause);

enum class Provider : uint8_t { aws, other };

class CredentialChain {
 public:
  // Another provider never gets the credentials of an AWS role, which the platform may supply without being asked.
  CredentialChain(env::FileSystem& files, const env::Clock& clock, ReadVariable variable, BlockingHttp& http,
                  Provider provider)
      : files_(files), clock_(clock), variable_(std::move(variable)), http_(http), provider_(provider) {}

  // Returns the access key, which is cached for four minutes. If a refresh fails, returns the previous key. Without a
  // key, fails with Unavailable if a retry may help.
  absl::StatusOr<AccessKey> get(const std::string& region);
  // Makes the next get() read the key again. Returns false if the last one has just done so.
  bool refresh() {
    is_due_ = true;
    return was_cached_;
  }
  // Drops the cached key, so that it isn't used even if no new one can be had.
  void forget() { key_ = {}; }
  void copy_key(const CredentialChain& other) {
    key_ = other.key_;
    read_at_ = other.read_at_;
  }

 private:
  absl::StatusOr<AccessKey> find(const std::string& region);
  absl::StatusOr<AccessKey> assume_role(const std::string& role, const std::string& token_file,
                                        const std::string& region);
  absl::StatusOr<AccessKey> query_container(const std::string& url);
  absl::StatusOr<AccessKey> query_instance(const AwsSettings& profile);

  env::FileSystem& files_;
  const env::Clock& clock_;
  const ReadVariable variable_;
  BlockingHttp& http_;
  const Provider provider_;
  AccessKey key_;
  env::Instant read_at_;
  bool is_due_ = false, was_cached_ = false;
};

}  // namespace holdfast::s3
