// Writes a key under a lock.
#include <holdfast/lock.h>
#include <holdfast/txn.h>

#include "example.h"

using namespace holdfast;
using namespace std::chrono_literals;

int main(int count, char** arguments) {
  check_usage(count, 3, "lock ENDPOINT KEY VALUE");
  client::Client client({.endpoints = {arguments[1]}});
  auto session = check(recipes::Session::open(client, {.ttl_seconds = 10}));
  recipes::Mutex mutex(session, "locks/example");
  const auto held = check(mutex.hold(30s));  // until the end of the scope
  // A process that was paused may have lost the lock without knowing it. So the write checks it.
  client::Txn write;
  write.when(mutex.is_owner()).then(client::op::put(arguments[2], arguments[3]));
  std::cout << (check(client.commit(write)).succeeded() ? "written\n" : "the lock was lost\n");
}
