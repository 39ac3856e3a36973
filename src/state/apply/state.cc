#include "apply/state.h"

#include <utility>

#include "base/log.h"

namespace holdfast::apply {

namespace {

const char* success_label(bool value) { return value ? "true" : "false"; }

}  // namespace

ApplyMetrics::ApplyMetrics(env::Metrics& m)
    : metrics(m),
      slow(m.counter("etcd_server_slow_apply_total",
                     "The total number of slow apply requests (likely overloaded from slow disk).")) {}

env::Histogram& ApplyMetrics::apply_seconds(api::Command kind, bool success) {
  std::array<env::Histogram*, 2>& pair = kind == api::Command::put ? puts_ : others_[kind];
  env::Histogram*& histogram = pair[success ? 1 : 0];
  if (histogram == nullptr)
    histogram = &metrics.histogram(
        "etcd_server_apply_duration_seconds", "The latency distributions of v2 apply called by backend.",
        env::exponential_buckets(0.0001, 2, 20),
        {{"version", "v3"}, {"op", std::string(name(kind))}, {"success", success_label(success)}});
  return *histogram;
}

void ApplyMetrics::observe_apply(api::Command kind, bool success, env::Duration took) {
  apply_seconds(kind, success).observe(env::in_seconds(took));
}

void ApplyMetrics::observe_range(bool success, env::Duration took) {
  metrics
      .histogram("etcd_server_range_duration_seconds", "The latency distributions of txn.Range",
                 env::exponential_buckets(0.0001, 2, 20), {{"success", success_label(success)}})
      .observe(env::in_seconds(took));
}

void ApplyMetrics::export_metrics(const auth::AuthStore& auth) {
  metrics.gauge("etcd_debugging_auth_revision", "Revision of the users and roles.")
      .set(static_cast<double>(auth.revision()));
}

void ApplyMetrics::export_metrics(const membership::RaftCluster& cluster, MemberId self) {
  const std::string version = cluster.version() ? cluster.version()->major_minor() : "";
  const auto version_gauge = [&](const std::string& which) -> env::Gauge& {
    return metrics.gauge("etcd_cluster_version",
                         "Which version is running. 1 for 'cluster_version' label with current "
                         "cluster version",
                         {{"cluster_version", which}});
  };
  if (version != shown_version_) {
    if (!shown_version_.empty()) version_gauge(shown_version_).set(0);
    if (!version.empty()) version_gauge(version).set(1);
    shown_version_ = version;
  }
  if (!self) return;
  const auto export_peer = [&](MemberId id, double known) {
    metrics
        .gauge("etcd_network_known_peers", "The current number of known peers.",
               {{"Local", hex_id(self.value)}, {"Remote", hex_id(id.value)}})
        .set(known);
  };
  for (const auto& [id, member] : cluster.members()) export_peer(id, 1);
  for (MemberId id : cluster.removed()) export_peer(id, 0);
  const membership::MemberRecord* me = cluster.find(self);
  metrics.gauge("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.")
      .set(me != nullptr && me->is_learner ? 1 : 0);
}

namespace {

using backend::Bucket;

Bucket bucket_of(membership::RecordBucket bucket) {
  switch (bucket) {
    case membership::RecordBucket::members:
      return Bucket::members;
    case membership::RecordBucket::members_removed:
      return Bucket::members_removed;
    case membership::RecordBucket::cluster:
      break;
  }
  return Bucket::cluster;
}

Bucket bucket_of(auth::RecordBucket bucket) {
  switch (bucket) {
    case auth::RecordBucket::users:
      return Bucket::auth_users;
    case auth::RecordBucket::roles:
      return Bucket::auth_roles;
    case auth::RecordBucket::auth:
      break;
  }
  return Bucket::auth;
}

template <class RecordChanges>
void write_records(backend::Backend& backend, const RecordChanges& records) {
  for (const auto& record : records) {
    if (record.value)
      backend.put(bucket_of(record.bucket), record.key, *record.value);
    else
      backend.erase(bucket_of(record.bucket), record.key);
  }
}

}  // namespace

State::State(membership::RaftCluster members, const Options& options, const Environment& environment)
    : options(options),
      environment(environment),
      metrics(std::make_unique<ApplyMetrics>(environment.metrics)),
      leases(options.lease, environment.metrics),
      alarms(environment.metrics),
      releases(options.self),
      cluster(std::move(members)) {}

State::~State() = default;

const auth::Permissions& State::permissions() const {
  static const auth::AllowAll kAllowAll;
  if (releases.last_alarm.load().value_or(AlarmType::none) == AlarmType::none ||
      follows(api::Rule::permissions_hold_during_alarms))
    return environment.auth;
  return kAllowAll;
}

void State::publish_cluster() {
  auto copy = std::make_shared<const membership::RaftCluster>(cluster);
  metrics->export_metrics(*copy, options.self);
  published_.store(copy);
  if (observer != nullptr) observer->on_cluster_changed(copy);
}

void State::write(const membership::RecordChanges& records) { write_records(*backend, records); }

void State::write(const auth::RecordChanges& records) {
  new_auth_records.clear();  // each later change has its own revision
  if (!records.empty()) metrics->export_metrics(environment.auth);
  write_records(*backend, records);
}

void State::end(mvcc::WriteTxn& txn) {
  txn.end();
  if (observer != nullptr && !txn.changes().empty()) observer->on_changes(txn.result_revision(), txn.changes());
}

}  // namespace holdfast::apply
