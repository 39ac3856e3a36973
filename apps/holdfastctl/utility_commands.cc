#include "apps/holdfastctl/ctl_commands.h"
#include "base/quoting.h"
#include "config/build_info.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::ctl {

namespace {

// A user who presses Tab waits for the response.
constexpr auto kTimeout = std::chrono::seconds(1);
// A shell can't show more in a useful way.
constexpr int64_t kKeysMax = 500;

// Returns an empty response if the call fails.
template <class Request>
client::ResponseTo<Request> send_request(CommandContext& session, const Request& request) {
  return session.client().call(request, {.timeout = kTimeout}).value_or(client::ResponseTo<Request>());
}

// The shell would insert them into the command line as they are.
std::vector<std::string> without_unsafe_words(std::vector<std::string> words) {
  std::erase_if(words, [](const std::string& word) {
    return has_controls(word) || word.find_first_of("$`;&|<>()\"'\\!") != std::string::npos;
  });
  return words;
}

}  // namespace

std::vector<std::string> list_keys(CommandContext& session, const std::string& prefix) {
  const kv_syntax::KeyArguments range = kv_syntax::key_range({prefix}, {.prefix = true});
  pb::RangeRequest request;
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_keys_only(true);
  request.set_limit(kKeysMax);
  std::vector<std::string> keys;
  const auto response = send_request(session, request);
  for (const mvccpb::KeyValue& pair : response.kvs()) keys.push_back(pair.key());
  return without_unsafe_words(std::move(keys));
}

std::vector<std::string> list_members(CommandContext& session) {
  std::vector<std::string> ids;
  const auto response = send_request(session, pb::MemberListRequest());
  for (const pb::Member& member : response.members())
    ids.push_back(fmt::format("{:x}\t{}", member.id(), printable_text(member.name())));
  return ids;
}

std::vector<std::string> list_leases(CommandContext& session) {
  std::vector<std::string> ids;
  const auto response = send_request(session, pb::LeaseLeasesRequest());
  for (const pb::LeaseStatus& lease : response.leases())
    ids.push_back(fmt::format("{:016x}", static_cast<uint64_t>(lease.id())));
  return ids;
}

std::vector<std::string> list_users(CommandContext& session) {
  const auto response = send_request(session, pb::AuthUserListRequest());
  return without_unsafe_words({response.users().begin(), response.users().end()});
}

std::vector<std::string> list_roles(CommandContext& session) {
  const auto response = send_request(session, pb::AuthRoleListRequest());
  return without_unsafe_words({response.roles().begin(), response.roles().end()});
}

std::string hex_member_id(const std::string& text) {
  constexpr size_t kHexDigitsMax = 16;
  const auto decimal = cli::parse_uint(text, 10);
  return decimal.ok() && text.size() > kHexDigitsMax && !text.starts_with('0') ? fmt::format("{:x}", *decimal) : text;
}

void refuse_arguments(std::string error, std::string advice) {
  throw cli::Exit{cli::kExitBadArguments, std::move(error), std::move(advice)};
}

cli::Command version_command(CommandContext& session) {
  cli::Command command;
  command.usage = "version";
  command.summary = "Show the client and API versions";
  command.group = kUtilityGroup;
  command.run = [&session](const cli::Arguments&) { write(config::tool_version_text(session.program())); };
  return command;
}

cli::Command options_command(CommandContext& session) {
  cli::Command command;
  command.usage = "options";
  command.summary = "List the global flags";
  command.description =
      "List the flags that every command accepts. You can also set each with an environment variable: for --write-out, "
      "use ETCDCTL_WRITE_OUT or HOLDFASTCTL_WRITE_OUT.";
  command.group = kUtilityGroup;
  command.run = [&session](const cli::Arguments&) {
    for (cli::Flag* flag : session.flags()) flag->hidden = false;
    write("The following options can be passed to any command:\n\n" + cli::describe_flags(session.flags()));
  };
  return command;
}

}  // namespace holdfast::ctl
