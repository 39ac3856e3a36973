// Reads two keys at the same time, without a thread for each.
#include <holdfast/coroutine.h>

#include "example.h"

using namespace holdfast;

client::Coroutine<absl::StatusOr<std::string>> read(client::Client& client, std::string key) {
  const auto request = client::get_request(key);
  const auto found = co_await async(client, request);
  if (!found.ok()) co_return found.status();
  co_return found->kvs().empty() ? "" : found->kvs(0).value();
}

int main(int count, char** arguments) {
  check_usage(count, 3, "coroutine ENDPOINT KEY KEY");
  client::Client client({.endpoints = {arguments[1]}});
  auto first = read(client, arguments[2]), second = read(client, arguments[3]);
  std::cout << check(first.wait()) << " " << check(second.wait()) << "\n";
}
