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

inline constexpr size_t kRangeBytes = 8 << 20;  // so that a broken connection repeats little
inline constexpr size_t kNameBytesMax = 220;    // of one segment of a name
// The error for reading an object that exists, but must be brought back from an archive first.
inline constexpr absl::StatusCode kArchived = absl::StatusCode::kAborted;

class ObjectStore {
 public:
  // Writes one object, which appears as a whole or not at all. Its store must outlive it.
  class Upload {
   public:
    virtual ~Upload() = default;
    // A hint, before much has been written: the object won't be larger than this.
    virtual void expect(uint64_t bytes) {}
    virtual absl::Status write(std::string_view bytes) = 0;
    // Makes the object durable. Callers never use a name twice, so a store needs no conditional writes.
    virtual absl::Status finish() = 0;
  };

  virtual ~ObjectStore() = default;

  virtual absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) = 0;
  // Returns fewer than `size` bytes only at the object's end. NotFound only if the object doesn't exist.
  virtual absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) = 0;
  // Returns the objects and directories directly in `directory`, sorted and without slashes. `directory` is empty or
  // ends with a slash. One that doesn't exist is empty.
  virtual absl::StatusOr<std::vector<std::string>> list(const std::string& directory) = 0;
  // Deletes objects, with few requests if the store can. Missing ones are no error. An object that can't be
  // deleted doesn't protect the others.
  virtual absl::Status remove(const std::vector<std::string>& names) = 0;
  // Like list(), but includes the deleted objects that the store remembers. Unimplemented only if it is certain that
  // the store can't list them.
  virtual absl::StatusOr<std::vector<std::string>> list_with_deleted(const std::string& directory) {
    return absl::UnimplementedError("the store keeps no deleted objects");
  }
  // A hint that replaces the previous one: the caller will read these objects in this order, each from its beginning
  // and in ranges of kRangeBytes.
  virtual void prefetch(const std::vector<std::string>& names) {}
  // Any thread. Makes running and later calls fail soon.
  virtual void cancel() = 0;
};

// A store may list a partial upload left by a crash, as the object's name followed by this suffix and a number.
inline constexpr std::string_view kPartialSuffix = ".partial-";

absl::Status put_object(ObjectStore& store, const std::string& name, std::string_view bytes);
// True if the store remembers a deleted object in `directory`.
absl::StatusOr<bool> has_deleted_objects(ObjectStore& store, const std::string& directory);

// Returns a store that keeps its objects as files under `path`. It never creates that directory, because a mount may be
// missing; calls then fail with FailedPrecondition. Writes fail with ResourceExhausted when the disk is
// nearly full, because the member may use the same disk.
std::unique_ptr<ObjectStore> open_directory_store(env::FileSystem& files, env::RandomSource& random, std::string path);

}  // namespace holdfast::backup
