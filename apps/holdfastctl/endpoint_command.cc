#include <map>
#include <memory>
#include <optional>
#include <thread>

#include "absl/strings/str_join.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/session_members.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "doctor/state_comparison.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

// The responses of several endpoints, in each format. `simple` and the table have the same cells.
struct Responses {
  std::vector<std::string> titles;
  std::vector<std::vector<std::string>> rows;
  std::string fields;
  std::vector<std::string> json;
};

void print(CommandContext& session, const Responses& responses) {
  switch (session.format()) {
    case Format::simple:
      return write(rows_text(responses.rows));
    case Format::table:
      return write(table_text(responses.titles, responses.rows));
    case Format::fields:
      return write(responses.fields);
    case Format::json:
      return write(responses.json.empty() ? "null\n" : fmt::format("[{}]\n", absl::StrJoin(responses.json, ",")));
    case Format::protobuf:
      refuse_format(Format::protobuf);
  }
}

void require_known_format(CommandContext& session) {
  if (session.format() == Format::protobuf) refuse_format(Format::protobuf);
}

struct Health {
  std::string endpoint;
  bool healthy = false;
  std::string took;
  std::string error;
};

std::string alarm_names(const pb::AlarmResponse& response) {
  std::string text = "Active Alarm(s): ";
  for (const pb::AlarmMember& alarm : response.alarms())
    text += (alarm.alarm() == pb::NONE ? "UNKNOWN" : pb::AlarmType_Name(alarm.alarm())) + " ";
  return text;
}

// An endpoint is healthy if it can read a key, which needs a quorum, and if there is no alarm.
Health check_health(client::Client& client, const std::string& endpoint, env::Duration timeout) {
  const client::CallOptions options{.timeout = timeout, .endpoint = endpoint};
  pb::RangeRequest get;
  get.set_key("health");
  const auto began = std::chrono::steady_clock::now();
  const absl::Status read = client.call(get, options).status();
  Health health{endpoint, false, go_duration(std::chrono::steady_clock::now() - began), ""};
  if (!read.ok() && !is(read, EtcdError::permission_denied)) {
    const std::string reason = client::connection_error(read);
    health.error = error_text(read) + (reason.empty() ? "" : fmt::format(" ({})", reason));
    return health;
  }
  const auto alarms = client.call(pb::AlarmRequest(), options);
  if (!alarms.ok())
    health.error = "Unable to fetch the alarm list";
  else if (!alarms->alarms().empty())
    health.error = alarm_names(*alarms);
  health.healthy = health.error.empty();
  return health;
}

std::vector<Health> check_all(CommandContext& session, const std::vector<std::string>& endpoints) {
  client::Client& client = session.client();
  const env::Duration timeout = session.options().command_timeout;
  std::vector<Health> results(endpoints.size());
  std::vector<std::thread> threads;
  for (size_t i = 0; i < endpoints.size(); ++i)
    threads.emplace_back([&, i] { results[i] = check_health(client, endpoints[i], timeout); });
  for (std::thread& thread : threads) thread.join();
  return results;
}

void health(CommandContext& session, bool cluster) {
  require_known_format(session);
  const std::vector<Health> results = check_all(session, session.endpoints(cluster));
  Responses responses{{"endpoint", "health", "took", "error"}, {}, "", {}};
  bool all_healthy = true;
  for (const Health& health : results) {
    all_healthy = all_healthy && health.error.empty();
    responses.rows.push_back({health.endpoint, fmt::format("{}", health.healthy), health.took, health.error});
    responses.fields += fmt::format("\"Endpoint\" : {}\n\"Health\" : {}\n\"Took\" : {}\n\"Error\" : {}\n\n",
                                    go_quote(health.endpoint), health.healthy, health.took, shown(health.error));
    responses.json.push_back(fmt::format("{{\"endpoint\":{},\"health\":{},\"took\":{}{}}}",
                                         etcdctl_json(health.endpoint), health.healthy, etcdctl_json(health.took),
                                         health.error.empty() ? "" : ",\"error\":" + etcdctl_json(health.error)));
    if (session.format() != Format::simple) continue;
    if (health.error.empty())
      write(fmt::format("{} is healthy: successfully committed proposal: took = {}\n", shown(health.endpoint),
                        health.took));
    else
      fmt::print(stderr, "{} is unhealthy: failed to commit proposal: {}\n", escape_controls(health.endpoint),
                 escape_controls(health.error));
  }
  if (session.format() != Format::simple) print(session, responses);
  if (!all_healthy) throw cli::Exit{cli::kExitError, "unhealthy cluster", ""};
}

// Queries each endpoint in turn. Prints the errors, and returns the last one.
template <class Request>
absl::Status query_each(CommandContext& session, const std::vector<std::string>& endpoints, const Request& request,
                        std::string_view what,
                        const std::function<void(const std::string&, const client::ResponseTo<Request>&)>& add) {
  absl::Status failure;
  for (const std::string& endpoint : endpoints) {
    const auto response = session.client().call(request, session.short_call(endpoint));
    if (response.ok()) {
      add(endpoint, *response);
      continue;
    }
    failure = response.status();
    const std::string reason = client::connection_error(failure);
    fmt::print(stderr, "Failed to get the {} of endpoint {} ({}{})\n", what, escape_controls(endpoint),
               error_text(failure), reason.empty() ? "" : ": " + escape_controls(reason));
  }
  return failure;
}

std::vector<std::string> status_row(const std::string& endpoint, const pb::StatusResponse& status) {
  // etcdctl uses integer division.
  const int64_t unused = status.dbsize() == 0 ? 0 : 100 - status.dbsizeinuse() * 100 / status.dbsize();
  return {endpoint,
          fmt::format("{:x}", status.header().member_id()),
          status.version(),
          status.storageversion(),
          human_bytes(status.dbsize()),
          human_bytes(status.dbsizeinuse()),
          fmt::format("{}%", unused),
          human_bytes(status.dbsizequota()),
          fmt::format("{}", status.leader() == status.header().member_id()),
          fmt::format("{}", status.islearner()),
          fmt::format("{}", status.raftterm()),
          fmt::format("{}", status.raftindex()),
          fmt::format("{}", status.raftappliedindex()),
          absl::StrJoin(status.errors(), ", "),
          status.downgradeinfo().targetversion(),
          fmt::format("{}", status.downgradeinfo().enabled())};
}

std::string status_fields(const std::string& endpoint, const pb::StatusResponse& status, bool hex) {
  return header_fields(status.header(), hex) +
         fmt::format("\"Version\" : {}\n\"StorageVersion\" : {}\n", go_quote(status.version()),
                     go_quote(status.storageversion())) +
         fmt::format("\"DBSize\" : {}\n\"DBSizeInUse\" : {}\n\"DBSizeQuota\" : {}\n", status.dbsize(),
                     status.dbsizeinuse(), status.dbsizequota()) +
         fmt::format("\"Leader\" : {}\n\"IsLearner\" : {}\n\"RaftIndex\" : {}\n\"RaftAppliedIndex\" : {}\n",
                     status.leader(), status.islearner(), status.raftindex(), status.raftappliedindex()) +
         fmt::format("\"Errors\" : [{}]\n\"Endpoint\" : {}\n", shown(absl::StrJoin(status.errors(), " ")),
                     go_quote(endpoint)) +
         fmt::format("\"DowngradeTargetVersion\" : {}\n\"DowngradeEnabled\" : {}\n\n",
                     go_quote(status.downgradeinfo().targetversion()), status.downgradeinfo().enabled());
}

void status(CommandContext& session, bool cluster) {
  require_known_format(session);
  Responses responses{{"endpoint", "ID", "version", "storage version", "db size", "in use", "percentage not in use",
                       "quota", "is leader", "is learner", "raft term", "raft index", "raft applied index", "errors",
                       "downgrade target version", "downgrade enabled"},
                      {},
                      "",
                      {}};
  const absl::Status failure = query_each<pb::StatusRequest>(
      session, session.endpoints(cluster), {}, "status",
      [&](const std::string& endpoint, const pb::StatusResponse& status) {
        responses.rows.push_back(status_row(endpoint, status));
        responses.fields += status_fields(endpoint, status, session.options().hex);
        responses.json.push_back(
            fmt::format("{{\"Endpoint\":{},\"Status\":{}}}", etcdctl_json(endpoint), json_text(status, false)));
      });
  print(session, responses);
  if (!failure.ok()) throw cli::Exit{cli::kExitError, "", ""};
}

// Compares everything, and fails unless it is equal on all endpoints. Writes to stderr, which keeps the output's
// format.
void require_equal(CommandContext& session, const std::vector<std::string>& endpoints, const doctor::KeyHashes& keys) {
  SessionQueries queries(session);
  doctor::StateComparison state = doctor::compare_state(queries, endpoints);
  doctor::add_key_hashes(keys, state);
  for (const auto& [part, groups] : state.different)
    fmt::print(stderr, "The {} differ: {}.\n", part, escape_controls(doctor::list_groups(groups)));
  if (!state.passwords.empty())
    fmt::print(stderr,
               "The password hashes differ on {}. Set the passwords again, unless they were set under etcd 3.4.\n",
               escape_controls(doctor::list_groups(state.passwords)));
  for (const std::string& part : state.unsettled)
    fmt::print(stderr, "The {} changed while they were compared; try again.\n", part);
  bool is_complete = state.unsettled.empty();
  for (const auto& [endpoint, status] : state.left_out) {
    is_complete = is_complete && absl::IsUnimplemented(status);
    fmt::print(stderr, "Only the keys of {} were compared: {}.\n", escape_controls(endpoint),
               absl::IsUnimplemented(status) ? "it is an etcd member" : error_text(status));
  }
  if (!state.different.empty()) throw cli::Exit{cli::kExitError, "the members differ", ""};
  if (!is_complete) throw cli::Exit{cli::kExitError, "the comparison is incomplete", ""};
  if (endpoints.size() < 2) return fmt::print(stderr, "There is only one endpoint, so nothing was compared.\n");
  if (const size_t count = keys.empty() ? 0 : keys.begin()->second.begin()->second.size(); count > 1)
    fmt::print(stderr, "The keys are equal on {} endpoints.\n", count);
  if (state.compared > 1)
    fmt::print(stderr, "Users, roles, leases, members and alarms are equal on {} endpoints.\n", state.compared);
}

struct EndpointOptions {
  bool cluster = false;
  bool compare = false;
  int64_t revision = 0;
};

using HashReport = std::function<void(const std::string& endpoint, const pb::HashKVResponse&)>;

absl::Status hash_voters(CommandContext& session, const std::vector<std::string>& endpoints, const HashReport& add) {
  SessionQueries queries(session);
  CommandDialog dialog;
  const doctor::CommonHashes common = utl::expect_value(doctor::hash_at_common_revision(queries, dialog, endpoints));
  for (size_t i = 0; i < common.hashes.size(); ++i) add(common.voters[i], common.hashes[i]);
  if (!common.hashes.empty()) return absl::OkStatus();
  pb::HashKVRequest request;
  request.set_revision(common.revision);
  return query_each(session, common.voters, request, "hash", add);
}

void hash(CommandContext& session, const EndpointOptions& options) {
  require_known_format(session);
  const std::vector<std::string> endpoints = session.endpoints(options.cluster);
  doctor::KeyHashes keys;
  Responses responses{{"endpoint", "hash", "hash_revision"}, {}, "", {}};
  pb::HashKVRequest request;
  request.set_revision(options.revision);
  const HashReport add = [&](const std::string& endpoint, const pb::HashKVResponse& hash) {
    keys[hash.compact_revision()][hash.hash()].push_back(endpoint);
    responses.rows.push_back({endpoint, fmt::format("{}", hash.hash()), fmt::format("{}", hash.hash_revision())});
    responses.fields += header_fields(hash.header(), session.options().hex) +
                        fmt::format("\"Endpoint\" : {}\n\"Hash\" : {}\n\"HashRevision\" : {}\n\n", go_quote(endpoint),
                                    hash.hash(), hash.hash_revision());
    responses.json.push_back(
        fmt::format("{{\"Endpoint\":{},\"HashKV\":{}}}", etcdctl_json(endpoint), json_text(hash, false)));
  };
  const absl::Status failure = options.compare && options.revision == 0
                                   ? hash_voters(session, endpoints, add)
                                   : query_each(session, endpoints, request, "hash", add);
  print(session, responses);
  // A difference between the endpoints that responded matters more than the failure of another.
  const bool has_difference = std::ranges::any_of(keys, [](const auto& each) { return each.second.size() > 1; });
  if (!failure.ok() && !(options.compare && has_difference)) throw cli::Exit{cli::kExitError, error_text(failure), ""};
  if (options.compare) require_equal(session, endpoints, keys);
}

}  // namespace

cli::Command endpoint_command(CommandContext& session) {
  const auto options = std::make_shared<EndpointOptions>();  // shared by the flags and the functions
  cli::Command command;
  command.usage = "endpoint <subcommand>";
  command.summary = "Show the health, status or hash of each endpoint";
  command.group = kClusterGroup;
  command.family_flags = {{"cluster", &options->cluster, "query all members of the cluster instead of --endpoints"}};
  command.commands = {
      {.usage = "health",
       .summary = "Check that each endpoint can serve requests",
       .run = [&session, options](const cli::Arguments&) { health(session, options->cluster); }},
      {.usage = "status",
       .summary = "Show version, database size and Raft state of each endpoint",
       .description = R"(Show the status of each endpoint. The format "simple" has these columns: endpoint, ID, version,
storage version, database size, size in use, percentage not in use, quota, is leader, is learner,
raft term, raft index, raft applied index, errors, downgrade target version, downgrade enabled.)",
       .run = [&session, options](const cli::Arguments&) { status(session, options->cluster); }},
      {.usage = "hashkv",
       .summary = "Show each endpoint's key-value hash, to check that the members are consistent",
       .flags = {{"rev", &options->revision, "hash the data up to this revision; 0 means the latest"},
                 {"compare", &options->compare,
                  "compare the keys, and also users, roles, leases, members and alarms; fail if they differ"}},
       .run = [&session, options](const cli::Arguments&) { hash(session, *options); }},
  };
  return command;
}

}  // namespace holdfast::ctl
