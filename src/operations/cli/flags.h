// Parses flags by the rules of Go's package pflag, with its error texts, because etcdctl and etcdutl use it: values as
// "--flag value", "--flag=value", "-f value", "-f=value" or "-fvalue", and flags after arguments. Also describes flags
// for the help, and parses integers. Not thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "env/clock.h"

namespace holdfast::cli {

// What a flag sets. The value that it has when the flag is declared is the default.
using Variable = std::variant<std::string*, bool*, int64_t*, uint64_t*, std::optional<uint64_t>*, env::Duration*,
                              std::vector<std::string>*>;

class Flag {
 public:
  // `help` may name the value in backquotes: "`FILE` to write". A number that it names `BYTES` or `SECONDS` gets
  // that `unit`. `letter` is the short form, or 0.
  Flag(std::string name, Variable variable, std::string help, char letter = 0);

  // An unsigned number from `min` to `max`.
  Flag(std::string name, uint64_t* variable, uint64_t min, uint64_t max, std::string help);

  // Sets the value. A list replaces its default at the first call, and grows after that. Returns InvalidArgument with
  // Go's text.
  absl::Status set(const std::string& value);
  // The value as Go prints it.
  std::string value() const;
  bool takes_value() const { return !std::holds_alternative<bool*>(variable); }

  std::string name;
  Variable variable;
  std::string help;
  char letter;
  uint64_t min = 0, max = UINT64_MAX;  // of an unsigned number
  std::string unit;  // of a number that may also be given as a size or a duration; see config::parse_in_unit()
  std::vector<std::string> choices;  // for the completion in a shell
  bool hidden = false;               // the help leaves it out
  bool required = false;             // the command doesn't run without it
  bool splits_at_commas = true;      // of a list
  bool changed = false;              // set() was called
  std::string default_value;
};

// The flags that are valid for one command. They belong to it and to its parents.
using Flags = std::vector<Flag*>;

Flags pointers_to(std::vector<Flag>& flags);
Flag* find_flag(const Flags& flags, std::string_view name);
Flag* find_flag(const Flags& flags, char letter);

// What happens to the "--" that ends the flags.
enum class Separator : uint8_t { removed, kept };
// Sets the flags in `arguments` and returns the other arguments.
absl::StatusOr<std::vector<std::string>> parse_flags(const Flags& flags, const std::vector<std::string>& arguments,
                                                     Separator separator = Separator::removed);

// Returns the index of the first argument that is neither a flag nor a flag's value, or arguments.size().
size_t first_word(const Flags& flags, const std::vector<std::string>& arguments);

// Describes the flags that aren't hidden, sorted by name and wrapped. Returns "" if there is none.
std::string describe_flags(Flags flags);

// Parses a whole number without prefix. Returns InvalidArgument with the text of Go's strconv.ParseInt or ParseUint.
absl::StatusOr<int64_t> parse_int(std::string_view text, int base);
absl::StatusOr<uint64_t> parse_uint(std::string_view text, int base);

}  // namespace holdfast::cli
