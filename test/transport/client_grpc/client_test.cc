// Tests the client library with real servers: Holdfast and etcd.
#include "client/client.h"

#include <gtest/gtest.h>

#include <chrono>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/errors.h"
#include "client/txn.h"
#include "recipes/kubernetes.h"
#include "recipes/mirror.h"
#include "test/transport/client_grpc/server_process.h"

namespace holdfast::client {
namespace {

using std::chrono::seconds;

INSTANTIATE_TEST_SUITE_P(Client, WithServer, testing::ValuesIn(server_names()),
                         [](const auto& info) { return info.param; });

TEST_P(WithServer, PutGetErase) {
  Client client = connect();
  const auto put = client.put("k", "v", kLongTimeout);
  ASSERT_TRUE(put.ok()) << put.status();
  EXPECT_GT(put->header().revision(), 1);
  const auto got = client.get("k", kLongTimeout);
  ASSERT_TRUE(got.ok()) << got.status();
  ASSERT_EQ(got->kvs_size(), 1);
  EXPECT_EQ(got->kvs(0).value(), "v");
  ASSERT_TRUE(client.put("k2", "w", kLongTimeout).ok());
  EXPECT_EQ(client.get_prefix("k", kLongTimeout)->count(), 2);
  EXPECT_EQ(client.get_prefix("", kLongTimeout)->count(), 2);
  EXPECT_EQ(client.erase("k", kLongTimeout)->deleted(), 1);
  // CLI-09: code and text are the server's.
  EXPECT_EQ(client.put("", "v", kLongTimeout).status(), error(EtcdError::empty_key));
  const auto status = client.call(pb::StatusRequest(), {.timeout = seconds(30), .endpoint = server->url()});
  ASSERT_TRUE(status.ok()) << status.status();
  EXPECT_NE(status->version(), "");
  EXPECT_EQ(fmt::format("{}", fmt::join(*client.oldest_version(kLongTimeout), ".")), status->version());  // CLI-08
  ASSERT_TRUE(client.sync(kLongTimeout).ok());
  EXPECT_EQ(client.endpoints(), std::vector{server->url()});
}

// Returns the keys of the response, each followed by a space.
std::string keys_in(const absl::StatusOr<pb::RangeResponse>& response) {
  if (!response.ok()) return response.status().ToString();
  std::string keys;
  for (const mvccpb::KeyValue& kv : response->kvs()) keys += kv.key() + " ";
  return keys;
}

TEST_P(WithServer, ReadsHaveOptions) {
  Client client = connect({.key_prefix = "app/"});
  for (const char* key : {"a", "b/3", "b/1", "b/2", "c"}) ASSERT_TRUE(client.put(key, "old").ok());
  const auto replaced = client.put("a", "new", {.prev_kv = true}, kLongTimeout);
  ASSERT_TRUE(replaced.ok()) << replaced.status();
  EXPECT_EQ(replaced->prev_kv().value(), "old");
  EXPECT_EQ(client.get("a", {.revision = replaced->prev_kv().mod_revision()})->kvs(0).value(), "old");
  EXPECT_EQ(client.get("a", {.keys_only = true, .serializable = true})->kvs(0).value(), "");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.count_only = true})), "");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.limit = 2})), "b/1 b/2 ");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.limit = 1, .sort_by = pb::RangeRequest::CREATE})), "b/3 ");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.after = "b/2"})), "b/3 ");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.after = "0"})), "b/1 b/2 b/3 ");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.after = "z"})), "");
  EXPECT_EQ(keys_in(client.get_prefix("b/", {.after = "z", .descending = true})), "b/3 b/2 b/1 ");
  EXPECT_EQ(keys_in(client.get_prefix("", {.after = "b/2", .descending = true})), "b/1 a ");
  EXPECT_EQ(keys_in(client.get_prefix("", {.after = std::string(1, '\0'), .descending = true})), "");
  EXPECT_EQ(keys_in(client.get_range("", "b/2")), "a b/1 ");
  EXPECT_EQ(keys_in(client.get_range("b/3", "")), "b/3 c ");

  EXPECT_EQ(client.compact(replaced->header().revision()), absl::OkStatus());
  EXPECT_EQ(client.get("a", {.revision = 2}).status(), error(EtcdError::compacted));
}

TEST_P(WithServer, PrefixesAreErasedAndWatched) {
  Client client = connect();
  for (const char* key : {"a", "b/1", "b/2"}) ASSERT_TRUE(client.put(key, "v").ok());
  EXPECT_TRUE(absl::IsInvalidArgument(client.erase_prefix("").status()));
  const auto erased = client.erase_prefix("b/", {.prev_kv = true});
  ASSERT_TRUE(erased.ok()) << erased.status();
  EXPECT_EQ(erased->prev_kvs_size(), 2);
  EXPECT_EQ(keys_in(client.get_prefix("")), "a ");
  auto watch = client.watch_prefix("b/", {.start_revision = erased->header().revision(), .prev_kv = true});
  pb::WatchResponse response;
  ASSERT_TRUE(watch.next(response, kLongTimeout.timeout)) << watch.status();
  ASSERT_EQ(response.events_size(), 2);
  EXPECT_EQ(response.events(0).prev_kv().value(), "v");
  EXPECT_EQ(client.call(erase_prefix_request(""))->deleted(), 1);
}

TEST_P(WithServer, KeysEndWithTheirLease) {
  Client client = connect();
  const auto lease = client.grant(std::chrono::milliseconds(599'001));
  ASSERT_TRUE(lease.ok()) << lease.status();
  EXPECT_EQ(client.keep_alive_once(*lease)->ttl(), 600);
  EXPECT_GT(client.time_to_live(*lease).value_or(seconds(0)), seconds(0));
  ASSERT_TRUE(client.put("k", "v", {.lease = *lease}).ok());
  EXPECT_EQ(client.revoke(*lease), absl::OkStatus());
  EXPECT_EQ(keys_in(client.get("k")), "");
  EXPECT_EQ(client.revoke(*lease), error(EtcdError::lease_not_found));
  EXPECT_EQ(client.time_to_live(*lease).status(), error(EtcdError::lease_not_found));
  EXPECT_EQ(client.grant(seconds::max()).status(), absl::OkStatus());
}

// CLI-14: the server is killed while somebody writes.
TEST_P(WithServer, WatchMissesAndRepeatsNothing) {
  Client client = connect();
  auto watch = client.watch("k", kLongTimeout);
  Client writer = connect();
  std::vector<std::string> written;
  for (int i = 0; i < 300; ++i) {
    if (i == 100 || i == 200) {
      server->stop(SIGKILL);
      server->start();
    }
    // A write that ends with an error may have been executed.
    const std::string value = std::to_string(i);
    while (!writer.put("k", value, kLongTimeout).ok()) {
    }
    written.push_back(value);
  }
  std::vector<std::string> seen;
  int64_t revision = 0;
  pb::WatchResponse response;
  while ((seen.empty() || seen.back() != written.back()) && watch.next(response)) {
    for (const mvccpb::Event& event : response.events()) {
      EXPECT_GT(event.kv().mod_revision(), revision);
      revision = event.kv().mod_revision();
      if (seen.empty() || seen.back() != event.kv().value()) seen.push_back(event.kv().value());
    }
  }
  EXPECT_EQ(seen, written) << watch.status();
}

TEST_P(WithServer, WatchEndsWithTheReason) {
  Client client = connect();
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(client.put("k", "v", kLongTimeout).ok());
  pb::CompactionRequest compaction;
  compaction.set_revision(4);
  ASSERT_TRUE(client.call(compaction, kLongTimeout).ok());
  pb::WatchCreateRequest request;
  request.set_key("k");
  request.set_start_revision(2);
  auto watch = client.watch(request, kLongTimeout);
  pb::WatchResponse response;
  ASSERT_TRUE(watch.next(response));
  EXPECT_EQ(response.compact_revision(), 4);
  EXPECT_FALSE(watch.next(response));
  EXPECT_EQ(watch.status(), error(EtcdError::compacted));

  auto cancelled = client.watch("k", kLongTimeout);
  std::thread canceller([&] { cancelled.cancel(); });
  EXPECT_FALSE(cancelled.next(response));
  EXPECT_EQ(cancelled.status().code(), absl::StatusCode::kCancelled);
  canceller.join();
}

// CLI-16
TEST_P(WithServer, LeasesAreKeptAlive) {
  Client client = connect();
  pb::LeaseGrantRequest request;
  request.set_ttl(1);
  const auto lease = client.call(request, kLongTimeout);
  ASSERT_TRUE(lease.ok()) << lease.status();
  auto renewals = client.keep_alive(lease->id());
  pb::LeaseKeepAliveResponse renewal;
  for (int i = 0; i < 4; ++i) ASSERT_TRUE(renewals.next(renewal)) << renewals.status();
  EXPECT_EQ(renewal.id(), lease->id());
  pb::LeaseRevokeRequest revoke;
  revoke.set_id(lease->id());
  ASSERT_TRUE(client.call(revoke, kLongTimeout).ok());
  while (renewals.next(renewal)) {
  }
  EXPECT_EQ(renewals.status(), error(EtcdError::lease_not_found));
  EXPECT_EQ(client.keep_alive_once(lease->id(), kLongTimeout).status(), error(EtcdError::lease_not_found));
}

// The reader is slower than the server, so the call must be paused.
TEST_P(WithServer, SnapshotArrivesWhole) {
  Client client = connect();
  for (int i = 0; i < 12; ++i)
    ASSERT_TRUE(client.put("k" + std::to_string(i), std::string(1'000'000, 'x'), kLongTimeout).ok());
  auto snapshot = client.snapshot(kLongTimeout);
  pb::SnapshotResponse piece;
  size_t size = 0;
  uint64_t remaining = 1;
  while (snapshot.next(piece)) {
    size += piece.blob().size();
    remaining = piece.remaining_bytes();
  }
  EXPECT_TRUE(snapshot.status().ok()) << snapshot.status();
  EXPECT_EQ(remaining, 0);
  EXPECT_GT(size, 12'000'000);
  EXPECT_EQ(size % 512, 32) << "the pages and their hash";
}

// CLI-06
TEST_P(WithServer, LogsIn) {
  Client admin = connect();
  pb::AuthUserAddRequest user;
  user.set_name("root");
  user.set_password("pw");
  ASSERT_TRUE(admin.call(user, kLongTimeout).ok());
  pb::AuthUserGrantRoleRequest grant;
  grant.set_user("root");
  grant.set_role("root");
  ASSERT_TRUE(admin.call(grant, kLongTimeout).ok());
  Client client = connect({.user = "root", .password = "pw"});
  ASSERT_TRUE(client.put("k", "before", kLongTimeout).ok());
  ASSERT_TRUE(admin.call(pb::AuthEnableRequest(), kLongTimeout).ok());
  EXPECT_EQ(admin.get("k", kLongTimeout).status(), error(EtcdError::user_empty));
  EXPECT_TRUE(client.put("k", "after", kLongTimeout).ok());
  auto watch = client.watch("k", kLongTimeout);
  // Etcd forgets its tokens.
  server->stop(SIGKILL);
  server->start();
  const auto got = client.get("k", kLongTimeout);
  ASSERT_TRUE(got.ok()) << got.status();
  EXPECT_EQ(got->kvs(0).value(), "after");
  ASSERT_TRUE(client.put("k", "again", kLongTimeout).ok());
  pb::WatchResponse response;
  ASSERT_TRUE(watch.next(response)) << watch.status();
  EXPECT_EQ(response.events(0).kv().value(), "again");
  EXPECT_EQ(connect({.user = "root", .password = "wrong"}).get("k", kLongTimeout).status(),
            error(EtcdError::auth_failed));
}

// CNC-07
TEST_P(WithServer, KeyPrefixIsInvisible) {
  Client all = connect();
  Client part = connect({.key_prefix = "part/"});
  auto watch = part.watch("k", kLongTimeout);
  ASSERT_TRUE(part.put("k", "v", kLongTimeout).ok());
  ASSERT_TRUE(all.put("k", "other", kLongTimeout).ok());
  EXPECT_EQ(all.get("part/k", kLongTimeout)->count(), 1);
  EXPECT_EQ(part.get_prefix("", kLongTimeout)->kvs(0).key(), "k");
  pb::WatchResponse response;
  ASSERT_TRUE(watch.next(response));
  EXPECT_EQ(response.events(0).kv().key(), "k");
}

// CNC-09
TEST_P(WithServer, MirrorCopiesAllKeys) {
  Client client = connect();
  for (int i = 0; i < 1005; i += 5) {
    Txn txn;
    for (int j = 0; j < 5; ++j) txn.then(op::put("m/" + std::to_string(10'000 + i + j), "v"));
    ASSERT_TRUE(client.call(txn.request(), kLongTimeout).ok());
  }
  recipes::Mirror mirror(client, "m/");
  EXPECT_EQ(mirror.next_page(kLongTimeout)->kvs_size(), 1000);
  ASSERT_TRUE(client.put("m/2", "later", kLongTimeout).ok());
  const auto second = mirror.next_page(kLongTimeout);
  ASSERT_EQ(second->kvs_size(), 5);
  EXPECT_EQ(second->kvs(4).key(), "m/11004");
  EXPECT_EQ(mirror.next_page(kLongTimeout)->kvs_size(), 0);
  auto changes = mirror.changes(kLongTimeout);
  pb::WatchResponse response;
  ASSERT_TRUE(changes.next(response));
  EXPECT_EQ(response.events(0).kv().value(), "later");
}

// CLI-20
TEST_P(WithServer, KubernetesWritesOptimistically) {
  Client client = connect();
  recipes::Kubernetes objects(client);
  const auto created = objects.put("pods/a", "1", 0, 0, kLongTimeout);
  ASSERT_TRUE(created.ok() && created->succeeded) << created.status();
  const auto conflict = objects.put("pods/a", "2", 0, 0, kLongTimeout);
  EXPECT_FALSE(conflict->succeeded);
  ASSERT_TRUE(conflict->current.has_value());
  EXPECT_EQ(conflict->current->value(), "1");
  EXPECT_TRUE(objects.put("pods/a", "2", created->revision, 0, kLongTimeout)->succeeded);
  EXPECT_EQ(objects.get("pods/a", created->revision, kLongTimeout)->kv->value(), "1");
  EXPECT_TRUE(objects.put("pods/b", "3", 0, 0, kLongTimeout)->succeeded);
  const auto page = objects.list("pods/", {.limit = 1}, kLongTimeout);
  EXPECT_EQ(page->kvs(0).key(), "pods/a");
  const std::string next = page->kvs(0).key() + '\0';
  EXPECT_EQ(objects.list("pods/", {.limit = 1, .continue_at = next}, kLongTimeout)->kvs(0).key(), "pods/b");
  EXPECT_EQ(*objects.count("pods/", kLongTimeout), 2);
  EXPECT_FALSE(objects.erase("pods/a", created->revision, kLongTimeout)->succeeded);
  EXPECT_FALSE(objects.get("pods/c", 0, kLongTimeout)->kv.has_value());
}

// CLI-04, CLI-14
TEST(Client, ContinuesWithoutOneOfThreeMembers) {
  const std::vector<std::string> steady = {"--heartbeat-interval=50", "--election-timeout=500"};
  ServerProcess a(holdfast_program(), steady), b(holdfast_program(), steady), c(holdfast_program(), steady);
  const std::vector<ServerProcess*> members = {&a, &b, &c};
  ServerProcess::join(members);
  for (ServerProcess* member : members) member->start();
  Client client({.endpoints = {a.endpoint(), b.endpoint(), c.endpoint()}});
  auto watch = client.watch("k", kLongTimeout);
  for (int i = 0; i < 120; ++i) {
    if (i % 40 == 10) members[i / 40]->stop(SIGKILL);
    if (i % 40 == 30) members[i / 40]->start();
    // A write may fail while the connection breaks or a leader is elected. A read is repeated.
    while (!client.put("k", std::to_string(i), kLongTimeout).ok()) {
    }
    const auto got = client.get("k", kLongTimeout);
    ASSERT_TRUE(got.ok()) << got.status();
    EXPECT_EQ(got->kvs(0).value(), std::to_string(i));
  }
  int next = 0;
  pb::WatchResponse response;
  while (next < 120 && watch.next(response)) {
    for (const mvccpb::Event& event : response.events()) {
      if (event.kv().value() == std::to_string(next - 1)) continue;  // a write that had failed, and its repetition
      EXPECT_EQ(event.kv().value(), std::to_string(next));
      ++next;
    }
  }
  EXPECT_EQ(next, 120) << watch.status();
}

TEST(Client, VerifiesTheServersCertificate) {
  ServerProcess server(holdfast_program(), {"--auto-tls"}, "https");
  server.start();
  Client careless({.endpoints = {server.url()}, .tls = TlsOptions{.verify_server = false}});
  ASSERT_TRUE(careless.put("k", "v", kLongTimeout).ok());
  Client careful({.endpoints = {server.url()}});
  const absl::Status status = careful.get("k", {.timeout = seconds(1)}).status();
  EXPECT_TRUE(is(status, EtcdError::deadline_exceeded)) << status;
  EXPECT_NE(connection_error(status).find("certificate"), std::string::npos) << connection_error(status);
}

TEST(Client, ReadsItsTlsFilesAgain) {
  ServerProcess a(holdfast_program(), {"--auto-tls"}, "https"), b(holdfast_program(), {"--auto-tls"}, "https");
  const std::string trusted = a.directory() + "/trusted.pem";
  const auto trust = [&](ServerProcess& server) {
    server.start();
    ASSERT_TRUE(
        Client({.endpoints = {server.url()}, .tls = TlsOptions{.verify_server = false}}).get("k", kLongTimeout).ok());
    std::filesystem::copy_file(server.directory() + "/data/fixtures/client/cert.pem", trusted + ".new");
    std::filesystem::rename(trusted + ".new", trusted);
  };
  trust(a);
  Client client({.endpoints = {a.url(), b.url()}, .tls = TlsOptions{.ca_file = trusted}});
  EXPECT_EQ(client.get("k", kLongTimeout).status(), absl::OkStatus());
  a.stop(SIGKILL);
  trust(b);
  EXPECT_EQ(client.get("k", kLongTimeout).status(), absl::OkStatus());
}

// The connection to a stopped process stays open. Without health checks, it would get every second call.
TEST_P(WithServer, HealthChecksAvoidAServerThatHangs) {
  ServerProcess hanging(holdfast_program());
  hanging.start();
  ASSERT_TRUE(connect().put("k", "v", kLongTimeout).ok());
  Client client(
      {.endpoints = {server->endpoint(), hanging.endpoint()}, .health_check_interval = std::chrono::milliseconds(200)});
  while (client.get("k", kLongTimeout).value().count() != 0) {
  }
  hanging.signal(SIGSTOP);
  for (int in_a_row = 0, calls = 0; in_a_row < 10; ++calls) {
    ASSERT_LT(calls, 200);
    in_a_row = client.get("k", {.timeout = std::chrono::milliseconds(500)}).ok() ? in_a_row + 1 : 0;
  }
}

TEST(Client, ReportsConnectionErrors) {
  ServerProcess server("unused");
  Client client({.endpoints = {server.endpoint()}});
  const absl::Status status = client.get("k", {.timeout = std::chrono::milliseconds(100)}).status();
  EXPECT_TRUE(is(status, EtcdError::deadline_exceeded)) << status;
  EXPECT_NE(connection_error(status).find("refused"), std::string::npos) << connection_error(status);
}

TEST(Client, SaysWhyItCannotConnect) {
  ServerProcess server("unused");
  Client client({.endpoints = {server.endpoint()}, .connect_timeout = std::chrono::milliseconds(50)});
  for (const absl::Status& status : {client.put("k", "v").status(), client.watch("k").status()})
    EXPECT_TRUE(absl::IsUnavailable(status) && message(status).ends_with("refused")) << status;
}

TEST_P(WithServer, AWatchGoesOnAfterATimeout) {
  Client client = connect();
  auto watch = client.watch("k", kLongTimeout);
  pb::WatchResponse response;
  ASSERT_FALSE(watch.next(response, std::chrono::milliseconds(1)));
  EXPECT_TRUE(watch.timed_out() && absl::IsDeadlineExceeded(watch.status()));
  ASSERT_TRUE(client.put("k", "v", kLongTimeout).ok());
  ASSERT_TRUE(watch.next(response, kLongTimeout.timeout)) << watch.status();
  EXPECT_EQ(response.events(0).kv().value(), "v");
}

TEST_P(WithServer, TheLongestTimesMeanNever) {
  constexpr auto kNever = seconds::max();
  Client client = connect({.dial_timeout = kNever,
                           .connect_timeout = kNever,
                           .keep_alive_time = kNever,
                           .keep_alive_timeout = kNever,
                           .health_check_interval = kNever,
                           .auto_sync_interval = kNever});
  ASSERT_EQ(client.put("k", "v", kLongTimeout).status(), absl::OkStatus());
  EXPECT_EQ(client.watch("k", {.timeout = kNever}).status(), absl::OkStatus());
}

TEST(Client, RefusesUnusableOptions) {
  EXPECT_EQ(Client({.endpoints = {"no-port"}}).status().code(), absl::StatusCode::kInvalidArgument);
  const absl::Status status = Client({.tls = TlsOptions{.ca_file = "/missing.pem"}}).get("k").status();
  EXPECT_EQ(status.code(), absl::StatusCode::kInvalidArgument);
  EXPECT_NE(status.message().find("/missing.pem"), absl::string_view::npos) << status;
}

}  // namespace
}  // namespace holdfast::client
