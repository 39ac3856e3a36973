// The C++ worker of failover_test.py, which describes its arguments and its input.
#include <chrono>
#include <iostream>
#include <string>

#include "absl/strings/str_split.h"
#include "client/client.h"

int main(int count, char** arguments) {
  if (count != 4) return 2;
  holdfast::client::Client client({.endpoints = absl::StrSplit(arguments[1], ','),
                                   .user = arguments[2],
                                   .password = arguments[3],
                                   .request_timeout = std::chrono::seconds(10)});
  for (std::string key; std::getline(std::cin, key);) {
    absl::Status status = client.put(key, "value").status();
    if (status.ok()) status = client.get(key).status();
    std::cout << status.message() << '\n' << std::flush;
  }
}
