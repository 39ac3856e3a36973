#include "backend/engine.h"

#include <cstdlib>

#include "base/check.h"
#include "base/errors.h"
#include "base/thresholds.h"

namespace holdfast::backend {

std::string_view name(Bucket bucket) {
  static constexpr std::array<std::string_view, kBucketCount> kNames = {
      "key",  "meta",      "lease",     "alarm",  "cluster", "members", "members_removed",
      "auth", "authUsers", "authRoles", "~index", "~local"};
  return kNames[static_cast<size_t>(bucket)];
}

namespace {

class ScanCursor final : public RecordCursor {
 public:
  ScanCursor(Engine::Reader& reader, Bucket bucket) : reader_(reader), bucket_(bucket) {}

  absl::StatusOr<bool> next() override {
    bool found = false;
    reader_.scan(bucket_, std::string(key_) + '\0', {}, [&](std::string_view key, std::string_view value) {
      key_ = key;
      value_ = value;
      found = true;
      return false;
    });
    if (reader_.has_error()) return reader_.take_error();
    return found;
  }

 private:
  Engine::Reader& reader_;
  const Bucket bucket_;
};

}  // namespace

std::unique_ptr<RecordCursor> Engine::Reader::cursor(Bucket bucket, Values) {
  return std::make_unique<ScanCursor>(*this, bucket);
}

uint64_t Engine::Reader::count(Bucket bucket) {
  uint64_t records = 0;
  scan(bucket, {}, {}, [&](std::string_view, std::string_view) { return ++records != 0; });
  return records;
}

absl::Status Engine::defragment() {
  absl::StatusOr<bool> done = false;
  while (!done.value_or(true)) done = defragment_step(Thresholds().import_commit_bytes);
  take_replaced_file();
  sizes();  // reserves space, before another process takes what the old file has freed
  return done.status();
}

void Engine::stop_for_repair(const absl::Status& corruption, NextOpen) {
  CHECK(false, "{}", message(corruption));
  std::abort();
}

}  // namespace holdfast::backend
