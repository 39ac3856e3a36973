#include "kv_syntax/kv_requests.h"

#include <charconv>
#include <map>

#include "absl/strings/ascii.h"
#include "base/errors.h"
#include "base/text.h"
#include "client/key_prefix.h"
#include "fmt/format.h"

namespace holdfast::kv_syntax {

KeyArguments key_range(const cli::Arguments& arguments, const RangeFlags& options) {
  if (options.prefix && options.from_key)
    throw cli::Exit{cli::kExitBadArguments, "`--prefix` and `--from-key` cannot be set at the same time, choose one",
                    ""};
  const bool open = options.prefix || options.from_key;
  if (arguments.size() > 1) {
    if (open)
      throw cli::Exit{cli::kExitBadArguments,
                      "too many arguments, only accept one argument when `--prefix` or `--from-key` is set", ""};
    return {arguments[0], arguments[1]};
  }
  const std::string all(1, '\0');
  if (!open) return {arguments[0], ""};
  if (arguments[0].empty()) return {all, all};
  return {arguments[0], options.from_key ? all : client::prefix_end(arguments[0])};
}

namespace {

[[noreturn]] void refuse(int code, std::string error) { throw cli::Exit{code, std::move(error), ""}; }

// etcdctl would drop the rest, so that `put greeting hello world` stores "hello". A comment can be dropped.
void refuse_third_argument(std::string_view command, const cli::Arguments& arguments) {
  if (arguments.size() > 2 && !arguments[2].starts_with('#'))
    throw cli::Exit{cli::kExitBadArguments, fmt::format("{} command takes at most 2 arguments", command),
                    "Put a key or value that contains spaces in quotes."};
}

// Looks up the upper-case name in a table of enumerators.
template <class Enumerator>
Enumerator choose(const std::map<std::string_view, Enumerator>& table, const std::string& name, std::string_view what) {
  const auto found = table.find(absl::AsciiStrToUpper(name));
  if (found == table.end()) refuse(cli::kExitBadFeature, fmt::format("bad sort {} {}", what, name));
  return found->second;
}

void set_order(const GetOptions& options, pb::RangeRequest& request) {
  request.set_sort_order(choose<pb::RangeRequest::SortOrder>(
      {{"", pb::RangeRequest::NONE}, {"ASCEND", pb::RangeRequest::ASCEND}, {"DESCEND", pb::RangeRequest::DESCEND}},
      options.order, "order"));
  request.set_sort_target(choose<pb::RangeRequest::SortTarget>({{"", pb::RangeRequest::KEY},
                                                                {"KEY", pb::RangeRequest::KEY},
                                                                {"CREATE", pb::RangeRequest::CREATE},
                                                                {"MODIFY", pb::RangeRequest::MOD},
                                                                {"VALUE", pb::RangeRequest::VALUE},
                                                                {"VERSION", pb::RangeRequest::VERSION}},
                                                               options.sort_by, "target"));
  // Keys are in ascending order anyway, and without an order the server can stop at the limit (CLI-12).
  if (request.sort_order() == pb::RangeRequest::ASCEND && request.sort_target() == pb::RangeRequest::KEY)
    request.set_sort_order(pb::RangeRequest::NONE);
}

struct Limits {
  int64_t min, max;
  std::string_view name;  // in etcdctl's error
};
void check_limits(const Limits& limits) {
  if (limits.max > 0 && limits.min > limits.max)
    refuse(cli::kExitBadFeature,
           fmt::format("getMin{0}Rev(={1}) > getMax{0}Rev(={2})", limits.name, limits.min, limits.max));
}

}  // namespace

bool is_serializable(const std::string& consistency) {
  if (consistency != "l" && consistency != "s")
    refuse(cli::kExitBadFeature, fmt::format("unknown consistency flag {}", go_quote(consistency)));
  return consistency == "s";
}

std::vector<cli::Flag> get_flags(GetOptions& o) {
  std::vector<cli::Flag> flags = {
      {"consistency", &o.consistency, "l (linearizable) or s (serializable: read from one member, possibly stale)"},
      {"order", &o.order, "order of the results: ASCEND or DESCEND"},
      {"sort-by", &o.sort_by, "what to sort by: CREATE, KEY, MODIFY, VALUE or VERSION"},
      {"limit", &o.limit, "maximum number of results; 0 means no limit"},
      {"prefix", &o.range.prefix, "get all keys with this prefix"},
      {"from-key", &o.range.from_key, "get the key and all keys after it"},
      {"rev", &o.revision, "read at this revision; 0 means the latest"},
      {"keys-only", &o.keys_only, "omit the values"},
      {"count-only", &o.count_only, "get only the number of keys; needs --write-out=fields"},
      {"print-value-only", &o.values_only, "print only the values; needs --write-out=simple"},
      {"min-create-rev", &o.min_create_revision, "omit keys created before this revision"},
      {"max-create-rev", &o.max_create_revision, "omit keys created after this revision"},
      {"min-mod-rev", &o.min_mod_revision, "omit keys last modified before this revision"},
      {"max-mod-rev", &o.max_mod_revision, "omit keys last modified after this revision"},
      {"stream", &o.stream, "stream the result in chunks, which uses less server memory"},
  };
  for (cli::Flag& flag : flags) {
    if (flag.name == "consistency") flag.choices = {"l", "s"};
    if (flag.name == "order") flag.choices = {"ASCEND", "DESCEND"};
    if (flag.name == "sort-by") flag.choices = {"CREATE", "KEY", "MODIFY", "VALUE", "VERSION"};
  }
  return flags;
}

pb::RangeRequest get_request(const GetOptions& options, const cli::Arguments& arguments) {
  if (arguments.empty())
    refuse(cli::kExitBadArguments, "get command needs one argument as key and an optional argument as range_end");
  refuse_third_argument("get", arguments);
  if (options.keys_only && options.count_only)
    refuse(cli::kExitBadArguments, "`--keys-only` and `--count-only` cannot be set at the same time, choose one");
  const KeyArguments range = key_range(arguments, options.range);
  pb::RangeRequest request;
  request.set_serializable(is_serializable(options.consistency));
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_limit(options.limit);
  request.set_revision(std::max<int64_t>(options.revision, 0));
  set_order(options, request);
  request.set_keys_only(options.keys_only);
  request.set_count_only(options.count_only);
  check_limits({options.min_create_revision, options.max_create_revision, "Create"});
  check_limits({options.min_mod_revision, options.max_mod_revision, "Mod"});
  request.set_min_create_revision(std::max<int64_t>(options.min_create_revision, 0));
  request.set_max_create_revision(std::max<int64_t>(options.max_create_revision, 0));
  request.set_min_mod_revision(std::max<int64_t>(options.min_mod_revision, 0));
  request.set_max_mod_revision(std::max<int64_t>(options.max_mod_revision, 0));
  return request;
}

int64_t parse_lease(std::string_view text, std::string_view what) {
  const auto id = cli::parse_int(text, 16);
  if (id.ok()) return *id;
  throw cli::Exit{cli::kExitBadArguments, fmt::format("{} ({}), expecting ID in Hex", what, message(id.status())), ""};
}

std::vector<cli::Flag> put_flags(PutOptions& o) {
  return {{"lease", &o.lease, "`ID` of the lease to attach to the key, in hexadecimal"},
          {"prev-kv", &o.previous, "also print the previous key and value"},
          {"ignore-value", &o.ignore_value, "keep the current value"},
          {"ignore-lease", &o.ignore_lease, "keep the current lease"}};
}

pb::PutRequest put_request(const PutOptions& options, const cli::Arguments& arguments,
                           const std::function<std::string()>& read_value) {
  constexpr const char* kUsage = "put command needs 1 argument and input from stdin or 2 arguments";
  if (arguments.empty()) refuse(cli::kExitBadArguments, kUsage);
  if (options.ignore_value && arguments.size() > 1)
    refuse(cli::kExitBadArguments, "put command needs only 1 argument when 'ignore-value' is set");
  refuse_third_argument("put", arguments);
  pb::PutRequest request;
  request.set_key(arguments[0]);
  if (!options.ignore_value) {
    if (arguments.size() > 1) {
      request.set_value(arguments[1]);
    } else {
      if (read_value) request.set_value(read_value());
      if (request.value().empty()) refuse(cli::kExitBadArguments, kUsage);
    }
  }
  request.set_lease(parse_lease(options.lease, "bad lease ID"));
  request.set_prev_kv(options.previous);
  request.set_ignore_value(options.ignore_value);
  request.set_ignore_lease(options.ignore_lease);
  return request;
}

std::vector<cli::Flag> delete_flags(DeleteOptions& o) {
  return {{"prefix", &o.range.prefix, "delete all keys with this prefix"},
          {"prev-kv", &o.previous, "also print the deleted keys and values"},
          {"from-key", &o.range.from_key, "delete the key and all keys after it"},
          {"range", &o.range_confirmed, "delete a range without the warning and 2-second delay"}};
}

pb::DeleteRangeRequest delete_request(const DeleteOptions& options, const cli::Arguments& arguments,
                                      env::Dialog& dialog) {
  if (arguments.empty() || arguments.size() > 2)
    refuse(cli::kExitBadArguments, "del command needs one argument as key and an optional argument as range_end");
  const KeyArguments range = key_range(arguments, options.range);
  if (arguments.size() == 2 && !options.range_confirmed) {
    dialog.note(fmt::format(
        "Warning: Keys between {} and {} will be deleted. Please interrupt the command within next 2 seconds to "
        "cancel. You can provide `--range` flag to avoid the delay.\n",
        go_quote(range.key), go_quote(range.end)));
    dialog.pause(std::chrono::seconds(2));
  }
  pb::DeleteRangeRequest request;
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_prev_kv(options.previous);
  return request;
}

namespace {

[[noreturn]] void malformed(std::string error, std::string advice = "") {
  throw cli::Exit{cli::kExitInvalidInput, std::move(error), std::move(advice)};
}

// Takes a number with exactly `digits` digits, or fewer than that in octal.
std::optional<uint32_t> take_code(std::string_view& text, size_t digits, int base) {
  uint32_t code = 0;
  if (text.size() < digits) return std::nullopt;
  const auto result = std::from_chars(text.data(), text.data() + digits, code, base);
  if (result.ec != std::errc() || result.ptr != text.data() + digits) return std::nullopt;
  text.remove_prefix(digits);
  return code;
}

// Decodes the escape after a backslash. Returns false if Go doesn't have it.
bool take_escape(std::string_view& text, std::string& out) {
  constexpr std::string_view kEscapes = "\"\\abfnrtv", kCodes = "\"\\\a\b\f\n\r\t\v";
  const char c = text[0];
  if (const size_t at = kEscapes.find(c); at != std::string_view::npos) {
    out += kCodes[at];
    text.remove_prefix(1);
    return true;
  }
  std::optional<uint32_t> code;
  if (c >= '0' && c <= '7') {
    code = take_code(text, 3, 8);
    if (code && *code > 0xff) return false;
  } else {
    text.remove_prefix(1);
    code = c == 'x'   ? take_code(text, 2, 16)
           : c == 'u' ? take_code(text, 4, 16)
           : c == 'U' ? take_code(text, 8, 16)
                      : code;
  }
  if (!code) return false;
  if (c == 'u' || c == 'U') {
    if (*code > 0x10ffff || (*code >= 0xd800 && *code < 0xe000)) return false;
    append_utf8(out, *code);
  } else {
    out += static_cast<char>(*code);
  }
  return true;
}

// Returns the end of the word at `begin`, which isn't a space, or `begin` if no word can start there.
size_t end_of_word(std::string_view line, size_t begin) {
  const char quote = line[begin];
  if (quote != '"' && quote != '\'') {
    size_t end = begin;
    while (end < line.size() && !absl::ascii_isspace(line[end])) ++end;
    return end;
  }
  for (size_t i = begin + 1; i < line.size(); ++i) {
    if (line[i] == '\\' && quote == '"')
      ++i;
    else if (line[i] == quote)
      return i + 1;
  }
  return begin;
}

int64_t take_number(const std::string& text, const std::string& line) {
  const auto number = cli::parse_int(text, 10);
  if (!number.ok()) malformed("invalid txn compare request: " + line);
  return *number;
}

void set_target(pb::Compare& compare, std::string_view target, const std::string& value, const std::string& line) {
  if (target == "ver" || target == "version") {
    compare.set_target(pb::Compare::VERSION);
    compare.set_version(take_number(value, line));
  } else if (target == "c" || target == "create") {
    compare.set_target(pb::Compare::CREATE);
    compare.set_create_revision(take_number(value, line));
  } else if (target == "m" || target == "mod") {
    compare.set_target(pb::Compare::MOD);
    compare.set_mod_revision(take_number(value, line));
  } else if (target == "val" || target == "value") {
    compare.set_target(pb::Compare::VALUE);
    compare.set_value(value);
  } else if (target == "lease") {
    // etcdctl crashes here. The ID is in hexadecimal, as everywhere else.
    const auto lease = cli::parse_int(value, 16);
    if (!lease.ok()) malformed("invalid txn compare request: " + line);
    compare.set_target(pb::Compare::LEASE);
    compare.set_lease(*lease);
  } else {
    malformed(fmt::format("malformed comparison: {} (unknown target {})", line, target),
              "The targets are value, version, create, mod and lease.");
  }
}

std::optional<pb::Compare::CompareResult> take_operator(std::string_view& text) {
  constexpr std::pair<std::string_view, pb::Compare::CompareResult> kOperators[] = {
      {"=", pb::Compare::EQUAL}, {"!=", pb::Compare::NOT_EQUAL}, {">", pb::Compare::GREATER}, {"<", pb::Compare::LESS}};
  for (const auto& [name, result] : kOperators) {
    if (!text.starts_with(name)) continue;
    text.remove_prefix(name.size());
    return result;
  }
  return std::nullopt;
}

void skip_space(std::string_view& text) {
  while (!text.empty() && absl::ascii_isspace(text[0])) text.remove_prefix(1);
}

}  // namespace

std::optional<std::string> take_quoted(std::string_view& text) {
  skip_space(text);
  std::string value;
  if (text.starts_with('`')) {
    const size_t end = text.find('`', 1);
    if (end == std::string_view::npos) return std::nullopt;
    value = text.substr(1, end - 1);
    text.remove_prefix(end + 1);
    return value;
  }
  if (!text.starts_with('"')) return std::nullopt;
  text.remove_prefix(1);
  while (!text.empty()) {
    const char c = text[0];
    text.remove_prefix(1);
    if (c == '"') return value;
    if (c != '\\')
      value += c;
    else if (text.empty() || !take_escape(text, value))
      return std::nullopt;
  }
  return std::nullopt;
}

std::vector<std::string> split_words(std::string_view line) {
  std::vector<std::string> words;
  for (size_t i = 0; i < line.size();) {
    if (absl::ascii_isspace(line[i])) {
      ++i;
      continue;
    }
    const size_t end = end_of_word(line, i);
    if (end == i) malformed(fmt::format("a quote isn't closed: {}", line));
    std::string_view word = line.substr(i, end - i);
    i = end;
    if (word[0] == '\'') {
      words.emplace_back(word.substr(1, word.size() - 2));
    } else if (word[0] == '"') {
      std::optional<std::string> value = take_quoted(word);
      if (!value) malformed("invalid syntax");
      words.push_back(*std::move(value));
    } else {
      words.emplace_back(word);
    }
  }
  return words;
}

pb::Compare parse_compare(const std::string& line) {
  const size_t open = line.find('(');
  if (open == std::string::npos)
    malformed("malformed comparison: " + line, R"(A comparison looks like: mod("key") > "0")");
  const std::string target = line.substr(0, open);
  std::string_view rest = std::string_view(line).substr(open + 1);
  const std::optional<std::string> key = take_quoted(rest);
  const bool closed = key && rest.starts_with(')');
  if (closed) rest.remove_prefix(1);
  skip_space(rest);
  const std::string_view from_operator = closed ? rest : "";
  const auto result = closed ? take_operator(rest) : std::nullopt;
  const std::optional<std::string> value = result ? take_quoted(rest) : std::nullopt;
  if (!value) {
    malformed(fmt::format("malformed comparison: {}; got {}({}) {} \"\"", line, target, go_quote(key.value_or("")),
                          from_operator.substr(0, from_operator.find(' '))),
              R"(A comparison looks like: mod("key") > "0")");
  }
  skip_space(rest);
  if (!rest.empty() && !rest.starts_with('#'))
    malformed(fmt::format("malformed comparison: {} (text follows the value)", line), "Write one comparison per line.");
  pb::Compare compare;
  compare.set_key(*key);
  compare.set_result(*result);
  set_target(compare, target, *value, line);
  return compare;
}

pb::RequestOp parse_operation(const std::string& line, env::Dialog& dialog) {
  const std::vector<std::string> words = split_words(line);
  if (words.size() < 2) malformed("invalid txn compare request: " + line);
  GetOptions get;
  PutOptions put;
  DeleteOptions del;
  cli::Command commands{.commands = {{.usage = "get", .flags = get_flags(get)},
                                     {.usage = "put", .flags = put_flags(put)},
                                     {.usage = "del", .flags = delete_flags(del)}}};
  const cli::Found found = cli::find_command(commands, words);
  if (found.path.size() < 2) malformed("invalid txn request: " + line, "A request begins with get, put or del.");
  const auto arguments = cli::parse_flags(cli::flags_of(found.path), found.rest);
  if (!arguments.ok()) malformed("invalid txn request: " + line, std::string(message(arguments.status())));
  pb::RequestOp operation;
  const std::string name = found.path.back()->name();
  if (name == "get")
    *operation.mutable_request_range() = get_request(get, *arguments);
  else if (name == "put")
    *operation.mutable_request_put() = put_request(put, *arguments, nullptr);
  else
    *operation.mutable_request_delete_range() = delete_request(del, *arguments, dialog);
  return operation;
}

}  // namespace holdfast::kv_syntax
