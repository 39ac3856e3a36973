// Makes a snapshot's database from arbitrary records, and loads it as a member does. A database that passes the check
// must load without a crash. bbolt_fuzz corrupts the pages around the records.
#include "apply/database_check.h"
#include "apply/state_machine.h"
#include "test/fuzz/fuzz_input.h"
#include "test/manual_executor.h"
#include "test/storage/backend/bbolt_fixture.h"
#include "test/throwing_process.h"

namespace {

using namespace holdfast;
using backend::Bucket;

std::string revision_key(FuzzInput& input) {
  std::string key(
      backend::RevisionKeyBytes(backend::RevisionPair{input.number(), static_cast<int64_t>(input.below(3))}));
  return input.below(4) == 0 ? key + "t" : key;
}

// Returns a key and a value in about the form that the bucket has.
std::pair<std::string, std::string> record_for(Bucket bucket, FuzzInput& input) {
  const auto message = [&](const char* type) {
    return input.message(*google::protobuf::DescriptorPool::generated_pool()->FindMessageTypeByName(type));
  };
  constexpr const char* kNames[] = {"consistent_index",
                                    "term",
                                    "confState",
                                    "storageVersion",
                                    "finishedCompactRev",
                                    "scheduledCompactRev",
                                    "authEnabled",
                                    "authRevision",
                                    "clusterVersion",
                                    "downgrade",
                                    "11"};
  std::string key = bucket == Bucket::key ? revision_key(input)
                    : input.below(2) == 0 ? kNames[input.below(std::size(kNames))]
                                          : input.text(false);
  if (input.below(4) == 0) return {std::move(key), input.bytes(input.below(128))};
  if (bucket == Bucket::key) return {std::move(key), message("mvccpb.KeyValue")};
  if (bucket == Bucket::auth_users) return {std::move(key), message("authpb.User")};
  if (bucket == Bucket::auth_roles) return {std::move(key), message("authpb.Role")};
  return {std::move(key), input.below(2) == 0 ? revision_key(input) : input.bytes(8)};
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  FuzzInput input(data, size);
  backend::Contents contents;
  while (!input.empty()) {
    const Bucket bucket = backend::kBucketsByName[input.below(backend::kBucketsByName.size())];
    auto [key, value] = record_for(bucket, input);
    if (!key.empty() && key.size() < 1000) contents[{std::string(name(bucket)), key}] = value;
  }
  const std::string bytes = backend::write_bbolt(contents);
  auto file = backend::open_bbolt(bytes);
  CHECK(file.ok());
  if (!apply::check_database(**file).ok()) return 0;

  ManualClock clock;
  ManualExecutor tasks(clock);
  ThrowingProcess process;
  env::NullMetrics metrics;
  NullLogger log;
  auth::AuthStore users;
  auth::NoTokens tokens;
  auto engine = backend::make_memory_engine(std::make_shared<backend::MemoryImage>());
  if (!backend::import_database(**file, *engine).ok()) return 0;
  tasks.post([&] {
    const auto loaded = backend::Backend::make_shared(std::move(engine), {}, {tasks, tasks, process, metrics, log});
    const auto machine =
        apply::StateMachine::open(*loaded, membership::RaftCluster::provisional(ClusterId(1), {}),
                                  {.self = MemberId(0x11)}, {tasks, tasks, process, metrics, log, users, tokens});
    if (machine.ok()) (*machine)->store()->hash_kv(Revision(0)).IgnoreError();
  });
  tasks.run();
  return 0;
}
