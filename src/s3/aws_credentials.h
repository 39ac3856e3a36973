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
std::string process_variable(const char* name);

class AwsSettings {
 public:
  // Errors: a file or profile that a variable names can't be read.
  static absl::StatusOr<AwsSettings> load(env::FileSystem& files, const ReadVariable& variable);
  // Returns the setting of the chosen profile, or an empty string.
  std::string operator[](const std::string& name) const;

 private:
  bool add_section(std::string_view file, const std::string& section);
  std::map<std::string, std::string> values_;
};

// Returns "SERVICE.REGION.amazonaws.com", or the name in China.
std::string aws_host(std::string_view service, const std::string& region);

class CredentialChain {
 public:
  // `s3_endpoint` is empty for AWS.
  CredentialChain(env::FileSystem& files, const env::Clock& clock, ReadVariable variable, BlockingHttp& http,
                  std::string s3_endpoint)
      : files_(files),
        clock_(clock),
        variable_(std::move(variable)),
        http_(http),
        s3_endpoint_(std::move(s3_endpoint)) {}

  // Reads the source again every few minutes, and keeps the last key while that fails. Unavailable if a retry may help.
  absl::StatusOr<AccessKey> get(const std::string& region);
  // Must be called when the key was refused.
  void forget() { key_ = {}; }

 private:
  absl::StatusOr<AccessKey> find(const std::string& region);
  absl::StatusOr<AccessKey> assume_role(const std::string& role, const std::string& token_file,
                                        const std::string& region);
  absl::StatusOr<AccessKey> query_container(const std::string& url);
  absl::StatusOr<AccessKey> query_instance();
  absl::StatusOr<std::string> fetch(const std::string& url, http::HttpClientRequest request);

  env::FileSystem& files_;
  const env::Clock& clock_;
  const ReadVariable variable_;
  BlockingHttp& http_;
  const std::string s3_endpoint_;
  AccessKey key_;
  env::Instant read_at_;
};

}  // namespace holdfast::s3
