// CommandContext holds what the commands of holdfastctl share: the global flags with their environment variables, the
// connection to the cluster, and the output. Functions throw cli::Exit if something fails. Not thread-safe, except
// client() and print() after the first call of client().
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "apps/holdfastctl/output.h"
#include "apps/holdfastctl/terminal.h"
#include "apps/offline/console.h"
#include "cli/command_tree.h"
#include "client/client.h"
#include "config/secrets.h"

namespace holdfast::ctl {

// The global flags of CTL-01 and CTL-02, with etcdctl's defaults.
struct GlobalOptions {
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  std::string discovery_domain;
  std::string discovery_service;
  bool insecure_discovery = true;

  env::Duration dial_timeout = std::chrono::seconds(2);
  env::Duration command_timeout = std::chrono::seconds(5);
  env::Duration keep_alive_time = std::chrono::seconds(2);
  env::Duration keep_alive_timeout = std::chrono::seconds(6);
  int64_t request_bytes_max = 0;
  int64_t response_bytes_max = 0;

  bool insecure_transport = true;
  bool skip_verification = false;
  std::string certificate, key, ca;
  std::string user, password, token;
  std::string password_file, token_file;

  std::string format = "simple";
  bool hex = false;
  bool debug = false;
};

// Writes to standard output at once. In a terminal, escapes all controls but line feeds and tabs. Exits if that
// fails. Thread-safe.
void write(std::string_view text);

// Prints with write().
class CommandDialog final : public utl::StandardDialog {
 public:
  void print(std::string_view text) override { write(text); }
  void show_progress(std::string_view text) override;

 private:
  std::optional<ProgressLine> progress_;
};

class CommandContext {
 public:
  explicit CommandContext(std::string program) : program_(std::move(program)) {}
  CommandContext(const CommandContext&) = delete;

  // Name of the program, for messages that mention a command.
  const std::string& program() const { return program_; }
  // The file descriptors that the process inherited, besides the standard ones. For passing on to child processes.
  const std::set<int>& descriptors() const { return descriptors_; }
  // Declares the global flags. Parsing them stores their values in this object.
  std::vector<cli::Flag> global_flags();
  // Stores pointers to the flags from global_flags(). Call it once, after adding them to the root command, when their
  // addresses no longer change.
  void set_flags(cli::Flags flags) { flags_ = std::move(flags); }
  const cli::Flags& flags() const { return flags_; }

  // Returns the values of the global flags. The first call also applies their environment variables.
  const GlobalOptions& options();
  // Replaces --command-timeout, and returns its former value.
  env::Duration exchange_command_timeout(env::Duration timeout) {
    const env::Duration former = options().command_timeout;
    options_.command_timeout = timeout;
    return former;
  }
  // True if the user has set the global flag with this name.
  bool is_set(std::string_view flag);
  client::Options client_options();
  // Returns the client for the cluster, which is created on first use.
  client::Client& client();
  // Makes client() begin with a random endpoint, so that many short processes don't all load the first member.
  void spread_load() { spread_load_ = true; }
  // Returns call options with --command-timeout as the timeout. With `endpoint`, the call goes only to that endpoint.
  client::CallOptions short_call() { return {.timeout = options().command_timeout}; }
  client::CallOptions short_call(const std::string& endpoint) {
    return {.timeout = options().command_timeout, .endpoint = endpoint};
  }
  // Returns the client URLs of all members if `whole_cluster` is set, and otherwise the endpoints that the user gave.
  std::vector<std::string> endpoints(bool whole_cluster);

  // Returns the global flags from the command line that another command needs to connect, besides --endpoints, with a
  // space before each. They are quoted for a shell, and contain no password or token.
  std::string connection_flags();
  Format format();
  // Makes a call and returns the response.
  template <class Request>
  client::ResponseTo<Request> call(const Request& request) {
    return value(client().call(request, short_call()));
  }
  // Returns the response of a call, or exits with its error. `form` is the format string of the message, in which {}
  // stands for the error's text.
  template <class Response>
  Response value(absl::StatusOr<Response> response, int exit_code = cli::kExitError, std::string_view form = "{}") {
    if (!response.ok()) fail(response.status(), exit_code, form);
    return *std::move(response);
  }
  [[noreturn]] void fail(const absl::Status& status, int exit_code = cli::kExitError, std::string_view form = "{}");

  // A library passes on the errors of calls that it makes through an interface. relayed() and relay() mark these, so that expect()
  // and result() exit with them like fail(), and with all others like utl::expect().
  static absl::Status relayed(absl::Status status);
  template <class Request>
  absl::StatusOr<client::ResponseTo<Request>> relay(const Request& request, const client::CallOptions& call_options) {
    auto response = client().call(request, call_options);
    if (!response.ok()) return relayed(response.status());
    return response;
  }
  void expect(absl::Status status, std::string_view form = "{}");
  template <class Result>
  Result result(absl::StatusOr<Result> outcome, std::string_view form = "{}") {
    expect(outcome.status(), form);
    return *std::move(outcome);
  }

  // Prints a response. `simple` makes the text for the format "simple".
  template <class Response>
  void print(const Response& response, const std::function<std::string()>& simple) {
    write(to_text(response, format(), options().hex, simple));
  }
  // Checks that the response can be printed, makes the call and prints the response.
  template <class Request>
  void show(const Request& request, const std::function<std::string(const client::ResponseTo<Request>&)>& simple) {
    require_format<client::ResponseTo<Request>>(format());
    const auto response = call(request);
    print(response, [&] { return simple(response); });
  }

 private:
  void read_environment();
  void login(client::Options& to);

  const std::string program_;
  const std::set<int> descriptors_ = inherited_descriptors();
  GlobalOptions options_;
  cli::Flags flags_;
  bool environment_read_ = false;
  bool has_login_ = false;  // options_ has the final user, password and token
  bool spread_load_ = false;
  std::unique_ptr<client::Client> client_;
};

// Waits. A signal terminates the process as usual.
void wait_for(env::Duration duration);

// Returns the error as etcdctl prints it.
std::string error_text(const absl::Status& status);

// Reads a password from standard input; a terminal doesn't show it. Exits if there is no line.
config::WrittenPassword prompt_written_password(const std::string& prompt);
inline std::string prompt_password(const std::string& prompt) { return prompt_written_password(prompt).text; }

// Reads a password or a token from a file, which may be a pipe. Exits if there is none.
config::WrittenPassword read_secret(const std::string& path);

// Returns `password.text`, or `password.verbatim` if that differs and the cluster refuses the former for `options.user`.
std::string working_password(client::Options options, const config::WrittenPassword& password, env::Duration timeout);

// Parses an ID in hexadecimal. Exits if it is invalid.
uint64_t parse_member(std::string_view text);

// Returns the name of the environment variable that sets a global flag, or "". ETCDCTL_* overrides HOLDFASTCTL_*.
std::string variable_for(const std::string& flag);

}  // namespace holdfast::ctl
