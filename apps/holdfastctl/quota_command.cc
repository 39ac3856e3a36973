// `holdfastctl quota list` shows the prefix rules that a member enforces, and how full they are.
#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::ctl {

namespace {

using QuotaRule = holdfastpb::InspectResponse::Rule;

std::string quota_line(const QuotaRule& rule) {
  std::vector<std::string> notes;
  if (rule.is_reserved()) notes.emplace_back("reserved");
  if (rule.only_warns()) notes.emplace_back("only warns");
  if (rule.pattern().contains('*') && !rule.fullest_prefix().empty())
    notes.push_back("fullest: " + printable_text(rule.fullest_prefix()));
  if (!rule.problem().empty()) notes.push_back(escape_controls(rule.problem()));
  return fmt::format("{:>7} {:>7} {:>7} {:>6}  {}{}\n", human_bytes(rule.bytes()),
                     rule.limit_bytes() < 0 ? "-" : human_bytes(rule.limit_bytes()), rule.refusals(), rule.weight(),
                     printable_text(rule.pattern()),
                     notes.empty() ? "" : fmt::format("  ({})", fmt::join(notes, "; ")));
}

std::string quota_json(const QuotaRule& rule) {
  std::string text = fmt::format(R"({{"pattern":{},"fullest_prefix":{},"problem":{})", json_quote(rule.pattern()),
                                 json_quote(printable_text(rule.fullest_prefix())), json_quote(rule.problem()));
  if (rule.limit_bytes() >= 0) text += fmt::format(R"(,"limit_bytes":{})", rule.limit_bytes());
  return text + fmt::format(R"(,"used_bytes":{},"refusals":{},"weight":{},"reserved":{},"only_warns":{}}})",
                            rule.bytes(), rule.refusals(), rule.weight(), rule.is_reserved(), rule.only_warns());
}

void list_quotas(CommandContext& session, const cli::Arguments& arguments) {
  if (!arguments.empty()) refuse_arguments("quota list takes no arguments");
  const Format format = session.format();
  if (format == Format::fields || format == Format::protobuf) refuse_format(format);
  auto response = session.client().call(holdfastpb::InspectRequest(), session.short_call());
  if (absl::IsUnimplemented(response.status()))
    throw cli::Exit{cli::kExitError, "etcd has no prefix quotas", "Set --endpoints to a Holdfast member."};
  const holdfastpb::InspectResponse member = session.value(std::move(response));
  std::vector<std::string> rules;
  rules.reserve(member.rules_size());
  for (const QuotaRule& rule : member.rules())
    rules.push_back(format == Format::json ? quota_json(rule) : quota_line(rule));
  if (format == Format::json)
    write(fmt::format("[{}]\n", fmt::join(rules, ",")));
  else if (rules.empty())
    write("The member has no quota rules. Define them in its --prefix-quotas-file.\n");
  else
    write(fmt::format("   USED   LIMIT REFUSED WEIGHT  RULE\n{}", fmt::join(rules, "")));
  if (!member.rules_error().empty())
    throw cli::Exit{cli::kExitError,
                    "the member can't use its --prefix-quotas-file: " + escape_controls(member.rules_error()),
                    "Its last valid rules stay in force."};
}

}  // namespace

cli::Command quota_command(CommandContext& session) {
  cli::Command command;
  command.usage = "quota <subcommand>";
  command.summary = "Show per-prefix quotas";
  command.group = kClusterGroup;
  command.commands = {{.usage = "list",
                       .summary = "List one member's quota rules, with their usage and refused writes",
                       .run = [&session](const cli::Arguments& arguments) { list_quotas(session, arguments); }}};
  return command;
}

}  // namespace holdfast::ctl
