// Keeps a key while this program runs. It disappears five seconds after the program has ended.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;
using namespace std::chrono_literals;

int main(int count, char** arguments) {
  check_usage(count, 2, "lease ENDPOINT KEY");
  client::Client client({.endpoints = {arguments[1]}});
  const int64_t lease = check(client.grant(5s));
  auto renewals = client.keep_alive(lease);
  check(client.put(arguments[2], "up", {.lease = lease}));
  for (etcdserverpb::LeaseKeepAliveResponse renewal; renewals.next(renewal);) std::cout << "renewed" << std::endl;
  check(renewals.status());  // the lease is lost
}
