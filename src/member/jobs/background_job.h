// Interface of the jobs that a member runs in the background, such as compacting, publishing its name and purging old
// files. To add such a job, implement this interface and add the job in MemberJobs; Member itself needs no new field.
//
// AfterReplayJob is the base class of jobs that wait until the member has replayed its committed log entries.
#pragma once

#include <utility>

#include "consensus/listeners.h"
#include "consensus/member_info.h"
#include "env/executor.h"

namespace holdfast::jobs {

class BackgroundJob {
 public:
  virtual ~BackgroundJob() = default;
  // Called once, on any thread, when the member starts.
  virtual void start() = 0;
  // Called once, on any thread. The job starts no new work afterwards, but work that is already running may finish.
  virtual void stop() = 0;
};

// Base class for background jobs that start once the member has applied every entry that was committed when it opened.
// Until then, its member list may be incomplete.
class AfterReplayJob : public BackgroundJob, public consensus::ApplyListener {
 public:
  AfterReplayJob(env::Executor& executor, const consensus::MemberInfo& member)
      : executor_(executor), member_(member), awaited_(member.committed()) {}

  void start() override {
    executor_.post([this] {
      started_ = true;
      on_started();
      check_replayed();
    });
  }
  void on_applied(Index index, Term) override {
    if (told_ || index < awaited_) return;
    told_ = true;
    executor_.post([this] {
      reached_ = true;
      check_replayed();
    });
  }

 protected:
  // All of these run on the executor.
  virtual Index applied() const { return member_.applied(); }
  virtual void on_started() {}     // called after start(), without waiting for the replay
  virtual void on_replayed() = 0;  // called once
  // Calls on_replayed() if the job has started and the replay is complete, unless it was called before.
  void check_replayed() {
    reached_ = reached_ || applied() >= awaited_;
    if (!started_ || !reached_ || replayed_) return;
    replayed_ = true;
    on_replayed();
  }

 private:
  env::Executor& executor_;
  const consensus::MemberInfo& member_;
  const Index awaited_;
  bool told_ = false;  // used on the apply executor only
  bool started_ = false, reached_ = false, replayed_ = false;
};

}  // namespace holdfast::jobs
