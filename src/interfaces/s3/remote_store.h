// RemoteStore is the base class of the S3 and Azure Blob Storage clients. It implements retries, range reads, paginated
// listings, multipart uploads and batch deletes. A subclass supplies its provider's requests and signatures.
//
// A response counts only if it has the form that its request calls for. Unavailable means that a retry may help, and
// FailedPrecondition that the request was refused, which says nothing about the object. A store has one connection,
// and starts its thread at the first request.
#pragma once

#include <set>
#include <span>

#include "absl/functional/function_ref.h"
#include "env/backoff.h"
#include "s3/s3_store.h"
#include "s3/service_error.h"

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
  // True once the store has sent a response that was understood, or a credential service has asked for patience.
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
    // The names that the root element of the response may have; none if no document is expected.
    std::vector<std::string_view> roots = {};
    env::Duration work{};  // how much longer than usual the server may be silent
  };
  struct Reply : http::HttpResponse {
    XmlTexts document = {};  // if one was expected. Its paths omit the root element.
  };
  struct UploadState {
    std::string key;
    std::string id = {};   // if it isn't empty, an unfinished upload must be aborted
    std::string xml = {};  // lists the parts
    size_t parts = 0;      // including the one that is being sent
  };
  // AWS and Google document "several minutes", and not every store sends white space meanwhile.
  static env::Duration time_to_join(const UploadState& upload) {
    return std::chrono::minutes(5) + std::chrono::seconds(upload.parts);
  }

  RemoteStore(BucketUrl url, const StoreParts& parts)
      : url_(std::move(url)), parts_(parts), http_(parts.clock, url_.ca_file) {}

  // Adds the target and the credentials to `sent`, and returns the server.
  virtual absl::StatusOr<ServiceUrl> address(const Request& request, http::HttpClientRequest& sent) = 0;
  // Learns from an error response. Returns true if the request should be repeated at once, with what has changed.
  virtual bool adapt(const http::HttpResponse& response, const ServiceError& error) = 0;
  virtual absl::Status put_whole(const std::string& key, std::string_view bytes) = 0;
  virtual absl::Status put_part(UploadState& upload, std::string_view bytes) = 0;
  virtual absl::Status join_parts(const UploadState& upload) = 0;
  virtual void abort_upload(const UploadState& upload) {}
  // Fails if the server refuses the batch. Otherwise returns the error of an object that it hasn't deleted, or "".
  virtual absl::StatusOr<std::string> remove_batch(std::span<const std::string> names) = 0;

  absl::StatusOr<Reply> attempt(const Request& request);
  absl::StatusOr<Reply> call(const Request& request);
  absl::StatusOr<std::string> read_range(const Request& request, uint64_t offset, size_t size);
  // `visit` returns whether another page follows, and changes the query to request it.
  absl::Status visit_pages(Request request,
                           absl::FunctionRef<absl::StatusOr<bool>(const XmlTexts& page, Query& query)> visit);
  // Adds each of the listed `keys` that can be a name in the directory `prefix`. Fails if one is outside of it.
  static absl::Status add_names(const std::vector<std::string>& keys, const std::string& prefix,
                                std::set<std::string>& names);
  absl::Status failure(absl::StatusCode code, const Request& request, std::string_view why) const;
  // For signatures: Unix nanoseconds on the server's clock, if it has rejected this machine's.
  int64_t server_time() const { return parts_.clock.unix_nanoseconds() + clock_offset_; }

  BucketUrl url_;  // the server may correct the region
  const StoreParts parts_;
  BlockingHttp http_;
  std::string redirect_;      // the Location for the running attempt, or empty
  int64_t clock_offset_ = 0;  // see server_time()

 private:
  class PartUpload;
  absl::StatusOr<http::HttpResponse> send(const Request& request);
  absl::StatusOr<Reply> understand(const Request& request, http::HttpResponse response);
  bool correct_clock(const http::HttpResponse& response, const ServiceError& error);
  absl::Status remove_some(std::span<const std::string> names);

  bool retries_ = true, has_responded_ = false;
  bool is_slow_ = false;  // the last request has taken longer than the usual limit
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
