// Runs a command-line program with subcommands by the rules of Go's package cobra, which etcdctl and etcdutl use: names
// may be abbreviated to any unambiguous prefix, `help` and --help describe a command, and unknown commands and flags
// are errors. Help, errors and exit codes have cobra's form. A command throws Exit to terminate the program. Shell
// completion is provided too. Not thread-safe.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/flags.h"

namespace holdfast::cli {

// etcdctl's exit codes (CTL-05).
enum ExitCode : int {
  kExitSuccess = 0,
  kExitError = 1,
  kExitBadConnection = 2,
  kExitInvalidInput = 3,
  kExitBadFeature = 4,
  kExitInterrupted = 5,
  kExitOutput = 6,
  kExitBadArguments = 128,
};

// Thrown by a command to terminate the program. run() prints "Error: " and the error, if there is one, and then the
// advice.
struct Exit {
  int code = kExitSuccess;
  std::string error;
  std::string advice;  // what the user can do about it
};

using Arguments = std::vector<std::string>;

struct Command {
  std::string usage;                          // name and arguments: "get [options] <key> [range_end]"
  std::string summary;                        // one line for the parent's list
  std::string description;                    // for the command's own help, which shows the summary if this is empty
  std::string group;                          // heading in the parent's list
  std::vector<Flag> flags;                    // of this command alone
  std::vector<Flag> family_flags;             // of this command and all below it
  std::function<void(const Arguments&)> run;  // null if the command only has subcommands
  Separator separator = Separator::removed;   // whether run() gets the "--" before another program's arguments
  std::vector<Command> commands;
  std::vector<std::string> choices;  // the valid first arguments, if they are few
  // Returns the arguments that can follow `before` and begin with `typed`, for the completion in a shell. May be null.
  std::function<std::vector<std::string>(const Arguments& before, const std::string& typed)> complete;

  std::string name() const { return usage.substr(0, usage.find(' ')); }
};

// A command with all its parents, the program first.
using Path = std::vector<Command*>;

// Returns the names in `path`: "etcdctl lease grant".
std::string full_name(const Path& path);
// Returns the flags that are valid for the last command.
Flags flags_of(const Path& path);

struct Found {
  Path path;
  Arguments rest;  // the arguments without the commands' names
};
// Finds the command that the arguments name.
Found find_command(Command& program, const Arguments& arguments);

struct Program {
  Command root;
  std::vector<std::string> groups;  // order of the groups in the help
  std::string help_footer;          // a line below each help text
  // Command lines without the program's name, one per line. A command's help shows those that run it, each with the
  // "#" comment above it.
  std::string_view examples;
};

// Opens /dev/null in place of a closed standard input, output or error, as Go's runtime does. Otherwise the next file
// would get that descriptor, and the program's messages with it. run() calls it.
void open_standard_descriptors();
// True if this standard descriptor was closed at startup, so that open_standard_descriptors() opened /dev/null for it.
bool was_closed(int descriptor);

// Prompts the user to type "yes" before a step that can't be undone. Throws Exit after any other input.
void confirm(std::string_view question);

// Runs the program and returns its exit code. Adds the commands `help` and `__complete`.
int run(Program& program, const Arguments& arguments);

// Returns what --help prints.
std::string help_text(const Program& program, const Path& path);
// Returns the part of the help that follows an error about flags.
std::string usage_text(const Program& program, const Path& path);

// Shell completion: the shell runs a script, which runs the program with `__complete`, the words before the
// cursor, and the word at the cursor. The output has cobra's format, so that etcdctl's scripts work too.

// Runs `__complete`, and `__completeNoDesc`, which leaves out the descriptions. Prints one candidate per line, as
// "word<tab>description", then ":0" if the shell may also complete file names, or ":4". Returns the exit code.
int print_completions(Command& root, const Arguments& arguments);

// Returns the command that prints the script for a shell.
Command completion_command(const std::string& program);

}  // namespace holdfast::cli
