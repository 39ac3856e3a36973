#include <algorithm>
#include <memory>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/session_members.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "base/url.h"
#include "doctor/member_replacement.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::ctl {

namespace {

struct MemberOptions {
  std::string peer_urls;
  bool learner = false;
  bool yes = false;
  std::string consistency = "l";
};

// Splits the value of --peer-urls. Exits if it is empty or invalid.
google::protobuf::RepeatedPtrField<std::string> peer_urls_of(const std::string& flag) {
  if (flag.empty()) refuse_arguments("member peer urls not provided", "Specify them with --peer-urls=URL[,URL...].");
  const auto parsed = parse_urls(flag);
  if (!parsed.ok()) throw cli::Exit{cli::kExitError, std::string(message(parsed.status())), ""};
  const std::vector<std::string> urls = absl::StrSplit(flag, ',');
  return {urls.begin(), urls.end()};
}

uint64_t only_member(const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("member ID is not provided", "Run `member list` to see the IDs.");
  return parse_member(hex_member_id(arguments[0]));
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
    return doctor::change_text(response.member().id(), did, response.header()) +
           doctor::variables_for(response.members(), response.member().id(), arguments[0], options.peer_urls);
  });
}

void update(CommandContext& session, const MemberOptions& options, const cli::Arguments& arguments) {
  pb::MemberUpdateRequest request;
  request.set_id(only_member(arguments));
  *request.mutable_peerurls() = peer_urls_of(options.peer_urls);
  session.show(request, [&](const pb::MemberUpdateResponse& response) {
    return doctor::change_text(request.id(), "updated in", response.header());
  });
}

void remove(CommandContext& session, const cli::Arguments& arguments) {
  pb::MemberRemoveRequest request;
  request.set_id(only_member(arguments));
  session.show(request, [&](const pb::MemberRemoveResponse& response) {
    return doctor::change_text(request.id(), "removed from", response.header());
  });
}

void promote(CommandContext& session, const cli::Arguments& arguments) {
  pb::MemberPromoteRequest request;
  request.set_id(only_member(arguments));
  session.show(request, [&](const pb::MemberPromoteResponse& response) {
    return doctor::change_text(request.id(), "promoted in", response.header());
  });
}

void replace(CommandContext& session, const MemberOptions& options, const cli::Arguments& arguments) {
  if (arguments.size() != 2)
    refuse_arguments("member replace needs the old member's name or ID, and the new member's name",
                     "Run `member list` to see the members.");
  const auto urls = peer_urls_of(options.peer_urls);
  SessionMembership calls(session);
  const doctor::Replacement plan = session.result(
      doctor::plan_replacement(calls, {.old_text = parse_printed(arguments[0]),
                                       .old_id = cli::parse_uint(hex_member_id(arguments[0]), 16).value_or(0),
                                       .name = parse_printed(arguments[1]),
                                       .peer_urls = {urls.begin(), urls.end()},
                                       .program = session.program()}));
  write(doctor::plan_text(plan));
  if (!options.yes) cli::confirm("Continue?");
  CommandDialog dialog;
  const doctor::NewVoter added = session.result(doctor::replace_member(calls, dialog, plan));
  session.expect(doctor::check_replacement(calls, plan, added),
                 "all steps are complete, but the members can't be listed: {}");
}

void print_members(CommandContext& session, const MemberOptions& options) {
  pb::MemberListRequest request;
  request.set_linearizable(!kv_syntax::is_serializable(options.consistency));
  const pb::MemberListResponse response = session.call(request);
  const bool is_read_by_person = session.format() == Format::table || is_output_terminal();
  std::vector<std::vector<std::string>> rows;
  for (const pb::Member& member : response.members())
    rows.push_back({fmt::format("{:x}", member.id()), member.name().empty() ? "unstarted" : "started",
                    is_read_by_person ? printable_text(member.name()) : member.name(),
                    absl::StrJoin(member.peerurls(), ","), absl::StrJoin(member.clienturls(), ","),
                    fmt::format("{}", member.islearner())});
  if (session.format() == Format::table)
    return write(table_text({"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"}, rows));
  session.print(response, [&] { return rows_text(rows); });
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
       .run = [&session, options](const cli::Arguments& arguments) { replace(session, *options, arguments); },
       .complete = complete},
      {.usage = "promote <memberID>",
       .summary = "Promote a learner to a voting member",
       .run = [&session](const cli::Arguments& arguments) { promote(session, arguments); },
       .complete = complete},
  };
  return command;
}

}  // namespace holdfast::ctl
