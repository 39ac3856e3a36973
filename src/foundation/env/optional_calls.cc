#include "env/optional_calls.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

namespace holdfast::env {
namespace {

bool succeeds_in_child(int (*call)()) {
  const pid_t child = fork();
  if (child < 0) return false;
  if (child == 0) {
    prctl(PR_SET_DUMPABLE, 0);  // being killed is an expected result, not worth a core dump
    std::signal(SIGSYS, SIG_DFL);
    _exit(call() == 0 ? 0 : 1);
  }
  int status = -1;
  while (waitpid(child, &status, 0) < 0)
    if (errno != EINTR) return false;
  return status == 0;
}

OptionalCalls probe() {
  if (prctl(PR_GET_SECCOMP) == 0) return {};
  return {.fadvise = succeeds_in_child([] { return posix_fadvise(-1, 0, 0, POSIX_FADV_NORMAL) == EBADF ? 0 : 1; }),
          .mincore = succeeds_in_child([] {
            unsigned char state = 0;
            return mincore(nullptr, 0, &state);
          }),
          .setpriority = succeeds_in_child([] { return setpriority(PRIO_PROCESS, 0, PRIO_MAX - 1); })};
}

}  // namespace

const OptionalCalls& optional_calls() {
  static const OptionalCalls calls = probe();
  return calls;
}

}  // namespace holdfast::env
