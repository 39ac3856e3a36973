#include "os/file_owners.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>

#include "fmt/format.h"

namespace holdfast::os {

namespace {
constexpr int kLevels = 3;  // member/snap/db
std::string path_of(int descriptor) { return fmt::format("/proc/self/fd/{}", descriptor); }
}  // namespace

FileOwners::FileOwners(const std::vector<std::string>& directories, Logger& log) : log_(log) {
  for (const std::string& path : directories)
    if (const int directory = open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC); directory >= 0)
      directories_.push_back(directory);
  for (const int directory : directories_)
    for_each_file(directory, kLevels,
                  [this](const Place& place, auto&, const struct stat& file, int) { before_[place] = file; });
}

FileOwners::~FileOwners() {
  const auto restore = [this](const Place& place, const struct stat& parent, const struct stat& file, int descriptor) {
    const auto old = before_.find(place);
    if (old != before_.end() && old->second.st_ino == file.st_ino) return;
    if (!S_ISDIR(file.st_mode) && !(S_ISREG(file.st_mode) && file.st_nlink == 1)) return;
    const bool replaces = old != before_.end() && S_ISREG(old->second.st_mode) && S_ISREG(file.st_mode);
    const struct stat& model = replaces ? old->second : parent;
    if ((replaces && chmod(path_of(descriptor).c_str(), model.st_mode & 0666) != 0) ||
        (geteuid() == 0 && file.st_uid == 0 &&
         fchownat(descriptor, "", model.st_uid, model.st_gid, AT_EMPTY_PATH) != 0))
      log_.warn(fmt::format("failed to restore the owner and mode of {}", std::get<std::string>(place)));
  };
  for (const int directory : directories_) {
    for_each_file(directory, kLevels, restore);
    close(directory);
  }
}

// Visits a directory before its files.
void FileOwners::for_each_file(int directory, int levels, Visitor visit) {
  struct stat parent{};
  if (levels == 0 || fstat(directory, &parent) != 0) return;
  std::error_code ignored;
  for (std::filesystem::directory_iterator at(path_of(directory), ignored), end; at != end; at.increment(ignored)) {
    const std::string name = at->path().filename();
    const int descriptor = openat(directory, name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (descriptor < 0) continue;
    if (struct stat file{}; fstat(descriptor, &file) == 0) {
      visit({parent.st_dev, parent.st_ino, name}, parent, file, descriptor);
      if (S_ISDIR(file.st_mode)) for_each_file(descriptor, levels - 1, visit);
    }
    close(descriptor);
  }
}

}  // namespace holdfast::os
