// `holdfastctl history` lists when keys were created, changed and deleted, from the cluster's history and its backup.

#include "absl/strings/escaping.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/session_cluster.h"
#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"
#include "history/key_history.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::ctl {

namespace {

struct HistoryOptions {
  utl::BackupAccess backup;
  std::string since;
  bool is_prefix = false, only_deleted = false, cluster = false;
};

backup::RestoreTarget parse_since(const std::string& text, const utl::BackupAccess& access) {
  if (text.empty()) return {};
  if (const int64_t revision = cli::parse_int(text, 10).value_or(0); revision > 0)
    return {.revision = Revision(revision)};
  const absl::StatusOr<int64_t> time = access.parse_time_or_age(text);
  if (time.ok()) return {.time = *time};
  refuse_arguments(
      fmt::format("--since must be a revision, a time, or an age such as 15m: {}", message(time.status())));
}

constexpr std::string_view kHistoryRow = "{:>8}  {:20}  {:7}  {:22}  {}\n";

// A key that JSON or a command line would change is escaped, so that `undo` accepts it.
std::string key_fields(std::string_view key) {
  bool is_exact = !key.contains('\0') && parse_printed(key) == key;
  for (std::string_view rest = key; is_exact && !rest.empty(); rest.remove_prefix(utf8_length(rest)))
    is_exact = utf8_length(rest) != 0;
  if (is_exact) return R"("key":)" + json_quote(key);
  return fmt::format(R"("key":{},"keyBase64":"{}")", json_quote(printable_text(key)),
                     absl::Base64Escape({key.data(), key.size()}));
}

std::string change_line(const history::KeyChange& change, bool is_json) {
  const std::string_view event = change.version == 0 ? "deleted" : change.version == 1 ? "created" : "changed";
  std::string when = utc_text(change.time);
  when = when.substr(0, when.find_first_of(".Z")) + 'Z';
  if (!is_json)
    return fmt::format(kHistoryRow, change.revision, change.time == 0 ? "unknown" : when, event,
                       fmt::format("--to-revision={}", change.revision - 1), quote_text(change.key));
  return fmt::format(R"({{"revision":{},"time":{},"event":"{}","undoRevision":{},{}}})"
                     "\n",
                     change.revision, change.time == 0 ? "null" : json_quote(when), event, change.revision - 1,
                     key_fields(change.key));
}

std::string coverage_line(const history::SearchedRange& range, bool is_json) {
  if (is_json)
    return fmt::format(R"({{"firstRevision":{},"lastRevision":{},"source":{}}})"
                       "\n",
                       range.first, range.last, range.source.empty() ? "null" : json_quote(range.source));
  if (!range.source.empty())
    return fmt::format("Searched revisions {} to {} in the {}.\n", range.first, range.last, range.source);
  return fmt::format("Not searched: revisions {} to {} are {}.\n", range.first, range.last, range.gap);
}

void show_history(CommandContext& session, HistoryOptions& options, const std::string& key) {
  const bool is_json = session.format() == Format::json;
  const kv_syntax::KeyArguments range = kv_syntax::key_range({parse_printed(key)}, {.prefix = options.is_prefix});
  const history::HistoryQuery query{.key = range.key,
                                    .range_end = range.end,
                                    .since = parse_since(options.since, options.backup),
                                    .only_deleted = options.only_deleted};
  SessionCluster cluster(session);
  const history::HistoryListener listener{
      .on_start =
          [&] {
            if (!is_json) write(fmt::format(kHistoryRow, "REVISION", "TIME", "EVENT", "UNDO WITH", "KEY"));
          },
      .on_change = [&](const history::KeyChange& change) { write(change_line(change, is_json)); }};
  for (const history::SearchedRange& searched :
       session.result(history::search_history(cluster.sources(options.backup, options.cluster), query, listener)))
    write(coverage_line(searched, is_json));
}

}  // namespace

cli::Command history_command(CommandContext& session) {
  const auto options = std::make_shared<HistoryOptions>();  // shared by the flags and the function
  cli::Command command{
      .usage = "history <key>",
      .summary = "Show when keys were created, changed or deleted",
      .description =
          "Show when keys were created, changed or deleted. Each change is listed with the --to-revision value that "
          "makes `undo` revert it. Compacted revisions are replayed from --backup-url in $TMPDIR. With "
          "--write-out=json, each line is a JSON object.",
      .group = kKeyValueGroup,
      .flags = {{"prefix", &options->is_prefix, "show all keys with this prefix"},
                {"since", &options->since, "`START` of the search: a revision, an RFC 3339 time, or an age such as 2h"},
                {"cluster", &options->cluster,
                 "also get revision timestamps from the other members, at their advertised URLs"},
                {"only-deleted", &options->only_deleted, "show only deletions"}},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (arguments.size() != 1) refuse_arguments("history needs one key");
        if (session.format() != Format::simple && session.format() != Format::json) refuse_format(session.format());
        show_history(session, *options, arguments[0]);
      }};
  for (cli::Flag& flag : options->backup.store_flags()) command.flags.push_back(std::move(flag));
  return command;
}

}  // namespace holdfast::ctl
