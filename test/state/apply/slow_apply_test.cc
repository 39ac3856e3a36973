// Tests the log messages about commands that are slow or fail (PUT-23).
#include "test/state/apply/apply_world.h"

namespace holdfast::apply {
namespace {

// Looking up who may put takes its time.
class SlowToAllow : public auth::AuthStore {
 public:
  explicit SlowToAllow(ManualClock& clock) : clock_(clock) {}
  absl::Status may_put(const auth::Caller&, std::string_view) const override {
    clock_.advance(took);
    return absl::OkStatus();
  }
  env::Duration took{};

 private:
  ManualClock& clock_;
};

class SlowApply : public ApplyTest {
 protected:
  void SetUp() override {
    ApplyTest::SetUp();
    close();
    backend = std::make_unique<backend::Backend>(backend::make_memory_engine(image), backend::BackendOptions{},
                                                 backend_environment());
    options.warning_apply_duration = std::chrono::milliseconds(50);
    auto opened = StateMachine::open(*backend, membership::RaftCluster::provisional(ClusterId(0x22), {}), options,
                                     {owner, background, process, metrics, lines, slow, tokens});
    ASSERT_TRUE(opened.ok()) << opened.status();
    machine = *std::move(opened);
  }
  RecordingLogger lines{LogLevel::warn};
  SlowToAllow slow{clock};
};

TEST_F(SlowApply, IsLoggedWithoutTheValue) {
  slow.took = std::chrono::milliseconds(50);
  say("put { key: 'a' value: 'secret' }");
  EXPECT_EQ(lines.text(), "");
  slow.took = std::chrono::milliseconds(51);
  expect("put { key: 'a' value: 'secret' }", "header { revision: 3 }");
  EXPECT_EQ(lines.text(),
            "apply request took too long took=\"51ms\""
            " request=\"header:<ID:2> put:<key:\\\"a\\\" value_size:6>\" response=\"\""
            " expected-duration=\"50ms\" prefix=\"\"\n");
}

TEST_F(SlowApply, LogsFailuresExceptCompactedErrors) {
  say("compaction { revision: 1 }");
  say("compaction { revision: 1 }");
  EXPECT_EQ(lines.text(), "");
  expect("put { key: 'a' lease: 9 }", "etcdserver: requested lease not found");
  EXPECT_EQ(lines.text(),
            "failed to apply request took=\"0s\""
            " request=\"header:<ID:3> put:<key:\\\"a\\\" lease:9>\" response=\"\""
            " error=\"etcdserver: requested lease not found\"\n");
}

}  // namespace
}  // namespace holdfast::apply
