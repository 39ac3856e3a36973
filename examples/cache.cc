// Counts the keys with a prefix in a copy that is kept in memory.
#include <holdfast/cache.h>
#include <holdfast/txn.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "cache ENDPOINT PREFIX");
  client::Client client({.endpoints = {arguments[1]}});
  auto cache = check(recipes::Cache::open(client, arguments[2]));
  std::cout << check(cache.get(client::op::get_prefix(arguments[2]).request_range())).count() << "\n";
}
