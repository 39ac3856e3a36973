// Serves profiles of CPU time and memory below /debug/pprof/ (--enable-pprof; HTTP-10). The work is done on a dedicated
// thread. One profile of each kind is made at a time; further requests get an error.
#pragma once

#include <atomic>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "api/auditor.h"
#include "config/config.h"
#include "http/http_replies.h"
#include "os/profile.h"
#include "os/thread_executor.h"
#include "server/authenticator.h"

namespace holdfast::app {

// Returns true if authentication is off, or if the request has the token or the client certificate of a user with the
// root role. Otherwise responds with 401 or 403, reports the refusal to `auditor` (which may be null), and returns
// false.
bool require_root(const http::HttpReply& reply, const server::Authenticator& users, const config::TlsFiles& tls,
                  api::Auditor* auditor);

class ProfileEndpoints {
 public:
  // Starts to sample allocations, so create it before the member loads its data.
  explicit ProfileEndpoints(const env::Clock& clock);

  // Handles a request for /debug/pprof or a path below it. Must be called on the request's I/O thread.
  void handle(const std::string& path, const http::HttpReply& reply);
  // Stops the thread; open requests get status 500. Must be called while the I/O threads still run.
  void stop();

 private:
  void serve_cpu(const http::HttpReply& reply);
  void serve_heap(const http::HttpReply& reply);
  void sample_until(const http::HttpReply& reply, env::Instant began, env::Instant end);
  void respond_with_profile(const http::HttpReply& reply, absl::StatusOr<os::Profile> profile, std::atomic<bool>& busy);

  std::atomic<bool> cpu_busy_{false}, heap_busy_{false};
  std::optional<os::CpuSampler> sampler_;  // belongs to thread_
  os::ThreadExecutor thread_;
};

}  // namespace holdfast::app
