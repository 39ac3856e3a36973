// Uses the client library as programs for release 0.2.1 may. cpp_adoption_test.py builds it with the oldest compiler
// that users have. It needs no server: `main` prints the status of a call to an endpoint that is malformed.
#include <holdfast/cache.h>
#include <holdfast/client.h>
#include <holdfast/coroutine.h>
#include <holdfast/lock.h>
#include <holdfast/txn.h>

#include <iostream>
#include <stdexcept>

using namespace holdfast::client;
using namespace std::chrono_literals;
using std::chrono::nanoseconds;

// None of these may become ambiguous, or need a conversion.
absl::Status only_compiled(Client& client, Options options, CallOptions call, std::optional<nanoseconds> timeout) {
  absl::Status status;
  for (const absl::Status& one :
       {client.put("k", "v", {}).status(), client.put("k", "v", {.timeout = 1s}).status(),
        client.put("k", "v", {1s}).status(), client.put("k", "v", call).status(), client.get("k", {}).status(),
        client.get("k", {.timeout = std::nullopt, .endpoint = "e"}).status(), client.get("k", {{}, "e"}).status(),
        client.get_prefix("k", {}).status(), client.get_prefix("k", {.require_leader = true}).status(),
        client.erase("k", {}).status(), client.erase("k", {.timeout = timeout}).status(),
        client.watch("k", {}).status(), client.watch("k", {.timeout = {}}).status(),
        client.watch(watch_prefix("k", 1), {}).status(), client.call(op::get_prefix("k").request_range(), {}).status()})
    status.Update(one);

  call.timeout = timeout;
  timeout = call.timeout;
  if (call.timeout && *call.timeout > 1s && call.timeout != timeout) call.timeout = *call.timeout / 2 + 1ms;
  const nanoseconds sum = call.timeout.value_or(1s) + options.dial_timeout;
  options.connect_timeout = {};
  options.keep_alive_time = sum;
  options.dial_timeout *= 2;
  std::cout << options.dial_timeout.count()
            << std::chrono::duration_cast<std::chrono::seconds>(options.dial_timeout).count();
  const auto cache = holdfast::recipes::Cache::open(client, "k", {.wait_timeout = 1s}, {});

  auto watch = client.watch("k");
  etcdserverpb::WatchResponse response;
  while (watch.next(response, {}) || watch.next(response, std::nullopt) || watch.next(response, timeout) ||
         watch.next(response, 1s)) {
  }
  return status;
}

Coroutine<absl::Status> read_key(Client& client) {
  const etcdserverpb::RangeRequest request = op::get("k").request_range();
#if __GNUC__ == 12
  const CallOptions options{.timeout = 1s, .endpoint = "an endpoint that is too long for a short string"};
  co_return (co_await async(client, request, options)).status();
#else
  co_return (co_await async(client, request, {.endpoint = "an endpoint that is too long for a short string"})).status();
#endif
}

// A shared library exports this function.
extern "C" int run() {
  Client client({.endpoints = {"no-port"}});
  try {
    throw std::runtime_error(absl::StatusCodeToString(read_key(client).wait().code()));
  } catch (const std::exception& error) {
    std::cout << error.what() << std::endl;
  }
  return 0;
}

int main() { return run(); }
