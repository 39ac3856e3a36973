#include "recipes/recipes.h"

#include <algorithm>
#include <charconv>
#include <optional>

#include "base/errors.h"
#include "client/candidate.h"
#include "client/client_core.h"
#include "client/encoding.h"
#include "client/txn.h"
#include "fmt/format.h"
#include "recipes/deadline.h"

namespace holdfast::recipes {
namespace {

// Returns the options for a deletion that must be tried even if the operation has no time left.
client::CallOptions for_deletion(client::CallOptions options) {
  options.timeout = client::kWithdrawTimeout;
  return options;
}

// Returns the new key's revision, or ALREADY_EXISTS.
absl::StatusOr<int64_t> create_key(client::Client& client, const pb::RequestOp& put,
                                   const client::CallOptions& options) {
  const auto response =
      client.call(client::Txn().when(client::version_of(put.request_put().key()) == 0).then(put).request(), options);
  if (!response.ok()) return response.status();
  if (!response->succeeded()) return absl::AlreadyExistsError("key already exists");
  return response->header().revision();
}

// Creates "PREFIX/TIME" and returns its revision. `key` is also set after an error, when the key may exist.
absl::StatusOr<int64_t> create_unique_key(client::Client& client, const std::string& prefix, const std::string& value,
                                          int64_t lease, const Deadline& deadline, std::string& key) {
  while (true) {
    key = fmt::format("{}/{}", prefix, client.core().transport->executor().clock().unix_nanoseconds());
    auto revision = create_key(client, client::op::put(key, value, lease), deadline.left());
    if (!absl::IsAlreadyExists(revision.status())) return revision;
  }
}

// Waits for a put in the range, after `revision`.
absl::Status wait_for_put(client::Client& client, const pb::RangeRequest& range, int64_t revision,
                          const Deadline& deadline) {
  pb::WatchCreateRequest request;
  request.set_key(range.key());
  request.set_range_end(range.range_end());
  request.set_start_revision(client::revision_after(revision));
  auto watch = client.watch(request, deadline.left());
  for (pb::WatchResponse response; watch.next(response, deadline.left().timeout);)
    for (const mvccpb::Event& event : response.events())
      if (event.type() == mvccpb::Event::PUT) return absl::OkStatus();
  return watch.status();
}

// Calls `start` on the client's thread with a Steps, a Watcher and a callback, and waits for the callback.
template <class Start>
absl::Status run_steps(client::Client& client, const client::CallOptions& options, const Start& start) {
  client::Client::Core& core = client.core();
  std::optional<client::Steps> steps;
  absl::Status status = core.await([&](client::Steps::Done done) {
    start(steps.emplace(*core.async, options), core.watcher(options), std::move(done));
  });
  core.run([&] { steps.reset(); });
  return status;
}

// Deletes the first key that the request finds, and returns its value.
absl::StatusOr<std::string> take_first(client::Client& client, const pb::RangeRequest& first,
                                       const client::CallOptions& options) {
  const Deadline deadline(client, options);
  while (true) {
    const auto found = client.call(first, deadline.left());
    if (!found.ok()) return found.status();
    if (found->kvs().empty()) {
      const absl::Status put = wait_for_put(client, first, found->header().revision(), deadline);
      if (!put.ok() && !is(put, EtcdError::compacted)) return put;
      continue;
    }
    const mvccpb::KeyValue& kv = found->kvs(0);
    const auto taken = client.call(client::resignation(kv.key(), kv.create_revision()), for_deletion(options));
    if (absl::IsDeadlineExceeded(taken.status()))  // which would be mistaken for an empty queue
      return absl::UnavailableError("queue: the removal of a value got no response, so it may be lost");
    if (!taken.ok()) return taken.status();
    if (taken->succeeded()) return kv.value();
  }
}

}  // namespace

// ---- Barrier

absl::Status Barrier::hold(const client::CallOptions& options) {
  return create_key(client_, client::op::put(key_, ""), options).status();
}

absl::Status Barrier::wait(const client::CallOptions& options) {
  const Deadline deadline(client_, options);
  const pb::RangeRequest request = client::uncached_get(key_);
  int64_t held_at = 0;  // the create revision of the key
  while (true) {
    const auto found = client_.call(request, deadline.left());
    if (!found.ok() || found->kvs().empty()) return found.status();
    if (held_at == 0) held_at = found->kvs(0).create_revision();
    // A compaction has hidden a release, after which the barrier was held again.
    if (found->kvs(0).create_revision() != held_at) return absl::OkStatus();
    absl::Status status = run_steps(client_, deadline.left(), [&](auto& steps, auto& watcher, auto done) {
      steps.wait_for_delete(watcher, client_.core().key_prefix + key_, found->header().revision(), std::move(done));
    });
    if (!is(status, EtcdError::compacted)) return status;
  }
}

// ---- Queues

absl::Status Queue::push(const std::string& value, const client::CallOptions& options) {
  std::string key;
  return create_unique_key(client_, name_, value, 0, Deadline(client_, options), key).status();
}

absl::StatusOr<std::string> Queue::pop(const client::CallOptions& options) {
  return take_first(client_, client::first_created(name_ + "/"), options);
}

absl::Status PriorityQueue::push(const std::string& value, uint16_t priority, const client::CallOptions& options) {
  const Deadline deadline(client_, options);
  const std::string level = fmt::format("{}/{:05}", name_, priority);
  const std::string guard = "__" + level;  // each push changes it
  pb::RangeRequest last = client::op::get_prefix(level + "/").request_range();
  last.set_sort_order(pb::RangeRequest::DESCEND);
  last.set_limit(1);
  while (true) {
    const auto found = client_.call(last, deadline.left());
    if (!found.ok()) return found.status();
    uint64_t number = 0;
    if (!found->kvs().empty()) {
      const std::string& key = found->kvs(0).key();
      const std::string digits = key.substr(std::min(level.size() + 1, key.size()));
      if (std::from_chars(digits.data(), digits.data() + digits.size(), number).ec != std::errc())
        return failed_precondition(fmt::format("the key \"{}\" doesn't belong to the queue", key));
      ++number;
    }
    const client::Txn txn =
        client::Txn()
            .when(client::mod_revision_of(guard) < client::revision_after(found->header().revision()))
            .then(client::op::put(guard, ""), client::op::put(fmt::format("{}/{:016}", level, number), value));
    const auto pushed = client_.call(txn.request(), deadline.left());
    if (!pushed.ok() || pushed->succeeded()) return pushed.status();
  }
}

absl::StatusOr<std::string> PriorityQueue::pop(const client::CallOptions& options) {
  pb::RangeRequest first = client::op::get_prefix(name_ + "/").request_range();
  first.set_limit(1);
  return take_first(client_, first, options);
}

// ---- SharedMutex

absl::Status SharedMutex::wait_for_turn(const char* own, const char* conflicting, const client::CallOptions& options) {
  if (!key_.empty()) return failed_precondition("mutex: release() must be called first");
  RETURN_IF_ERROR(session_.check());
  client::Client& client = session_.client();
  const Deadline deadline(client, options);
  const auto revision = create_unique_key(client, name_ + own, "", session_.lease(), deadline, key_);
  absl::Status status = revision.status();
  if (status.ok())
    status = run_steps(client, deadline.left(), [&](auto& steps, auto& watcher, auto done) {
      client::wait_for_older_keys(steps, watcher, client.core().key_prefix + name_ + conflicting, *revision,
                                  std::move(done));
    });
  if (status.ok()) {
    const auto found = client.call(client::uncached_get(key_), deadline.left());
    const bool is_lost = found.ok() && (found->kvs().empty() || !session_.check().ok());
    status = is_lost ? failed_precondition("mutex: session is expired") : found.status();
  }
  if (!status.ok()) release(for_deletion(options)).IgnoreError();
  return status;
}

absl::StatusOr<HeldLock> SharedMutex::guard(const absl::Status& acquired) {
  RETURN_IF_ERROR(acquired);
  return HeldLock(session_.client(), client::Txn().then(client::op::erase(key_)).request(),
                  [this, key = key_](const client::CallOptions* options) {
                    if (key_ != key) return absl::OkStatus();
                    absl::Status status = options != nullptr ? release(*options) : absl::CancelledError();
                    key_.clear();
                    return status;
                  });
}

absl::Status SharedMutex::release(const client::CallOptions& options) {
  if (key_.empty()) return failed_precondition("mutex: lock has already been released");
  absl::Status status = session_.client().erase(key_, options).status();
  if (status.ok()) key_.clear();
  return status;
}

}  // namespace holdfast::recipes
