// MemoryStore is an object store in memory, without conditional writes. Tests can change its objects directly.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "backup/object_store.h"
#include "base/errors.h"

namespace holdfast::sim {

class MemoryStore final : public backup::ObjectStore {
 public:
  using Objects = std::map<std::string, std::string>;
  explicit MemoryStore(Objects& objects) : objects_(objects) {}

  // Hooks for faults. `change` may run its request now, later, several times or never.
  std::function<absl::Status(const std::string& name)> before_read = [](const std::string&) {
    return absl::OkStatus();
  };
  std::function<absl::Status(const std::function<void()>& request)> change = [](const std::function<void()>& request) {
    request();
    return absl::OkStatus();
  };

  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) override {
    return std::make_unique<BufferedUpload>(*this, name);
  }
  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    RETURN_IF_ERROR(before_read(name));
    const auto found = objects_.find(name);
    if (found == objects_.end()) return absl::NotFoundError(name);
    return found->second.substr(std::min<uint64_t>(offset, found->second.size()), size);
  }
  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    RETURN_IF_ERROR(before_read(""));
    std::set<std::string> names;
    for (auto at = objects_.lower_bound(directory); at != objects_.end() && at->first.starts_with(directory); ++at)
      names.insert(at->first.substr(directory.size(), at->first.find('/', directory.size()) - directory.size()));
    return std::vector(names.begin(), names.end());
  }
  absl::Status remove(const std::vector<std::string>& names) override {
    if (names.empty()) return absl::OkStatus();
    return change([this, names] {
      for (const std::string& name : names) objects_.erase(name);
    });
  }
  void cancel() override {}

 private:
  class BufferedUpload final : public Upload {
   public:
    BufferedUpload(MemoryStore& store, std::string name) : store_(store), name_(std::move(name)) {}
    absl::Status write(std::string_view bytes) override {
      bytes_ += bytes;
      return absl::OkStatus();
    }
    absl::Status finish() override {
      return store_.change(
          [&objects = store_.objects_, name = name_, bytes = std::move(bytes_)] { objects[name] = bytes; });
    }

   private:
    MemoryStore& store_;
    std::string name_, bytes_;
  };

  Objects& objects_;
};

}  // namespace holdfast::sim
