// `du` shows a database's space usage by key prefix. holdfastutl reads a file, and holdfastctl queries a member; they
// share the flags and the output.
#pragma once

#include <string>
#include <vector>

#include "apps/offline/console.h"
#include "cli/command_tree.h"
#include "monitor.pb.h"

namespace holdfast::utl {

struct DuOptions {
  // Declares --depth, --limit and --revised, which set `depth`, `rows` and `revised_keys`.
  std::vector<cli::Flag> flags();
  // `prefix` may have the escapes with which `du` and `top` print it.
  holdfastpb::UsageRequest request(const std::string& prefix) const;

  // `depth`: how many path levels below the prefix to show; 0 means 1, or 2 without a prefix. `rows`: how many of the
  // largest prefixes and keys to show. `revised_keys`: how many of the keys with the most revisions to show.
  uint64_t depth = 0, rows = 20, revised_keys = 5;
};

std::string usage_text(const holdfastpb::UsageResponse& usage);
std::string usage_json(const holdfastpb::UsageResponse& usage);

// Creates `holdfastutl du`. `format` is the string that --write-out is parsed into. Both arguments must outlive the
// command.
cli::Command du_command(Console& console, const std::string& format);

}  // namespace holdfast::utl
