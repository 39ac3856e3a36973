#include "auth/permissions.h"

#include "base/errors.h"

namespace holdfast::auth {

absl::Status Permissions::check_revision(uint64_t expected) const {
  return expected == revision() ? absl::OkStatus() : error(EtcdError::auth_old_revision);
}

}  // namespace holdfast::auth
