// CredentialLoader reads and validates a certificate, its key, the trusted CAs and a revocation list, and reloads them when
// their files change (TLS-01, TLS-02; docs/decisions/0124). Handshakes, findings, metrics and `holdfast check` all get
// them from here.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/mutex.h"

typedef struct evp_pkey_st EVP_PKEY;
typedef struct x509_st X509;
typedef struct x509_store_st X509_STORE;

namespace holdfast::tls {

using Certificates = std::vector<std::shared_ptr<X509>>;  // shared by the copies of Credentials
using SerialNumbers = std::set<std::string>;              // as serial_number() returns them

// Returns the certificates in PEM text, and skips other blocks. Fails if there is none, or if one is malformed or has
// OpenSSL's trust settings, which neither etcd nor verify_chain() understands.
absl::StatusOr<Certificates> parse_certificates(std::string_view pem);
// Accepts any number of lists, in DER or PEM. As in etcd, their signatures, issuers and dates aren't checked.
absl::StatusOr<SerialNumbers> parse_revocation_lists(std::string_view bytes);
std::string serial_number(const X509* certificate);  // in hex

struct Validity {
  int64_t not_after, not_before;  // Unix seconds
  auto operator<=>(const Validity&) const = default;
};
Validity validity_of(const X509* certificate);

// Changes whenever a file is written or replaced.
struct FileStamp {
  uint64_t device = 0, inode = 0;
  int64_t size = -1;                  // -1: the file doesn't exist, or is a pipe, which can be read only once
  int64_t modified = 0, changed = 0;  // nanoseconds
  bool operator==(const FileStamp&) const = default;
};
std::vector<FileStamp> stamps_of(const std::vector<std::string>& files);

struct CredentialFiles {
  std::string certificate, key;                 // PEM; empty: none
  std::optional<std::string> authorities = {};  // PEM; empty: the system's; nothing: the peer isn't verified
  std::string revocations = {};                 // empty: none
  bool forbids_common_name = false;             // in `certificate`
  bool operator==(const CredentialFiles&) const = default;
};

// What is in use. The pointers are shared with handshakes, and null if there is no such file.
struct Credentials {
  struct KeyPair {
    Certificates chain;  // begins with the leaf
    std::shared_ptr<EVP_PKEY> key;
  };
  struct Authorities {
    Certificates all;
    std::shared_ptr<X509_STORE> store;
  };
  std::shared_ptr<const KeyPair> pair;
  std::shared_ptr<const Authorities> authorities;
  std::shared_ptr<const SerialNumbers> revoked;

  absl::Status reload_error;      // `pair` or `authorities` is from an earlier version of its files
  absl::Status revocation_error;  // the list is unusable, so all certificates must be refused
  uint64_t failed_loads = 0;      // unusable versions of files so far
};

// The key pair, the CAs and the revocation list are reloaded independently, so that an incomplete renewal can't delay a
// revocation. Thread-safe.
class CredentialLoader {
 public:
  // Reloads are reported to `log`, which may be null, and must outlive this object.
  explicit CredentialLoader(CredentialFiles files, Logger* log = nullptr) : files_(std::move(files)), log_(log) {}

  const CredentialFiles& files() const { return files_; }
  // A renewed certificate that fails a check doesn't replace one that still passes all checks.
  using LeafCheck = std::function<absl::Status(X509*)>;
  void add_renewal_check(LeafCheck check);
  // Reads the files that have changed, which blocks. Returns INVALID_ARGUMENT with the name of a file if the key pair or
  // the CAs have never been usable.
  absl::StatusOr<Credentials> load();
  // Increases whenever load() has replaced something. Doesn't block.
  uint64_t generation() const { return generation_; }

 private:
  template <class T>
  struct Part {
    std::shared_ptr<const T> value;  // the last usable one; shared with handshakes
    std::vector<FileStamp> stamps;   // of the last attempt
    absl::Status error;              // likewise
  };
  template <class T, class Read>
  void refresh(Part<T>& part, const std::vector<std::string>& paths, Read read) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::StatusOr<Credentials::KeyPair> read_renewal() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const CredentialFiles files_;
  Logger* const log_;
  std::atomic<uint64_t> generation_ = 0;
  Mutex mutex_;
  std::vector<LeafCheck> renewal_checks_ ABSL_GUARDED_BY(mutex_);
  Part<Credentials::KeyPair> pair_ ABSL_GUARDED_BY(mutex_);
  Part<Credentials::Authorities> authorities_ ABSL_GUARDED_BY(mutex_);
  Part<SerialNumbers> revoked_ ABSL_GUARDED_BY(mutex_);
  uint64_t failed_loads_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::tls
