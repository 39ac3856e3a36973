// open_store() returns the object store for a --backup-url: an S3 bucket, an Azure container, or a local directory.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "backup/object_store.h"
#include "base/log.h"
#include "s3/aws_credentials.h"

namespace holdfast::s3 {

inline constexpr size_t kPartBytes = 16 << 20;  // a larger object is uploaded in parts; less with little memory

// s3://BUCKET/PREFIX?PARAMETERS or azure://ACCOUNT/CONTAINER/PREFIX?PARAMETERS; see docs/object-stores.md.
struct BucketUrl {
  std::string account;  // empty for S3
  std::string bucket;   // or container
  std::string prefix;   // empty, or ends with a slash
  std::string endpoint, region, style, ca_file, provider, sse, sse_kms_key_id;
  std::optional<int64_t> as_of;  // Unix nanoseconds
};
// InvalidArgument if it is malformed, or has an unknown parameter.
absl::StatusOr<BucketUrl> parse_bucket_url(std::string_view text);

// Returns the local path if `url` (the value of --backup-url) is a file:// URL, is ".", or starts with "/", "./" or
// "../". Otherwise returns an empty string.
std::string directory_of(const std::string& url);

// All must outlive the store.
struct StoreParts {
  env::FileSystem& files;
  const env::Clock& clock;
  env::RandomSource& random;
  ReadVariable variable = process_variable;
  Logger* log = nullptr;               // for a replaced access key; may be null
  uint64_t memory_bytes = UINT64_MAX;  // of the process; see scale_to_memory()
};
// Sends no request. InvalidArgument for wrong settings. The store retries a failed request for a few seconds.
absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_store(const std::string& url, const StoreParts& parts);

}  // namespace holdfast::s3
