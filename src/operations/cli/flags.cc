#include "cli/flags.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "base/text.h"
#include "base/url.h"
#include "config/go_values.h"
#include "config/secrets.h"
#include "config/wrap.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::cli {

namespace {

using config::Overloaded;

// Gives a number's error the text that it has in Go.
template <class Number>
absl::StatusOr<Number> with_go_error(absl::StatusOr<Number> number, std::string_view function, std::string_view text) {
  if (number.ok()) return number;
  return invalid_argument(fmt::format("strconv.{}: parsing {}: {}", function, go_quote(text),
                                      absl::IsOutOfRange(number.status()) ? "value out of range" : "invalid syntax"));
}

template <class Number>
absl::StatusOr<Number> parse_number(std::string_view text, int base) {
  std::string_view digits = text;
  // Go allows a plus sign before signed numbers, from_chars doesn't.
  if (std::is_signed_v<Number> && digits.size() > 1 && digits[0] == '+' && digits[1] != '-') digits.remove_prefix(1);
  Number number = 0;
  const auto result = std::from_chars(digits.data(), digits.data() + digits.size(), number, base);
  if (result.ec == std::errc() && result.ptr == digits.data() + digits.size()) return number;
  if (result.ec == std::errc::result_out_of_range && result.ptr == digits.data() + digits.size())
    return absl::OutOfRangeError("");
  return absl::InvalidArgumentError("");
}

template <class Number>
absl::StatusOr<Number> or_with_unit(absl::StatusOr<Number> plain, std::string_view text, std::string_view unit) {
  const auto with_unit = plain.ok() ? std::nullopt : config::parse_in_unit(text, unit);
  if (!with_unit) return plain;
  RETURN_IF_ERROR(with_unit->status());
  return static_cast<Number>(**with_unit);
}

template <class Value>
absl::Status store(absl::StatusOr<Value> parsed, Value* to) {
  if (!parsed.ok()) return parsed.status();
  *to = *std::move(parsed);
  return absl::OkStatus();
}

std::string type_name(const Variable& variable) {
  return std::visit(
      Overloaded{[](std::string*) { return "string"; }, [](bool*) { return ""; }, [](int64_t*) { return "int"; },
                 [](uint64_t*) { return "uint"; }, [](std::optional<uint64_t>*) { return "uint"; },
                 [](env::Duration*) { return "duration"; }, [](std::vector<std::string>*) { return "strings"; }},
      variable);
}

bool is_zero(const Flag& flag) {
  const std::string& value = flag.default_value;
  return value.empty() || value == "false" || value == "0" || value == "0s" || value == "[]";
}

// Returns the name of the flag's value, and the help without the quotes around that name.
std::pair<std::string, std::string> name_of_value(const Flag& flag) {
  const size_t first = flag.help.find('`');
  const size_t last = first == std::string::npos ? first : flag.help.find('`', first + 1);
  if (last == std::string::npos) return {type_name(flag.variable), flag.help};
  const std::string name = flag.help.substr(first + 1, last - first - 1);
  return {name, flag.help.substr(0, first) + name + flag.help.substr(last + 1)};
}

bool is_flag(std::string_view argument) { return argument.size() > 1 && argument[0] == '-'; }

// Goes through the arguments of parse_flags().
class Parser {
 public:
  Parser(const Flags& flags, const std::vector<std::string>& arguments) : flags_(flags), arguments_(arguments) {}

  absl::StatusOr<std::vector<std::string>> run(Separator separator) {
    std::vector<std::string> words;
    while (next_ < arguments_.size()) {
      const std::string& argument = arguments_[next_++];
      if (argument == "--") {
        if (separator == Separator::kept) words.push_back(argument);
        words.insert(words.end(), arguments_.begin() + static_cast<ptrdiff_t>(next_), arguments_.end());
        break;
      }
      if (!is_flag(argument)) {
        words.push_back(argument);
        continue;
      }
      const absl::Status set = argument[1] == '-' ? long_flag(argument) : letters(std::string_view(argument).substr(1));
      if (!set.ok()) return set;
    }
    return words;
  }

 private:
  absl::Status long_flag(const std::string& argument) {
    std::string name = argument.substr(2);
    if (name[0] == '-' || name[0] == '=')
      return invalid_argument("bad flag syntax: " + config::without_passwords({argument})[0]);
    const size_t equals = name.find('=');
    std::string value = equals == std::string::npos ? "" : name.substr(equals + 1);
    name = name.substr(0, equals);
    Flag* flag = find_flag(flags_, name);
    if (flag == nullptr) return invalid_argument("unknown flag: --" + name);
    if (equals == std::string::npos && !take_value(*flag, value))
      return invalid_argument("flag needs an argument: --" + name);
    return flag->set(value);
  }

  // Sets the flags of a group such as "iw=json". Only the last one can have a value.
  absl::Status letters(std::string_view group) {
    while (!group.empty()) {
      Flag* flag = find_flag(flags_, group[0]);
      if (flag == nullptr)
        return invalid_argument(fmt::format("unknown shorthand flag: '{}' in {}", group[0],
                                            config::without_passwords({fmt::format("-{}", group)})[0]));
      std::string value;
      std::string_view rest = group.substr(1);
      if (rest.size() > 1 && rest[0] == '=') {
        value = rest.substr(1);
        rest = {};
      } else if (flag->takes_value() && !rest.empty()) {
        value = std::exchange(rest, {});
      } else if (!take_value(*flag, value)) {
        return invalid_argument(fmt::format("flag needs an argument: '{}' in -{}", group[0], group));
      }
      RETURN_IF_ERROR(flag->set(value));
      group = rest;
    }
    return absl::OkStatus();
  }

  // Takes the value of a flag from the next argument. Returns false if there is none.
  bool take_value(const Flag& flag, std::string& value) {
    if (!flag.takes_value()) {
      value = "true";
      return true;
    }
    if (next_ == arguments_.size()) return false;
    value = arguments_[next_++];
    return true;
  }

  const Flags& flags_;
  const std::vector<std::string>& arguments_;
  size_t next_ = 0;
};

}  // namespace

Flag::Flag(std::string flag_name, Variable flag_variable, std::string flag_help, char flag_letter)
    : name(std::move(flag_name)), variable(flag_variable), help(std::move(flag_help)), letter(flag_letter) {
  default_value = value();
  if (const std::string value_name = name_of_value(*this).first; value_name == "BYTES" || value_name == "SECONDS")
    unit = ascii_lower(value_name);
}

Flag::Flag(std::string name, uint64_t* variable, uint64_t min, uint64_t max, std::string help)
    : Flag(std::move(name), variable, std::move(help)) {
  this->min = min;
  this->max = max;
}

absl::Status Flag::set(const std::string& text) {
  const absl::Status status = std::visit(
      Overloaded{[&](std::string* to) {
                   *to = text;
                   return absl::OkStatus();
                 },
                 [&](bool* to) { return store(with_go_error(config::parse_go_bool(text), "ParseBool", text), to); },
                 [&](int64_t* to) {
                   return store(or_with_unit(with_go_error(config::parse_go_int(text), "ParseInt", text), text, unit),
                                to);
                 },
                 [&](uint64_t* to) {
                   const auto number =
                       or_with_unit(with_go_error(config::parse_go_uint(text, 64), "ParseUint", text), text, unit);
                   if (number.ok() && (*number < min || *number > max))
                     return invalid_argument(fmt::format("must be a number from {} to {}", min, max));
                   return store(number, to);
                 },
                 [&](std::optional<uint64_t>* to) {
                   return store(with_go_error(config::parse_go_uint(text, 64), "ParseUint", text), &to->emplace());
                 },
                 [&](env::Duration* to) {
                   const auto duration = parse_duration(text);
                   if (duration.ok() && *duration < env::Duration::zero())
                     return invalid_argument("must not be negative");
                   return store(duration, to);
                 },
                 [&](std::vector<std::string>* to) {
                   if (!changed) to->clear();
                   if (!splits_at_commas) to->emplace_back(text);
                   if (!splits_at_commas || text.empty()) return absl::OkStatus();
                   // Connections don't use an endpoint's user or parameters, but messages would repeat them.
                   for (absl::string_view part : absl::StrSplit(text, ','))
                     to->push_back(name == "endpoints" ? without_url_secrets(std::string(part)) : std::string(part));
                   return absl::OkStatus();
                 }},
      variable);
  if (!status.ok()) {
    return invalid_argument(fmt::format("invalid argument {} for \"{}--{}\" flag: {}", go_quote(text),
                                        letter == 0 ? "" : fmt::format("-{}, ", letter), name, message(status)));
  }
  changed = true;
  return absl::OkStatus();
}

std::string Flag::value() const {
  return std::visit(
      Overloaded{[](const std::string* text) { return *text; },
                 [](std::optional<uint64_t>* number) { return *number ? std::to_string(**number) : ""; },
                 [](const env::Duration* duration) { return go_duration(*duration); },
                 [](const std::vector<std::string>* list) { return fmt::format("[{}]", fmt::join(*list, ",")); },
                 [](const auto* other) { return fmt::format("{}", *other); }},
      variable);
}

Flags pointers_to(std::vector<Flag>& flags) {
  Flags pointers;
  for (Flag& flag : flags) pointers.push_back(&flag);
  return pointers;
}

Flag* find_flag(const Flags& flags, std::string_view name) {
  const auto found = std::find_if(flags.begin(), flags.end(), [&](const Flag* flag) { return flag->name == name; });
  return found == flags.end() ? nullptr : *found;
}

Flag* find_flag(const Flags& flags, char letter) {
  const auto found = std::find_if(flags.begin(), flags.end(), [&](const Flag* flag) { return flag->letter == letter; });
  return found == flags.end() ? nullptr : *found;
}

absl::StatusOr<std::vector<std::string>> parse_flags(const Flags& flags, const std::vector<std::string>& arguments,
                                                     Separator separator) {
  return Parser(flags, arguments).run(separator);
}

size_t first_word(const Flags& flags, const std::vector<std::string>& arguments) {
  for (size_t i = 0; i < arguments.size(); ++i) {
    const std::string& argument = arguments[i];
    if (argument == "--") break;
    if (argument.empty()) continue;
    if (argument[0] != '-') return i;
    if (argument.contains('=')) continue;
    // An unknown flag is taken for one with a value, as in cobra.
    const bool is_long = argument.starts_with("--");
    if (!is_long && argument.size() != 2) continue;
    const Flag* flag = is_long ? find_flag(flags, argument.substr(2)) : find_flag(flags, argument[1]);
    if (flag == nullptr || flag->takes_value()) ++i;
  }
  return arguments.size();
}

std::string describe_flags(Flags flags) {
  std::erase_if(flags, [](const Flag* flag) { return flag->hidden; });
  std::sort(flags.begin(), flags.end(), [](const Flag* a, const Flag* b) { return a->name < b->name; });
  std::vector<std::pair<std::string, std::string>> rows;
  size_t width = 0;
  for (const Flag* flag : flags) {
    const auto [value_name, help] = name_of_value(*flag);
    std::string left = flag->letter == 0 ? "      " : fmt::format("  -{}, ", flag->letter);
    left += "--" + flag->name + (value_name.empty() ? "" : " " + value_name);
    std::string right = help;
    if (!is_zero(*flag)) {
      const bool is_text = std::holds_alternative<std::string*>(flag->variable);
      right += fmt::format(" (default {})", is_text ? go_quote(flag->default_value) : flag->default_value);
    }
    width = std::max(width, left.size());
    rows.emplace_back(std::move(left), std::move(right));
  }
  std::string text;
  for (const auto& [left, right] : rows)
    text += fmt::format("{:<{}}   {}\n", left, width, config::wrap(right, width + 3));
  return text;
}

absl::StatusOr<int64_t> parse_int(std::string_view text, int base) {
  return with_go_error(parse_number<int64_t>(text, base), "ParseInt", text);
}

absl::StatusOr<uint64_t> parse_uint(std::string_view text, int base) {
  return with_go_error(parse_number<uint64_t>(text, base), "ParseUint", text);
}

}  // namespace holdfast::cli
