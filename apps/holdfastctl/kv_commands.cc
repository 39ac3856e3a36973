#include <unistd.h>

#include <functional>
#include <iostream>
#include <iterator>
#include <memory>

#include "absl/strings/ascii.h"
#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/delete_guard.h"
#include "apps/offline/du_command.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "fmt/format.h"
#include "kubernetes/value_text.h"
#include "kv_syntax/kv_requests.h"
#include "kv_syntax/txn_script.h"

namespace holdfast::ctl {

namespace {

std::string read_value() {
  if (isatty(STDIN_FILENO) == 1) fmt::print(stderr, "Reading the value from the terminal. End it with Ctrl-D.\n");
  return {std::istreambuf_iterator<char>(std::cin), {}};
}

pb::RangeResponse get_in_parts(CommandContext& session, const pb::RangeRequest& request) {
  auto stream = session.client().range_stream(request, session.short_call());
  pb::RangeResponse all;
  pb::RangeStreamResponse part;
  while (stream.next(part)) all.MergeFrom(part.range_response());
  if (!stream.status().ok()) session.fail(stream.status());
  return all;
}

struct DecodeOptions {
  bool decodes = false, shows_secrets = false;
};

void decode_values(pb::RangeResponse& response, kubernetes::Secrets secrets) {
  constexpr size_t kTextBytesMax = 64 << 20;
  for (auto& pair : *response.mutable_kvs()) {
    const kubernetes::DecodedValue decoded = kubernetes::decode_value(pair.key(), pair.value(), secrets, kTextBytesMax);
    pair.set_value(decoded.is_hidden ? "(a secret; --show-secrets prints it)" : decoded.text);
  }
}

void get(CommandContext& session, const kv_syntax::GetOptions& options, const DecodeOptions& decode,
         const cli::Arguments& arguments) {
  const pb::RangeRequest request = kv_syntax::get_request(options, arguments);
  if (options.count_only && session.format() != Format::fields)
    refuse_arguments("--count-only is only for `--write-out=fields`");
  if (options.values_only && session.format() != Format::simple)
    refuse_arguments("print-value-only is only for `--write-out=simple`");
  if (decode.decodes && (session.format() != Format::simple || session.options().hex))
    refuse_arguments("--decode is only for `--write-out=simple`, without --hex");
  if (decode.shows_secrets && !decode.decodes) refuse_arguments("--show-secrets is only for --decode");
  require_format<pb::RangeResponse>(session.format());
  pb::RangeResponse response = options.stream ? get_in_parts(session, request) : session.call(request);
  if (decode.decodes)  // a key must not control the terminal either
    for (auto& pair : *response.mutable_kvs())
      if (printable_text(pair.key()) != pair.key()) pair.set_key(quote_text(pair.key()));
  if (decode.decodes && !options.keys_only)
    decode_values(response, decode.shows_secrets ? kubernetes::Secrets::shown : kubernetes::Secrets::hidden);
  const Show show = options.values_only ? Show::value : Show::key_and_value;
  session.print(response, [&] { return simple_text(response, session.options().hex, show); });
}

}  // namespace

// The flags of a command and the function that runs it share the command's options.

cli::Command get_command(CommandContext& session) {
  const auto options = std::make_shared<kv_syntax::GetOptions>();
  cli::Command command;
  command.usage = "get [options] <key> [range_end]";
  command.summary = "Get a key or a range of keys";
  command.description = "Print a key and its value, or all keys from <key> up to, but not including [range_end].";
  command.group = kKeyValueGroup;
  command.flags = kv_syntax::get_flags(*options);
  const auto decode = std::make_shared<DecodeOptions>();
  command.flags.emplace_back("decode", &decode->decodes,
                             "show JSON and Kubernetes values in readable form, with secrets hidden");
  command.flags.emplace_back("show-secrets", &decode->shows_secrets, "with --decode, print secrets too");
  command.run = [&session, options, decode](const cli::Arguments& arguments) {
    get(session, *options, *decode, arguments);
  };
  command.complete = [&session](const cli::Arguments&, const std::string& typed) { return list_keys(session, typed); };
  return command;
}

cli::Command put_command(CommandContext& session) {
  const auto options = std::make_shared<kv_syntax::PutOptions>();
  cli::Command command;
  command.usage = "put [options] <key> <value> (<value> can also be given from stdin)";
  command.summary = "Store a value under a key";
  command.description = "Store a value under a key. If <value> is omitted, it is read from standard input.";
  command.group = kKeyValueGroup;
  command.flags = kv_syntax::put_flags(*options);
  command.run = [&session, options](const cli::Arguments& arguments) {
    if (arguments.size() == 1) session.client();  // reads the password before the value
    session.show(kv_syntax::put_request(*options, arguments, read_value),
                 [&](const pb::PutResponse& response) { return simple_text(response, session.options().hex); });
  };
  command.complete = [&session](const cli::Arguments&, const std::string& typed) { return list_keys(session, typed); };
  return command;
}

cli::Command delete_command(CommandContext& session) {
  const auto options = std::make_shared<kv_syntax::DeleteOptions>();
  cli::Command command;
  command.usage = "del [options] <key> [range_end]";
  command.summary = "Delete a key or a range of keys";
  command.description =
      "Delete a key, or all keys from <key> up to but not including [range_end], and print the number of deleted keys. "
      "In a terminal, the command asks before it deletes all keys.";
  command.group = kKeyValueGroup;
  command.flags = kv_syntax::delete_flags(*options);
  const auto yes = std::make_shared<bool>(false);
  command.flags.emplace_back("yes", yes.get(), "delete all keys without the confirmation prompt");
  command.run = [&session, options, yes](const cli::Arguments& arguments) {
    CommandDialog dialog;
    const pb::DeleteRangeRequest request = kv_syntax::delete_request(*options, arguments, dialog);
    require_format<pb::DeleteRangeResponse>(session.format());
    DeleteGuard guard(session);
    if (!*yes) guard.check(request);
    const pb::DeleteRangeResponse response = session.call(request);
    session.print(response, [&] { return simple_text(response, session.options().hex); });
    guard.report(response, response.header().revision());
  };
  command.complete = [&session](const cli::Arguments&, const std::string& typed) { return list_keys(session, typed); };
  return command;
}

cli::Command du_command(CommandContext& session) {
  const auto options = std::make_shared<utl::DuOptions>();
  cli::Command command;
  command.usage = "du [options] [prefix]";
  command.summary = "Show database usage by key prefix";
  command.description =
      "Show the largest prefixes and keys under a prefix, and the keys with the most revisions. Each revision counts "
      "as its key, its value and 64 bytes of overhead. HISTORY is the space that a compaction would free. If "
      "authentication is enabled, you need read permission for the whole prefix.";
  command.group = kClusterGroup;
  command.flags = options->flags();
  command.run = [&session, options](const cli::Arguments& arguments) {
    if (arguments.size() > 1) refuse_arguments("du takes at most one prefix");
    const Format format = session.format();
    if (format == Format::fields || format == Format::protobuf) refuse_format(format);
    const holdfastpb::UsageRequest request = options->request(arguments.empty() ? "" : arguments[0]);
    auto usage = session.client().call(request, session.short_call());
    for (const std::string& endpoint : session.endpoints(false))
      if (absl::IsUnimplemented(usage.status())) usage = session.client().call(request, session.short_call(endpoint));
    if (absl::IsUnimplemented(usage.status()))
      throw cli::Exit{cli::kExitError, "usage by prefix requires a member that runs Holdfast 0.2 or later",
                      "Save a snapshot, and run `holdfastutl du` on it."};
    write((format == Format::json ? utl::usage_json : utl::usage_text)(session.value(std::move(usage))));
  };
  command.complete = [&session](const cli::Arguments&, const std::string& typed) { return list_keys(session, typed); };
  return command;
}

cli::Command compaction_command(CommandContext& session) {
  const auto physical = std::make_shared<bool>(false);
  cli::Command command;
  command.usage = "compaction [options] <revision>";
  command.summary = "Discard the key history before a revision";
  command.group = kKeyValueGroup;
  command.flags = {{"physical", physical.get(), "wait until all members have removed the old revisions"}};
  command.run = [&session, physical](const cli::Arguments& arguments) {
    if (arguments.size() != 1) refuse_arguments("compaction command needs 1 argument");
    const auto revision = cli::parse_int(arguments[0], 10);
    if (!revision.ok()) throw cli::Exit{cli::kExitError, std::string(message(revision.status())), ""};
    pb::CompactionRequest request;
    request.set_revision(*revision);
    request.set_physical(*physical);
    session.call(request);
    write(fmt::format("compacted revision {}\n", *revision));
  };
  return command;
}

cli::Command txn_command(CommandContext& session) {
  const auto interactive = std::make_shared<bool>(false);  // shared by the flag and the function
  cli::Command command;
  command.usage = "txn [options]";
  command.summary = "Run several requests in one atomic transaction";
  command.description = R"(Read a transaction from standard input, and execute it atomically. It has three parts,
and each ends with an empty line:

  1. comparisons: TARGET("key") OPERATOR "value"
     TARGET is value, version, create (revision), mod (revision) or lease.
     OPERATOR is =, !=, > or <.
  2. requests to execute if all comparisons are true: get, put and del with their flags
  3. requests to execute if any comparison is false

For example, this creates a key that doesn't exist yet, and otherwise shows it:

  version("leader") = "0"

  put leader node1

  get leader
)";
  command.group = kKeyValueGroup;
  command.flags = {{"interactive", interactive.get(), "prompt for each part of the transaction", 'i'}};
  command.run = [&session, interactive](const cli::Arguments& arguments) {
    if (!arguments.empty()) refuse_arguments("txn command does not accept argument");
    session.client();  // checks the options, and reads the password before the input
    CommandDialog dialog;
    const pb::TxnRequest request = kv_syntax::read_txn_script(*interactive, dialog);
    require_format<pb::TxnResponse>(session.format());
    DeleteGuard guard(session);
    guard.check(request);
    const pb::TxnResponse response = session.call(request);
    session.print(response, [&] { return simple_text(response, session.options().hex); });
    guard.report(response);
  };
  return command;
}

}  // namespace holdfast::ctl
