#include "os/unix_groups.h"

#include <grp.h>
#include <pwd.h>

#include <cstdio>
#include <memory>

namespace holdfast::os {

namespace {

// One entry of /etc/passwd or /etc/group, and the storage of its strings.
template <class Entry>
struct AccountEntry {
  static constexpr size_t kBytesMax = 1 << 20;  // a group of 50,000 users

  bool find(const char* path, int (*read)(FILE*, Entry*, char*, size_t, Entry**), const auto& is_wanted) {
    FILE* const file = std::fopen(path, "re");
    if (file == nullptr) return false;
    bool is_found = false;
    for (Entry* next = nullptr; !is_found && read(file, &entry, strings.get(), kBytesMax, &next) == 0;)
      is_found = is_wanted(entry);
    std::fclose(file);
    return is_found;
  }

  Entry entry{};
  const std::unique_ptr<char[]> strings = std::make_unique_for_overwrite<char[]>(kBytesMax);
};

}  // namespace

bool is_in_group(uid_t user, std::string_view group) {
  AccountEntry<passwd> account;
  AccountEntry<struct group> members;
  if (!account.find("/etc/passwd", fgetpwent_r, [&](const passwd& each) { return each.pw_uid == user; }) ||
      !members.find("/etc/group", fgetgrent_r, [&](const struct group& each) { return each.gr_name == group; }))
    return false;
  for (char** name = members.entry.gr_mem; *name != nullptr; ++name)
    if (std::string_view(*name) == account.entry.pw_name) return true;
  return account.entry.pw_gid == members.entry.gr_gid;
}

}  // namespace holdfast::os
