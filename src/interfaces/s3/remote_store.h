// RemoteStore implements what S3 and Azure Blob Storage have in common: retries, ranged reads, paged listings, uploads
// in parts, and deletion in batches. A subclass supplies its provider's requests and signatures.
//
// Unavailable means that a retry may help. A store has one connection, and starts its thread at the first request.
#pragma once

#include <set>
#include <span>

#include "absl/functional/function_ref.h"
#include "env/backoff.h"
#include "s3/s3_store.h"

namespace holdfast::s3 {

class RemoteStore : public backup::ObjectStore {
 public:
  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) override;
  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override;
  absl::Status remove(const std::vector<std::string>& names) override;
  void cancel() override { http_.cancel(); }

  // Returns a store with its own connection for another thread. It begins with this store's credentials.
  virtual std::unique_ptr<RemoteStore> clone() const = 0;
  void disable_retries() { retries_ = false; }
  bool has_responded() const { return has_responded_; }
  static constexpr env::Backoff kBackoff{std::chrono::milliseconds(120), std::chrono::seconds(4)};
  // Sleeps for the next delay of `backoff`, or until cancel() is called.
  void back_off(env::Backoff& backoff) { http_.wait(backoff.next(parts_.clock.now())); }
  void disconnect() { http_.disconnect(); }

 protected:
  struct Request {
    std::string method = "GET";
    std::string key = {};  // with the URL's prefix; empty for the bucket itself
    Query query = {};
    http::HttpFields fields = {};
    std::string_view body = {};
    size_t response_bytes = 0;  // for the timeout
  };
  struct UploadState {
    std::string key;
    std::string id = {};   // if it isn't empty, an unfinished upload must be aborted
    std::string xml = {};  // lists the parts
    size_t parts = 0;      // including the one that is being sent
  };
  // A request may take ten seconds, and as long as its bytes need at this rate.
  static constexpr size_t kBytesPerSecondMin = 100'000;

  RemoteStore(BucketUrl url, const StoreParts& parts)
      : url_(std::move(url)), parts_(parts), http_(parts.clock, url_.ca_file) {}

  // Adds the target and the credentials to `sent`, and returns the server.
  virtual absl::StatusOr<ServiceUrl> address(const Request& request, http::HttpClientRequest& sent) = 0;
  // Returns the code of an error response. `usual` follows from its HTTP status alone.
  virtual absl::StatusCode classify(const http::HttpResponse& response, const XmlTexts& texts,
                                    absl::StatusCode usual) = 0;
  virtual absl::Status put_whole(const std::string& key, std::string_view bytes) = 0;
  virtual absl::Status put_part(UploadState& upload, std::string_view bytes) = 0;
  virtual absl::Status join_parts(const UploadState& upload) = 0;
  virtual void abort_upload(const UploadState& upload) {}
  // Fails if the server refuses the batch or any object in it.
  virtual absl::Status remove_batch(std::span<const std::string> names) = 0;

  absl::StatusOr<http::HttpResponse> attempt(const Request& request);
  absl::StatusOr<http::HttpResponse> call(const Request& request);
  // Expects a document whose root element's name begins with `root`. The returned paths omit that element.
  absl::StatusOr<XmlTexts> call_for(const Request& request, const std::string& root);
  absl::StatusOr<std::string> read_range(Request request, uint64_t offset, size_t size);
  // `visit` returns whether another page follows, and changes the query to request it.
  absl::Status visit_pages(Request request, const std::string& root,
                           absl::FunctionRef<bool(const XmlTexts& page, Query& query)> visit);
  // Adds each of the listed `keys` that can be a name in the directory `prefix`.
  static void add_names(const std::vector<std::string>& keys, const std::string& prefix, std::set<std::string>& names);
  absl::Status failure(absl::StatusCode code, const Request& request, std::string_view why) const;

  BucketUrl url_;  // the server may correct the region
  const StoreParts parts_;
  BlockingHttp http_;

 private:
  class PartUpload;
  absl::Status check_response(const Request& request, const http::HttpResponse& response);

  bool retries_ = true, has_responded_ = false;
};

enum class StoreAccess : uint8_t { read_only, read_write };
// Like open_store(), for a URL that isn't a directory.
absl::StatusOr<std::unique_ptr<RemoteStore>> open_remote_store(const std::string& url, const StoreParts& parts,
                                                               StoreAccess access);
absl::StatusOr<std::unique_ptr<RemoteStore>> open_s3_bucket(BucketUrl url, const StoreParts& parts);
absl::StatusOr<std::unique_ptr<RemoteStore>> open_azure_container(BucketUrl url, const StoreParts& parts);

// True if the text is safe in a host name or a path.
bool is_plain_name(std::string_view text);
// Gives an empty setting the first value that isn't empty.
void fill_in(std::string& setting, std::initializer_list<std::string> sources);
absl::Status check_ca_file(const BucketUrl& url);

}  // namespace holdfast::s3
