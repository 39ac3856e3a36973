#include "gateway/health_endpoints.h"

#include <algorithm>
#include <utility>

#include "apply/alarm_store.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "http/http1_session.h"
#include "json/reader.h"

namespace holdfast::gateway {

using api::Consistency;
using apply::AlarmType;

// The state of one request to /livez or /readyz, shared with the read that it waits for.
struct HealthEndpoints::Run {
  http::HttpReply reply;
  std::string path;
  std::string_view type;
  std::vector<Check> checks;
  size_t next = 0;
  bool failed = false;
  std::string output;  // a line for each check
};

// `done` must keep the exchange alive.
void HealthEndpoints::read_for(const http::HttpExchange& exchange, env::Instant deadline, api::Consistency consistency,
                               auto done) {
  if (consistency == api::Consistency::linearizable && !exchange.peer().may_start_request(exchange.request_bytes()))
    return done(error(EtcdError::too_many_requests));
  if (consistency == api::Consistency::linearizable && options_.waits_for_auth && options_.waits_for_auth())
    return done(absl::UnavailableError("auth isn't enabled yet"));
  v3_.health_read({.reply_on = &exchange.executor(), .deadline = deadline, .client = &exchange}, consistency,
                  std::move(done));
}

HealthEndpoints::HealthEndpoints(server::V3Server& v3, env::Metrics& metrics, Logger& log, Options options)
    : v3_(v3),
      metrics_(metrics),
      log_(log),
      options_(std::move(options)),
      livez_{"livez", {Check::serializable_read}},
      readyz_{"readyz",
              {Check::data_corruption, Check::serializable_read, Check::linearizable_read, Check::non_learner}},
      health_success_(metrics.counter("etcd_server_health_success", "The total number of successful health checks")),
      health_failures_(metrics.counter("etcd_server_health_failures", "The total number of failed health checks")) {}

std::string_view HealthEndpoints::name(Check check) {
  switch (check) {
    case Check::data_corruption:
      return "data_corruption";
    case Check::serializable_read:
      return "serializable_read";
    case Check::linearizable_read:
      return "linearizable_read";
    case Check::non_learner:
      return "non_learner";
  }
  return "";
}

bool HealthEndpoints::handle(std::string_view path, const http::HttpReply& reply) {
  if (path == "/health") {
    serve_health(reply);
    return true;
  }
  for (const Kind* kind : {&livez_, &readyz_}) {
    std::string_view rest = path;
    if (!rest.starts_with('/') || !rest.substr(1).starts_with(kind->type)) continue;
    rest.remove_prefix(1 + kind->type.size());
    if (rest.empty()) {
      serve_checks(reply, path, *kind, kind->checks);
      return true;
    }
    for (const Check check : kind->checks) {
      if (rest.front() != '/' || rest.substr(1) != name(check)) continue;
      serve_checks(reply, path, *kind, {check});
      return true;
    }
  }
  return false;
}

// --- /health ---

void HealthEndpoints::serve_health(const http::HttpReply& reply) {
  if (!reply.require_method("GET")) {
    log_.warn("/health error", {{"status-code", 405}});
    return;
  }
  const http::QueryPairs query = http::parse_query(reply.request().query());
  const std::vector<std::string> excluded = http::query_set(query, "exclude");
  const auto flag =
      std::find_if(query.begin(), query.end(), [](const auto& pair) { return pair.first == "serializable"; });
  const bool serializable = flag != query.end() && flag->second == "true";

  for (const apply::Alarm& alarm : v3_.member().alarms()) {
    const std::string_view alarm_name = alarm.type == AlarmType::nospace   ? "NOSPACE"
                                        : alarm.type == AlarmType::corrupt ? "CORRUPT"
                                                                           : "NONE";
    if (std::find(excluded.begin(), excluded.end(), alarm_name) != excluded.end()) continue;
    log_.warn("serving /health false due to an alarm",
              {{"alarm", fmt::format("memberID:{} alarm:{}", alarm.member.value, alarm_name)}});
    return finish_health(
        reply, alarm.type == AlarmType::none ? std::string("ALARM UNKNOWN") : fmt::format("ALARM {}", alarm_name));
  }
  if (options_.is_index_full() && std::ranges::count(excluded, "NOSPACE") == 0) {
    log_.warn("serving /health false; the key index fills --limit-index-memory");
    return finish_health(reply, "INDEX FULL");
  }
  if (!serializable && (!v3_.member().leader() || v3_.member().fence() != consensus::Fence::none)) {
    log_.warn("serving /health false; no leader");
    return finish_health(reply, "RAFT NO LEADER");
  }
  read_for(reply.exchange(), reply.exchange().executor().now() + options_.request_timeout,
           serializable ? Consistency::local : Consistency::linearizable, [this, reply](const absl::Status& status) {
             if (status.ok()) return finish_health(reply, "");
             log_.warn("serving /health false; Range fails", {{"error", message(status)}});
             finish_health(reply, fmt::format("RANGE ERROR:{}", message(status)));
           });
}

std::string respond_with_health(const http::HttpReply& reply, std::string_view reason) {
  std::string body = fmt::format(R"({{"health":"{}","reason":)", reason.empty());
  json::append_string(body, reason);
  body += '}';
  if (reason.empty()) {
    reply.respond(200, {{"Content-Type", "text/plain; charset=utf-8"}}, body);  // the type that Go detects
  } else {
    reply.error(503, body);
  }
  return body;
}

void HealthEndpoints::finish_health(const http::HttpReply& reply, std::string_view reason) {
  const std::string body = respond_with_health(reply, reason);
  if (reason.empty()) return health_success_.increment();
  health_failures_.increment();
  log_.warn("/health error", {{"output", body}, {"status-code", 503}});
}

// --- /livez, /readyz ---

void HealthEndpoints::serve_checks(const http::HttpReply& reply, std::string_view path, const Kind& kind,
                                   std::vector<Check> checks) {
  if (!reply.require_method("GET")) {
    log_.warn("Health request error", {{"path", path}, {"status-code", 405}});
    return;
  }
  const bool all = path.size() == kind.type.size() + 1;
  if (all) checks = without_excluded(kind, http::parse_query(reply.request().query()));
  step(std::make_shared<Run>(Run{reply, std::string(path), kind.type, std::move(checks)}));
}

std::vector<HealthEndpoints::Check> HealthEndpoints::without_excluded(const Kind& kind, const http::QueryPairs& query) {
  std::vector<std::string> excluded = http::query_set(query, "exclude");
  std::sort(excluded.begin(), excluded.end());
  excluded.erase(std::unique(excluded.begin(), excluded.end()), excluded.end());
  std::vector<Check> checks;
  for (const Check check : kind.checks) {
    const auto it = std::find(excluded.begin(), excluded.end(), name(check));
    if (it == excluded.end())
      checks.push_back(check);
    else
      excluded.erase(it);
  }
  if (!excluded.empty()) {
    std::string missing;
    for (const std::string& one : excluded) missing += (missing.empty() ? "" : ",") + go_quote(one);
    log_.warn("some health checks cannot be excluded", {{"missing-health-checks", missing}});
  }
  return checks;
}

void HealthEndpoints::step(std::shared_ptr<Run> run) {
  if (run->next == run->checks.size()) return finish(*run);
  const Check check = run->checks[run->next++];
  Run& current = *run;
  run_check(current, check, [this, run = std::move(run), check](absl::Status status) mutable {
    record(*run, check, status);
    step(std::move(run));
  });
}

void HealthEndpoints::run_check(const Run& run, Check check, consensus::ReadDone done) {
  constexpr env::Instant kDeadline = api::kNoDeadline;  // HTTP-06
  switch (check) {
    case Check::data_corruption: {
      const std::vector<apply::Alarm> alarms = v3_.member().alarms();
      const bool corrupt = std::any_of(alarms.begin(), alarms.end(),
                                       [](const apply::Alarm& alarm) { return alarm.type == AlarmType::corrupt; });
      return done(corrupt ? absl::UnknownError("alarm activated: CORRUPT") : absl::OkStatus());
    }
    case Check::serializable_read:
      return read_for(run.reply.exchange(), kDeadline, Consistency::local, std::move(done));
    case Check::linearizable_read:
      if (const consensus::Fence fence = v3_.member().fence(); fence != consensus::Fence::none)
        return done(make_status(absl::StatusCode::kUnavailable, describe(fence)));
      return read_for(run.reply.exchange(), kDeadline, Consistency::linearizable, std::move(done));
    case Check::non_learner:
      return done(v3_.member().is_restricted_learner() ? absl::UnknownError("not supported for learner")
                                                       : absl::OkStatus());
  }
}

void HealthEndpoints::record(Run& run, Check check, const absl::Status& status) {
  if (status.ok()) {
    run.output += fmt::format("[+]{} ok\n", name(check));
  } else {
    run.output += fmt::format("[-]{} failed: {}\n", name(check), message(status));
    run.failed = true;
  }
  const env::Labels labels = {{"type", std::string(run.type)}, {"name", std::string(name(check))}};
  metrics_.gauge("etcd_server_healthcheck", "The result of each kind of healthcheck.", labels).set(status.ok() ? 1 : 0);
  env::Labels with_status = labels;
  with_status.emplace_back("status", status.ok() ? "success" : "error");
  metrics_.counter("etcd_server_healthchecks_total", "The total number of each kind of healthcheck.", with_status)
      .increment();
}

void HealthEndpoints::finish(const Run& run) {
  if (run.failed) {
    run.reply.error(503, run.output);
    log_.error("Health check error", {{"path", run.path}, {"reason", run.output}, {"status-code", 503}});
    return;
  }
  const http::QueryPairs query = http::parse_query(run.reply.request().query());
  const bool verbose =
      std::any_of(query.begin(), query.end(), [](const auto& pair) { return pair.first == "verbose"; });
  run.reply.respond(200, {{"Content-Type", "text/plain; charset=utf-8"}, {"X-Content-Type-Options", "nosniff"}},
                    (verbose ? run.output : "") + "ok\n");
}

net::ChooseProtocol StartupProbes::choose_protocol() {
  return [this](net::Connection& connection, std::string_view begin) -> std::optional<std::unique_ptr<net::Protocol>> {
    bool may_be_probe = false;
    for (const std::string_view probe : {"GET /livez", "GET /readyz"}) {
      if (begin.starts_with(probe)) return std::make_unique<http::Http1Session>(connection, *this, options_);
      may_be_probe = may_be_probe || probe.starts_with(begin);
    }
    if (refuses_clients_ && !may_be_probe) return nullptr;
    return std::nullopt;
  };
}

void StartupProbes::handle(http::HttpExchangeRef exchange) {
  const http::HttpReply reply(std::move(exchange), {});
  const int status = reply.request().path().starts_with("/livez") ? 200 : 503;
  const MutexLock lock(mutex_);
  reply.respond(status, {{"Content-Type", "text/plain; charset=utf-8"}}, fmt::format("starting: {}\n", step_));
}

}  // namespace holdfast::gateway
