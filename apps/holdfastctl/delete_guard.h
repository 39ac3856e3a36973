// DeleteGuard asks a person before `del` or `txn` deletes all keys, and says afterwards how to undo it. Without a
// terminal, it does nothing.
#pragma once

#include <string>

#include "apps/holdfastctl/session.h"

namespace holdfast::ctl {

class DeleteGuard {
 public:
  explicit DeleteGuard(CommandContext& session) : session_(session) {}

  // Throws cli::Exit unless the person agrees.
  void check(const pb::DeleteRangeRequest& request);
  void check(const pb::TxnRequest& request);
  // Call it with the response.
  void report(const pb::DeleteRangeResponse& response, int64_t revision);
  void report(const pb::TxnResponse& response);

 private:
  CommandContext& session_;
  bool is_confirmed_ = false;
};

}  // namespace holdfast::ctl
