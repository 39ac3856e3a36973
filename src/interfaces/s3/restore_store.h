// open_restore_store() returns a read-only object store that prefetches in parallel, and retries failed requests.
#pragma once

#include <functional>

#include "s3/s3_store.h"

namespace holdfast::s3 {

// Called on the caller's thread before each pause. If it returns an error, the call fails with that error.
using OnRetry = std::function<absl::Status(const std::string& error)>;
// Like open_store(), but create() and remove() fail, and the URL may have as-of. It starts no thread before its
// first request. prefetch({}) releases its threads, connections and buffers.
absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_restore_store(const std::string& url, const StoreParts& parts,
                                                                        OnRetry on_retry);

}  // namespace holdfast::s3
