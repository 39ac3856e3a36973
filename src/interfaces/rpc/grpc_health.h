// Keeps the server's health for grpc.health.v1.Health and notifies Watch streams of changes (MNT-12; grpc-go's health
// server). The only service is "", the whole server.
#pragma once

#include <cstdint>
#include <map>

#include "base/mutex.h"
#include "grpc/grpc_call.h"

namespace holdfast::rpc {

// Thread-safe.
class GrpcHealth {
 public:
  enum class Serving : uint8_t { yes, no };

  Serving serving() const;
  // Sets the state and sends it to all watchers if it has changed.
  void set(Serving serving);

  // Adds a Watch stream: it gets the current state, and each change until remove(). A stream for an unknown service
  // gets SERVICE_UNKNOWN and nothing else.
  enum class Service : uint8_t { known, unknown };
  uint64_t add(grpc::StreamCallRef call, Service service);
  void remove(uint64_t id);

 private:
  mutable Mutex mutex_;
  Serving serving_ ABSL_GUARDED_BY(mutex_) = Serving::yes;
  uint64_t last_id_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, grpc::StreamCallRef> watchers_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::rpc
