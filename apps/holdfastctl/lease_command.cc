#include <memory>

#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "config/go_values.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::ctl {

namespace {

std::string lease_id(int64_t id) { return fmt::format("{:016x}", static_cast<uint64_t>(id)); }

int64_t only_lease(const cli::Arguments& arguments, std::string_view usage) {
  if (arguments.size() != 1) refuse_arguments(std::string(usage));
  return kv_syntax::parse_lease(arguments[0]);
}

void grant(CommandContext& session, const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("lease grant command needs TTL argument");
  auto seconds = cli::parse_int(arguments[0], 10);
  if (const auto duration = config::parse_in_unit(arguments[0], "seconds"); duration && duration->ok())
    seconds = *duration;
  if (!seconds.ok())
    refuse_arguments(fmt::format("bad TTL ({})", message(seconds.status())),
                     "Specify the TTL in whole seconds, such as 90 or 5m.");
  require_format<pb::LeaseGrantResponse>(session.format());
  pb::LeaseGrantRequest request;
  request.set_ttl(*seconds);
  const auto granted = session.value(session.client().call(request, session.short_call()), cli::kExitError,
                                     "failed to grant lease ({})");
  session.print(granted,
                [&] { return fmt::format("lease {} granted with TTL({}s)\n", lease_id(granted.id()), granted.ttl()); });
}

void revoke(CommandContext& session, const cli::Arguments& arguments) {
  pb::LeaseRevokeRequest request;
  request.set_id(only_lease(arguments, "lease revoke command needs 1 argument"));
  require_format<pb::LeaseRevokeResponse>(session.format());
  const auto revoked = session.value(session.client().call(request, session.short_call()), cli::kExitError,
                                     "failed to revoke lease ({})");
  session.print(revoked, [&] { return fmt::format("lease {} revoked\n", lease_id(request.id())); });
}

std::string time_to_live_text(const pb::LeaseTimeToLiveResponse& lease, bool keys) {
  if (lease.grantedttl() == 0 && lease.ttl() == -1)
    return fmt::format("lease {} already expired\n", lease_id(lease.id()));
  std::string text = fmt::format("lease {} granted with TTL({}s), remaining({}s)", lease_id(lease.id()),
                                 lease.grantedttl(), lease.ttl());
  if (keys) {
    std::string list;
    for (const std::string& key : lease.keys()) list += (list.empty() ? "" : " ") + shown_name(key);
    text += fmt::format(", attached keys([{}])", list);
  }
  return text + "\n";
}

void time_to_live(CommandContext& session, const cli::Arguments& arguments, bool keys) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(only_lease(arguments, "lease timetolive command needs lease ID as argument"));
  request.set_keys(keys);
  require_format<pb::LeaseTimeToLiveResponse>(session.format());
  const auto lease = session.value(session.client().call(request, session.short_call()), cli::kExitBadConnection);
  session.print(lease, [&] { return time_to_live_text(lease, keys); });
}

void print_leases(CommandContext& session, const cli::Arguments&) {
  require_format<pb::LeaseLeasesResponse>(session.format());
  const auto leases =
      session.value(session.client().call(pb::LeaseLeasesRequest(), session.short_call()), cli::kExitBadConnection);
  session.print(leases, [&] {
    std::string text = fmt::format("found {} leases\n", leases.leases_size());
    for (const pb::LeaseStatus& lease : leases.leases()) text += lease_id(lease.id()) + "\n";
    return text;
  });
}

void keep_alive(CommandContext& session, const cli::Arguments& arguments, bool once) {
  const int64_t id = only_lease(arguments, "lease keep-alive command needs lease ID as argument");
  require_format<pb::LeaseKeepAliveResponse>(session.format());
  const auto print = [&](const pb::LeaseKeepAliveResponse& renewed) {
    session.print(renewed, [&] {
      return fmt::format("lease {} keepalived with TTL({})\n", lease_id(renewed.id()), renewed.ttl());
    });
  };
  if (once) {
    print(session.value(session.client().keep_alive_once(id, session.short_call()), cli::kExitBadConnection));
    return;
  }
  auto stream = session.client().keep_alive(id);
  pb::LeaseKeepAliveResponse renewed;
  while (stream.next(renewed)) print(renewed);
  if (session.format() == Format::simple) write(fmt::format("lease {} expired or revoked.\n", lease_id(id)));
}

}  // namespace

cli::Command lease_command(CommandContext& session) {
  const auto keys = std::make_shared<bool>(false),
             once = std::make_shared<bool>(false);  // shared by flags and functions
  const auto complete = [&session](const cli::Arguments&, const std::string&) { return list_leases(session); };
  cli::Command command;
  command.usage = "lease <subcommand>";
  command.summary = "Manage leases, which delete their keys when they expire";
  command.group = kKeyValueGroup;
  command.commands = {
      {.usage = "grant <ttl>",
       .summary = "Create a lease that expires after <ttl> seconds unless it is renewed",
       .run = [&session](const cli::Arguments& arguments) { grant(session, arguments); }},
      {.usage = "revoke <leaseID>",
       .summary = "Delete a lease and the keys attached to it",
       .run = [&session](const cli::Arguments& arguments) { revoke(session, arguments); },
       .complete = complete},
      {.usage = "timetolive <leaseID> [options]",
       .summary = "Show the remaining TTL of a lease",
       .flags = {{"keys", keys.get(), "also show the keys attached to the lease"}},
       .run = [&session, keys](const cli::Arguments& arguments) { time_to_live(session, arguments, *keys); },
       .complete = complete},
      {.usage = "list",
       .summary = "List all leases",
       .run = [&session](const cli::Arguments& arguments) { print_leases(session, arguments); }},
      {.usage = "keep-alive [options] <leaseID>",
       .summary = "Renew a lease until this command is interrupted",
       .flags = {{"once", once.get(), "renew the lease once"}},
       .run = [&session, once](const cli::Arguments& arguments) { keep_alive(session, arguments, *once); },
       .complete = complete},
  };
  return command;
}

}  // namespace holdfast::ctl
