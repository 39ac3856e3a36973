// Appends to a value unless it has changed since it was read, as kube-apiserver updates an object.
#include <holdfast/kubernetes.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 3, "optimistic_write ENDPOINT KEY SUFFIX");
  client::Client client({.endpoints = {arguments[1]}});
  recipes::Kubernetes store(client);
  const mvccpb::KeyValue old = check(store.get(arguments[2])).kv.value_or(mvccpb::KeyValue());
  const auto written = check(store.put(arguments[2], old.value() + arguments[3], old.mod_revision()));
  std::cout << (written.succeeded ? "written\n" : "conflict\n");
}
