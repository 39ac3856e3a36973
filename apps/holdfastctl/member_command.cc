#include <algorithm>
#include <memory>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/kv_requests.h"
#include "apps/holdfastctl/terminal.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/table.h"
#include "config/url.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

struct MemberOptions {
  std::string peer_urls;
  bool learner = false;
  std::string consistency = "l";
};

uint64_t only_member(const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("member ID is not provided", "The command `member list` shows the IDs.");
  return parse_member(arguments[0]);
}

template <class Request>
void set_peer_urls(Request& request, const std::string& urls) {
  if (urls.empty()) refuse_arguments("member peer urls not provided", "Give them with --peer-urls=URL[,URL...].");
  const auto parsed = config::parse_urls(urls);
  if (!parsed.ok()) throw cli::Exit{cli::kExitError, std::string(message(parsed.status())), ""};
  for (absl::string_view url : absl::StrSplit(urls, ',')) request.add_peerurls(url.data(), url.size());
}

// Prints "Member ID DID cluster ID".
std::string done(uint64_t id, std::string_view did, const pb::ResponseHeader& header) {
  return fmt::format("Member {:16x} {} cluster {:16x}\n", id, did, header.cluster_id());
}

// Returns the variables with which the new member must start.
template <class Response>
std::string variables_for(const Response& response, uint64_t id, const std::string& name,
                          const std::string& peer_urls) {
  std::vector<std::string> cluster;
  for (const pb::Member& member : response.members())
    for (const std::string& url : member.peerurls())
      cluster.push_back(fmt::format("{}={}", member.id() == id ? name : member.name(), url));
  return fmt::format(
      "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n"
      "ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
      go_quote(name), go_quote(absl::StrJoin(cluster, ",")), go_quote(peer_urls));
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
  set_peer_urls(request, options.peer_urls);
  request.set_islearner(options.learner);
  session.show(request, [&](const pb::MemberAddResponse& response) {
    const std::string_view did = response.member().islearner() ? "added as learner to" : "added to";
    return done(response.member().id(), did, response.header()) +
           variables_for(response, response.member().id(), arguments[0], options.peer_urls);
  });
}

void update(CommandContext& session, const MemberOptions& options, const cli::Arguments& arguments) {
  pb::MemberUpdateRequest request;
  request.set_id(only_member(arguments));
  set_peer_urls(request, options.peer_urls);
  session.show(request, [&](const pb::MemberUpdateResponse& response) {
    return done(request.id(), "updated in", response.header());
  });
}

void remove(CommandContext& session, const cli::Arguments& arguments) {
  pb::MemberRemoveRequest request;
  request.set_id(only_member(arguments));
  session.show(request, [&](const pb::MemberRemoveResponse& response) {
    return done(request.id(), "removed from", response.header());
  });
}

void promote(CommandContext& session, const cli::Arguments& arguments) {
  pb::MemberPromoteRequest request;
  request.set_id(only_member(arguments));
  session.show(request, [&](const pb::MemberPromoteResponse& response) {
    return done(request.id(), "promoted in", response.header());
  });
}

const pb::Member* find_by_url(const pb::MemberListResponse& members, const std::string& peer_url) {
  for (const pb::Member& member : members.members())
    for (const std::string& url : member.peerurls())
      if (url == peer_url) return &member;
  return nullptr;
}

// Attempts to add or remove a member, one a second. The cluster's check of its health looks at the last 5 seconds.
constexpr int kChangeAttempts = 15;

bool is_temporary(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
         is(status, EtcdError::member_not_enough_started);
}

// Waits until the learner has received the data, and lets it vote.
void promote_when_ready(CommandContext& session, const pb::Member& learner, const std::string& name) {
  pb::MemberPromoteRequest request;
  request.set_id(learner.id());
  ProgressLine progress;
  for (;;) {
    const absl::Status status = session.client().call(request, session.short_call()).status();
    // An attempt that timed out may have succeeded.
    if (status.ok() || is(status, EtcdError::member_not_learner)) return;
    const bool temporary = is(status, EtcdError::learner_not_ready) || is_temporary(status);
    if (!temporary) session.fail(status);
    progress.show(fmt::format("waiting until {} has started and received the data", name));
    wait_for(std::chrono::seconds(1));
  }
}

// A call to a member that is down takes the whole timeout, so a long --command-timeout doesn't apply.
client::CallOptions call_to_old_member(CommandContext& session, const std::string& url) {
  return {.timeout = std::min<env::Duration>(session.options().command_timeout, std::chrono::seconds(5)),
          .endpoint = url};
}

bool answers(CommandContext& session, const pb::Member& member) {
  return std::any_of(member.clienturls().begin(), member.clienturls().end(), [&](const std::string& url) {
    return session.client().call(pb::StatusRequest(), call_to_old_member(session, url)).ok();
  });
}

// Returns an empty string if it is unknown.
std::string client_url_of(CommandContext& session, uint64_t id) {
  const auto members = session.client().call(pb::MemberListRequest(), session.short_call());
  if (!members.ok()) return {};
  for (const pb::Member& member : members->members())
    if (member.id() == id && !member.clienturls().empty()) return member.clienturls(0);
  return {};
}

// The old member may be the only endpoint, and end before it has answered. So each second attempt goes to `other_url`,
// unless that is empty.
void remove_old(CommandContext& session, uint64_t id, const pb::ResponseHeader& header,
                const std::string& other_url = {}) {
  pb::MemberRemoveRequest request;
  request.set_id(id);
  for (int attempt = 1;; ++attempt) {
    client::CallOptions options = session.short_call();
    if (attempt % 2 == 0 && !other_url.empty()) options.endpoint = other_url;
    const absl::Status status = session.client().call(request, options).status();
    if (status.ok() || is(status, EtcdError::member_not_found)) return write(done(id, "removed from", header));
    if (!is_temporary(status) || attempt == kChangeAttempts) session.fail(status);
    wait_for(std::chrono::seconds(1));
  }
}

// If the old member leads, makes it hand over, so that its removal doesn't stop writes for an election. Other members
// reject the request.
void hand_over_leadership(CommandContext& session, const pb::Member& old, uint64_t successor) {
  if (old.clienturls().empty()) return;
  pb::MoveLeaderRequest request;
  request.set_targetid(successor);
  session.client().call(request, call_to_old_member(session, old.clienturls(0))).IgnoreError();
}

// Adds the new member. The cluster accepts none while a member is down or has just started, so this is tried again, and
// `make_room` is called before each new attempt.
pb::MemberAddResponse add_learner(CommandContext& session, const pb::MemberAddRequest& request,
                                  const std::function<void()>& make_room) {
  ProgressLine progress;
  for (int attempt = 1;; ++attempt) {
    auto added = session.client().call(request, session.short_call());
    if (added.ok()) return *std::move(added);
    if (!is(added.status(), EtcdError::unhealthy) || attempt == kChangeAttempts) session.fail(added.status());
    make_room();
    progress.show("waiting until all members are connected");
    wait_for(std::chrono::seconds(1));
  }
}

// Each step first looks at what is already done, so the command can be interrupted and repeated.
void replace(CommandContext& session, const MemberOptions& options, const cli::Arguments& arguments) {
  if (arguments.size() != 2)
    refuse_arguments("the ID of the old member and the name of the new one are needed",
                     "The command `member list` shows the IDs.");
  const uint64_t old_id = parse_member(arguments[0]);
  const std::string& name = arguments[1];
  pb::MemberAddRequest add;
  set_peer_urls(add, options.peer_urls);
  add.set_islearner(true);

  pb::MemberListRequest list;
  list.set_linearizable(true);
  const pb::MemberListResponse members = session.call(list);
  const pb::Member* old = nullptr;
  for (const pb::Member& member : members.members())
    if (member.id() == old_id) old = &member;
  const pb::Member* known = find_by_url(members, add.peerurls(0));
  // A mistyped ID looks the same as a run that ended between the removal and the addition.
  if (old == nullptr && known == nullptr)
    throw cli::Exit{cli::kExitError, std::string(text(EtcdError::member_not_found)),
                    fmt::format("If an earlier run has removed it, run `{} member add {} --learner --peer-urls={}`, "
                                "and then this command again.",
                                session.program(), name, options.peer_urls)};
  if (known != nullptr && known != old && !known->name().empty() && known->name() != name)
    refuse_arguments(fmt::format("this peer URL belongs to the member {}", known->name()));
  if (known == old && answers(session, *old))
    refuse_arguments("the old member still runs at this peer URL", "Stop it first.");
  write("If this command is interrupted, run it again: it continues.\n");

  // The old member is removed first if the new one takes over its address, or if it is down.
  const auto remove_first = [&] {
    remove_old(session, old_id, members.header());
    known = old = nullptr;
  };
  if (known == old) remove_first();
  pb::Member member;
  std::string variables;
  if (known == nullptr) {
    const pb::MemberAddResponse added = add_learner(session, add, [&] {
      if (old != nullptr && !answers(session, *old)) remove_first();
    });
    member = added.member();
    write(done(member.id(), "added as learner to", added.header()));
    variables = variables_for(added, member.id(), name, options.peer_urls);
  } else {
    member = *known;
    variables = variables_for(members, member.id(), name, options.peer_urls);
  }
  if (member.name().empty()) write(variables + "\nStart the new member with these variables.\n");
  if (member.islearner()) {
    promote_when_ready(session, member, name);
    write(done(member.id(), "promoted in", members.header()));
  }
  if (old == nullptr) return;
  hand_over_leadership(session, *old, member.id());
  remove_old(session, old_id, members.header(), client_url_of(session, member.id()));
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
                            "`URLS` at which other members reach this one, with commas between them");
  cli::Command command;
  command.usage = "member <subcommand>";
  command.summary = "List, add, change and remove members";
  command.group = kClusterGroup;
  command.commands = {
      {.usage = "add <memberName> [options]",
       .summary = "Add a member, and show the variables with which it must start",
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
                  "l (linearizable), or s (serializable): ask one member, may be old"}},
       .run = [&session, options](const cli::Arguments&) { print_members(session, *options); }},
      {.usage = "replace <oldMemberID> <newMemberName> [options]",
       .summary = "Replace a member: add a learner, wait until it has the data, promote it, and remove the old member",
       .flags = {peer_urls},
       .run = [&session, options](const cli::Arguments& arguments) { replace(session, *options, arguments); },
       .complete = complete},
      {.usage = "promote <memberID>",
       .summary = "Let a learner vote",
       .run = [&session](const cli::Arguments& arguments) { promote(session, arguments); },
       .complete = complete},
  };
  return command;
}

}  // namespace holdfast::ctl
