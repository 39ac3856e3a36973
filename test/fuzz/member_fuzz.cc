// Drives a whole member through its gRPC services with valid but odd requests, while auth is on. The callers are root,
// a user with permissions on some keys, an unauthenticated client and one with a forged token. The member must not
// crash, and only root may read the secret or change users, until root itself has changed them.
//
// Each input gets a new member, so that a failure can be repeated. The first byte selects its settings.
#include <deque>

#include "absl/strings/escaping.h"
#include "backend/memory_engine.h"
#include "base/crc32c.h"
#include "base/wire.h"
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
#include "test/fuzz/fuzz_steps.h"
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

struct Proposed {
  api::Command command;
  std::string request;
};

// Returns the entries that create some keys and two users, and log both in.
std::vector<Proposed> first_entries() {
  using enum api::Command;
  std::vector<Proposed> entries;
  const auto add = [&](api::Command command, google::protobuf::Message&& request, const std::string& text) {
    CHECK(google::protobuf::TextFormat::ParseFromString(text, &request));
    entries.push_back({command, request.SerializeAsString()});
  };
  SeededSecrets secrets;
  const std::string hash = absl::Base64Escape(*auth::hash_password("pw", auth::kMinBcryptCost, secrets));
  add(put, pb::PutRequest(), fmt::format("key: 'secret' value: '{}'", kSecret));
  for (const char* key : {"b", "a", "a/1"}) add(put, pb::PutRequest(), fmt::format("key: '{0}' value: '{0}'", key));
  for (const char* name : {"root", "ann"}) {
    add(auth_user_add, pb::AuthUserAddRequest(), fmt::format("name: '{}' hashedPassword: '{}'", name, hash));
    add(auth_role_add, pb::AuthRoleAddRequest(), fmt::format("name: '{}'", name));
    add(auth_user_grant_role, pb::AuthUserGrantRoleRequest(), fmt::format("user: '{0}' role: '{0}'", name));
  }
  add(auth_role_grant_permission, pb::AuthRoleGrantPermissionRequest(),
      "name: 'ann' perm {permType: READWRITE key: 'a' range_end: 'c'}");
  add(auth_enable, pb::AuthEnableRequest(), "");
  add(authenticate, pb::InternalAuthenticateRequest(), "name: 'root' simple_token: 'aaaaaaaaaaaaaaaa'");
  add(authenticate, pb::InternalAuthenticateRequest(), "name: 'ann' simple_token: 'bbbbbbbbbbbbbbbb'");
  return entries;
}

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
    set_up();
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
    config.snapshot_count = 20;
    config.quota_backend_bytes = 200'000;
    config.bcrypt_cost = auth::kMinBcryptCost;
    config.auditor = &audit_;
    choose_settings(config);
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

  void choose_settings(cluster::MemberConfig& config) {
    const uint8_t settings = input_.byte();
    config.thresholds.sort_surplus_pairs = 1;
    if ((settings & 1) != 0) config.thresholds.response_copied_bytes = config.thresholds.watch_response_bytes = 1;
    if ((settings & 2) != 0) {
      config.first_prefix_rules = "a/ limit=1kB";
      config.read_prefix_rules = [rules = config.first_prefix_rules] { return rules; };
    }
    if ((settings & 4) == 0) return;
    config.maintains_database = true;
    config.thresholds.scrub_pause_ms = 0;
    const std::string progress = input_.bytes(input_.below(32));
    std::string file;
    wire::Writer(file).put_bytes(1, progress);
    wire::Writer(file).put_uint64(2, crc32c(progress));
    CHECK(disk_.create_directories(config.member_dir()).ok());
    CHECK(env::replace_file(disk_, config.member_dir() + "/scrub", file).ok());
  }

  // Proposes the entries directly and in one batch, because bcrypt and Raft would take longer than all the rest.
  void set_up() {
    static const std::vector<Proposed> entries = first_entries();
    for (const Proposed& entry : entries)
      member_->proposer().propose({.reply_on = &tasks_}, entry.command, entry.request,
                                  [this, &entry](std::unique_ptr<apply::Result> result) {
                                    CHECK(result->status.ok(), "{}", result->status.ToString());
                                    if (entry.command == api::Command::authenticate)
                                      tokens_.push_back(result->as<pb::AuthenticateResponse>().token());
                                  });
    tasks_.run();
    CHECK(tokens_.size() == 2);
    tokens_.insert(tokens_.end(), {"", "aaaaaaaaaaaaaaab.1"});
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
    if (action == 0) return pass_time(*thread_, clock_, std::chrono::seconds(input_.below(8)));
    if (action < 4 && !calls_.empty()) return calls_[input_.below(calls_.size())].second->proceed(input_);
    const std::string path = choose_path(input_);
    const size_t caller = action % (action < 8 ? tokens_.size() : 2);  // mostly root or ann
    root_changed_users_ = root_changed_users_ || (caller == 0 && path.starts_with("/etcdserverpb.Auth/"));
    FuzzCall& call =
        *calls_.emplace_back(caller, std::make_unique<FuzzCall>(*grpc_, *thread_, path, tokens_[caller])).second;
    call.call->send(action == 15 ? input_.bytes(input_.below(32)) : input_.message(*call.method.input_type()));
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
