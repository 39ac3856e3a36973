// TlsFileCache loads certificates, keys and CAs from files, and reloads them when the files change (inode, size or
// times). etcd parses certificate and key for each handshake, and the CAs only at startup.
//
// It caches the OpenSSL context made from the files. Free functions translate OpenSSL's errors.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/log.h"
#include "base/mutex.h"

typedef struct ssl_ctx_st SSL_CTX;
typedef struct ssl_st SSL;

namespace holdfast::tls {

// The next three functions translate OpenSSL's errors into the texts of Go's crypto/tls and crypto/x509, which people
// and etcd's tests look for in etcd's server log. Errors that Go doesn't have keep OpenSSL's text.

// Empties OpenSSL's error queue and returns its error, for example "remote error: tls: bad certificate".
std::string take_tls_error();

// Translate the X509_V_ERR_ code of a failed chain verification: verification_error() returns Go's text, alert_code()
// the code that makes OpenSSL send the same alert as Go. A server distinguishes unknown and expired clients; a client
// always sends "bad certificate".
enum class TlsSide : uint8_t { server, client };
std::string_view verification_error(int code);
int alert_code(int code, TlsSide verifier);

// Loads a PEM certificate chain and its private key into `context`. This function and load_authorities() fail with
// INVALID_ARGUMENT and the name of the file.
absl::Status load_pair(SSL_CTX* context, const std::string& certificate_file, const std::string& key_file);
// Loads the CAs of `file`, or the system's if it is empty.
absl::Status load_authorities(SSL_CTX* context, const std::string& file);
// Builds the INVALID_ARGUMENT error after OpenSSL has failed to load `file`: "tls: WHAT FILE: OpenSSL's error", or for
// a system error Go's text, such as "open FILE: no such file or directory".
absl::Status unusable(std::string_view what, const std::string& file);

// Changes whenever a file is written or replaced.
struct FileStamp {
  uint64_t device = 0, inode = 0;
  int64_t size = -1;                  // -1: the file doesn't exist
  int64_t modified = 0, changed = 0;  // nanoseconds
  bool operator==(const FileStamp&) const = default;
};
std::vector<FileStamp> stamps_of(const std::vector<std::string>& files);

// Caches an OpenSSL context that was made from files, until one of the files changes. If the changed files can't be
// used, the earlier context stays in use. Thread-safe.
class TlsFileCache {
 public:
  // `files` are the paths to check for changes; empty ones are ignored. Logs a warning when changed files can't be
  // used.
  explicit TlsFileCache(std::vector<std::string> files, Logger* log = nullptr);
  ~TlsFileCache();
  TlsFileCache(const TlsFileCache&) = delete;
  TlsFileCache& operator=(const TlsFileCache&) = delete;

  struct Made {
    absl::Status status;
    SSL_CTX* context = nullptr;
  };
  // Returns the context, which the caller must release with SSL_CTX_free(). Calls `make` to build a new context from
  // the files if nothing is cached or a file has changed. Returns an error only if `make` has never succeeded.
  Made get(absl::FunctionRef<Made()> make);
  uint64_t times_made() const;  // for tests

 private:
  const std::vector<std::string> files_;
  Logger* const log_;
  mutable Mutex mutex_;
  std::vector<FileStamp> seen_ ABSL_GUARDED_BY(mutex_);
  std::vector<FileStamp> reported_ ABSL_GUARDED_BY(mutex_);  // the files that the last warning was about
  SSL_CTX* context_ ABSL_GUARDED_BY(mutex_) = nullptr;
  uint64_t times_made_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::tls
