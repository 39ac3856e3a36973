// These helpers test error handling: they make each file operation of a scenario fail in turn. for_each_failure()
// repeats the scenario, Failure decides which operations of one run fail, and FailingFileSystem applies that to a real
// or simulated file system.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "env/file_system.h"
#include "fmt/format.h"
#include "gtest/gtest.h"

namespace holdfast {

// Fails `count` operations in a row, after `before` have succeeded. Counts only between begin() and end(). One thread.
class Failure {
 public:
  Failure(uint64_t before, uint64_t count) : before_(before), count_(count) {}

  void begin() { active_ = true; }
  void end() { active_ = false; }

  // Call it before each operation. If it returns an error, the operation must not be performed.
  absl::Status next(std::string_view operation, std::string_view path) {
    if (!active_ || seen_++ < before_ || failed_.size() == count_) return absl::OkStatus();
    failed_.push_back(fmt::format("{} {}", operation, path));
    return make_status(absl::StatusCode::kDataLoss, fmt::format("{}: {}", failed_.back(), kText));
  }
  // The operations that have failed, such as "sync /data/wal".
  const std::vector<std::string>& failed() const { return failed_; }
  // Returns true if `text` reports an injected error.
  static bool is_named_in(std::string_view text) { return text.find(kText) != std::string_view::npos; }

 private:
  static constexpr std::string_view kText = "injected error";
  const uint64_t before_;
  const uint64_t count_;
  bool active_ = false;
  uint64_t seen_ = 0;
  std::vector<std::string> failed_;
};

// Succeeds if `status` reports an injected error, and not a wrong conclusion from it.
inline testing::AssertionResult is_injected(const absl::Status& status) {
  return testing::AssertionResult(Failure::is_named_in(message(status))) << "the status is " << status;
}

// Calls `scenario(Failure&)` with a failure of its first operation, then of its second, and so on, until a run has no
// failure. Then does the same with a disk that stays broken. Stops when the test has failed.
template <class Scenario>
void for_each_failure(Scenario scenario) {
  for (const uint64_t count : {uint64_t{1}, UINT64_MAX}) {
    for (uint64_t before = 0;; ++before) {
      Failure failure(before, count);
      scenario(failure);
      const bool struck = !failure.failed().empty();
      ASSERT_FALSE(testing::Test::HasFailure())
          << "failed operations: " << failure.failed().size() << ", after " << before
          << " good ones; the first: " << (struck ? failure.failed().front() : "none");
      ASSERT_TRUE(struck || before > 0) << "the scenario has no operations";
      if (!struck) break;
    }
  }
}

class FailingFileSystem final : public env::FileSystem {
 public:
  // Both must outlive this object and its open files.
  FailingFileSystem(env::FileSystem& files, Failure& failure) : files_(files), failure_(failure) {}

  absl::StatusOr<std::unique_ptr<env::File>> open(const std::string& path, env::OpenMode mode) override {
    if (absl::Status s = failure_.next("open", path); !s.ok()) return s;
    auto file = files_.open(path, mode);
    if (!file.ok()) return file;
    return std::make_unique<File>(*std::move(file), path, failure_);
  }
  absl::Status rename(const std::string& from, const std::string& to) override {
    const absl::Status s = failure_.next("rename", from);
    return s.ok() ? files_.rename(from, to) : s;
  }
  absl::Status remove(const std::string& path) override {
    const absl::Status s = failure_.next("remove", path);
    return s.ok() ? files_.remove(path) : s;
  }
  absl::Status remove_all(const std::string& path) override {
    const absl::Status s = failure_.next("remove", path);
    return s.ok() ? files_.remove_all(path) : s;
  }
  absl::Status create_directories(const std::string& path) override {
    const absl::Status s = failure_.next("mkdir", path);
    return s.ok() ? files_.create_directories(path) : s;
  }
  absl::Status sync_directory(const std::string& path) override {
    const absl::Status s = failure_.next("sync", path);
    return s.ok() ? files_.sync_directory(path) : s;
  }
  absl::StatusOr<std::vector<std::string>> list(const std::string& path) override {
    const absl::Status s = failure_.next("list", path);
    return s.ok() ? files_.list(path) : s;
  }
  absl::StatusOr<bool> exists(const std::string& path) override {
    const absl::Status s = failure_.next("stat", path);
    return s.ok() ? files_.exists(path) : s;
  }
  absl::StatusOr<bool> is_directory(const std::string& path) override {
    const absl::Status s = failure_.next("stat", path);
    return s.ok() ? files_.is_directory(path) : s;
  }

 private:
  class File final : public env::File {
   public:
    File(std::unique_ptr<env::File> file, std::string path, Failure& failure)
        : file_(std::move(file)), path_(std::move(path)), failure_(failure) {}

    absl::StatusOr<size_t> read_at(uint64_t offset, char* buffer, size_t size) override {
      const absl::Status s = failure_.next("read", path_);
      return s.ok() ? file_->read_at(offset, buffer, size) : s;
    }
    // A failed write leaves half of its data in the file.
    absl::Status write_at(uint64_t offset, std::string_view data) override {
      absl::Status s = failure_.next("write", path_);
      s.Update(file_->write_at(offset, s.ok() ? data : data.substr(0, half(offset, data.size()))));
      return s;
    }
    absl::StatusOr<uint64_t> size() override {
      const absl::Status s = failure_.next("stat", path_);
      return s.ok() ? file_->size() : s;
    }
    absl::Status truncate(uint64_t size) override {
      const absl::Status s = failure_.next("truncate", path_);
      return s.ok() ? file_->truncate(size) : s;
    }
    absl::Status preallocate(uint64_t size) override {
      const absl::Status s = failure_.next("preallocate", path_);
      return s.ok() ? file_->preallocate(size) : s;
    }
    absl::Status sync() override { return call("sync", &env::File::sync); }
    absl::Status sync_data() override { return call("sync", &env::File::sync_data); }
    absl::Status settle() override { return call("sync", &env::File::settle); }
    absl::Status try_lock() override { return call("lock", &env::File::try_lock); }
    absl::StatusOr<std::optional<uint64_t>> find_lock() override { return file_->find_lock(); }

   private:
    // Returns about half of `size`, so that a write at `offset` ends with a sector.
    static size_t half(uint64_t offset, size_t size) {
      constexpr uint64_t kSectorBytes = 512;
      return std::max(offset, (offset + size / 2) / kSectorBytes * kSectorBytes) - offset;
    }
    absl::Status call(std::string_view operation, absl::Status (env::File::*method)()) {
      const absl::Status s = failure_.next(operation, path_);
      return s.ok() ? (*file_.*method)() : s;
    }

    const std::unique_ptr<env::File> file_;
    const std::string path_;
    Failure& failure_;
  };

  env::FileSystem& files_;
  Failure& failure_;
};

}  // namespace holdfast
