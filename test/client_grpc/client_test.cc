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
#include "test/client_grpc/server_process.h"

namespace holdfast::client {
namespace {

using std::chrono::seconds;

INSTANTIATE_TEST_SUITE_P(Client, WithServer, testing::ValuesIn(server_names()),
                         [](const auto& info) { return info.param; });

TEST_P(WithServer, PutGetErase) {
  Client client = connect();
  const auto put = client.put("k", "v", kPatient);
  ASSERT_TRUE(put.ok()) << put.status();
  EXPECT_GT(put->header().revision(), 1);
  const auto got = client.get("k", kPatient);
  ASSERT_TRUE(got.ok()) << got.status();
  ASSERT_EQ(got->kvs_size(), 1);
  EXPECT_EQ(got->kvs(0).value(), "v");
  ASSERT_TRUE(client.put("k2", "w", kPatient).ok());
  EXPECT_EQ(client.get_prefix("k", kPatient)->count(), 2);
  EXPECT_EQ(client.get_prefix("", kPatient)->count(), 2);
  EXPECT_EQ(client.erase("k", kPatient)->deleted(), 1);
  // CLI-09: code and text are the server's.
  EXPECT_EQ(client.put("", "v", kPatient).status(), error(EtcdError::empty_key));
  const auto status = client.call(pb::StatusRequest(), {.timeout = seconds(30), .endpoint = server->url()});
  ASSERT_TRUE(status.ok()) << status.status();
  EXPECT_NE(status->version(), "");
  EXPECT_EQ(fmt::format("{}", fmt::join(*client.oldest_version(kPatient), ".")), status->version());  // CLI-08
  ASSERT_TRUE(client.sync(kPatient).ok());
  EXPECT_EQ(client.endpoints(), std::vector{server->url()});
}

// CLI-14: the server is killed while somebody writes.
TEST_P(WithServer, WatchMissesAndRepeatsNothing) {
  Client client = connect();
  auto watch = client.watch("k", kPatient);
  Client writer = connect();
  std::vector<std::string> written;
  for (int i = 0; i < 300; ++i) {
    if (i == 100 || i == 200) {
      server->stop(SIGKILL);
      server->start();
    }
    // A write that ends with an error may have been executed.
    const std::string value = std::to_string(i);
    while (!writer.put("k", value, kPatient).ok()) {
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
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(client.put("k", "v", kPatient).ok());
  pb::CompactionRequest compaction;
  compaction.set_revision(4);
  ASSERT_TRUE(client.call(compaction, kPatient).ok());
  pb::WatchCreateRequest request;
  request.set_key("k");
  request.set_start_revision(2);
  auto watch = client.watch(request, kPatient);
  pb::WatchResponse response;
  ASSERT_TRUE(watch.next(response));
  EXPECT_EQ(response.compact_revision(), 4);
  EXPECT_FALSE(watch.next(response));
  EXPECT_EQ(watch.status(), error(EtcdError::compacted));

  auto cancelled = client.watch("k", kPatient);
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
  const auto lease = client.call(request, kPatient);
  ASSERT_TRUE(lease.ok()) << lease.status();
  auto renewals = client.keep_alive(lease->id());
  pb::LeaseKeepAliveResponse renewal;
  for (int i = 0; i < 4; ++i) ASSERT_TRUE(renewals.next(renewal)) << renewals.status();
  EXPECT_EQ(renewal.id(), lease->id());
  pb::LeaseRevokeRequest revoke;
  revoke.set_id(lease->id());
  ASSERT_TRUE(client.call(revoke, kPatient).ok());
  while (renewals.next(renewal)) {
  }
  EXPECT_EQ(renewals.status(), error(EtcdError::lease_not_found));
  EXPECT_EQ(client.keep_alive_once(lease->id(), kPatient).status(), error(EtcdError::lease_not_found));
}

// The reader is slower than the server, so the call must be paused.
TEST_P(WithServer, SnapshotArrivesWhole) {
  Client client = connect();
  for (int i = 0; i < 12; ++i)
    ASSERT_TRUE(client.put("k" + std::to_string(i), std::string(1'000'000, 'x'), kPatient).ok());
  auto snapshot = client.snapshot(kPatient);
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
  ASSERT_TRUE(admin.call(user, kPatient).ok());
  pb::AuthUserGrantRoleRequest grant;
  grant.set_user("root");
  grant.set_role("root");
  ASSERT_TRUE(admin.call(grant, kPatient).ok());
  Client client = connect({.user = "root", .password = "pw"});
  ASSERT_TRUE(client.put("k", "before", kPatient).ok());
  ASSERT_TRUE(admin.call(pb::AuthEnableRequest(), kPatient).ok());
  EXPECT_EQ(admin.get("k", kPatient).status(), error(EtcdError::user_empty));
  EXPECT_TRUE(client.put("k", "after", kPatient).ok());
  auto watch = client.watch("k", kPatient);
  // Etcd forgets its tokens.
  server->stop(SIGKILL);
  server->start();
  const auto got = client.get("k", kPatient);
  ASSERT_TRUE(got.ok()) << got.status();
  EXPECT_EQ(got->kvs(0).value(), "after");
  ASSERT_TRUE(client.put("k", "again", kPatient).ok());
  pb::WatchResponse response;
  ASSERT_TRUE(watch.next(response)) << watch.status();
  EXPECT_EQ(response.events(0).kv().value(), "again");
  EXPECT_EQ(connect({.user = "root", .password = "wrong"}).get("k", kPatient).status(), error(EtcdError::auth_failed));
}

// CNC-07
TEST_P(WithServer, KeyPrefixIsInvisible) {
  Client all = connect();
  Client part = connect({.key_prefix = "part/"});
  auto watch = part.watch("k", kPatient);
  ASSERT_TRUE(part.put("k", "v", kPatient).ok());
  ASSERT_TRUE(all.put("k", "other", kPatient).ok());
  EXPECT_EQ(all.get("part/k", kPatient)->count(), 1);
  EXPECT_EQ(part.get_prefix("", kPatient)->kvs(0).key(), "k");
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
    ASSERT_TRUE(client.call(txn.request(), kPatient).ok());
  }
  recipes::Mirror mirror(client, "m/");
  EXPECT_EQ(mirror.next_page(kPatient)->kvs_size(), 1000);
  ASSERT_TRUE(client.put("m/2", "later", kPatient).ok());
  const auto second = mirror.next_page(kPatient);
  ASSERT_EQ(second->kvs_size(), 5);
  EXPECT_EQ(second->kvs(4).key(), "m/11004");
  EXPECT_EQ(mirror.next_page(kPatient)->kvs_size(), 0);
  auto changes = mirror.changes(kPatient);
  pb::WatchResponse response;
  ASSERT_TRUE(changes.next(response));
  EXPECT_EQ(response.events(0).kv().value(), "later");
}

// CLI-20
TEST_P(WithServer, KubernetesWritesOptimistically) {
  Client client = connect();
  recipes::Kubernetes objects(client);
  const auto created = objects.put("pods/a", "1", 0, 0, kPatient);
  ASSERT_TRUE(created.ok() && created->succeeded) << created.status();
  const auto conflict = objects.put("pods/a", "2", 0, 0, kPatient);
  EXPECT_FALSE(conflict->succeeded);
  ASSERT_TRUE(conflict->current.has_value());
  EXPECT_EQ(conflict->current->value(), "1");
  EXPECT_TRUE(objects.put("pods/a", "2", created->revision, 0, kPatient)->succeeded);
  EXPECT_EQ(objects.get("pods/a", created->revision, kPatient)->kv->value(), "1");
  EXPECT_TRUE(objects.put("pods/b", "3", 0, 0, kPatient)->succeeded);
  const auto page = objects.list("pods/", {.limit = 1}, kPatient);
  EXPECT_EQ(page->kvs(0).key(), "pods/a");
  const std::string next = page->kvs(0).key() + '\0';
  EXPECT_EQ(objects.list("pods/", {.limit = 1, .continue_at = next}, kPatient)->kvs(0).key(), "pods/b");
  EXPECT_EQ(*objects.count("pods/", kPatient), 2);
  EXPECT_FALSE(objects.erase("pods/a", created->revision, kPatient)->succeeded);
  EXPECT_FALSE(objects.get("pods/c", 0, kPatient)->kv.has_value());
}

// CLI-04, CLI-14
TEST(Client, ContinuesWithoutOneOfThreeMembers) {
  const std::vector<std::string> steady = {"--heartbeat-interval=50", "--election-timeout=500"};
  ServerProcess a(holdfast_program(), steady), b(holdfast_program(), steady), c(holdfast_program(), steady);
  const std::vector<ServerProcess*> members = {&a, &b, &c};
  ServerProcess::join(members);
  for (ServerProcess* member : members) member->start();
  Client client({.endpoints = {a.endpoint(), b.endpoint(), c.endpoint()}});
  auto watch = client.watch("k", kPatient);
  for (int i = 0; i < 120; ++i) {
    if (i % 40 == 10) members[i / 40]->stop(SIGKILL);
    if (i % 40 == 30) members[i / 40]->start();
    // A write may fail while the connection breaks or a leader is elected. A read is repeated.
    while (!client.put("k", std::to_string(i), kPatient).ok()) {
    }
    const auto got = client.get("k", kPatient);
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
  ASSERT_TRUE(careless.put("k", "v", kPatient).ok());
  Client careful({.endpoints = {server.url()}});
  const absl::Status status = careful.get("k", {.timeout = seconds(1)}).status();
  EXPECT_TRUE(is(status, EtcdError::deadline_exceeded)) << status;
  EXPECT_NE(connection_error(status).find("certificate"), std::string::npos) << connection_error(status);
}

TEST(Client, ReadsItsTlsFilesAgain) {
  ServerProcess a(holdfast_program(), {"--auto-tls"}, "https"), b(holdfast_program(), {"--auto-tls"}, "https");
  const std::string trusted = a.folder() + "/trusted.pem";
  const auto trust = [&](ServerProcess& server) {
    server.start();
    ASSERT_TRUE(
        Client({.endpoints = {server.url()}, .tls = TlsOptions{.verify_server = false}}).get("k", kPatient).ok());
    std::filesystem::copy_file(server.folder() + "/data/fixtures/client/cert.pem", trusted + ".new");
    std::filesystem::rename(trusted + ".new", trusted);
  };
  trust(a);
  Client client({.endpoints = {a.url(), b.url()}, .tls = TlsOptions{.ca_file = trusted}});
  EXPECT_EQ(client.get("k", kPatient).status(), absl::OkStatus());
  a.stop(SIGKILL);
  trust(b);
  EXPECT_EQ(client.get("k", kPatient).status(), absl::OkStatus());
}

// The connection to a stopped process stays open. Without health checks, it would get every second call.
TEST_P(WithServer, HealthChecksAvoidAServerThatHangs) {
  ServerProcess hanging(holdfast_program());
  hanging.start();
  ASSERT_TRUE(connect().put("k", "v", kPatient).ok());
  Client client(
      {.endpoints = {server->endpoint(), hanging.endpoint()}, .health_check_interval = std::chrono::milliseconds(200)});
  while (client.get("k", kPatient).value().count() != 0) {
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
  auto watch = client.watch("k", kPatient);
  pb::WatchResponse response;
  ASSERT_FALSE(watch.next(response, std::chrono::milliseconds(1)));
  EXPECT_TRUE(watch.timed_out() && absl::IsDeadlineExceeded(watch.status()));
  ASSERT_TRUE(client.put("k", "v", kPatient).ok());
  ASSERT_TRUE(watch.next(response, kPatient.timeout)) << watch.status();
  EXPECT_EQ(response.events(0).kv().value(), "v");
}

TEST_P(WithServer, TheLongestTimesMeanNever) {
  constexpr auto kNever = std::chrono::nanoseconds::max();
  Client client = connect({.dial_timeout = kNever,
                           .connect_timeout = kNever,
                           .keep_alive_time = kNever,
                           .keep_alive_timeout = kNever,
                           .health_check_interval = kNever,
                           .auto_sync_interval = kNever});
  ASSERT_EQ(client.put("k", "v", kPatient).status(), absl::OkStatus());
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
