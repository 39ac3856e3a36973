// Runs a transcript and compares its output. etcd's raft is tested with three kinds of transcripts, which are
// recognized by their directives.
//
//   interaction  clusters, message by message (interaction.h)
//   confchange   the directives simple, enter-joint and leave-joint, which change a configuration
//   quorum       the directives committed and vote, which compute the result of a majority
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "raft-transcript/script.h"

namespace holdfast::transcript {

// Executes the directives of one file, in order.
class Kind {
 public:
  virtual ~Kind() = default;
  // Returns the directive's output. Returns an error if the rest of the file can't be run: InvalidArgument for an
  // invalid directive.
  virtual absl::StatusOr<std::string> run(const Directive& directive) = 0;
};

std::unique_ptr<Kind> make_interaction();
std::unique_ptr<Kind> make_confchange();
std::unique_ptr<Kind> make_quorum();

struct TranscriptResult {
  std::string text;        // the file with the actual output
  std::string difference;  // diff to the expected output; empty if there is none
};

absl::StatusOr<TranscriptResult> run(std::string_view file);

// Returns the differences as "-" and "+" lines with a little context.
std::string line_diff(std::string_view expected, std::string_view actual);

}  // namespace holdfast::transcript
