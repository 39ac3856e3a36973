// Counts the keys with a prefix in a copy that is kept in memory.
#include <holdfast/cache.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "cache ENDPOINT PREFIX");
  client::Client client({.endpoints = {arguments[1]}});
  auto cache = check(recipes::Cache::open(client, arguments[2]));
  std::cout << check(cache.get(client::get_prefix_request(arguments[2]))).count() << "\n";
}
