// Keeps a key while this program runs. It disappears five seconds after the program has ended.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "lease ENDPOINT KEY");
  client::Client client({.endpoints = {arguments[1]}});
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(5);
  const int64_t lease = check(client.call(grant)).id();
  auto renewals = client.keep_alive(lease);

  etcdserverpb::PutRequest put;
  put.set_key(arguments[2]);
  put.set_lease(lease);
  check(client.call(put));
  for (etcdserverpb::LeaseKeepAliveResponse renewal; renewals.next(renewal);) std::cout << "renewed" << std::endl;
  check(renewals.status());  // the lease is lost
}
