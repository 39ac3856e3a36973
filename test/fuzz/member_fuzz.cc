// Drives a whole member through its gRPC services with valid but odd requests, while auth is on. The callers are root,
// a user with permissions on some keys, an unauthenticated client and one with a forged token. The member must not
// crash, and only root may read the secret or change users, until root itself has changed them.
#include <deque>

#include "absl/strings/escaping.h"
#include "backend/memory_engine.h"
#include "fmt/format.h"
#include "google/protobuf/text_format.h"
#include "json/reader.h"
#include "member/member.h"
#include "raft_internal.pb.h"
#include "rpc.pb.h"
#include "rpc/grpc_services.h"
#include "rpc/watch_service.h"
#include "sim/sim_disk.h"
#include "test/fuzz/fuzz_call.h"
#include "test/fuzz/fuzz_input.h"
#include "test/manual_executor.h"
#include "test/throwing_process.h"

namespace {

using namespace holdfast;
namespace pb = etcdserverpb;

constexpr std::string_view kSecret = "the value that only root may read";

struct FixedRandom final : env::RandomSource {
  uint64_t next() override { return random.next(); }
  Random random{1};
};

class MemberRun {
 public:
  explicit MemberRun(FuzzInput input) : input_(input) {
    tasks_.post([this] { open(); });
    while (!ready_) pass(std::chrono::milliseconds(100));
    services_.emplace(rpc::GrpcServices::Parts{.services = member_->services(),
                                               .member = member_->info(),
                                               .executor = tasks_,
                                               .metrics = metrics_,
                                               .log = log_,
                                               .authenticator = &member_->authenticator()},
                      rpc::GrpcServices::Options{.audit = &audit_});
    watch_.emplace(services_->rpc(), member_->watch_feed(), metrics_, log_, rpc::WatchService::Options());
    grpc_.emplace(grpc::GrpcOptions(), &services_->observer());
    watch_->register_on(*grpc_);
    services_->register_all(*grpc_);
    set_up_auth();
    run_steps(*thread_, [this] { return step(); });
    // The store and the backend must be destroyed on their executor.
    tasks_.post([this] {
      tasks_.drop_all();
      thread_.reset();
      grpc_.reset();
      watch_.reset();
      services_.reset();
      member_.reset();
      tasks_.drop_all();
    });
    tasks_.run();
  }

 private:
  void open() {
    cluster::MemberConfig config{.name = "one"};
    config.data_dir = "/data";
    config.initial_cluster = {{"one", {"http://one"}}};
    config.advertise_peer_urls = {"http://one"};
    config.wal_segment_bytes = 4096;
    config.snapshot_count = 10;
    config.quota_backend_bytes = 200'000;
    config.bcrypt_cost = auth::kMinBcryptCost;
    config.auditor = &audit_;
    const auto open_engine = [this](const std::string& path) -> absl::StatusOr<std::unique_ptr<backend::Engine>> {
      CHECK(disk_.open(path, env::OpenMode::create_or_open).ok());
      return backend::make_memory_engine(std::make_shared<backend::MemoryImage>());
    };
    auto opened = member::Member::open(config, {clock_, random_, secrets_, disk_, process_, metrics_, log_},
                                       {tasks_, tasks_, tasks_, tasks_, tasks_, tasks_}, open_engine, {peers_});
    CHECK(opened.ok(), "{}", opened.status().ToString());
    member_ = *std::move(opened);
    member_->start({.ready = [this] { ready_ = true; }, .removed = [] {}});
  }

  // Proposes the entries directly, because four runs of bcrypt would take longer than all the rest.
  std::string propose(api::Command command, const google::protobuf::Message& request) {
    std::string token;
    member_->proposer().propose({.reply_on = &tasks_}, command, request.SerializeAsString(),
                                [&](std::unique_ptr<apply::Result> result) {
                                  CHECK(result->status.ok(), "{}", result->status.ToString());
                                  token = result->as<pb::AuthenticateResponse>().token();
                                });
    tasks_.run();
    return token;
  }
  template <class Request>
  static Request parsed(const std::string& text) {
    Request request;
    CHECK(google::protobuf::TextFormat::ParseFromString(text, &request));
    return request;
  }
  void set_up_auth() {
    using enum api::Command;
    static const std::string hash = absl::Base64Escape(*auth::hash_password("pw", auth::kMinBcryptCost, secrets_));
    propose(put, parsed<pb::PutRequest>(fmt::format("key: 'secret' value: '{}'", kSecret)));
    for (const char* name : {"root", "ann"}) {
      propose(auth_user_add,
              parsed<pb::AuthUserAddRequest>(fmt::format("name: '{}' hashedPassword: '{}'", name, hash)));
      propose(auth_role_add, parsed<pb::AuthRoleAddRequest>(fmt::format("name: '{}'", name)));
      propose(auth_user_grant_role, parsed<pb::AuthUserGrantRoleRequest>(fmt::format("user: '{0}' role: '{0}'", name)));
    }
    propose(auth_role_grant_permission, parsed<pb::AuthRoleGrantPermissionRequest>(
                                            "name: 'ann' perm {permType: READWRITE key: 'a' range_end: 'c'}"));
    propose(auth_enable, pb::AuthEnableRequest());
    tokens_ = {
        propose(authenticate, parsed<pb::InternalAuthenticateRequest>("name: 'root' simple_token: 'aaaaaaaaaaaaaaaa'")),
        propose(authenticate, parsed<pb::InternalAuthenticateRequest>("name: 'ann' simple_token: 'bbbbbbbbbbbbbbbb'")),
        "", "aaaaaaaaaaaaaaab.1"};
    auth_revision_ = member_->permissions().revision();
  }

  void pass(env::Duration time) {
    clock_.advance(time);
    tasks_.run();
  }

  // Runs in each round of the I/O thread. A call needs several rounds.
  bool step() {
    constexpr int kRoundsPerCall = 4, kLastRounds = 20;
    tasks_.run();
    if (!input_.empty()) {
      if (++round_ % kRoundsPerCall == 0) act();
      return true;
    }
    ++last_rounds_;
    if (last_rounds_ == kLastRounds) {
      check();
      calls_.clear();
    }
    if (last_rounds_ == 2 * kLastRounds) member_->stop([this] { stopped_ = true; });
    if (last_rounds_ > 2 * kLastRounds) pass(std::chrono::seconds(1));
    return !stopped_;
  }

  void act() {
    const size_t action = input_.below(16);
    if (action == 0) return pass(std::chrono::seconds(input_.below(8)));
    if (action < 4 && !calls_.empty()) {
      FuzzCall& earlier = *calls_[input_.below(calls_.size())].second;
      if (action == 1) return earlier.call->cancel();
      if (earlier.method.client_streaming()) earlier.call->send(input_.message(*earlier.method.input_type()));
      return;
    }
    const grpc::MethodInfo& method = grpc_->method_at(input_.below(grpc_->method_count()));
    if (method.service.starts_with("grpc.health")) return;
    const size_t caller = action % tokens_.size();
    root_changed_users_ = root_changed_users_ || (caller == 0 && method.service == "etcdserverpb.Auth");
    FuzzCall& call =
        *calls_.emplace_back(caller, std::make_unique<FuzzCall>(*grpc_, *thread_, method.path, tokens_[caller])).second;
    call.call->send(input_.message(*call.method.input_type()));
  }

  void check() const {
    if (root_changed_users_) return;
    CHECK(member_->authenticator().enabled() && member_->permissions().revision() == auth_revision_);
    for (const auto& [caller, call] : calls_)
      CHECK(caller == 0 || call->responses.find(kSecret) == std::string::npos, "{}", call->method.name());
  }

  static absl::Status check_audit_lines(std::string_view& lines) {
    for (size_t end = 0; (end = lines.find('\n')) != std::string_view::npos; lines.remove_prefix(end + 1))
      CHECK(json::JsonReader(lines.substr(0, end)).skip() && end < 20'000, "{}", lines.substr(0, end));
    return absl::OkStatus();
  }

  FuzzInput input_;
  ManualClock clock_;
  ManualExecutor tasks_{clock_};  // all of the member's
  FixedRandom random_;
  SeededSecrets secrets_;
  sim::SimDisk disk_{1};
  ThrowingProcess process_;
  env::NullMetrics metrics_;
  NullLogger log_;
  consensus::NoPeers peers_;
  rpc::AuditLog audit_{{tasks_, check_audit_lines, metrics_, log_}, {2}};
  std::unique_ptr<member::Member> member_;
  std::optional<rpc::GrpcServices> services_;
  std::optional<rpc::WatchService> watch_;
  std::optional<grpc::GrpcServer> grpc_;
  std::unique_ptr<net::IoThread> thread_ = std::make_unique<net::IoThread>(clock_, "fuzz");
  std::vector<std::string> tokens_;
  std::deque<std::pair<size_t, std::unique_ptr<FuzzCall>>> calls_;  // with the index of their token
  uint64_t auth_revision_ = 0;
  int round_ = 0, last_rounds_ = 0;
  bool ready_ = false, stopped_ = false, root_changed_users_ = false;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const MemberRun run({data, size});
  return 0;
}
