// Interfaces for exiting the process after a fatal error, for random numbers, and for DNS.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::env {

// Terminates the process after an error that a member must not survive, such as a failed fsync: its state in memory may
// then differ from the disk. Production writes the message and exits. Simulation crashes only the simulated member.
class Process {
 public:
  virtual ~Process() = default;
  // Terminates the process with this message. In simulation it throws an exception out of the member's task, and the
  // member runs no further tasks.
  [[noreturn]] virtual void die(std::string_view message) = 0;
  // Terminates the process like die(), and starts it again if it can. For errors that a restart repairs.
  [[noreturn]] virtual void restart(std::string_view message) {
    die(message);
    std::abort();
  }
};

// Interfaces to random numbers. Thread-safe. In simulation, both draw from the seed of the run.

// For numbers that needn't be secret: election timeouts, jitter, generated ids.
class RandomSource {
 public:
  virtual ~RandomSource() = default;
  virtual uint64_t next() = 0;
};

// For keys, salts and tokens, which nobody may predict.
class SecretRandom {
 public:
  virtual ~SecretRandom() = default;
  // Fills `bytes` with `size` random bytes.
  virtual void fill(void* bytes, size_t size) = 0;
};

// The interface to DNS: resolves host names and SRV records. Thread-safe. The calls block until the DNS server
// responds, so don't make them on an executor that serves requests.
class NameResolver {
 public:
  virtual ~NameResolver() = default;

  // Returns the IP addresses of a host, at least one, in the system's order of preference. IPv6 addresses are in
  // brackets, as in URLs. `host` may be an IP address itself. Errors: NotFound.
  virtual absl::StatusOr<std::vector<std::string>> addresses(const std::string& host) = 0;

  // Returns the SRV records of `name` ("_service._tcp.domain"), at least one, ordered by priority (lowest first) and
  // then by weight (highest first). RFC 2782 would choose by weight at random. Errors: NotFound.
  struct Service {
    std::string target;  // may end in a dot
    uint16_t port = 0;
    uint16_t priority = 0;
    uint16_t weight = 0;
  };
  virtual absl::StatusOr<std::vector<Service>> services(const std::string& name) = 0;
};

}  // namespace holdfast::env
