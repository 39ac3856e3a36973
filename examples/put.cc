// Stores a value.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 3, "put ENDPOINT KEY VALUE");
  client::Client client({.endpoints = {arguments[1]}});
  std::cout << "revision " << check(client.put(arguments[2], arguments[3])).header().revision() << "\n";
}
