// LmdbWriter applies the changes of one LMDB write transaction. It adds the checksums and maintains the digests
// (lmdb_state.h). It validates a key's pages before LMDB touches them, because a corrupt page could make LMDB overwrite
// memory. Private to backend/.
#pragma once

#include <lmdb.h>

#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "backend/compression.h"
#include "backend/lmdb/lmdb_env.h"

namespace holdfast::backend {

// After an error, further changes are ignored.
class LmdbWriter final : public Engine::Writer {
 public:
  LmdbWriter(const LmdbEnv& env, MDB_txn* txn, const LmdbEnv::OnChange& on_change)
      : env_(env), txn_(txn), on_change_(on_change), digests_(env.state().digests) {}

  void put(Bucket bucket, std::string_view key, std::string_view value) override;
  void erase(Bucket bucket, std::string_view key) override;
  void repair(Bucket bucket, std::string_view key, std::string_view value) override;

  // Like put() and erase(), but address an LMDB tree directly, as PackedCopy needs. `checksum` is stored unchanged if
  // given, and computed otherwise.
  // `compressed`, if given, is the record as another file stores it.
  void put_in_tree(size_t tree, std::string_view key, std::string_view value, std::optional<uint32_t> checksum = {},
                   std::string_view compressed = {});
  void erase_in_tree(size_t tree, std::string_view key);

  int error() const { return error_; }  // the return code of the LMDB call that failed, or 0
  const absl::Status& corruption() const { return corruption_; }
  const lmdb::Digests& digests() const { return digests_; }

 private:
  struct OpenTree {
    MDB_cursor* cursor = nullptr;  // LMDB closes it with the transaction
    lmdb::TreeCursor committed;
    std::string last_key;  // at least the greatest key
    bool has_appended = false;
  };
  bool failed() const { return error_ != 0 || !corruption_.ok(); }
  OpenTree* open(size_t tree);
  std::optional<std::string_view> find(size_t tree, std::string_view key);
  std::optional<std::string> find_long(const std::string& place);
  uint32_t place_of_long(Bucket bucket, std::string_view key, bool& found);
  void count(size_t tree, std::string_view key, const lmdb::Digest& change);

  const LmdbEnv& env_;
  MDB_txn* const txn_;
  const LmdbEnv::OnChange& on_change_;
  std::array<std::optional<OpenTree>, lmdb::kTreeCount> trees_;
  lmdb::Digests digests_;
  std::string compressed_;
  std::string decompressed_;  // by find()
  int error_ = 0;
  absl::Status corruption_;
};

}  // namespace holdfast::backend
