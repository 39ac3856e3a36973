#include "apps/holdfastctl/session.h"

#include <poll.h>
#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "api/failover.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "base/url.h"
#include "cli/standard_input.h"
#include "client/client.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "limits/write_room.h"
#include "net/system_name_resolver.h"
#include "os/system.h"

namespace holdfast::ctl {

namespace {

// What a user can do about an error. {0} stands for the name of the program.
struct Advice {
  EtcdError error;
  std::string_view text;
};
constexpr Advice kAdvice[] = {
    {EtcdError::user_empty, "Authentication is enabled: log in with --user=NAME."},
    {EtcdError::permission_denied, "`{0} user get NAME --detail` shows what a user may do."},
    {EtcdError::auth_failed, "Check --user and --password."},
    {EtcdError::root_user_not_exist, "Create it with `{0} user add root`."},
    {EtcdError::no_space,
     "`{0} du` shows what fills the database. Delete keys or raise the server's --quota-backend-bytes. Then run "
     "`{0} compaction`, `{0} defrag` and "
     "`{0} alarm disarm`."},
    {EtcdError::corrupt, "`{0} endpoint hashkv --cluster` shows which member differs."},
    {EtcdError::compacted, "Run `{0} get KEY -w fields` to see the current revision."},
    {EtcdError::no_leader, "`{0} endpoint status --cluster` shows which members are running."},
    {EtcdError::unhealthy, "`{0} endpoint status --cluster` shows which members are running."},
    {EtcdError::member_not_found, "`{0} member list` shows the members and their IDs."},
    {EtcdError::lease_not_found, "`{0} lease list` shows the leases."},
    {EtcdError::learner_not_ready, "Try again when the learner has received the data."},
    {EtcdError::request_too_large, "The server's limit is --max-request-bytes."},
};

// Returns one or more lines, or "" if the error's text says enough.
std::string advice(const absl::Status& status, const std::string& program, const std::vector<std::string>& endpoints) {
  if (const std::string reason = client::connection_error(status); !reason.empty())
    return fmt::format("Can't connect to {}: {}\n{}", fmt::join(endpoints, ","), reason,
                       doctor::advice_for_tls(reason).value_or("Check --endpoints, and that the server is running."));
  if (status == api::try_elsewhere())
    return fmt::format("The member has no leader or is fenced, and hasn't executed the request. Run `{} doctor`.",
                       program);
  if (status == limits::refusal(limits::Resource::live_index) || status == limits::refusal(limits::Resource::index))
    return fmt::format("See `{} doctor --explain index-full`.", program);
  if (status == limits::refusal(limits::Resource::live_data))
    return fmt::format("`{} du` shows what fills the database.", program);
  if (limits::is_quota_refusal(status))
    return fmt::format("`{0} quota list` shows the limits, and `{0} du PREFIX` shows what fills a prefix.", program);
  for (const Advice& advice : kAdvice)
    if (is(status, advice.error)) return fmt::format(fmt::runtime(advice.text), program);
  return "";
}

constexpr std::string_view kPrefix = "ETCDCTL_", kOwnPrefix = "HOLDFASTCTL_";
constexpr char kRelayedPayload[] = "holdfast/relayed";
// ETCDCTL_API chose between two versions until etcd 3.5, and many scripts still set it. The others belong to `watch`.
constexpr std::string_view kNotFlags[] = {"ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"};

std::string variable_of(const std::string& flag, std::string_view prefix = kPrefix) {
  return fmt::format("{}{}", prefix, absl::AsciiStrToUpper(absl::StrReplaceAll(flag, {{"-", "_"}})));
}

void warn_of_unknown_variables(const cli::Flags& flags) {
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text = *entry;
    const std::string_view name = text.substr(0, text.find('='));
    const std::string_view prefix = name.starts_with(kPrefix) ? kPrefix : kOwnPrefix;
    if (!name.starts_with(prefix)) continue;
    const bool known = std::find(std::begin(kNotFlags), std::end(kNotFlags), name) != std::end(kNotFlags) ||
                       std::any_of(flags.begin(), flags.end(),
                                   [&](const auto* flag) { return variable_of(flag->name, prefix) == name; });
    if (!known) fmt::print(stderr, "Warning: unrecognized environment variable {}\n", name);
  }
}

// Finds the client endpoints of a domain in its SRV records, those with TLS first.
std::vector<std::string> discover(const GlobalOptions& options) {
  net::SystemNameResolver names;
  const std::string suffix = options.discovery_service.empty() ? "" : "-" + options.discovery_service;
  std::vector<std::string> found;
  std::string errors;
  for (const auto& [service, scheme] : {std::pair("etcd-client-ssl", "https"), std::pair("etcd-client", "http")}) {
    const auto records = names.services(fmt::format("_{}{}._tcp.{}", service, suffix, options.discovery_domain));
    if (!records.ok()) {
      errors += fmt::format("{}error querying DNS SRV records for _{}{} {}", errors.empty() ? "" : " and ", service,
                            suffix, message(records.status()));
      continue;
    }
    for (const env::NameResolver::Service& record : *records) {
      const std::string host = record.target.substr(0, record.target.find_last_not_of('.') + 1);
      found.push_back(fmt::format("{}://{}:{}", scheme, host, record.port));
    }
  }
  if (found.empty()) throw cli::Exit{cli::kExitError, "dns lookup errors: " + errors, ""};
  if (!options.insecure_discovery) {
    std::erase_if(found, [](const std::string& endpoint) {
      if (split_url(endpoint).scheme != "http") return false;
      fmt::print(stderr, "ignoring discovered insecure endpoint {}\n", go_quote(endpoint));
      return true;
    });
  }
  return found;
}

// Turns the echo of a terminal off for a while. Does nothing for a pipe or a file.
class HiddenInput {
 public:
  HiddenInput() : is_terminal_(tcgetattr(STDIN_FILENO, &before_) == 0) {
    termios hidden = before_;
    hidden.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    if (is_terminal_) tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
  }
  ~HiddenInput() {
    if (is_terminal_) tcsetattr(STDIN_FILENO, TCSAFLUSH, &before_);
  }
  HiddenInput(const HiddenInput&) = delete;

 private:
  termios before_{};
  const bool is_terminal_;
};

// Separates the password from the user, if it is given there.
config::WrittenPassword take_password(GlobalOptions& options) {
  if (!options.password_file.empty()) return read_secret(options.password_file);
  if (options.password.empty()) {
    const size_t colon = options.user.find(':');
    if (colon == std::string::npos) return prompt_written_password("Password: ");
    options.password = options.user.substr(colon + 1);
    options.user.resize(colon);
  }
  // An argument counts as it is. But "$(cat FILE)" keeps a byte order mark and blanks that a password set from FILE lacks,
  // so the cleaned form is the fallback here.
  const auto cleaned = config::WrittenPassword::parse(options.password);
  return {options.password, cleaned.ok() && !cleaned->text.empty() ? cleaned->text : options.password};
}

void read_login(GlobalOptions& options, client::Options connection) {
  const auto refuse_if = [](bool condition, const char* error) {
    if (condition) throw cli::Exit{cli::kExitBadArguments, error, ""};
  };
  refuse_if(!options.token_file.empty() && !options.token.empty(),
            "set either --auth-jwt-token or --auth-jwt-token-file");
  refuse_if(!options.password_file.empty() && !options.password.empty(), "set either --password or --password-file");
  refuse_if(!options.password_file.empty() && options.user.empty(), "--password-file needs --user");
  if (!options.token_file.empty()) options.token = trim(read_secret(options.token_file).text);
  if (!options.token.empty() || options.user.empty()) return;
  const config::WrittenPassword password = take_password(options);
  connection.user = options.user;
  options.password = working_password(std::move(connection), password, options.command_timeout);
}

}  // namespace

std::string variable_for(const std::string& flag) {
  for (const std::string_view prefix : {kPrefix, kOwnPrefix})
    if (const char* value = std::getenv(variable_of(flag, prefix).c_str()); value != nullptr && *value != '\0')
      return variable_of(flag, prefix);
  return "";
}

std::vector<cli::Flag> CommandContext::global_flags() {
  GlobalOptions& o = options_;
  std::vector<cli::Flag> flags = {
      {"endpoints", &o.endpoints, "comma-separated client endpoints of the members"},
      {"write-out", &o.format, "output format: simple, fields, json, protobuf or table", 'w'},
      {"hex", &o.hex, "print bytes and IDs in hexadecimal"},
      {"debug", &o.debug, "show the settings and the connection errors"},
      {"dial-timeout", &o.dial_timeout, "timeout for connecting to an endpoint"},
      {"command-timeout", &o.command_timeout, "timeout for short-running commands"},
      {"keepalive-time", &o.keep_alive_time, "interval between keepalive pings"},
      {"keepalive-timeout", &o.keep_alive_timeout, "how long to wait for a ping to be acknowledged"},
      {"max-request-bytes", &o.request_bytes_max, "maximum request size in `BYTES`; 0 means 2 MiB"},
      {"max-recv-bytes", &o.response_bytes_max, "maximum response size in `BYTES`; 0 means 2 GiB"},
      {"insecure-transport", &o.insecure_transport, "connect without TLS if no certificate is given"},
      {"insecure-discovery", &o.insecure_discovery, "accept SRV records of endpoints without TLS"},
      {"insecure-skip-tls-verify", &o.skip_verification, "don't verify the server's certificate; only for tests"},
      {"cert", &o.certificate, "client TLS certificate `FILE`"},
      {"key", &o.key, "private key `FILE` for --cert"},
      {"cacert", &o.ca, "CA `FILE` for verifying server certificates"},
      {"user", &o.user, "`NAME[:PASSWORD]` to log in with; prompts if the password is omitted"},
      {"password", &o.password, "password for --user"},
      {"password-file", &o.password_file, "`FILE` with the password for --user"},
      {"auth-jwt-token", &o.token, "JWT to authenticate with, instead of --user"},
      {"auth-jwt-token-file", &o.token_file, "`FILE` with the JWT for --auth-jwt-token"},
      {"discovery-srv", &o.discovery_domain, "discover the endpoints from the DNS SRV records of this `DOMAIN`", 'd'},
      {"discovery-srv-name", &o.discovery_service, "service name suffix for --discovery-srv"},
  };
  for (cli::Flag& flag : flags) {
    flag.hidden = true;
    if (flag.name == "write-out") flag.choices = {"fields", "json", "protobuf", "simple", "table"};
  }
  return flags;
}

void CommandContext::read_environment() {
  environment_read_ = true;
  for (cli::Flag* flag : flags_) {
    const std::string variable = variable_for(flag->name), own = variable_of(flag->name, kOwnPrefix);
    const char* value = std::getenv(variable.c_str());
    if (value == nullptr) continue;
    if (variable != own && std::getenv(own.c_str()) != nullptr)
      fmt::print(stderr, "Warning: {} overrides {}\n", variable, own);
    if (flag->changed)
      throw cli::Exit{cli::kExitError,
                      fmt::format("conflicting environment variable is shadowed by corresponding "
                                  "command-line flag: {} and --{}",
                                  variable, flag->name),
                      "Unset the environment variable, or omit the flag."};
    if (const absl::Status set = flag->set(value); !set.ok())
      throw cli::Exit{cli::kExitBadArguments, fmt::format("{} (from {})", message(set), variable), ""};
  }
  warn_of_unknown_variables(flags_);
  for (const cli::Flag* flag : flags_) {
    if (options_.debug) {
      const bool secret = flag->name == "password" || flag->name == "user" || flag->name == "auth-jwt-token";
      fmt::print(stderr, "{}={}\n", variable_of(flag->name), secret && !flag->value().empty() ? "***" : flag->value());
    }
    if ((flag->name == "cert" || flag->name == "key" || flag->name == "cacert") && flag->changed &&
        flag->value().empty())
      throw cli::Exit{cli::kExitBadArguments, fmt::format("empty string is passed to --{} option", flag->name), ""};
  }
  if (!options_.discovery_domain.empty()) options_.endpoints = discover(options_);
  for (std::string& endpoint : options_.endpoints) absl::StripAsciiWhitespace(&endpoint);
  std::erase(options_.endpoints, "");  // after a trailing comma
}

const GlobalOptions& CommandContext::options() {
  if (!environment_read_) read_environment();
  return options_;
}

bool CommandContext::is_set(std::string_view flag) {
  options();
  return cli::find_flag(flags_, flag)->changed;
}

void CommandContext::login(client::Options& to) {
  // The result is kept, so that a second client doesn't prompt again.
  if (!has_login_) read_login(options_, to);
  has_login_ = true;
  to.token = options_.token;
  if (!to.token.empty()) return;
  to.user = options_.user;
  to.password = options_.password;
}

client::Options CommandContext::client_options() {
  const GlobalOptions& o = options();
  client::Options to;
  to.endpoints = o.endpoints;
  if (!o.certificate.empty() || !o.key.empty() || !o.ca.empty() || !o.insecure_transport || o.skip_verification) {
    to.tls = client::TlsOptions{.ca_file = o.ca,
                                .certificate_file = o.certificate,
                                .key_file = o.key,
                                .server_name = o.insecure_discovery ? "" : o.discovery_domain,
                                .verify_server = !o.skip_verification};
  }
  to.dial_timeout = o.dial_timeout;
  to.connect_timeout = {};  // as in etcdctl, commands without a timeout wait
  to.keep_alive_time = o.keep_alive_time;
  to.keep_alive_timeout = o.keep_alive_timeout;
  if (o.request_bytes_max > 0) to.max_request_bytes = static_cast<size_t>(o.request_bytes_max);
  if (o.response_bytes_max > 0) to.max_response_bytes = static_cast<size_t>(o.response_bytes_max);
  login(to);
  return to;
}

client::Client& CommandContext::client() {
  if (!client_) {
    format();  // a wrong one must be found before anything is sent
    client::Options settings = client_options();
    if (auto& all = settings.endpoints; spread_load_ && !all.empty())
      std::ranges::rotate(all, all.begin() + static_cast<ptrdiff_t>(os::SystemRandom().next() % all.size()));
    client_ = std::make_unique<client::Client>(std::move(settings));
    if (!client_->status().ok()) fail(client_->status(), cli::kExitBadArguments);
  }
  return *client_;
}

std::vector<std::string> CommandContext::endpoints(bool whole_cluster) {
  if (!whole_cluster) return options().endpoints;
  const auto members = value(client().call(pb::MemberListRequest(), short_call()), cli::kExitError,
                             "failed to fetch endpoints from etcd cluster member list: {}");
  std::vector<std::string> all;
  for (const pb::Member& member : members.members())
    all.insert(all.end(), member.clienturls().begin(), member.clienturls().end());
  return all;
}

std::string CommandContext::connection_flags() {
  std::string text;
  for (const char* name : {"cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify", "user",
                           "password-file", "auth-jwt-token-file"}) {
    const cli::Flag& flag = *cli::find_flag(flags_, name);
    if (!is_set(name) || !variable_for(name).empty()) continue;
    const std::string value = flag.value();
    text += fmt::format(" --{}={}", name, shell_quote(flag.name == "user" ? value.substr(0, value.find(':')) : value));
  }
  return text;
}

Format CommandContext::format() { return parse_format(options().format); }

void CommandContext::fail(const absl::Status& status, int exit_code, std::string_view form) {
  // etcdctl logs in when it connects.
  if (is(status, EtcdError::auth_failed)) exit_code = cli::kExitBadConnection;
  throw cli::Exit{exit_code, fmt::format(fmt::runtime(form), error_text(status)),
                  advice(status, program_, options_.endpoints)};
}

absl::Status CommandContext::relayed(absl::Status status) {
  status.SetPayload(kRelayedPayload, absl::Cord());
  return status;
}

void CommandContext::expect(absl::Status status, std::string_view form) {
  if (status.ErasePayload(kRelayedPayload)) fail(status, cli::kExitError, form);
  utl::expect(status);
}

void write(std::string_view text) {
  const std::string escaped = is_output_terminal() ? escape_controls(text, kLayoutControls) : "";
  if (is_output_terminal()) text = escaped;
  if (std::fwrite(text.data(), 1, text.size(), stdout) == text.size() && std::fflush(stdout) == 0) return;
  fmt::print(stderr, "Error: can't write the output: {}\n", std::strerror(errno));
  std::_Exit(cli::kExitOutput);
}

void CommandDialog::show_progress(std::string_view text) {
  if (text.empty()) return progress_.reset();
  (progress_ ? *progress_ : progress_.emplace()).show(escape_controls(text));
}

void wait_for(env::Duration duration) {
  poll(nullptr, 0, static_cast<int>(std::chrono::duration_cast<std::chrono::milliseconds>(duration).count()));
}

std::string error_text(const absl::Status& status) {
  std::string text = escape_controls(message(status));
  if (absl::IsDeadlineExceeded(status)) return "context deadline exceeded";
  if (absl::IsCancelled(status) && text.empty()) return "context canceled";
  for (std::string_view known : {"etcdserver: ", "auth: ", "election: "})
    if (text.starts_with(known)) return text;
  // gRPC writes the names of its codes in this form, with one exception.
  std::string code = absl::StatusCodeToString(status.code());
  bool in_word = false;
  for (char& c : code) {
    if (in_word && c != '_') c = absl::ascii_tolower(c);
    in_word = c != '_';
  }
  std::erase(code, '_');
  return fmt::format("rpc error: code = {} desc = {}", code == "Cancelled" ? "Canceled" : code, text);
}

config::WrittenPassword prompt_written_password(const std::string& prompt) {
  // Standard output may be a pipe for the command's result, such as a snapshot.
  const auto show = [](std::string_view text) {
    isatty(STDOUT_FILENO) == 1 ? write(text) : fmt::print(stderr, "{}", text);
  };
  show(prompt);
  std::optional<config::WrittenPassword> password;
  {
    const HiddenInput hidden;
    password = cli::read_password_line();
  }
  show("\n");
  if (!password)
    throw cli::Exit{cli::kExitError, "can't ask for the password: standard input has ended",
                    "Pass the password on standard input, or with --password-file."};
  return *std::move(password);
}

config::WrittenPassword read_secret(const std::string& path) {
  constexpr size_t kBytesMax = 64 << 10;  // far more than a token
  const auto refusal = [&](std::string_view why) {
    return cli::Exit{cli::kExitBadArguments, fmt::format("can't read a secret from {}: {}", path, why), ""};
  };
  std::ifstream file(path, std::ios::binary);
  if (!file) throw refusal(std::strerror(errno));
  std::string bytes(kBytesMax, '\0');
  if (file.read(bytes.data(), kBytesMax)) throw refusal("the file is too large");
  bytes.resize(static_cast<size_t>(file.gcount()));
  const auto secret = config::WrittenPassword::parse(bytes);
  if (!secret.ok()) throw refusal(message(secret.status()));
  if (secret->text.empty()) throw refusal("the file is empty");
  return *secret;
}

std::string working_password(client::Options options, const config::WrittenPassword& password, env::Duration timeout) {
  if (password.text == password.verbatim) return password.text;
  pb::AuthenticateRequest login;
  login.set_name(std::exchange(options.user, ""));
  login.set_password(password.text);
  options.password.clear();
  const absl::Status status = client::Client(std::move(options)).call(login, {.timeout = timeout}).status();
  return is(status, EtcdError::auth_failed) ? password.verbatim : password.text;
}

uint64_t parse_member(std::string_view text) {
  const auto id = cli::parse_uint(text, 16);
  if (id.ok()) return *id;
  throw cli::Exit{cli::kExitBadArguments,
                  fmt::format("bad member ID arg ({}), expecting ID in Hex", message(id.status())),
                  "Run `member list` to see the IDs."};
}

}  // namespace holdfast::ctl
