// Prints a value.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "get ENDPOINT KEY");
  client::Client client({.endpoints = {arguments[1]}});
  const auto response = check(client.get(arguments[2]));
  for (const auto& pair : response.kvs()) std::cout << pair.value() << "\n";
}
