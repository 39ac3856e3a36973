// Builds the requests of `get`, `put` and `del` from their flags and arguments, and those of `txn` from its input,
// whose lines have the same form. Functions throw cli::Exit if something is wrong.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/command_tree.h"
#include "env/dialog.h"
#include "rpc.pb.h"

namespace holdfast::kv_syntax {

namespace pb = etcdserverpb;

// The flags --prefix and --from-key, and the range of keys that they and the arguments KEY [END] describe.
struct RangeFlags {
  bool prefix = false;
  bool from_key = false;
};

struct KeyArguments {
  std::string key;
  std::string end;  // empty: the key alone; "\0": all keys from `key` on
};

// `arguments` must not be empty. Exits if both --prefix and --from-key are set, or if either is combined with END.
KeyArguments key_range(const cli::Arguments& arguments, const RangeFlags& options);

struct GetOptions {
  RangeFlags range;
  std::string consistency = "l";
  std::string order, sort_by;
  int64_t limit = 0, revision = 0;
  bool keys_only = false, count_only = false, values_only = false, stream = false;
  int64_t min_create_revision = 0, max_create_revision = 0, min_mod_revision = 0, max_mod_revision = 0;
};
std::vector<cli::Flag> get_flags(GetOptions& options);
pb::RangeRequest get_request(const GetOptions& options, const cli::Arguments& arguments);

struct PutOptions {
  std::string lease = "0";
  bool previous = false, ignore_value = false, ignore_lease = false;
};
std::vector<cli::Flag> put_flags(PutOptions& options);
// `read_value` is called if the value isn't an argument. It may be null.
pb::PutRequest put_request(const PutOptions& options, const cli::Arguments& arguments,
                           const std::function<std::string()>& read_value);
// Parses an ID in hexadecimal. Exits with "WHAT (reason), expecting ID in Hex" if it is invalid.
int64_t parse_lease(std::string_view text, std::string_view what = "bad lease ID arg");

struct DeleteOptions {
  RangeFlags range;
  bool previous = false;
  // --range: `del KEY END` deletes immediately, instead of printing a warning and waiting 2 s.
  bool range_confirmed = false;
};
std::vector<cli::Flag> delete_flags(DeleteOptions& options);
pb::DeleteRangeRequest delete_request(const DeleteOptions& options, const cli::Arguments& arguments,
                                      env::Dialog& dialog);

// Returns whether --consistency requests a read without quorum.
bool is_serializable(const std::string& consistency);

// Splits at white space. Words in double quotes may have Go's escapes, words in single quotes are taken as they are.
std::vector<std::string> split_words(std::string_view line);

// Parses a comparison such as: mod("key") > "0"
pb::Compare parse_compare(const std::string& line);

// Parses a `get`, `put` or `del` command with its flags.
pb::RequestOp parse_operation(const std::string& line, env::Dialog& dialog);

// Parses a text in double quotes, with Go's escapes, or in backquotes at the front of `text`, and removes it. Returns
// nullopt if there is none.
std::optional<std::string> take_quoted(std::string_view& text);

}  // namespace holdfast::kv_syntax
