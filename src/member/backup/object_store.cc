#include "backup/object_store.h"

#include <algorithm>
#include <atomic>

#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

class DirectoryStore final : public ObjectStore {
 public:
  DirectoryStore(env::FileSystem& files, env::RandomSource& random, std::string path)
      : files_(files), random_(random), root_(std::move(path) + "/") {}

  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) override {
    const std::string path = root_ + name;
    RETURN_IF_ERROR(check_root());
    RETURN_IF_ERROR(make_directory(env::parent_of(path)));
    const std::string partial = fmt::format("{}{}{}", path, kPartialSuffix, random_.next());
    auto file = files_.open(partial, env::OpenMode::create);
    RETURN_IF_ERROR(file.status());
    return std::make_unique<FileUpload>(*this, path, partial, *std::move(file));
  }

  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    RETURN_IF_ERROR(check_running());
    const auto file = files_.open(root_ + name, env::OpenMode::read);
    if (absl::IsNotFound(file.status())) RETURN_IF_ERROR(check_root());
    RETURN_IF_ERROR(file.status());
    const absl::StatusOr<uint64_t> length = (*file)->size();
    RETURN_IF_ERROR(length.status());
    std::string bytes(std::min<uint64_t>(size, *length - std::min(*length, offset)), '\0');
    const absl::StatusOr<size_t> count = (*file)->read_at(offset, bytes.data(), bytes.size());
    RETURN_IF_ERROR(count.status());
    bytes.resize(*count);
    return bytes;
  }

  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    auto names = files_.list(root_ + directory);
    if (names.ok()) return names;
    RETURN_IF_ERROR(check_root());
    const bool is_absent =
        absl::IsNotFound(names.status()) ||
        (!directory.empty() && !files_.is_directory(root_ + directory.substr(0, directory.size() - 1)).value_or(true));
    return is_absent ? std::vector<std::string>() : names;
  }

  absl::Status remove(const std::vector<std::string>& names) override {
    absl::Status result;
    for (const std::string& name : names) {
      RETURN_IF_ERROR(check_running());
      result.Update(remove_file(name));
    }
    return result;
  }

  void cancel() override { cancelled_ = true; }

 private:
  class FileUpload final : public Upload {
   public:
    FileUpload(DirectoryStore& store, std::string path, std::string partial, std::unique_ptr<env::File> file)
        : store_(store), path_(std::move(path)), partial_(std::move(partial)), file_(std::move(file)) {}
    ~FileUpload() override {
      if (!is_finished_) store_.remove_file(partial_.substr(store_.root_.size())).IgnoreError();
    }

    absl::Status write(std::string_view bytes) override {
      RETURN_IF_ERROR(store_.check_running());
      const absl::StatusOr<env::DiskSpace> space = store_.files_.disk_space(store_.root_);
      if (space.ok() && space->total_bytes != 0 && space->available_bytes < 4 * space->low_bytes() + bytes.size())
        return absl::ResourceExhaustedError(fmt::format("the disk of {} is nearly full", store_.root_));
      return env::write_gradually(*file_, std::exchange(size_, size_ + bytes.size()), bytes);
    }

    absl::Status finish() override {
      RETURN_IF_ERROR(file_->sync());
      file_.reset();
      RETURN_IF_ERROR(env::rename_durably(store_.files_, partial_, path_));
      is_finished_ = true;
      return absl::OkStatus();
    }

   private:
    DirectoryStore& store_;
    const std::string path_, partial_;
    std::unique_ptr<env::File> file_;
    uint64_t size_ = 0;
    bool is_finished_ = false;
  };

  absl::Status check_running() const { return cancelled_ ? absl::CancelledError("stopped") : absl::OkStatus(); }

  // As in a bucket, directories disappear with their last object.
  absl::Status remove_file(const std::string& name) {
    if (const absl::Status status = files_.remove(root_ + name); !absl::IsNotFound(status)) RETURN_IF_ERROR(status);
    std::string directory = env::parent_of(name);
    while (directory != "." && files_.remove(root_ + directory).ok()) directory = env::parent_of(directory);
    return absl::OkStatus();
  }

  absl::Status check_root() {
    const absl::StatusOr<bool> exists = files_.exists(root_);
    if (exists.value_or(true)) return exists.status();
    return failed_precondition(
        fmt::format("the directory {} doesn't exist; mount it, or create it for a new backup", root_));
  }

  absl::Status make_directory(const std::string& path) {
    const absl::StatusOr<bool> exists = files_.exists(path);
    const std::string parent = env::parent_of(path);
    if (exists.value_or(true) || parent == path) return exists.status();
    RETURN_IF_ERROR(make_directory(parent));
    RETURN_IF_ERROR(files_.create_directories(path));
    return files_.sync_directory(parent);
  }

  env::FileSystem& files_;
  env::RandomSource& random_;
  const std::string root_;
  std::atomic<bool> cancelled_ = false;
};

}  // namespace

absl::Status put_object(ObjectStore& store, const std::string& name, std::string_view bytes) {
  const auto upload = store.create(name);
  RETURN_IF_ERROR(upload.status());
  RETURN_IF_ERROR((*upload)->write(bytes));
  return (*upload)->finish();
}

// In this order, an object that is written meanwhile doesn't look deleted.
absl::StatusOr<bool> has_deleted_objects(ObjectStore& store, const std::string& directory) {
  const auto all = store.list_with_deleted(directory);
  if (all.ok() ? all->empty() : absl::IsUnimplemented(all.status())) return false;
  RETURN_IF_ERROR(all.status());
  ASSIGN_OR_RETURN(const std::vector<std::string> live, store.list(directory));
  return !std::ranges::includes(live, *all);
}

std::unique_ptr<ObjectStore> open_directory_store(env::FileSystem& files, env::RandomSource& random, std::string path) {
  return std::make_unique<DirectoryStore>(files, random, std::move(path));
}

}  // namespace holdfast::backup
