// Replaces base/check.cc in binaries that link this library: a failed CHECK kills only the simulated process, not the
// simulator. The executor catches the exception, and the run decides whether an injected fault explains it.
#include "base/check.h"
#include "sim/sim_process.h"

namespace holdfast {

void check_failed(const char* file, int line, const char* condition, std::string_view message) {
  throw sim::ProcessDied{
      fmt::format("CHECK failed at {}:{}: {}{}{}", file, line, condition, message.empty() ? "" : ": ", message)};
}

}  // namespace holdfast
