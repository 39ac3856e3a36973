// AuthBootstrap creates the root user and enables auth before a member serves clients (--root-password-file;
// docs/decisions/0124).
//
// Its proposals carry no credentials, so apply refuses them once auth is enabled. Several members can therefore run it at
// the same time, and a delayed proposal can't change a cluster that is already protected.
#pragma once

#include <string>
#include <string_view>

#include "auth/auth_store.h"
#include "auth/password.h"
#include "base/log.h"
#include "consensus/request_path.h"
#include "env/async.h"
#include "env/executor.h"
#include "jobs/background_job.h"

namespace holdfast::jobs {

class AuthBootstrap final : public BackgroundJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    const auth::AuthStore& auth;
    auth::Passwords& passwords;
    Logger& log;
  };
  // `on_enabled` runs once, on the executor, when run() has found auth enabled.
  AuthBootstrap(Parts parts, std::string password, Task on_enabled);

  void start() override {}
  void stop() override;
  // Proposes the missing changes one at a time, and retries until auth is enabled. Call it once, on the executor, when the
  // member has caught up.
  void run() { workflow_.start(enable()); }

 private:
  env::Async<> enable();
  env::Async<absl::Status> make_next_change();
  env::Pending<absl::Status> change(api::Command command, std::string_view request);

  const Parts parts_;
  const std::string password_;
  Task on_enabled_;
  env::Workflow workflow_;
};

}  // namespace holdfast::jobs
