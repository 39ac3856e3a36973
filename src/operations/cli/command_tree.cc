#include "cli/command_tree.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <optional>

#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "cli/standard_input.h"
#include "config/library_versions.h"
#include "config/wrap.h"
#include "fmt/format.h"

namespace holdfast::cli {

namespace {

// Returns the subcommand with this name, or the only one whose name begins with it.
Command* find_child(Command& command, std::string_view name) {
  Command* found = nullptr;
  size_t matches = 0;
  for (Command& child : command.commands) {
    if (child.name() == name) return &child;
    if (!child.name().starts_with(name)) continue;
    found = &child;
    ++matches;
  }
  return matches == 1 ? found : nullptr;
}

constexpr size_t kTypingErrorsMax = 2;

bool is_similar(std::string_view typed, std::string_view name) {
  const std::string lower = ascii_lower(typed);
  return name.starts_with(lower) || edit_distance(lower, name) <= kTypingErrorsMax;
}

std::string suggestions(const Command& command, std::string_view typed) {
  std::vector<std::string> names;
  for (const Command& child : command.commands)
    if (is_similar(typed, child.name())) names.push_back(child.name());
  if (names.empty()) return "";
  std::sort(names.begin(), names.end());
  std::string text = "\n\nDid you mean this?\n";
  for (const std::string& name : names) text += "\t" + name + "\n";
  return text;
}

// Returns the name of the flag that the user probably meant, or "".
std::string similar_flag(const Flags& flags, std::string_view error) {
  constexpr std::string_view kUnknown = "unknown flag: --";
  if (!error.starts_with(kUnknown)) return "";
  const std::string_view typed = error.substr(kUnknown.size());
  const auto best = std::min_element(flags.begin(), flags.end(), [&](const Flag* a, const Flag* b) {
    return edit_distance(typed, a->name) < edit_distance(typed, b->name);
  });
  return best != flags.end() && edit_distance(typed, (*best)->name) <= kTypingErrorsMax ? (*best)->name : "";
}

int fail(const Exit& exit) {
  std::fflush(stdout);
  if (!exit.error.empty()) fmt::print(stderr, "Error: {}\n", escape_controls(exit.error, kLayoutControls));
  if (!exit.advice.empty()) fmt::print(stderr, "{}\n", escape_controls(exit.advice, kLayoutControls));
  return exit.code;
}

// Returns an error that names the required flags that aren't set.
absl::Status check_required(const Flags& flags) {
  std::string missing;
  for (const Flag* flag : flags)
    if (flag->required && !flag->changed) missing += (missing.empty() ? "\"" : "\", \"") + flag->name;
  return missing.empty() ? absl::OkStatus() : invalid_argument(fmt::format("required flag(s) {}\" not set", missing));
}

int unknown_command(const Path& path, const std::string& word) {
  const std::string name = full_name(path);
  return fail({kExitError,
               fmt::format("unknown command {} for \"{}\"{}", go_quote(word), name, suggestions(*path.back(), word)),
               fmt::format("Run '{} --help' for usage.", name)});
}

void print_help(Program& program, const Arguments& arguments) {
  const Found found = find_command(program.root, arguments);
  if (found.rest.empty()) {
    fmt::print("{}", help_text(program, found.path));
    return;
  }
  std::string topic;
  for (const std::string& argument : arguments) topic += (topic.empty() ? "`" : " `") + argument + "`";
  fmt::print(stderr, "Unknown help topic [{}]\n{}", topic, usage_text(program, {&program.root}));
}

Command help_command(Program& program) {
  Command help;
  help.usage = "help [command]";
  help.summary = "Show help for a command";
  help.group = program.groups.empty() ? "" : program.groups.back();
  help.run = [&program](const Arguments& arguments) { print_help(program, arguments); };
  return help;
}

}  // namespace

std::string full_name(const Path& path) {
  std::string name;
  for (const Command* command : path) name += (name.empty() ? "" : " ") + command->name();
  return name;
}

Flags flags_of(const Path& path) {
  Flags flags;
  for (Flag& flag : path.back()->flags) flags.push_back(&flag);
  for (auto command = path.rbegin(); command != path.rend(); ++command)
    for (Flag& flag : (*command)->family_flags) flags.push_back(&flag);
  return flags;
}

Found find_command(Command& program, const Arguments& arguments) {
  Found found{{&program}, arguments};
  while (true) {
    const size_t word = first_word(flags_of(found.path), found.rest);
    if (word == found.rest.size()) return found;
    Command* next = find_child(*found.path.back(), found.rest[word]);
    if (next == nullptr) return found;
    found.path.push_back(next);
    found.rest.erase(found.rest.begin() + static_cast<ptrdiff_t>(word));
  }
}

void open_standard_descriptors() {
  for (const int descriptor : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    if (fcntl(descriptor, F_GETFD) < 0) open("/dev/null", O_RDWR | O_SYNC);  // gets the lowest free number
}

// O_SYNC means nothing for /dev/null, and serves as a marker.
bool was_closed(int descriptor) {
  struct stat info{};
  return fstat(descriptor, &info) == 0 && S_ISCHR(info.st_mode) && (fcntl(descriptor, F_GETFL) & O_SYNC) == O_SYNC;
}

void confirm(std::string_view question) {
  const bool is_redirected = isatty(STDOUT_FILENO) != 1 && isatty(STDERR_FILENO) == 1;
  std::fflush(stdout);
  fmt::print(is_redirected ? stderr : stdout, "{} Type \"yes\": ", question);
  std::fflush(stdout);
  const std::optional<std::string> response = read_line();
  if (response == "yes") return;
  if (!response) fmt::print("\n");
  std::fflush(stdout);
  throw Exit{kExitError, "not confirmed; nothing was changed", response ? "" : "In a script, pass --yes to confirm."};
}

int run(Program& program, const Arguments& arguments) {
  open_standard_descriptors();
  program.root.commands.push_back(help_command(program));
  if (!arguments.empty() && arguments[0].starts_with("__complete")) return print_completions(program.root, arguments);
  if (arguments == Arguments{"--libraries"}) {
    fmt::print("{}", config::library_versions_text());
    return kExitSuccess;
  }

  // `--version` is an alias for the version command, if the program has one.
  const bool wants_version =
      arguments == Arguments{"--version"} && std::ranges::count(program.root.commands, "version", &Command::usage) > 0;
  const auto [path, rest] = find_command(program.root, wants_version ? Arguments{"version"} : arguments);
  const Command& command = *path.back();
  bool help = false;
  Flag help_flag("help", &help, "", 'h');
  Flags flags = flags_of(path);
  flags.push_back(&help_flag);
  if (const size_t word = first_word(flags, rest); !command.run && word < rest.size())
    return unknown_command(path, rest[word]);

  auto words = parse_flags(flags, rest, command.separator);
  if (words.ok() && !help)
    if (const absl::Status missing = check_required(flags); !missing.ok()) words = missing;
  if (!words.ok()) {
    const std::string meant = similar_flag(flags, message(words.status()));
    return fail({kExitError, fmt::format("{}\n{}", message(words.status()), usage_text(program, path)),
                 meant.empty() ? "" : fmt::format("Did you mean --{}?", meant)});
  }
  if (help || !command.run) {
    fmt::print("{}", help_text(program, path));
    return kExitSuccess;
  }
  try {
    command.run(*words);
  } catch (const Exit& exit) {
    return fail(exit);
  }
  return kExitSuccess;
}

namespace {

std::string_view without_trailing_space(std::string_view text) {
  return text.substr(0, text.find_last_not_of(" \t\n") + 1);
}

Flags pointers(std::vector<Flag>& flags) {
  Flags all;
  for (Flag& flag : flags) all.push_back(&flag);
  return all;
}

std::string list_commands(const std::vector<const Command*>& commands, size_t width) {
  std::string text;
  for (const Command* command : commands)
    text += fmt::format("\n  {:<{}} {}", command->name(), width, config::wrap(command->summary, width + 3));
  return text;
}

// Lists the subcommands, sorted by name, below the headings of their groups.
std::string list_groups(const Program& program, const Command& command) {
  constexpr size_t kWidthMin = 11;
  size_t width = kWidthMin;
  std::vector<const Command*> sorted;
  for (const Command& child : command.commands) {
    width = std::max(width, child.name().size());
    sorted.push_back(&child);
  }
  std::sort(sorted.begin(), sorted.end(), [](const Command* a, const Command* b) { return a->name() < b->name(); });
  if (&command != &program.root || program.groups.empty())
    return "\n\nAvailable Commands:" + list_commands(sorted, width);
  std::string text;
  for (const std::string& group : program.groups) {
    std::vector<const Command*> members;
    std::copy_if(sorted.begin(), sorted.end(), std::back_inserter(members),
                 [&](const Command* child) { return child->group == group; });
    text += "\n\n" + group + list_commands(members, width);
  }
  return text;
}

std::string list_examples(const Program& program, const Path& path) {
  const std::string name = full_name(path) + " ";
  std::string text, comment;
  for (std::string_view rest = program.examples; path.back()->run && !rest.empty();) {
    const std::string line(rest.substr(0, rest.find('\n')));
    rest.remove_prefix(std::min(line.size() + 1, rest.size()));
    const std::string example = program.root.name() + " " + line;
    if ((example + " ").starts_with(name)) text.append(comment).append("\n  ").append(example);
    comment = line.starts_with('#') ? "\n  " + line : "";
  }
  return text;
}

}  // namespace

std::string usage_text(const Program& program, const Path& path) {
  Command& command = *path.back();
  const std::string name = full_name(path);
  std::string text = "Usage:";
  if (command.run) {
    const std::string arguments = command.usage.substr(command.name().size());
    text += fmt::format("\n  {}{} [flags]", name, arguments);
  }
  if (!command.commands.empty()) text += fmt::format("\n  {} [command]", name);
  if (const std::string examples = list_examples(program, path); !examples.empty()) text += "\n\nExamples:" + examples;
  if (!command.commands.empty()) text += list_groups(program, command);

  bool unused = false;
  Flag help("help", &unused, "show this help", 'h');
  help.hidden = path.size() == 1;  // the program has a command for it
  Flags own = pointers(command.flags);
  for (Flag& flag : command.family_flags) own.push_back(&flag);
  own.push_back(&help);
  Flags of_parents;
  for (Command* parent : path)
    if (parent != &command)
      for (Flag& flag : parent->family_flags) of_parents.push_back(&flag);
  if (const std::string flags = describe_flags(own); !flags.empty())
    text += fmt::format("\n\nFlags:\n{}", without_trailing_space(flags));
  if (const std::string flags = describe_flags(of_parents); !flags.empty())
    text += fmt::format("\n\nGlobal Flags:\n{}", without_trailing_space(flags));
  if (!command.commands.empty())
    text += fmt::format("\n\nUse \"{} [command] --help\" for more information about a command.", name);
  return text + "\n";
}

std::string help_text(const Program& program, const Path& path) {
  const Command& command = *path.back();
  const std::string& about = command.description.empty() ? command.summary : command.description;
  return fmt::format("{}\n\n{}{}", config::wrap(without_trailing_space(about)), usage_text(program, path),
                     program.help_footer);
}

}  // namespace holdfast::cli
