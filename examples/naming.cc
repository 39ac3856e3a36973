// Registers an address of a service for as long as its session lives, and lists all of them.
#include <holdfast/lock.h>
#include <holdfast/naming.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "naming ENDPOINT ADDRESS");
  client::Client client({.endpoints = {arguments[1]}});
  auto session = check(recipes::Session::open(client));
  client::Naming billing(client, "services/billing");
  check(billing.add(std::string("services/billing/") + arguments[2], {.address = arguments[2]}, session.lease()));
  for (const auto& [key, endpoint] : check(billing.list())) std::cout << endpoint.address << "\n";
  check(session.close());
}
