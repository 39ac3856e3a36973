#include "client/naming.h"

#include <optional>
#include <utility>

#include "base/errors.h"
#include "client/async_naming.h"
#include "client/client_core.h"
#include "client/txn.h"
#include "fmt/format.h"

namespace holdfast::client {

// Lets next() wait for a resolver. Used on the executor.
struct Naming::Changes {
  Changes(AsyncClient& client, const std::string& target)
      : timer(client), resolver(client, target, [this](const absl::Status& status) {
          unread |= status.ok();
          if (!is(status, EtcdError::compacted) && !absl::IsUnavailable(status)) wake(status);
        }) {}

  void wait(std::optional<env::Duration> timeout, Steps::Done next) {
    done = std::move(next);
    if (unread) return wake(absl::OkStatus());
    if (timeout) timer.pause(*timeout, [this] { wake(error(EtcdError::deadline_exceeded)); });
  }
  void wake(const absl::Status& status) {
    timer.cancel();
    if (done) std::exchange(done, nullptr)(status);
  }

  bool unread = false;
  Steps::Done done;
  Steps timer;
  Resolver resolver;
};

Naming::Naming(Client& client, std::string target) : client_(client), target_(std::move(target)) {}

Naming::~Naming() {
  if (changes_) client_.core().destroy(std::move(changes_));
}

absl::Status Naming::check(const std::string& key) const {
  if (target_.empty()) return invalid_argument("invalid target");
  if (key.starts_with(target_ + "/")) return absl::OkStatus();
  return invalid_argument(fmt::format("endpoints: endpoint key should be prefixed with '{}/' got: '{}'", target_, key));
}

absl::Status Naming::add(const std::string& key, const ServiceEndpoint& endpoint, int64_t lease,
                         const CallOptions& options) {
  RETURN_IF_ERROR(check(key));
  const auto value = encode_endpoint(endpoint);
  if (!value.ok()) return value.status();
  return client_.call(op::put(key, *value, lease).request_put(), options).status();
}

absl::Status Naming::remove(const std::string& key, const CallOptions& options) {
  RETURN_IF_ERROR(check(key));
  return client_.erase(key, options).status();
}

absl::StatusOr<ServiceEndpoints> Naming::list(const CallOptions& options) {
  const auto found = client_.get_prefix(target_ + "/", options);
  if (!found.ok()) return found.status();
  return decode_endpoints(*found);
}

absl::StatusOr<ServiceEndpoints> Naming::next(const CallOptions& options) {
  Client::Core& core = client_.core();
  const absl::Status status = core.await([&](Steps::Done done) {
    if (!changes_) changes_ = std::make_unique<Changes>(*core.async, core.key_prefix + target_);
    changes_->wait(options.timeout, std::move(done));
  });
  if (!status.ok()) return status;
  ServiceEndpoints endpoints;
  core.run([&] {
    changes_->unread = false;
    for (const auto& [key, endpoint] : changes_->resolver.endpoints())
      if (key.starts_with(core.key_prefix)) endpoints.emplace(key.substr(core.key_prefix.size()), endpoint);
  });
  return endpoints;
}

}  // namespace holdfast::client
