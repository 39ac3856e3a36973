// Publisher announces this member's name and client URLs to the cluster through raft, and retries until it succeeds
// (etcd publishV3; MEM-08). Only then does the member count as started and serve clients (TRP-65).
//
// A member that joins late may receive its own announcement inside a snapshot, and its proposal then gets no response.
// etcd waits for the request's timeout (7 s) and proposes again. Publisher looks for the announcement in the snapshot
// instead.
#pragma once

#include <string>
#include <vector>

#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/async.h"
#include "env/executor.h"
#include "jobs/background_job.h"

namespace holdfast::jobs {

class Publisher : public AfterReplayJob {
 public:
  struct Attributes {
    MemberId member;
    ClusterId cluster;
    std::string name;
    std::vector<std::string> client_urls;
    Revision first_revision = {};  // proposed for a restored cluster; the first announcement in the log wins
  };
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    const consensus::MemberInfo& member;
    Logger& log;
  };
  // `published` runs once, on the executor, when this member has applied its announcement.
  Publisher(Parts parts, Attributes attributes, env::Duration request_timeout, Task published);

  void stop() override;
  // Called after a snapshot was installed. Checks whether the snapshot contains the announcement.
  void on_installed(Index index) override;

 private:
  void on_started() override {}
  void on_replayed() override { workflow_.start(publish()); }
  env::Async<> publish();
  void look();
  void finish();

  const Parts parts_;
  const Attributes attributes_;
  const env::Duration request_timeout_;
  Task published_;  // null once it has run, or the job has stopped
  env::Workflow workflow_;
};

}  // namespace holdfast::jobs
