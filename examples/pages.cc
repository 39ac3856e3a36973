// Prints the keys with a prefix, one page on each line, and then deletes them.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "pages ENDPOINT PREFIX");
  client::Client client({.endpoints = {arguments[1]}});
  client::GetParameters next{.limit = 2, .keys_only = true};
  for (bool more = true; more;) {
    const auto page = check(client.get_prefix(arguments[2], next));
    for (const auto& pair : page.kvs()) {
      std::cout << pair.key() << " ";
      next.after = pair.key();
    }
    std::cout << "\n";
    if (next.revision == 0) next.revision = page.header().revision();  // all pages show the same state
    more = page.more();
  }
  std::cout << check(client.erase_prefix(arguments[2])).deleted() << " deleted\n";
}
