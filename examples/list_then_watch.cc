// Prints all keys with a prefix, and then each change. Nothing is missed between the two.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 2, "list_then_watch ENDPOINT PREFIX");
  client::Client client({.endpoints = {arguments[1]}});
  while (true) {
    const auto list = check(client.get_prefix(arguments[2]));
    for (const auto& pair : list.kvs()) std::cout << "has " << pair.key() << std::endl;

    auto watch = client.watch_prefix(arguments[2], {.start_revision = list.header().revision() + 1});
    etcdserverpb::WatchResponse response;
    while (watch.next(response) && response.compact_revision() == 0)
      for (const auto& event : response.events())
        std::cout << (event.type() == mvccpb::Event::PUT ? "put " : "deleted ") << event.kv().key() << std::endl;
    // After a compaction, changes are missing, and the list must be read again.
    if (response.compact_revision() == 0) check(watch.status());
  }
}
