// Finds the operator's key that sealed a stored object. load_keys() in repository.h reads the keys. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "backup/repository.h"

namespace holdfast::backup {

// Returns the secret whose key_id() is `id`. Backups exist whose secret includes the byte order mark and line ends of a
// key file from Windows, so it also tries each key in these forms.
std::optional<std::string> find_key(const UserKeys& keys, uint64_t id);

}  // namespace holdfast::backup
