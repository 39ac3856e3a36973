// Defines the table of all flags, from which the command line, the ETCD_* environment variables, the configuration
// file, --help and docs/flags.md are derived. Each row is a ServerFlag. Functions look up flags, convert their values
// to and from text, and return the default configuration.
//
// Two more lists hold the old flags that etcd ignores, and those that it has removed, with hints on what to use
// instead.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <variant>

#include "absl/status/status.h"
#include "config/config.h"
#include "config/secrets.h"

namespace holdfast::config {

// Whether Holdfast implements a flag (`built`) or only accepts it for compatibility with etcd.
enum class Support : uint8_t {
  built,
  no_effect  // accepted and ignored
};

// The section of --help that lists a flag.
enum class Group : uint8_t {
  member,
  clustering,
  storage,
  backup,
  security,
  auth,
  audit,
  network,
  raft,
  discovery,
  profiling,
  logging,
  tracing,
  limits,
  features,
  unsafe
};

// Lists that etcd de-duplicates and sorts, and lists that it keeps as given.
struct SortedTexts {
  std::vector<std::string>& (*get)(ServerConfig&);
};
struct OrderedTexts {
  std::vector<std::string>& (*get)(ServerConfig&);
};
// A list of origins, or "*".
struct Origins {
  std::vector<std::string>& (*get)(ServerConfig&);
};
// One of a few words, checked by the parser.
struct Choice {
  std::string& (*get)(ServerConfig&);
  std::string_view words;  // separated by '|'; the first is the default
  bool several = false;    // accepts several words, separated by commas
};

// An accessor for the ServerConfig field that a flag sets. Its type determines how the flag's value is parsed.
using Field = std::variant<bool& (*)(ServerConfig&), uint32_t& (*)(ServerConfig&), uint64_t& (*)(ServerConfig&),
                           int64_t& (*)(ServerConfig&), std::string& (*)(ServerConfig&),
                           env::Duration& (*)(ServerConfig&), std::vector<Url>& (*)(ServerConfig&),
                           FeatureGates& (*)(ServerConfig&), SortedTexts, OrderedTexts, Origins, Choice>;

struct ServerFlag {
  std::string_view name;
  Field field;
  std::string_view default_text;
  std::string_view unit;  // for help and docs: "ms", "bytes", ...; "" where the type says it
  Support support;
  Group group;
  // Key in the configuration file: "" for the flag's own name, "-" for none, "a/b" for key b in section a (FLG-03).
  std::string_view file_key;
  std::string_view help;
};

std::span<const ServerFlag> flag_table();
const ServerFlag* find_flag(std::string_view name);
// Key in the configuration file, "-" for none.
std::string_view file_key(const ServerFlag& flag);
// Old flags that etcd accepts and ignores (FLG-10).
std::span<const std::string_view> ignored_flags();

// A setting of etcd 3.4 to 3.6 that etcd 3.7 doesn't have any more. Installers still write them, so they work here.
struct RemovedFlag {
  enum class Effect : uint8_t {
    renamed,   // the replacement gets its value
    switched,  // a bool that sets the replacement to `value`
    ignored,
    ignored_bool,
    // An error, unless the given text is empty or equals `value`. Used for v2 discovery and the v2 proxy: ignoring them
    // would start a member of another cluster.
    refused
  };
  std::string_view name;
  Effect effect;
  std::string_view replacement;  // name of another flag; may be empty if this one has no effect
  std::string_view value;
};
std::span<const RemovedFlag> removed_flags();
const RemovedFlag* find_removed_flag(std::string_view name);

bool is_bool(const RemovedFlag& flag);

// Where a setting was given.
enum class Source : uint8_t { command_line, environment, file };
// Applies the removed flag with the value `text` to `config`. If the user has also set the replacement flag, the
// replacement takes precedence. Errors: those of set_from_text(), or the reason why the setting is refused.
absl::Status apply_removed_flag(const RemovedFlag& flag, std::string_view text, ServerConfig& config);
// Tells the user what to write instead of the flag with the value `given`: "use --log-level=debug" on the command line,
// "use ETCD_LOG_LEVEL=debug" in the environment.
std::string replacement_hint(const RemovedFlag& flag, Source source, std::string_view given);

ServerConfig default_config();

// Sets the field from a flag's or an environment variable's text. The error doesn't name the flag. It is Go's
// ("parse error", "value out of range", "invalid value"), etcd's, or that of a parser in base/quantities.h.
absl::Status set_from_text(const ServerFlag& flag, std::string_view text, ServerConfig& config);
// Returns the value in the format of etcd's flag package.
std::string value_text(const ServerFlag& flag, const ServerConfig& config);
bool is_bool(const ServerFlag& flag);

// Returns "ETCD_" and the name in upper case, with '_' for '-' (FLG-02).
std::string environment_name(std::string_view flag_name);

}  // namespace holdfast::config
