// Sends arbitrary HTTP requests to the Raft endpoints of the peer port. Only messages for this member may reach Raft,
// and a failed snapshot transfer must leave no file behind. The first byte selects how the rest is split, and whether
// it is the body of a valid request.
#include <memory>
#include <string>
#include <vector>

#include "base/check.h"
#include "fmt/format.h"
#include "http/http1_session.h"
#include "peer/raft_endpoints.h"
#include "peer/raft_transport.h"
#include "sim/sim_disk.h"
#include "test/fuzz/fuzz_connection.h"

namespace {

using namespace holdfast;

constexpr MemberId kSelf(1), kRemoved(3);
constexpr size_t kBytesMax = 200;

struct CheckingMember final : consensus::PeerListener {
  void receive(std::vector<raft::Message> messages, Task taken) override {
    for (const raft::Message& message : messages) CHECK(message.to == kSelf && message.from != kRemoved);
    taken();
  }
  absl::Status receive_snapshot(raft::Message message, const std::string& path) override {
    CHECK(message.to == kSelf && message.from != kRemoved && message.has_snapshot());
    const absl::StatusOr<std::string> database = env::read_file(disk, path, kBytesMax);
    CHECK(database.ok() && (body.empty() || body.ends_with(*database)));
    return database->empty() ? absl::DataLossError("it is empty") : disk.remove(path);
  }
  bool is_removed(MemberId id) const override { return id == kRemoved; }
  void report_unreachable(MemberId) override {}
  void report_gone(MemberId) override {}
  void report_snapshot(MemberId, raft::SnapshotStatus) override {}
  void removed_by_peers() override {}

  sim::SimDisk disk{1};
  std::string body;  // of the request, if it is known
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  std::string script(reinterpret_cast<const char*>(data) + 1, size - 1);
  CheckingMember member;
  if (data[0] % 2 == 1) {
    member.body = script;
    script = fmt::format(
        "POST /raft/snapshot HTTP/1.1\r\nHost: a\r\nX-Etcd-Cluster-Id: 7\r\nX-Server-Version: 3.7.0\r\n"
        "Content-Length: {}\r\n\r\n{}",
        script.size(), script);
  }
  ManualClock clock;
  env::NullMetrics metrics;
  NullLogger log;
  net::IoThread thread(clock, "fuzz");
  peer::TransportSettings settings;
  settings.snap_dir = "/snap";
  settings.received_snapshots.value = kBytesMax;
  CHECK(member.disk.create_directories(settings.snap_dir).ok());
  peer::RaftTransport transport(
      {.thread = thread, .background = thread, .files = member.disk, .metrics = metrics, .log = log}, settings);
  transport.start({kSelf, ClusterId(7), {"http://one:1"}}, member);
  peer::RaftEndpoints endpoints(transport, kBytesMax);
  const http::HttpOptions options;
  const auto make_protocol = [&](net::Connection& connection) {
    return std::make_unique<http::Http1Session>(connection, endpoints, options);
  };
  serve_script(thread, clock, {make_protocol}, script, data[0] + 1);
  CHECK(member.disk.list(settings.snap_dir)->empty());
  return 0;
}
