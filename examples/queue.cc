// Shows queues, a barrier and a shared lock. The two sides would usually be different processes.
#include <holdfast/recipes.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 1, "queue ENDPOINT");
  client::Client client({.endpoints = {arguments[1]}});
  auto session = check(recipes::Session::open(client));
  recipes::Barrier loading(client, "jobs/loading");
  recipes::PriorityQueue jobs(client, "jobs/waiting");
  recipes::Queue results(client, "jobs/done");

  // The producer keeps the workers back until all jobs are there.
  check(loading.hold());
  check(jobs.push("tidy", 9));
  check(jobs.push("repair", 1));
  check(loading.release());

  // A writer of the settings would wait for the worker.
  recipes::SharedMutex settings(session, "jobs/settings");
  check(loading.wait());
  auto reading = check(settings.hold_shared());
  check(results.push(check(jobs.pop()) + " is done"));
  check(reading.release());

  std::cout << check(results.pop()) << "\n";
  check(session.close());
}
