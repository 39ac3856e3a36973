// Copies a key space: first all keys at one revision, then every later change.
//
//   Mirror mirror(client, "config/");
//   auto page = mirror.next_page();
//   for (; page.ok() && page->kvs_size() != 0; page = mirror.next_page()) std::cout << page->DebugString();
//   if (!page.ok()) return page.status();
//   auto changes = mirror.changes();                // begins after the copied revision
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "client/client.h"

namespace holdfast::recipes {

namespace pb = etcdserverpb;

class Mirror {
 public:
  // Revision 0 is the current one. `client` must outlive the mirror.
  Mirror(client::Client& client, std::string prefix, int64_t revision = 0)
      : client_(client), prefix_(std::move(prefix)), revision_(revision) {}

  // Returns the next keys, at most 1000. No keys mean that all have been read.
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> next_page(const client::CallOptions& options = {});
  // Watches the prefix for all changes after revision(). Must be called after the last page.
  client::Stream<pb::WatchResponse> changes(const client::CallOptions& options = {});
  // The revision of all pages; 0 before the first one.
  int64_t revision() const { return revision_; }

 private:
  client::Client& client_;
  const std::string prefix_;
  int64_t revision_;
  std::string next_key_;  // empty: at the beginning
  bool ended_ = false;
};

}  // namespace holdfast::recipes
