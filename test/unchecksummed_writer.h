// write_unchecksummed_file() writes an LMDB file as the development versions before Holdfast 0.1.0 did.
#pragma once

#include <lmdb.h>

#include <map>
#include <string>

#include "backend/lmdb/lmdb_env.h"
#include "base/check.h"

namespace holdfast::backend {

using BucketRecords = std::map<std::pair<Bucket, std::string>, std::string>;

// The first commit creates the trees, and the second adds the records.
inline void write_unchecksummed_file(const std::string& path, const BucketRecords& records) {
  MDB_env* env = nullptr;
  MDB_txn* txn = nullptr;
  std::array<MDB_dbi, lmdb::kTreeCount> trees{};
  CHECK(mdb_env_create(&env) == 0 && mdb_env_set_maxdbs(env, lmdb::kTreeCount) == 0 &&
        mdb_env_open(env, path.c_str(), MDB_NOSUBDIR | MDB_NOSYNC, 0600) == 0 &&
        mdb_txn_begin(env, nullptr, 0, &txn) == 0);
  for (size_t tree = 0; tree < trees.size(); ++tree)
    CHECK(mdb_dbi_open(txn, std::string(lmdb::tree_name(tree)).c_str(), MDB_CREATE, &trees[tree]) == 0);
  CHECK(mdb_txn_commit(txn) == 0 && mdb_txn_begin(env, nullptr, 0, &txn) == 0);
  for (const auto& [place, record] : records) {
    auto tree = static_cast<size_t>(place.first);
    std::string key = place.second, value = record;
    if (const auto length = static_cast<uint32_t>(key.size()); length > lmdb::kKeyBytesMax) {
      value = std::string(reinterpret_cast<const char*>(&length), sizeof length).append(key).append(record);
      key = static_cast<char>(std::exchange(tree, lmdb::kLongKeysTree)) + key.substr(0, 12);  // instead of its hash
    }
    MDB_val at = to_val(key), bytes = to_val(value);
    CHECK(mdb_put(txn, trees[tree], &at, &bytes, 0) == 0);
  }
  CHECK(mdb_txn_commit(txn) == 0);
  mdb_env_close(env);
}

// Has a branch page, a value on pages of its own, and long keys between short ones.
inline BucketRecords sample_records() {
  BucketRecords records = {{{Bucket::meta, "consistent_index"}, "12345678"}, {{Bucket::local, "release"}, "3.6"}};
  for (int i = 1; i < 20; ++i)
    records[{Bucket::key, std::string(RevisionKeyBytes(RevisionPair{i, 0}).view())}].assign(i == 7 ? 5000 : 300, 'v');
  for (const std::string& user : {std::string("a"), std::string(600, 'b'), std::string("c"), std::string(600, 'd')})
    records[{Bucket::auth_users, user}] = "user " + user;
  return records;
}

}  // namespace holdfast::backend
