#include "apps/holdfast/profile_endpoints.h"

#include "api/routes.h"
#include "base/errors.h"
#include "cli/flags.h"
#include "fmt/format.h"
#include "http/gzip.h"
#include "os/allocator.h"

namespace holdfast::app {

namespace {

constexpr int64_t kProfileSecondsDefault = 30;
constexpr int64_t kProfileSecondsMax = 3600;  // a forgotten request must not keep others out forever

constexpr const char* kProfileIndex =
    "/debug/pprof/profile?seconds=30  where the CPU time goes\n"
    "/debug/pprof/heap                where the memory in use was allocated\n";

// pprof shows the text of an error only if it has this field.
void refuse_profile(const http::HttpReply& reply, int status, std::string_view text) {
  reply.respond(status, {{"Content-Type", "text/plain; charset=utf-8"}, {"X-Go-Pprof", "1"}},
                fmt::format("{}\n", text));
}

// Like Go, takes the default for anything but a positive number.
int64_t requested_seconds(const http::HttpRequest& request) {
  for (const std::string& text : http::query_set(http::parse_query(request.query()), "seconds"))
    if (const auto seconds = cli::parse_int(text, 10); seconds.ok() && *seconds > 0) return *seconds;
  return kProfileSecondsDefault;
}

}  // namespace

bool require_root(const http::HttpReply& reply, const server::Authenticator& users, const config::TlsFiles& tls,
                  api::Auditor* auditor) {
  server::Authenticator::Credentials credentials{.token = reply.request().field("authorization")};
  const tls::PeerInfo& peer = reply.exchange().peer();
  if (tls.client_cert_auth && peer.certificate_verified) credentials.certificate = peer.identity;
  const auto caller = users.identify(credentials);
  const absl::Status status = caller.ok()
                                  ? api::authorize("/debug/pprof/", {.caller = *caller, .client = &reply.exchange()},
                                                   users.permissions(), auditor)
                                  : caller.status();
  if (!status.ok() && auditor != nullptr)
    auditor->on_refused({"/debug/pprof/", caller.value_or(auth::Caller()).username, &reply.exchange(), status});
  if (!status.ok())
    refuse_profile(reply, absl::IsPermissionDenied(status) ? 403 : 401,
                   fmt::format("{}: profiles need a user with the root role", message(status)));
  return status.ok();
}

ProfileEndpoints::ProfileEndpoints(const env::Clock& clock) : thread_("profiles", clock) {
  os::start_heap_sampling().IgnoreError();  // requests for the heap get the same error
}

void ProfileEndpoints::stop() {
  thread_.stop();
  sampler_.reset();
}

void ProfileEndpoints::handle(const std::string& path, const http::HttpReply& reply) {
  if (path == "/debug/pprof") return http::redirect(reply, "/debug/pprof/");
  if (path == "/debug/pprof/") return reply.respond(200, {{"Content-Type", "text/plain"}}, kProfileIndex);
  if (path == "/debug/pprof/profile") return serve_cpu(reply);
  if (path == "/debug/pprof/heap") return serve_heap(reply);
  refuse_profile(reply, 404, "Unknown profile");
}

void ProfileEndpoints::serve_cpu(const http::HttpReply& reply) {
  const int64_t seconds = requested_seconds(reply.request());
  if (seconds > kProfileSecondsMax)
    return refuse_profile(reply, 400, fmt::format("a profile may take at most {} seconds", kProfileSecondsMax));
  if (cpu_busy_.exchange(true))
    return refuse_profile(reply, 500, "Could not enable CPU profiling: cpu profiling already in use");
  thread_.post([this, reply, seconds] {
    sampler_.emplace();
    sample_until(reply, thread_.now(), thread_.now() + std::chrono::seconds(seconds));
  });
}

void ProfileEndpoints::sample_until(const http::HttpReply& reply, env::Instant began, env::Instant end) {
  const os::Profile& so_far = sampler_->collect();
  if (thread_.now() < end && !reply.exchange().cancelled()) {
    thread_.post_after(os::CpuSampler::kCollectInterval, [=, this] { sample_until(reply, began, end); });
    return;
  }
  os::Profile profile = so_far;
  sampler_.reset();
  profile.duration = thread_.now() - began;
  respond_with_profile(reply, std::move(profile), cpu_busy_);
}

void ProfileEndpoints::serve_heap(const http::HttpReply& reply) {
  if (heap_busy_.exchange(true)) return refuse_profile(reply, 503, "another heap profile is being written");
  thread_.post([this, reply] { respond_with_profile(reply, os::read_heap_profile(), heap_busy_); });
}

void ProfileEndpoints::respond_with_profile(const http::HttpReply& reply, absl::StatusOr<os::Profile> profile,
                                            std::atomic<bool>& busy) {
  std::string body;
  if (profile.ok()) {
    profile->unix_nanoseconds = thread_.clock().unix_nanoseconds() - profile->duration.count();
    body = http::gzip(os::encode_pprof(*profile));
  }
  busy = false;  // before the client can send its next request
  reply.exchange().executor().post([reply, status = profile.status(), body = std::move(body)]() mutable {
    if (!status.ok()) return refuse_profile(reply, 500, message(status));
    reply.respond(200, {{"Content-Type", "application/octet-stream"}}, std::move(body));
  });
}

}  // namespace holdfast::app
