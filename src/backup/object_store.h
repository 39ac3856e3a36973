// ObjectStore is the interface to a backup's storage: objects with slash-separated names. open_directory_store()
// implements it with local files, and s3::open_store() with a bucket.
//
// All calls block. Only one thread at a time may use a store. A failed write may still take effect, even much later.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "env/file_system.h"
#include "env/process.h"

namespace holdfast::backup {

class ObjectStore {
 public:
  // Writes one object, which appears as a whole or not at all. Its store must outlive it.
  class Upload {
   public:
    virtual ~Upload() = default;
    virtual absl::Status write(std::string_view bytes) = 0;
    // Makes the object durable. AlreadyExists if the name is taken, possibly by an earlier attempt of this request.
    virtual absl::Status finish() = 0;
  };

  virtual ~ObjectStore() = default;

  virtual absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) = 0;
  // Returns fewer than `size` bytes only at the object's end. NotFound only if the object doesn't exist.
  virtual absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) = 0;
  // Returns the objects and directories directly in `directory`, sorted and without slashes. `directory` is empty or
  // ends with a slash. One that doesn't exist is empty.
  virtual absl::StatusOr<std::vector<std::string>> list(const std::string& directory) = 0;
  // OK if the object doesn't exist.
  virtual absl::Status remove(const std::string& name) = 0;
  // Any thread. Makes running and later calls fail soon.
  virtual void cancel() = 0;
};

// A store may list a partial upload left by a crash, as the object's name followed by this suffix and a number.
inline constexpr std::string_view kPartialSuffix = ".partial-";

// Returns a store that keeps its objects as files under `path`. Writes fail with ResourceExhausted when the disk is
// nearly full, because the member may use the same disk.
std::unique_ptr<ObjectStore> open_directory_store(env::FileSystem& files, env::RandomSource& random, std::string path);

}  // namespace holdfast::backup
