#include <algorithm>
#include <cstdlib>
#include <list>
#include <memory>
#include <thread>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/terminal.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "cli/standard_input.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::ctl {

namespace {

using WatchStream = client::Stream<pb::WatchResponse>;

struct WatchOptions {
  bool interactive = false, prefix = false, previous = false, progress = false;
  int64_t revision = 0;
};

std::vector<cli::Flag> watch_flags(WatchOptions& o) {
  return {{"interactive", &o.interactive, "read watch and progress commands from standard input", 'i'},
          {"prefix", &o.prefix, "watch all keys with this prefix"},
          {"rev", &o.revision, "start at this revision; 0 means the next revision"},
          {"prev-kv", &o.previous, "also print the previous key and value"},
          {"progress-notify", &o.progress, "periodically print the current revision while there are no events"}};
}

// What to watch, and the program to run for each event.
struct Target {
  cli::Arguments keys;
  std::vector<std::string> program;
};

std::string variable(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? "" : value;
}

Target parse_target(const cli::Arguments& arguments) {
  const auto separator = std::find(arguments.begin(), arguments.end(), "--");
  Target target{{arguments.begin(), separator}, {}};
  if (separator != arguments.end()) {
    target.program.assign(separator + 1, arguments.end());
    if (target.program.empty()) refuse_arguments("bad number of arguments (found separator --, but no commands)");
  }
  const std::string key = variable("ETCDCTL_WATCH_KEY"), end = variable("ETCDCTL_WATCH_RANGE_END");
  if (!key.empty()) {
    if (!target.keys.empty())
      refuse_arguments("bad number of arguments (found conflicting environment key)",
                       "Unset ETCDCTL_WATCH_KEY, or leave out the key.");
    target.keys = {key};
    if (!end.empty()) target.keys.push_back(end);
  } else if (!end.empty()) {
    refuse_arguments(fmt::format("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}", go_quote(end)));
  }
  if (target.keys.empty() || target.keys.size() > 2) refuse_arguments("bad number of arguments");
  return target;
}

WatchStream start(CommandContext& session, const WatchOptions& options, const cli::Arguments& keys) {
  if (keys.size() > 1 && options.prefix) refuse_arguments("`range_end` and `--prefix` are mutually exclusive");
  const kv_syntax::KeyArguments range = kv_syntax::key_range(keys, {.prefix = options.prefix});
  pb::WatchCreateRequest request;
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_start_revision(options.revision);
  request.set_prev_kv(options.previous);
  request.set_progress_notify(options.progress);
  return session.client().watch(request, {.require_leader = true});
}

// Runs the program once for each event. Exits if it fails, like etcdctl.
void run_for_events(CommandContext& session, const std::vector<std::string>& program,
                    const pb::WatchResponse& response) {
  for (const mvccpb::Event& event : response.events()) {
    const Ended ended =
        run_program({program,
                     {fmt::format("ETCD_WATCH_REVISION={}", response.header().revision()),
                      fmt::format("ETCD_WATCH_EVENT_TYPE={}", go_quote(mvccpb::Event::EventType_Name(event.type()))),
                      fmt::format("ETCD_WATCH_KEY={}", go_quote(event.kv().key())),
                      fmt::format("ETCD_WATCH_VALUE={}", go_quote(event.kv().value()))},
                     session.descriptors()});
    if (ended.error.empty()) continue;
    std::string words;
    for (const std::string& word : program) words += (words.empty() ? "" : " ") + go_quote(word);
    fmt::print(stderr, "command [{}] error ({})\n", words, ended.error);
    std::_Exit(cli::kExitError);
  }
}

std::string reason_of_end(const pb::WatchResponse& response) {
  if (response.compact_revision() != 0) return std::string(text(EtcdError::compacted));
  if (response.cancel_reason().empty()) return std::string(text(EtcdError::future_rev));
  return error_text(failed_precondition(response.cancel_reason()));
}

// Prints the events until the watch ends, and then the reason.
void print_events(CommandContext& session, WatchStream& stream, const std::vector<std::string>& program) {
  pb::WatchResponse response;
  bool canceled = false;
  while (stream.next(response)) {
    canceled = canceled || response.canceled();
    if (response.canceled()) fmt::print(stderr, "watch was canceled ({})\n", reason_of_end(response));
    const bool progress = response.events().empty() && !response.canceled() && !response.created();
    if (progress) write(fmt::format("progress notify: {}\n", response.header().revision()));
    // These fields belong to the stream. etcdctl doesn't show them.
    response.clear_watch_id();
    response.clear_fragment();
    if (session.format() == Format::protobuf) response.clear_cancel_reason();
    session.print(response, [&] { return simple_text(response, session.options().hex); });
    if (!program.empty()) run_for_events(session, program, response);
  }
  const absl::Status end = stream.status();
  if (!canceled && !end.ok() && !absl::IsCancelled(end))
    fmt::print(stderr, "watch was canceled ({})\n", error_text(end));
}

// The watches that `watch -i` has started. Each one has a thread.
class Watches {
 public:
  explicit Watches(CommandContext& session) : session_(session) {}
  ~Watches() {
    for (Running& running : running_) running.stream.cancel();
    for (Running& running : running_) running.thread.join();
  }
  void add(WatchStream stream, std::vector<std::string> program) {
    Running& running = running_.emplace_back(Running{std::move(stream), std::thread()});
    running.thread = std::thread([this, &running, program] { print_events(session_, running.stream, program); });
  }

 private:
  struct Running {
    WatchStream stream;
    std::thread thread;
  };
  CommandContext& session_;
  std::list<Running> running_;
};

void interact(CommandContext& session) {
  require_format<pb::WatchResponse>(session.format());
  session.client();
  Watches watches(session);
  while (const std::optional<std::string> input = cli::read_line()) {
    const std::string& line = *input;
    cli::Arguments words = kv_syntax::split_words(line);
    if (words.empty()) {
      fmt::print(stderr, "Invalid command: {} (watch and progress supported)\n", escape_controls(line));
    } else if (words[0] == "progress") {
      if (const absl::Status asked = session.client().request_progress(); !asked.ok()) session.fail(asked);
    } else if (words[0] != "watch") {
      fmt::print(stderr, "Invalid command {} (only support watch)\n", escape_controls(line));
    } else if (words.size() < 2 && variable("ETCDCTL_WATCH_KEY").empty()) {
      fmt::print(stderr, "Invalid command {} (command type or key is not provided)\n", escape_controls(line));
    } else {
      WatchOptions options;
      std::vector<cli::Flag> flags = watch_flags(options);
      cli::Flags pointers;
      for (cli::Flag& flag : flags) pointers.push_back(&flag);
      words.erase(words.begin());
      const auto arguments = cli::parse_flags(pointers, words, cli::Separator::kept);
      if (!arguments.ok()) refuse_arguments(std::string(message(arguments.status())));
      Target target = parse_target(*arguments);
      watches.add(start(session, options, target.keys), std::move(target.program));
    }
  }
  throw cli::Exit{cli::kExitInvalidInput, "error reading watch request line: EOF", ""};
}

}  // namespace

cli::Command watch_command(CommandContext& session) {
  const auto options = std::make_shared<WatchOptions>();  // shared by the flags and the function
  cli::Command command;
  command.usage = "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]";
  command.summary = "Watch keys and print their changes";
  command.description = R"(Print the changes of a key, or of all keys from [key] up to, but not including [range_end].

To run a command for each change, put it after --. It receives the environment variables ETCD_WATCH_REVISION,
ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE. The last three values are quoted.

The environment variables ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END can replace the arguments.)";
  command.group = kKeyValueGroup;
  command.flags = watch_flags(*options);
  command.separator = cli::Separator::kept;
  command.run = [&session, options](const cli::Arguments& arguments) {
    if (options->interactive) return interact(session);
    const Target target = parse_target(arguments);
    require_format<pb::WatchResponse>(session.format());
    WatchStream stream = start(session, *options, target.keys);
    print_events(session, stream, target.program);
    throw cli::Exit{cli::kExitInterrupted, "watch is canceled by the server", ""};
  };
  command.complete = [&session](const cli::Arguments&, const std::string& typed) { return list_keys(session, typed); };
  return command;
}

}  // namespace holdfast::ctl
