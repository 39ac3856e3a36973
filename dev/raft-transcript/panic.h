// Converts failed CHECKs into errors. Where etcd's raft panics, ours fails a CHECK; a transcript that causes this is
// invalid, and the runner reports the location instead of aborting.
#pragma once

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"

namespace holdfast::transcript {

// Runs `body`. Returns InvalidArgument with the message if a CHECK fails. The objects that `body` used must not be used
// after that.
absl::Status catch_panic(absl::FunctionRef<void()> body);

}  // namespace holdfast::transcript
