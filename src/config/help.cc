// Writes --help, --version and docs/flags.md from the flag table.
#include "config/command_line.h"
#include "config/flag_table.h"
#include "config/go_values.h"
#include "config/settings_report.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

constexpr Group kGroups[] = {Group::member,  Group::clustering, Group::security, Group::auth,  Group::profiling,
                             Group::logging, Group::tracing,    Group::features, Group::unsafe};

std::string_view type_name(const ServerFlag& flag) {
  constexpr std::string_view kNames[] = {"bool", "number", "number", "number", "text",    "duration",
                                         "URLs", "gates",  "list",   "list",   "origins", "word"};
  static_assert(std::size(kNames) == std::variant_size_v<Field>);
  return kNames[flag.field.index()];
}

std::string shown_default(const ServerFlag& flag) {
  return flag.name == "data-dir" ? "${name}.etcd" : std::string(flag.default_text);
}

std::string_view support_text(Support support) {
  switch (support) {
    case Support::built:
      return "yes";
    case Support::no_effect:
      return "no effect";
  }
  return "";
}

std::string flag_lines(const ServerFlag& flag) {
  std::string text = fmt::format("  --{} '{}'\n    {}", flag.name, shown_default(flag), flag.help);
  if (!flag.unit.empty()) text += fmt::format(" [{}]", flag.unit);
  text += "\n";
  if (flag.name == "feature-gates")
    for (const std::string& line : FeatureGates::known_features()) text += fmt::format("    {}\n", line);
  return text;
}

}  // namespace

std::string usage_text() {
  return R"(Usage:

  holdfast [flags]
    Start a member.

  holdfast check [flags]
    Try the settings, ports, certificates, disk and data directory, and say what a start would do.

  holdfast --version
    Show the version of Holdfast, and the etcd version that it matches.

  holdfast --libraries
    Show the Debian package versions of the libraries in this binary.

  holdfast -h | --help
    Show all flags.

  holdfast --config-file
    Read all settings from a YAML or JSON file. Flags and environment variables are then ignored.
    Durations in the file are integer nanoseconds (600000000000 for 10m).

  holdfast gateway start
    Forward TCP connections to the members of a cluster.

  holdfast grpc-proxy start
    Serve the gRPC API in front of a cluster, and merge equal watchers.
)";
}

std::string flags_text() {
  std::string text;
  for (const Group group : kGroups) {
    text += fmt::format("\n{}:\n", heading(group));
    for (const ServerFlag& flag : flag_table())
      if (flag.group == group) text += flag_lines(flag);
  }
  return text;
}

std::string flags_markdown() {
  std::string text = R"(# Flags

`holdfast` has the flags of etcd 3.7. There are three ways to set them:
- On the command line, as `--name value` or `--name=value`. One dash is enough.
- As an environment variable: `ETCD_` and the name in upper case, with `_` for `-`. `--data-dir` becomes `ETCD_DATA_DIR`.
  `HOLDFAST_DATA_DIR` works too. Prefer that prefix for flags that etcd lacks: a script may use the same `ETCD_` name, so
  an unusable value is ignored with a warning, unless it concerns security, membership, a limit, a backup or a restore.
- In a YAML or JSON file named by `--config-file`. Flags and environment variables are then ignored. Durations in the file are
  numbers of nanoseconds; those of the backup may have a unit instead.
  The flags for certificates are keys in the sections `client-transport-security` and
  `peer-transport-security`, as [TLS and auth](tls.md) shows. The error for a key in the wrong place says where it belongs.

The column "supported" says "no effect" if Holdfast accepts any value and ignores it.
[Flags of older etcd versions](#flags-of-older-etcd-versions) lists what replaces them.

This page is generated from `flag_table.cc`. After a change there, run `config_test` with `HOLDFAST_REWRITE=1`.
)";
  for (const Group group : kGroups) {
    text +=
        fmt::format("\n## {}\n\n| flag | type | default | unit | supported | meaning |\n|---|---|---|---|---|---|\n",
                    heading(group));
    for (const ServerFlag& flag : flag_table())
      if (flag.group == group)
        text += fmt::format("| `--{}` | {} | {} | {} | {} | {} |\n", flag.name, type_name(flag),
                            shown_default(flag).empty() ? "" : fmt::format("`{}`", shown_default(flag)), flag.unit,
                            support_text(flag.support), flag.help);
  }
  text += "\n## Feature gates\n\nFor `--feature-gates`:\n\n```\n";
  for (const std::string& line : FeatureGates::known_features()) text += line + "\n";
  text += "```\n";
  text += R"(
## Flags of older etcd versions

etcd 3.7 rejects these flags of etcd 3.4 to 3.6. Holdfast accepts them, also as environment variables and in configuration files,
and logs a warning that names the successor. If both are given, the successor wins.

| flag | effect |
|---|---|
)";
  for (const RemovedFlag& removed : removed_flags()) {
    using Effect = RemovedFlag::Effect;
    std::string effect = "none";
    if (removed.effect == Effect::renamed) effect = fmt::format("as `--{}`", removed.replacement);
    if (removed.effect == Effect::switched) effect = fmt::format("as `--{}={}`", removed.replacement, removed.value);
    if (removed.effect == Effect::refused) effect = "refused, unless it is turned off";
    text += fmt::format("| `--{}` | {} |\n", removed.name, effect);
  }
  return text;
}

std::string version_text() {
  // Scripts written for etcd read the first line.
  return fmt::format("etcd Version: {}\nHoldfast Version: {}\nGit SHA: {}\nCompiler: {}\nOS/Arch: {}\n{}", kEtcdVersion,
                     kHoldfastVersion, git_sha(), compiler(), kPlatform, build_notice());
}

}  // namespace holdfast::config
