// Adds 1 to a counter. The function is repeated if another client was faster.
#include <holdfast/stm.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "stm ENDPOINT KEY");
  client::Client client({.endpoints = {arguments[1]}});
  const std::string key = arguments[2];
  long counter = 0;
  check(recipes::run_stm(client, [&](recipes::Stm& stm) {
    const auto value = stm.get(key);
    if (!value.ok()) return value.status();
    counter = std::atol(value->c_str()) + 1;
    stm.put(key, std::to_string(counter));
    return absl::OkStatus();
  }));
  std::cout << counter << "\n";
}
