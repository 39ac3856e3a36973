// BlockingHttp is a synchronous HTTP client for cloud services. The free functions parse service URLs and XML responses,
// and sign requests with Signature Version 4; they are pure.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "http/http_client.h"

namespace holdfast::s3 {

struct ServiceUrl {
  bool is_tls = true;
  std::string host;  // an IPv6 address has brackets
  uint16_t port = 443;
  std::string path = {};  // without a slash at its end

  std::string authority() const;  // "host:port", or "host" if the port is the scheme's default
};
// InvalidArgument unless it is http[s]://HOST[:PORT][/PATH].
absl::StatusOr<ServiceUrl> parse_service_url(std::string_view text);

enum class Slashes : uint8_t { kept, encoded };
std::string uri_encode(std::string_view text, Slashes slashes);
using Query = std::map<std::string, std::string>;
std::string encode_query(const Query& query);  // in the canonical form

std::string hmac(const std::string& key, const std::string& text);  // with SHA-256

struct AccessKey {
  std::string id, secret, token;
};
// Adds the signature headers. The request must have a "host" header, lower-case header names, and an encoded target.
void sign(http::HttpClientRequest& request, const AccessKey& key, const std::string& region, int64_t unix_nanoseconds);

// The texts of a document's elements by their paths, such as "/Error/Code".
struct XmlTexts : std::multimap<std::string, std::string> {
  std::string first(const std::string& path) const;             // empty if there is none
  std::vector<std::string> all(const std::string& path) const;  // in the document's order
  std::string root() const { return empty() ? "" : begin()->first.substr(1); }

  // The elements directly below the root, in the document's order, with the texts of their children by name.
  std::vector<std::pair<std::string, std::map<std::string, std::string>>> records;
};
// Returns nothing for a malformed document, and for one with a DTD or very long paths.
std::optional<XmlTexts> parse_xml(std::string_view document);

// Owns an I/O thread and one connection, from its first request on. Only one thread at a time may use it.
class BlockingHttp {
 public:
  // An empty `ca_file` means the system's trusted CAs.
  BlockingHttp(const env::Clock& clock, std::string ca_file);
  ~BlockingHttp();

  // The request must have a timeout, which begins anew whenever a part of a successful response has arrived in it.
  // Errors: those of http::HttpClient, and Cancelled.
  enum class Trust : uint8_t { ca_file, system };
  absl::StatusOr<http::HttpResponse> send(const ServiceUrl& to, http::HttpClientRequest request,
                                          Trust trust = Trust::ca_file);
  bool has_ca_file() const { return !ca_file_.empty(); }
  int last_status() const { return last_status_; }  // of the last request's response; 0: there was none
  // Ends the thread and the connection until the next request.
  void disconnect();
  // Sleeps for `time`, or for longer if the last response had a Retry-After header, or until cancel() is called.
  void wait(env::Duration time);
  // Any thread. Aborts the running call and all later ones.
  void cancel();
  // After cancel(), lets one more request take up to a second, for example to abort a multipart upload.
  void allow_last_request();

 private:
  class BodyCollector;
  void start(uint64_t number, const http::HttpClientOptions& options, http::HttpClientRequest request, bool is_last);

  const env::Clock& clock_;
  const std::string ca_file_;
  int last_status_ = 0;
  env::Duration retry_after_{};
  Mutex mutex_;
  CondVar changed_;
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
  bool allows_last_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t requests_ ABSL_GUARDED_BY(mutex_) = 0;
  bool responded_ ABSL_GUARDED_BY(mutex_) = false;
  std::string body_ ABSL_GUARDED_BY(mutex_);  // of a successful response, so far
  absl::StatusOr<http::HttpResponse> response_ ABSL_GUARDED_BY(mutex_);
  std::unique_ptr<net::IoPool> thread_;
  // Used on that thread.
  std::string origin_;
  std::unique_ptr<http::HttpClient> client_;
};

}  // namespace holdfast::s3
