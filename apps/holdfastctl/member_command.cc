#include <algorithm>
#include <memory>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/kv_requests.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/table.h"
#include "doctor/member_replacement.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

struct MemberOptions {
  std::string peer_urls;
  bool learner = false;
  bool yes = false;
  std::string consistency = "l";
};

uint64_t only_member(const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("member ID is not provided", "Run `member list` to see the IDs.");
  return parse_member(arguments[0]);
}

void add(CommandContext& session, const MemberOptions& options, const cli::Arguments& arguments) {
  if (arguments.empty()) refuse_arguments("member name not provided");
  if (arguments.size() > 1) {
    std::string error = "too many arguments";
    for (const std::string& argument : arguments)
      if (absl::AsciiStrToLower(argument).starts_with("http"))
        error += fmt::format(", did you mean --peer-urls={}", argument);
    refuse_arguments(error);
  }
  pb::MemberAddRequest request;
  *request.mutable_peerurls() = peer_urls_of(options.peer_urls);
  request.set_islearner(options.learner);
  session.show(request, [&](const pb::MemberAddResponse& response) {
    const std::string_view did = response.member().islearner() ? "added as learner to" : "added to";
    return change_text(response.member().id(), did, response.header()) +
           variables_for(response.members(), response.member().id(), arguments[0], options.peer_urls);
  });
}

void update(CommandContext& session, const MemberOptions& options, const cli::Arguments& arguments) {
  pb::MemberUpdateRequest request;
  request.set_id(only_member(arguments));
  *request.mutable_peerurls() = peer_urls_of(options.peer_urls);
  session.show(request, [&](const pb::MemberUpdateResponse& response) {
    return change_text(request.id(), "updated in", response.header());
  });
}

void remove(CommandContext& session, const cli::Arguments& arguments) {
  pb::MemberRemoveRequest request;
  request.set_id(only_member(arguments));
  session.show(request, [&](const pb::MemberRemoveResponse& response) {
    return change_text(request.id(), "removed from", response.header());
  });
}

void promote(CommandContext& session, const cli::Arguments& arguments) {
  pb::MemberPromoteRequest request;
  request.set_id(only_member(arguments));
  session.show(request, [&](const pb::MemberPromoteResponse& response) {
    return change_text(request.id(), "promoted in", response.header());
  });
}

void print_members(CommandContext& session, const MemberOptions& options) {
  pb::MemberListRequest request;
  request.set_linearizable(!is_serializable(options.consistency));
  const pb::MemberListResponse response = session.call(request);
  std::vector<std::vector<std::string>> rows;
  for (const pb::Member& member : response.members())
    rows.push_back({fmt::format("{:x}", member.id()), member.name().empty() ? "unstarted" : "started", member.name(),
                    absl::StrJoin(member.peerurls(), ","), absl::StrJoin(member.clienturls(), ","),
                    fmt::format("{}", member.islearner())});
  if (session.format() == Format::table)
    return write(cli::table({"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"}, rows));
  session.print(response, [&] { return cli::comma_separated(rows); });
}

}  // namespace

cli::Command member_command(CommandContext& session) {
  const auto options = std::make_shared<MemberOptions>();  // shared by the flags and the functions
  const auto complete = [&session](const cli::Arguments&, const std::string&) { return list_members(session); };
  const cli::Flag peer_urls("peer-urls", &options->peer_urls,
                            "comma-separated peer `URLS` at which other members reach the member");
  cli::Command command;
  command.usage = "member <subcommand>";
  command.summary = "Manage cluster membership";
  command.group = kClusterGroup;
  command.commands = {
      {.usage = "add <memberName> [options]",
       .summary = "Add a member, and print the environment variables to start it with",
       .flags = {peer_urls, {"learner", &options->learner, "add a learner, which doesn't vote until it is promoted"}},
       .run = [&session, options](const cli::Arguments& arguments) { add(session, *options, arguments); }},
      {.usage = "remove <memberID>",
       .summary = "Remove a member",
       .run = [&session](const cli::Arguments& arguments) { remove(session, arguments); },
       .complete = complete},
      {.usage = "update <memberID> [options]",
       .summary = "Change the peer URLs of a member",
       .flags = {peer_urls},
       .run = [&session, options](const cli::Arguments& arguments) { update(session, *options, arguments); },
       .complete = complete},
      {.usage = "list",
       .summary = "List the members",
       .description = R"(List the members. The format "simple" has these columns:
ID, status, name, peer URLs, client URLs, is learner.)",
       .flags = {{"consistency", &options->consistency,
                  "l (linearizable) or s (serializable: read from one member, possibly stale)"}},
       .run = [&session, options](const cli::Arguments&) { print_members(session, *options); }},
      {.usage = "replace <oldMember> <newMemberName> [options]",
       .summary = "Replace a member with a new one",
       .description =
           "Replace the member with this name or ID: add a learner, wait until it has caught up, promote it, and "
           "remove the old member. The command shows its plan and asks for confirmation before it changes anything.",
       .flags = {peer_urls, {"yes", &options->yes, "skip the confirmation prompt", 'y'}},
       .run =
           [&session, options](const cli::Arguments& arguments) {
             replace_member(session, arguments, options->peer_urls, options->yes);
           },
       .complete = complete},
      {.usage = "promote <memberID>",
       .summary = "Promote a learner to a voting member",
       .run = [&session](const cli::Arguments& arguments) { promote(session, arguments); },
       .complete = complete},
  };
  return command;
}

}  // namespace holdfast::ctl
