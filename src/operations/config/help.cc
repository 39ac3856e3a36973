// Writes --help, --version and docs/flags.md from the flag table.
#include "config/command_line.h"
#include "config/flag_table.h"
#include "config/go_values.h"
#include "config/settings_report.h"
#include "config/wrap.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

constexpr std::pair<Group, std::string_view> kGroups[] = {{Group::member, "Member"},
                                                          {Group::clustering, "Clustering"},
                                                          {Group::storage, "Storage, quotas and compaction"},
                                                          {Group::backup, "Backup and restore"},
                                                          {Group::security, "TLS and HTTP security"},
                                                          {Group::auth, "Authentication"},
                                                          {Group::audit, "Audit log"},
                                                          {Group::network, "Connections and requests"},
                                                          {Group::raft, "Raft and WAL"},
                                                          {Group::discovery, "Discovery"},
                                                          {Group::profiling, "Monitoring and profiling"},
                                                          {Group::logging, "Logging"},
                                                          {Group::tracing, "Distributed tracing"},
                                                          {Group::limits, "Limits"},
                                                          {Group::features, "Features"},
                                                          {Group::unsafe, "Unsafe flags"}};

std::string_view type_name(const ServerFlag& flag) {
  constexpr std::string_view kNames[] = {"bool", "number", "number", "number", "text",    "duration",
                                         "URLs", "gates",  "list",   "list",   "origins", "word"};
  static_assert(std::size(kNames) == std::variant_size_v<Field>);
  return kNames[flag.field.index()];
}

std::string shown_default(const ServerFlag& flag) {
  return flag.name == "data-dir" ? "${name}.etcd" : std::string(flag.default_text);
}

std::string described(const ServerFlag& flag) {
  return (flag.support == Support::no_effect ? "Accepted but ignored. " : "") + std::string(flag.help);
}

std::string flag_lines(const ServerFlag& flag) {
  std::string text = fmt::format("  --{} '{}'", flag.name, shown_default(flag));
  if (text.size() > kHelpColumns) text = "  " + wrap(text.substr(2), 6);
  if (!flag.unit.empty()) text += fmt::format(" ({})", flag.unit);
  text += fmt::format("\n      {}\n", wrap(described(flag), 6));
  if (flag.name == "feature-gates")
    for (const std::string& line : FeatureGates::known_features()) text += fmt::format("        {}\n", line);
  return text;
}

}  // namespace

std::string usage_text() {
  return R"(Usage:
  holdfast [flags]                    Start a member
  holdfast check [flags]              Test a configuration without starting the member
  holdfast grpc-proxy start [flags]   Run a gRPC proxy in front of a cluster
  holdfast gateway start [flags]      Forward TCP connections to the members of a cluster
  holdfast --version                  Show the Holdfast version and the matching etcd version
  holdfast --libraries                Show the versions of the linked libraries
  holdfast --help                     List all flags
)";
}

std::string check_help_text() {
  return R"(Test a member's settings, ports, certificates, disk, backup store, data directory and peers, and
report what would happen at startup. Run it as the server's user, while the member is stopped.
The exit status is 1 if there is a problem.

Usage:
  holdfast check [flags]

Examples:
  holdfast check --config-file=/etc/holdfast/m1.yml
  holdfast check --name=m1 --data-dir=/var/lib/etcd

Flags:
  --running   Check a member that is running: accept busy ports, and skip its data and peers

All other flags and environment variables are the same as the server's. See "holdfast --help".
)";
}

std::string help_text() {
  std::string text = "Holdfast is a distributed key-value store and a drop-in replacement for etcd.\n\n" + usage_text();
  text += R"(
Examples:
  # Start a single member on localhost:2379.
  holdfast --data-dir=demo.etcd

  # Start a member from a configuration file.
  holdfast --config-file=/etc/holdfast/m1.yml

  # Start one of three members, without TLS.
  holdfast --name=m1 --initial-cluster-state=auto \
    --listen-client-urls=http://10.0.0.1:2379 --advertise-client-urls=http://10.0.0.1:2379 \
    --listen-peer-urls=http://10.0.0.1:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380 \
    --initial-cluster=m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380

Options:
  Each flag is shown with its default. You can also set a flag with an environment variable, such as
  ETCD_DATA_DIR or HOLDFAST_DATA_DIR for --data-dir. When you use --config-file, all other flags and
  these variables are ignored, except HOLDFAST_MAX_CLUSTER_VERSION. Sizes and durations take a unit,
  as in 8GiB or 7d.
)";
  for (const auto& [group, heading] : kGroups) {
    text += fmt::format("\n{}:\n", heading);
    for (const ServerFlag& flag : flag_table())
      if (flag.group == group) text += flag_lines(flag);
  }
  return text;
}

std::string flags_markdown() {
  std::string text = R"(# Server configuration

<!-- Generated from src/operations/config/flag_table.cc and help.cc. To update it, run config_test with HOLDFAST_REWRITE=1. -->

`holdfast` accepts all etcd 3.7 flags, and most [flags of older etcd versions](#flags-of-older-etcd-versions).
Flags marked "Holdfast only" don't exist in etcd. To test a configuration without starting the member, run `holdfast check` with it.

| Method | Example |
|---|---|
| Command line | `--data-dir=/var/lib/holdfast/m1` |
| Environment variable | `ETCD_DATA_DIR=/var/lib/holdfast/m1` or `HOLDFAST_DATA_DIR=/var/lib/holdfast/m1` |
| YAML or JSON file, named by `--config-file` | `data-dir: /var/lib/holdfast/m1` |

**When you use `--config-file`, Holdfast ignores all other flags and their environment variables**, except
`HOLDFAST_MAX_CLUSTER_VERSION`. In the file:

- A duration without a unit is in nanoseconds, as in etcd.
- Certificate settings belong in the `client-transport-security` and `peer-transport-security` sections.
  The [reference deployment](cluster.md#5-configure-the-members) has a complete example.

For Holdfast-only flags, prefer the `HOLDFAST_` prefix. Existing scripts may use the `ETCD_` name for something else, so Holdfast ignores
an invalid value there with a warning. An invalid security, membership, limit, backup or restore setting is still an error.

## Sizes, durations and times

Flags, environment variables, files and the command-line tools all accept these forms.

| Value | Examples | Notes |
|---|---|---|
| Size | `8GiB`, `8Gi`, `1.5 GB`, `500M` | Units with an `i` are powers of 1024, and the others powers of 1000. |
| Duration | `500ms`, `1h30m`, `7d`, `2w`, `90 min` | A day has 24 hours. |
| Time | `2026-12-25T10:00:00Z`, `2026-12-25 11:00 +01:00`, `2026-12-25 10:00:00 UTC` | The time zone is required. |

A plain number is in the unit that the tables below show. Text files may have a byte order mark, any line ends and trailing spaces.
They must be in UTF-8, or in UTF-16 with a byte order mark. The secret of an HMAC `--auth-token` is its file's exact bytes, as in etcd.
)";
  for (const auto& [group, heading] : kGroups) {
    text += fmt::format("\n## {}\n\n| Flag | Type or unit | Default | Description |\n|---|---|---|---|\n", heading);
    for (const ServerFlag& flag : flag_table())
      if (flag.group == group)
        text +=
            fmt::format("| `--{}` | {} | {} | {} |\n", flag.name, flag.unit.empty() ? type_name(flag) : flag.unit,
                        shown_default(flag).empty() ? "" : fmt::format("`{}`", shown_default(flag)), described(flag));
  }
  text += "\n## Feature gates\n\nFor `--feature-gates`:\n\n```\n";
  for (const std::string& line : FeatureGates::known_features()) text += line + "\n";
  text += "```\n";
  text += R"(
## Flags of older etcd versions

etcd 3.7 rejects these etcd 3.4 to 3.6 flags. Holdfast accepts them, including as environment variables and in configuration files,
and logs a warning that names the replacement. If you set both, the replacement takes precedence.

| Flag | Effect |
|---|---|
)";
  for (const RemovedFlag& removed : removed_flags()) {
    using Effect = RemovedFlag::Effect;
    std::string effect = "none";
    if (removed.effect == Effect::renamed) effect = fmt::format("same as `--{}`", removed.replacement);
    if (removed.effect == Effect::switched)
      effect = fmt::format("same as `--{}={}`", removed.replacement, removed.value);
    if (removed.effect == Effect::refused) effect = "rejected unless disabled";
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
