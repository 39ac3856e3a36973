#include "rpc/monitor_service.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "base/text.h"
#include "cluster/membership_plan.h"
#include "kubernetes/value_text.h"
#include "membership/cluster.h"
#include "monitor.pb.h"
#include "monitor/usage_messages.h"

namespace holdfast::rpc {

namespace {

// If a thread has more watchers, or there are more leases, only a sample of this size is counted. That keeps the
// thread's pause short.
constexpr size_t kSurveyedMax = 2000;
// Each inspection keeps the disk busy for a moment.
constexpr int kInspectionsMax = 4;
// The other members are queried only while somebody calls Overview.
constexpr env::Duration kContactInterval = std::chrono::seconds(1);
constexpr env::Duration kContactTimeout = std::chrono::seconds(2);
constexpr env::Duration kContactAgeMax = std::chrono::seconds(10);
constexpr int kTimesMax = 10'000;

uint32_t whole_us(env::Duration time) { return static_cast<uint32_t>(time / std::chrono::microseconds(1)); }
uint32_t whole_ms(env::Duration time) { return static_cast<uint32_t>(time / std::chrono::milliseconds(1)); }

void add_rows(const std::vector<monitor::Traffic::Row>& rows,
              google::protobuf::RepeatedPtrField<holdfastpb::TopResponse::Row>& out) {
  for (const monitor::Traffic::Row& row : rows) {
    if (row.recent.all() == 0 && row.gauges.watchers == 0 && row.gauges.leases == 0) continue;
    holdfastpb::TopResponse::Row& to = *out.Add();
    to.set_name(row.name);
    to.set_example(row.example);
    to.set_requests(row.recent.all());
    to.set_reads(row.recent.of(monitor::RequestKind::read));
    to.set_writes(row.recent.of(monitor::RequestKind::write));
    to.set_lease_grants(row.recent.of(monitor::RequestKind::lease_grant));
    to.set_lease_renewals(row.recent.of(monitor::RequestKind::lease_renewal));
    to.set_errors(row.recent.errors);
    to.set_bytes(row.recent.bytes);
    to.set_p50_us(whole_us(row.recent.quantile(0.5)));
    to.set_p99_us(whole_us(row.recent.quantile(0.99)));
    to.set_watchers(row.gauges.watchers);
    to.set_slow_watchers(row.gauges.slow_watchers);
    to.set_leases(row.gauges.leases);
  }
}

// `by` is "prefix" or "client".
void export_row(const monitor::Traffic::Row& row, const std::string& by, env::Metrics& metrics) {
  const std::string name = "holdfast_" + by;
  const env::Labels labels = {{by, row.name}};
  for (size_t kind = 0; kind < monitor::kRequestKinds.size(); ++kind)
    if (row.total.requests[kind] > 0)
      metrics
          .counter(name + "_requests_total", "Requests that this member has served.",
                   {labels[0], {"kind", std::string(monitor::kRequestKinds[kind])}})
          .add(static_cast<double>(row.total.requests[kind]));
  metrics.counter(name + "_errors_total", "Requests that failed.", labels).add(static_cast<double>(row.total.errors));
  metrics.counter(name + "_bytes_total", "Bytes in requests and responses, excluding watch events.", labels)
      .add(static_cast<double>(row.total.bytes));
  metrics.counter(name + "_request_seconds_total", "Sum of the latencies of key and lease requests.", labels)
      .add(static_cast<double>(row.total.nanoseconds) / 1e9);
  metrics.gauge(name + "_latency_p99_seconds", "99th percentile of the latency in the last 5 to 10 seconds.", labels)
      .set(env::in_seconds(row.recent.quantile(0.99)));
  metrics.gauge(name + "_watchers", "Watchers on this member.", labels).set(row.gauges.watchers);
  metrics.gauge(name + "_slow_watchers", "Watchers that are behind.", labels).set(row.gauges.slow_watchers);
}

absl::StatusOr<holdfastpb::DecodeResponse> handle_decode(const holdfastpb::DecodeRequest& request, limits::StopToken&) {
  constexpr size_t kTextBytesMax = 256 << 10;
  kubernetes::DecodedValue decoded = kubernetes::decode_value(
      request.key(), request.value(),
      request.shows_secrets() ? kubernetes::Secrets::shown : kubernetes::Secrets::hidden, kTextBytesMax);
  holdfastpb::DecodeResponse response;
  response.set_format(decoded.format);
  response.set_kind(decoded.kind);
  response.set_text(std::move(decoded.text));
  response.set_is_hidden(decoded.is_hidden);
  return response;
}

void describe_rule(const jobs::PrefixQuotas::State& quotas, const limits::PrefixRule& rule, env::Instant now,
                   holdfastpb::InspectResponse::Rule& to) {
  const jobs::PrefixQuotas::RuleState& state = quotas.by_pattern.at(rule.pattern);
  to.set_pattern(rule.pattern);
  to.set_fullest_prefix(state.fullest);
  to.set_bytes(state.bytes);
  to.set_limit_bytes(rule.limit_bytes == limits::PrefixRule::kNoLimit ? -1 : rule.limit_bytes);
  to.set_only_warns(rule.only_warns);
  to.set_refuses(state.warned_at && now - *state.warned_at < std::chrono::minutes(2));
  to.set_is_nearly_full(rule.is_nearly_full(state.bytes));
  to.set_is_reserved(rule.is_reserved);
  to.set_weight(rule.weight);
  to.set_refusals(state.refusals);
  to.set_problem(state.problem);
}

// Paths and errors may contain bytes that protobuf refuses in a string.
std::string valid_text(const std::string& text) { return is_valid_utf8(text) ? text : go_quote(text); }

}  // namespace

void encode_finding(const cluster::Finding& finding, holdfastpb::Finding& to) {
  to.set_severity(std::string(name_of(finding.severity)));
  to.set_id(finding.id);
  to.set_problem(valid_text(finding.problem));
  to.set_meaning(valid_text(finding.meaning));
  to.set_advice(valid_text(finding.advice));
  to.set_member(valid_text(finding.member));
}

void describe_rules(const jobs::PrefixQuotas::State& quotas, env::Instant now, holdfastpb::InspectResponse& response) {
  response.set_rules_digest(quotas.rules->digest());
  response.set_rules_error(quotas.file_error);
  for (const limits::PrefixRule& rule : quotas.rules->all()) describe_rule(quotas, rule, now, *response.add_rules());
}

void export_traffic(const monitor::Traffic::Report& report, env::Metrics& metrics) {
  for (const monitor::Traffic::Row& row : report.clients) export_row(row, "client", metrics);
  for (const monitor::Traffic::Row& row : report.prefixes) {
    export_row(row, "prefix", metrics);
    metrics.gauge("holdfast_prefix_leases", "Leases whose newest key has this prefix.", {{"prefix", row.name}})
        .set(row.gauges.leases);
  }
}

MonitorService::MonitorService(Parts parts)
    : parts_(std::move(parts)), state_hashes_([this](int64_t, env::Executor& reply_on, auto done) {
        parts_.reader.wait_read({.reply_on = &reply_on},
                                [this, &reply_on, done = std::move(done)](absl::Status read) mutable {
                                  if (!read.ok()) return done(std::move(read));
                                  parts_.operations.hash_state(reply_on, std::move(done));
                                });
      }) {
  parts_.traffic.start([this](env::Executor& thread, monitor::Traffic::Found found) { survey(thread, found); });
}

void MonitorService::survey(env::Executor& thread, monitor::Traffic::Found found) {
  parts_.watch.hub(thread)->sample(kSurveyedMax, [&](const watch::WatchHub::Sampled& watcher) {
    found(watcher.key, watcher.client,
          {.watchers = watcher.weight, .slow_watchers = watcher.behind ? watcher.weight : 0});
  });
  if (&thread != &parts_.first_thread) return;
  parts_.history.tick();
  parts_.lessor.with([&](const lease::Lessor& lessor) {
    lessor.sample(kSurveyedMax, [&](std::string_view key, uint32_t weight) { found(key, {}, {.leases = weight}); });
  });
}

template <class Request, class Read>
void MonitorService::respond_via_reader(const grpc::UnaryCallRef& call, const api::CallContext& context,
                                        std::unique_ptr<Request> request, Read read) {
  struct Waiting {
    api::CallContext context;
    const limits::Requester& client;
    grpc::UnaryCallRef call;
    std::unique_ptr<Request> request;
  };
  parts_.readers.execute_on_reader(
      std::make_unique<Waiting>(Waiting{context, *call, call, std::move(request)}),
      [read](Waiting& waiting, limits::StopToken& stop) { return read(*waiting.request, stop); },
      [this](Waiting& waiting, const auto& response) {
        response.ok() ? parts_.rpc.replies.respond(*waiting.call, *response)
                      : parts_.rpc.replies.respond(*waiting.call, response.status());
      });
}

// Responds with the error and returns false if the caller may not use the route.
bool MonitorService::authorize(api::RouteRef route, grpc::UnaryCall& call, const api::CallContext& context) const {
  const absl::Status status = api::authorize(route, context, parts_.permissions, parts_.auditor);
  if (!status.ok()) parts_.rpc.replies.respond(call, status);
  return status.ok();
}

template <class Request, class Run>
void MonitorService::add(grpc::GrpcServer& server, api::RouteRef route, Run run) {
  register_unary<Request>(
      server, parts_.rpc, route, OnLearner::served,
      [this, route, run](const grpc::UnaryCallRef& call, auto request, const api::CallContext& context) {
        if (authorize(route, *call, context)) run(call, std::move(request), context);
      });
}

void MonitorService::register_readers(grpc::GrpcServer& server) {
  add<holdfastpb::UsageRequest>(
      server, "/holdfastpb.Monitor/Usage",
      [this](const grpc::UnaryCallRef& call, auto request, const api::CallContext& context) {
        const std::string first = std::max(request->prefix(), std::string(1, '\0'));
        const absl::Status readable =
            parts_.permissions.may_range(context.caller, first, mvcc::prefix_end(request->prefix()));
        if (!readable.ok() &&
            !api::authorize("/holdfastpb.Monitor/Usage (unreadable prefix)", context, parts_.permissions).ok())
          return parts_.rpc.replies.respond(*call, readable);
        respond_via_reader(call, context, std::move(request), [this](const auto& asked, limits::StopToken& stop) {
          const jobs::PrefixQuotas::State quotas = parts_.quotas.state();
          auto usage = monitor::build_usage_response(parts_.member.store()->index(), *quotas.rules, asked, stop);
          for (const limits::PrefixRule& rule : quotas.rules->all())
            if (usage.ok() && (rule.parts.front().starts_with(asked.prefix()) ||
                               quotas.by_pattern.at(rule.pattern).fullest.starts_with(asked.prefix())))
              describe_rule(quotas, rule, parts_.first_thread.now(), *usage->add_rules());
          return usage;
        });
      });
  add<holdfastpb::DecodeRequest>(server, "/holdfastpb.Monitor/Decode",
                                 [this](const grpc::UnaryCallRef& call, auto request, const api::CallContext& context) {
                                   respond_via_reader(call, context, std::move(request), handle_decode);
                                 });
}

void MonitorService::register_actions(grpc::GrpcServer& server) {
  add<holdfastpb::ScrubRequest>(server, "/holdfastpb.Monitor/Scrub",
                                [this](const grpc::UnaryCallRef& call, auto request, const api::CallContext& context) {
                                  scrub(*call, request->start(), context);
                                });
  add<holdfastpb::BackupRequest>(
      server, "/holdfastpb.Monitor/Backup",
      [this](const grpc::UnaryCallRef& call, auto request, const api::CallContext& context) {
        constexpr api::RouteRef kSnapshot = "/holdfastpb.Monitor/Backup (snapshot)",
                                kAdopt = "/holdfastpb.Monitor/Backup (adopt)";
        if (request->action() != holdfastpb::BackupRequest::STATUS &&
            !authorize(request->action() == holdfastpb::BackupRequest::SNAPSHOT ? kSnapshot : kAdopt, *call, context))
          return;
        auto state = parts_.backup(request->action());
        state.ok() ? parts_.rpc.replies.respond(*call, *state) : parts_.rpc.replies.respond(*call, state.status());
      });
}

void MonitorService::register_on(grpc::GrpcServer& server) {
  register_readers(server);
  register_actions(server);
  add<holdfastpb::OverviewRequest>(
      server, "/holdfastpb.Monitor/Overview",
      [this](const grpc::UnaryCallRef& call, auto, const api::CallContext& context) { overview(*call, context); });
  add<holdfastpb::HistoryRequest>(server, "/holdfastpb.Monitor/History",
                                  [this](const grpc::UnaryCallRef& call, auto, const api::CallContext& context) {
                                    holdfastpb::HistoryResponse response;
                                    parts_.history.describe(response);
                                    parts_.rpc.replies.respond(*call, response);
                                  });
  add<holdfastpb::TopRequest>(
      server, "/holdfastpb.Monitor/Top",
      [this](const grpc::UnaryCallRef& call, auto, const api::CallContext& context) { top(*call); });
  add<holdfastpb::InspectRequest>(server, "/holdfastpb.Monitor/Inspect",
                                  [this](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                    if (!request->clock_only()) return inspect(std::move(call), context);
                                    holdfastpb::InspectResponse response;
                                    response.set_unix_time_ns(call->executor().clock().unix_nanoseconds());
                                    parts_.rpc.replies.respond(*call, response);
                                  });
  add<holdfastpb::HashStateRequest>(
      server, "/holdfastpb.Monitor/HashState",
      [this](grpc::UnaryCallRef call, auto, const api::CallContext& context) { hash_state(std::move(call), context); });
  add<holdfastpb::RevisionAtRequest>(
      server, "/holdfastpb.Monitor/RevisionAt",
      [this](const grpc::UnaryCallRef& call, auto request, const api::CallContext& context) {
        holdfastpb::RevisionAtResponse response;
        const auto [earliest, latest, is_certain] = parts_.time_keeper.revision_at(request->unix_time_ns());
        response.set_revision(is_certain ? earliest.value : 0);
        response.set_earliest(earliest.value);
        response.set_latest(latest.value);
        for (int i = 0; i < std::min(request->revisions_size(), kTimesMax); ++i)
          response.add_unix_times_ns(parts_.time_keeper.time_of(Revision(request->revisions(i))));
        if (const auto state = parts_.backup(holdfastpb::BackupRequest::STATUS); state.ok())
          response.set_backup_timeline(state->timeline());
        parts_.rpc.replies.respond(*call, response);
      });
  add<holdfastpb::PeersRequest>(
      server, "/holdfastpb.Monitor/Peers", [this](grpc::UnaryCallRef call, auto, const api::CallContext& context) {
        const limits::Requester& client = *call;
        peers_.join(0, context, client, [this, call = std::move(call)](const auto& encoded) mutable {
          if (!encoded.ok()) return parts_.rpc.replies.respond(*call, encoded.status());
          grpc::finish_on_own_thread(std::move(call), grpc::OutMessage{*encoded, {}});
        });
      });
}

void MonitorService::query_peers(env::Executor& thread, UniqueFunction<void(absl::StatusOr<std::string>)> done) {
  const cluster::MemberStatus self = parts_.status();
  std::vector<cluster::Participant> others = cluster::list_participants(self.wanted, self.members);
  std::erase_if(others, [&](const cluster::Participant& each) { return each.member == self.id; });
  std::vector<std::vector<std::string>> urls;
  urls.reserve(others.size());
  for (const cluster::Participant& each : others) urls.push_back(each.urls);
  cluster::StatusSurvey{thread, &parts_.remote, kContactTimeout}.query(
      std::move(urls),
      [this, others, done = std::move(done)](const cluster::StatusSurvey::Responses& responses) mutable {
        holdfastpb::PeersResponse response;
        response.set_status(cluster::to_json(parts_.status()));
        for (size_t i = 0; i < others.size(); ++i) {
          holdfastpb::PeersResponse::Peer& peer = *response.add_peers();
          peer.set_name(others[i].name);
          for (const std::string& url : others[i].urls) peer.add_peer_urls(url);
          peer.set_member_id(others[i].member.value);
          if (responses[i].ok())
            peer.set_status(cluster::to_json(*responses[i]));
          else if (!absl::IsUnimplemented(responses[i].status()))
            peer.set_error(std::string(message(responses[i].status())));
        }
        done(apply::serialize_small(response));
      });
}

void MonitorService::hash_state(grpc::UnaryCallRef call, const api::CallContext& context) {
  const limits::Requester& client = *call;
  state_hashes_.join(0, context, client, [this, call = std::move(call)](const auto& hashes) {
    if (!hashes.ok()) return parts_.rpc.replies.respond(*call, hashes.status());
    holdfastpb::HashStateResponse response;
    response.mutable_hashes()->insert(hashes->begin(), hashes->end());
    parts_.rpc.replies.respond(*call, response);
  });
}

void MonitorService::overview(grpc::UnaryCall& call, const api::CallContext& context) {
  holdfastpb::OverviewResponse response;
  const bool sees_details = parts_.permissions.require_role(context.caller, auth::kMonitorRole).ok();
  for (const cluster::Finding& each : parts_.findings())
    encode_finding(sees_details ? each : cluster::redacted_finding(each.severity, each.id, each.member),
                   *response.add_findings());
  add_members(response);
  response.set_metrics(parts_.console_metrics());
  const std::vector<monitor::Traffic::Sample> history = parts_.traffic.history();
  const env::Instant now = call.executor().now();
  for (const monitor::Traffic::Sample& sample : history) {
    auto& to = *response.add_history();
    to.set_age_ms(whole_ms(now - sample.end));
    to.set_duration_ms(whole_ms(sample.duration));
    to.set_reads(static_cast<uint32_t>(sample.reads));
    to.set_writes(static_cast<uint32_t>(sample.writes));
    to.set_errors(static_cast<uint32_t>(sample.errors));
    to.set_p50_us(whole_us(sample.p50));
    to.set_p99_us(whole_us(sample.p99));
  }
  response.set_leases(parts_.lessor.with([](const lease::Lessor& lessor) { return lessor.size(); }));
  parts_.rpc.replies.respond(call, response);
}

void MonitorService::add_members(holdfastpb::OverviewResponse& response) {
  using Shown = holdfastpb::OverviewResponse::Member;
  const consensus::MemberInfo& self = parts_.member;
  Contacts known = contacts();
  // Each member is compared with an index that was committed before it responded, so that load doesn't look like lag.
  Index newest = self.committed();
  for (const auto& [id, status] : known.statuses)
    if (status.ok()) newest = std::max(newest, status->applied);
  known.statuses[self.member_id()] = parts_.status();

  const auto cluster = self.cluster();
  for (const auto& [id, member] : cluster->members()) {
    Shown& to = *response.add_members();
    to.set_id(id.value);
    to.set_name(member.name);
    for (const std::string& url : member.client_urls) to.add_client_urls(url);
    to.set_is_learner(member.is_learner);
    to.set_down_ms(static_cast<uint64_t>(parts_.history.time_down(id) / std::chrono::milliseconds(1)));
    const auto found = known.statuses.find(id);
    if (found == known.statuses.end()) continue;
    const absl::StatusOr<cluster::MemberStatus>& status = found->second;
    const auto& etcd = known.etcd_versions[id];
    to.set_is_holdfast(status.ok() && status->is_running() && status->id == id);
    to.set_contact(to.is_holdfast() || etcd ? Shown::ANSWERS : Shown::SILENT);
    if (etcd) to.set_version(etcd->server);
    if (!to.is_holdfast()) continue;
    to.set_version(status->server_version);
    const Index expected = id == self.member_id() ? newest : known.committed;
    if (status->applied < expected) to.set_entries_behind(expected.value - status->applied.value);
  }
}

// Returns the cached responses unless they are stale, and refreshes them in the background, so an unresponsive member
// never delays a call.
MonitorService::Contacts MonitorService::contacts() {
  const MutexLock lock(mutex_);
  const env::Duration age = contacts_ ? parts_.first_thread.now() - contacts_->time : env::Duration::max();
  if (age >= kContactInterval && !querying_) {
    querying_ = true;
    refresh_contacts();
  }
  return age < kContactAgeMax ? *contacts_ : Contacts();
}

void MonitorService::refresh_contacts() {
  auto others = parts_.member.cluster()->members_except(parts_.member.member_id());
  const cluster::StatusSurvey survey{parts_.first_thread, &parts_.remote, kContactTimeout};
  survey.query_members(others, [this, others,
                                committed = parts_.member.committed()](cluster::MemberStatuses statuses) mutable {
    std::erase_if(others, [&](const auto& member) { return !cluster::runs_etcd(statuses.at(member.id)); });
    const cluster::VersionSurvey versions{parts_.first_thread, &parts_.remote, parts_.log, kContactTimeout,
                                          LogLevel::debug};
    versions.query(others, [this, committed, statuses = std::move(statuses)](cluster::MemberVersions etcd_versions) {
      const MutexLock lock(mutex_);
      contacts_ = {parts_.first_thread.now(), statuses, std::move(etcd_versions), committed};
      querying_ = false;
    });
  });
}

void MonitorService::scrub(grpc::UnaryCall& call, bool start, const api::CallContext& context) {
  jobs::Scrubber* const scrubber = parts_.scrubber();
  if (scrubber == nullptr) return parts_.rpc.replies.respond(call, absl::UnavailableError("this member is starting"));
  if (start && !authorize("/holdfastpb.Monitor/Scrub (start)", call, context)) return;
  const jobs::Scrubber::State state = scrubber->state();
  const auto repairs = [this](const std::string& kind) {
    return parts_.read_metric("holdfast_backend_repairs_total{kind=\"" + kind + "\"}");
  };
  holdfastpb::ScrubResponse response;
  response.set_started_unix_ns(started_unix_ns_);
  response.set_error(std::string(message(state.error)));
  response.set_has_corrupt_wal(parts_.read_metric("holdfast_wal_corrupt") != 0);
  response.set_has_corrupt_page(state.has_corrupt_page);
  response.set_corrupt_records(state.corrupt_records);
  response.set_wal_repairs(repairs("wal"));
  response.set_page_repairs(repairs("page"));
  response.set_record_repairs(repairs("record"));
  response.set_passes(start ? scrubber->request_pass() : state.passes);
  parts_.rpc.replies.respond(call, response);
}

void MonitorService::top(grpc::UnaryCall& call) {
  const monitor::Traffic::Report report = parts_.traffic.report();
  holdfastpb::TopResponse response;
  response.set_member_id(parts_.member.member_id().value);
  response.set_window_ms(whole_ms(report.window));
  add_rows(report.prefixes, *response.mutable_prefixes());
  add_rows(report.clients, *response.mutable_clients());
  for (const cluster::Finding& each : parts_.findings()) encode_finding(each, *response.add_findings());
  parts_.rpc.replies.respond(call, response);
}

void MonitorService::inspect(grpc::UnaryCallRef call, const api::CallContext& context) {
  if (++inspections_ > kInspectionsMax) {
    --inspections_;
    return parts_.rpc.replies.respond(*call, error(EtcdError::too_many_requests));
  }
  const bool is_root = parts_.permissions.require_admin(context.caller).ok();
  parts_.inspector.post([this, is_root, call = std::move(call)]() mutable {
    holdfastpb::InspectResponse response;
    if (!call->cancelled()) parts_.inspect(response);
    if (!is_root) response.clear_log();  // it contains hashes of values
    response.set_unix_time_ns(parts_.inspector.clock().unix_nanoseconds());
    --inspections_;
    grpc::finish_on_own_thread(std::move(call), grpc::OutMessage{apply::serialize_small(response), {}});
  });
}

}  // namespace holdfast::rpc
