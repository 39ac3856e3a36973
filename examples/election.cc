// Waits until this process leads, and hands over again.
#include <holdfast/election.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "election ENDPOINT NAME");
  client::Client client({.endpoints = {arguments[1]}});
  auto session = check(recipes::Session::open(client));
  recipes::Election election(session, "elections/example");
  check(election.campaign(arguments[2]));
  recipes::LeaderObserver observer(client, "elections/example");
  std::cout << check(observer.next()).kvs(0).value() << " leads\n";
  check(session.close());
}
