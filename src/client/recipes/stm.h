// run_stm() retries a function until all its reads and writes can be committed atomically. That is known as software
// transactional memory.
//
//   const auto committed = run_stm(client, [](Stm& stm) {
//     const auto balance = stm.get("alice");
//     if (!balance.ok()) return balance.status();
//     stm.put("alice", std::to_string(std::stoi(*balance) - 10));
//     return absl::OkStatus();
//   });
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/client.h"
#include "recipes/deadline.h"

namespace holdfast::recipes {

namespace pb = etcdserverpb;

// What must hold for an attempt to commit; otherwise the function is retried. serializable_snapshot checks the keys
// that were read or written. read_committed checks nothing.
enum class Isolation : uint8_t {
  serializable_snapshot,  // all reads are of one revision, and no key has changed since
  serializable,           // all reads are of one revision, and no key that was read has changed since
  repeatable_reads,       // no key that was read has changed since
  read_committed
};

struct StmOptions {
  Isolation isolation = Isolation::serializable_snapshot;
  client::CallOptions call;  // the timeout is for all attempts together
};

// The function's view of the keys during one attempt. Writes are buffered until the commit, and get() sees them. Use it
// only on the thread that runs the function.
class Stm {
 public:
  // Returns the value, or "" if the key doesn't exist. After an error, nothing is committed.
  [[nodiscard]] absl::StatusOr<std::string> get(const std::string& key);
  // Returns the revision of the key's last change, or 0.
  [[nodiscard]] absl::StatusOr<int64_t> revision(const std::string& key);
  void put(const std::string& key, const std::string& value);
  void erase(const std::string& key);

 private:
  friend absl::StatusOr<pb::TxnResponse> run_stm(client::Client& client,
                                                 const std::function<absl::Status(Stm&)>& function,
                                                 const StmOptions& options);
  Stm(client::Client& client, const StmOptions& options)
      : client_(client), isolation_(options.isolation), deadline_(client, options.call) {}

  struct Read {
    std::string value;
    int64_t mod_revision = 0;     // 0: the key doesn't exist
    int64_t header_revision = 0;  // when it was read
  };
  bool one_revision() const { return isolation_ <= Isolation::serializable; }
  [[nodiscard]] absl::StatusOr<Read> read(const std::string& key);
  // Returns nothing if another client has changed a key.
  [[nodiscard]] absl::StatusOr<std::optional<pb::TxnResponse>> commit();

  client::Client& client_;
  const Isolation isolation_;
  const Deadline deadline_;
  absl::Status read_error_;
  std::map<std::string, Read> reads_;
  std::map<std::string, std::optional<std::string>> writes_;  // nullopt: erased
  std::map<std::string, Read> current_;  // what the last commit found, which saves the next attempt a read
};

// Returns the response to the successful commit, or the function's error.
[[nodiscard]] absl::StatusOr<pb::TxnResponse> run_stm(client::Client& client,
                                                      const std::function<absl::Status(Stm&)>& function,
                                                      const StmOptions& options = {});

}  // namespace holdfast::recipes
