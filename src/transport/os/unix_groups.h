// Looks up the groups of local accounts. A static binary can't use NSS, so only /etc/passwd and /etc/group count.
#pragma once

#include <sys/types.h>

#include <string_view>

namespace holdfast::os {

// True if `group` is the primary group of `user`, or lists it. Reads both files. Any thread.
bool is_in_group(uid_t user, std::string_view group);

}  // namespace holdfast::os
