#include "os/journal.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>

#include <cerrno>
#include <string>
#include <system_error>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::os {

namespace {

constexpr sockaddr_un kJournal{.sun_family = AF_UNIX, .sun_path = "/run/systemd/journal/socket"};

// The level is the first field of a JSON line, and the second of console text.
int priority_of(std::string_view line) {
  constexpr std::string_view kJson = R"({"level":")";
  const std::string_view level = line.substr(line.starts_with(kJson) ? kJson.size() : line.find('\t') + 1);
  if (level.starts_with("debug")) return LOG_DEBUG;
  if (level.starts_with("info")) return LOG_INFO;
  if (level.starts_with("warn")) return LOG_WARNING;
  return level.starts_with("panic") || level.starts_with("fatal") ? LOG_CRIT : LOG_ERR;
}

// Speaks the journal's native protocol. The socket isn't connected, so it outlasts a restart of the journal.
class JournalOutput final : public LogOutput {
 public:
  JournalOutput() : socket_(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0)) {}
  JournalOutput(const JournalOutput&) = delete;
  ~JournalOutput() override { close(socket_); }

  bool send(std::string_view entry) const {
    return sendto(socket_, entry.data(), entry.size(), MSG_NOSIGNAL, reinterpret_cast<const sockaddr*>(&kJournal),
                  sizeof kJournal) >= 0;
  }
  void write(std::string_view lines) override {
    for (const absl::string_view each : absl::StrSplit(std::string(lines), '\n', absl::SkipEmpty())) {
      const std::string_view line(each.data(), each.size());
      if (!send(fmt::format("PRIORITY={}\nSYSLOG_IDENTIFIER={}\nMESSAGE={}\n", priority_of(line),
                            program_invocation_short_name, line)))
        fallback_->write(fmt::format("{}\n", line));
    }
  }

 private:
  const int socket_;
  const std::unique_ptr<LogOutput> fallback_ = log_to_descriptor(STDERR_FILENO);
};

}  // namespace

absl::StatusOr<std::unique_ptr<LogOutput>> log_to_journal() {
  auto output = std::make_unique<JournalOutput>();
  if (output->send("")) return output;  // the journal ignores an empty entry
  return failed_precondition(
      fmt::format("can't find journal ({}: {})", kJournal.sun_path, std::generic_category().message(errno)));
}

}  // namespace holdfast::os
