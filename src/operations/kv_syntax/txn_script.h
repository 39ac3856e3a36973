// Reads the input of `txn`: comparisons, requests for success and requests for failure, separated by empty lines.
// Functions throw cli::Exit if something is wrong.
#pragma once

#include <span>
#include <string>

#include "env/dialog.h"
#include "rpc.pb.h"

namespace holdfast::kv_syntax {

// Parses a whole script. Empty lines at its end are optional. Text that would be dropped is an error.
etcdserverpb::TxnRequest parse_txn_script(std::span<const std::string> lines, env::Dialog& dialog);

// Reads a script from standard input. With `prompts`, it prints a heading before each part.
etcdserverpb::TxnRequest read_txn_script(bool prompts, env::Dialog& dialog);

}  // namespace holdfast::kv_syntax
