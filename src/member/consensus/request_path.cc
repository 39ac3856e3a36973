#include "consensus/request_path.h"

#include <utility>

#include "api/failover.h"
#include "base/errors.h"

namespace holdfast::consensus {

void LinearizableReader::wait_before_write(const CallContext& context, ReadDone done) {
  wait_read(context, [this, context, done = std::move(done)](absl::Status status) mutable {
    if (is(status, EtcdError::leader_changed)) return wait_before_write(context, std::move(done));
    done(absl::IsUnavailable(status) ? api::try_elsewhere() : std::move(status));
  });
}

}  // namespace holdfast::consensus
