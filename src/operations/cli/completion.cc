#include <algorithm>

#include "absl/strings/str_replace.h"
#include "cli/command_tree.h"
#include "fmt/format.h"

namespace holdfast::cli {

namespace {

// In these scripts, PROGRAM is the name of the program.
constexpr std::string_view kBash = R"(# bash completion for PROGRAM
_complete_PROGRAM() {
  local line=${COMP_LINE:0:COMP_POINT} words=() candidate word colons
  read -ra words <<<"$line"
  [[ $line == *[[:space:]] ]] && words+=("")
  word=${words[${#words[@]}-1]}
  [[ $word == -*=* ]] && word=${word#*=}
  colons=${word%"${word##*:}"}  # bash replaces only what follows the last colon
  COMPREPLY=()
  while IFS= read -r candidate; do
    case $candidate in
      :4) compopt +o default ;;
      :*) ;;
      *) COMPREPLY+=("${candidate#"$colons"}") ;;
    esac
  done < <("${words[0]}" __completeNoDesc "${words[@]:1}" 2>/dev/null)
}
complete -o default -F _complete_PROGRAM PROGRAM
)";

constexpr std::string_view kZsh = R"(#compdef PROGRAM
_complete_PROGRAM() {
  local -a candidates
  local line files=1
  for line in "${(@f)$(${words[1]} __complete "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
    case $line in
      :4) files=0 ;;
      :*|'') ;;
      *) candidates+=("${${line//:/\\:}/$'\t'/:}") ;;
    esac
  done
  [[ ${words[CURRENT]} == -*=* ]] && compset -P '*='
  if (( ${#candidates} )); then
    _describe 'completions' candidates
  elif (( files )); then
    _files
  fi
}
if [ "$funcstack[1]" = "_PROGRAM" ]; then
  _complete_PROGRAM
else
  compdef _complete_PROGRAM PROGRAM
fi
)";

constexpr std::string_view kFish = R"(# fish completion for PROGRAM
function __complete_PROGRAM
  set -l words (commandline -opc)
  set -l word (commandline -ct)
  set -l prefix (string match -r -- '^-.*=' $word)
  set -l files 1
  for line in ($words[1] __complete $words[2..-1] "$word" 2>/dev/null)
    switch $line
      case ':4'
        set files 0
      case ':*'
      case '*'
        set files 0
        echo -- "$prefix$line"
    end
  end
  test $files = 1; and __fish_complete_path "$word"
end
complete -c PROGRAM -f -a '(__complete_PROGRAM)'
)";

constexpr std::string_view kPowerShell = R"(# PowerShell completion for PROGRAM
Register-ArgumentCompleter -Native -CommandName 'PROGRAM' -ScriptBlock {
  param($word, $line, $cursor)
  $words = @($line.CommandElements | Where-Object { $_.Extent.EndOffset -lt $cursor } | ForEach-Object { "$_" })
  $rest = @($words | Select-Object -Skip 1) + @($(if ($word) { $word } else { '""' }))
  & $words[0] __complete @rest 2>$null | Where-Object { $_ -notmatch '^:' } | ForEach-Object {
    $name, $description = $_ -split "`t", 2
    if (-not $description) { $description = $name }
    [System.Management.Automation.CompletionResult]::new($name, $name, 'ParameterValue', $description)
  }
}
)";

constexpr std::string_view kDescription =
    R"(Print a script that completes commands, flags, keys, members, users and roles.

  Bash:        source <(PROGRAM completion bash)
  Zsh:         source <(PROGRAM completion zsh)
  Fish:        PROGRAM completion fish | source
  PowerShell:  PROGRAM completion powershell | Out-String | Invoke-Expression

To enable completion in every session, add the line to your shell's startup file, such as ~/.bashrc.)";

std::string for_program(std::string_view text, const std::string& program) {
  return absl::StrReplaceAll({text.data(), text.size()}, {{"PROGRAM", program}});
}

struct Candidates {
  std::vector<std::string> lines;
  bool files = false;  // the shell may complete file names
};

void add(Candidates& to, std::string_view typed, const std::string& word, std::string_view description = "") {
  if (word.starts_with(typed))
    to.lines.push_back(description.empty() ? word : fmt::format("{}\t{}", word, description));
}

void add_all(Candidates& to, std::string_view typed, const std::vector<std::string>& words) {
  for (const std::string& word : words) add(to, typed, word);
}

// Returns the flag whose value is being typed, and removes the flag's name from `typed` or from the end of `before`.
const Flag* take_open_flag(const Flags& flags, Arguments& before, std::string& typed) {
  const auto find = [&](std::string_view text) -> const Flag* {
    if (text.starts_with("--")) return find_flag(flags, text.substr(2));
    return text.size() == 2 && text[0] == '-' ? find_flag(flags, text[1]) : nullptr;
  };
  if (const size_t equals = typed.find('='); typed.starts_with('-') && equals != std::string::npos) {
    const Flag* flag = find(typed.substr(0, equals));
    typed.erase(0, equals + 1);
    return flag;
  }
  const Flag* flag = before.empty() ? nullptr : find(before.back());
  if (flag == nullptr || !flag->takes_value()) return nullptr;
  before.pop_back();
  return flag;
}

Candidates complete(Command& root, Arguments before, std::string typed) {
  Candidates found;
  const Path path = find_command(root, before).path;
  const Flags flags = flags_of(path);
  if (const Flag* flag = take_open_flag(flags, before, typed); flag != nullptr) {
    add_all(found, typed, flag->choices);
    found.files = flag->choices.empty();
    return found;
  }
  if (typed.starts_with('-')) {
    for (const Flag* flag : flags) add(found, typed, "--" + flag->name, flag->help);
    add(found, typed, "--help", "show help for the command");
    return found;
  }
  const Command& command = *path.back();
  for (const Command& child : command.commands) add(found, typed, child.name(), child.summary);
  // The flags are set, so that command.complete() can use them to connect.
  const auto words = parse_flags(flags, find_command(root, before).rest);
  if (!words.ok()) return found;
  if (words->empty()) add_all(found, typed, command.choices);
  if (command.complete) add_all(found, typed, command.complete(*words, typed));
  found.files = command.commands.empty() && command.choices.empty() && !command.complete;
  return found;
}

}  // namespace

int print_completions(Command& root, const Arguments& arguments) {
  if (arguments.size() < 2) return kExitError;
  const bool describe = arguments[0] == "__complete";
  const Candidates found = complete(root, {arguments.begin() + 1, arguments.end() - 1}, arguments.back());
  for (const std::string& line : found.lines) fmt::print("{}\n", describe ? line : line.substr(0, line.find('\t')));
  fmt::print(":{}\n", found.files ? 0 : 4);
  return kExitSuccess;
}

Command completion_command(const std::string& program) {
  Command command;
  command.usage = "completion [bash|zsh|fish|powershell]";
  command.summary = "Print a shell completion script";
  command.description = for_program(kDescription, program);
  command.choices = {"bash", "zsh", "fish", "powershell"};
  command.run = [program, choices = command.choices](const Arguments& arguments) {
    if (arguments.size() != 1) throw Exit{kExitError, fmt::format("accepts 1 arg(s), received {}", arguments.size())};
    const auto shell = std::find(choices.begin(), choices.end(), arguments[0]);
    if (shell == choices.end())
      throw Exit{kExitError, fmt::format("invalid argument \"{}\" for \"{} completion\"", arguments[0], program)};
    constexpr std::string_view kScripts[] = {kBash, kZsh, kFish, kPowerShell};
    fmt::print("{}", for_program(kScripts[shell - choices.begin()], program));
  };
  return command;
}

}  // namespace holdfast::cli
