// Makes calls or watches with the client library. tools/benchmarks/bench_client.py compares it with
// test/etcd-programs/clientv3-bench, which does the same with Go's client.
#include <cstdlib>
#include <iostream>
#include <string>
#include <vector>

#include "client/coroutine.h"

namespace {

using namespace holdfast::client;

Coroutine<absl::Status> read_repeatedly(Client& client, int count) {
  pb::RangeRequest request;
  request.set_key("key");
  for (int i = 0; i < count; ++i) {
    const auto found = co_await async(client, request);
    if (!found.ok()) co_return found.status();
  }
  co_return absl::OkStatus();
}

absl::Status run(Client& client, const std::string& mode, int count, int concurrency) {
  absl::Status status;
  if (mode == "get") {
    std::vector<Coroutine<absl::Status>> readers;
    for (int i = 0; i < concurrency; ++i) readers.push_back(read_repeatedly(client, count / concurrency));
    for (auto& reader : readers) status.Update(reader.wait());
  } else if (mode == "blocking-get") {
    for (int i = 0; i < count && status.ok(); ++i) status = client.get("key").status();
  } else if (mode == "watch") {
    std::vector<Stream<pb::WatchResponse>> watches;
    for (int i = 0; i < count && status.ok(); ++i)
      status = watches.emplace_back(client.watch("watched/" + std::to_string(i))).status();
    if (status.ok()) std::_Exit(0);  // like the Go program, without cancelling them
  } else {
    status = absl::InvalidArgumentError("unknown mode " + mode);
  }
  return status;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 5 || std::atoi(argv[3]) <= 0 || std::atoi(argv[4]) <= 0) {
    std::cerr << "usage: client-bench ENDPOINT get|blocking-get|watch COUNT CONCURRENCY\n";
    return 2;
  }
  Client client({.endpoints = {argv[1]}});
  const absl::Status status = run(client, argv[2], std::atoi(argv[3]), std::atoi(argv[4]));
  if (!status.ok()) std::cerr << status << "\n";
  return status.ok() ? 0 : 1;
}
