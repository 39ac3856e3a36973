// hash_state() hashes the replicated state other than the key-value data, so that members can be compared.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "backend/backend.h"

namespace holdfast::apply {

// Returns a CRC-32C for each part of the state: "users", "passwords", "roles", "auth settings", "members", "alarms",
// "versions", and "leases/0" to "leases/63". The leases are split by their IDs, so that most parts can be compared
// while some leases change. Reads all of these records, so it may block.
std::map<std::string, uint32_t> hash_state(backend::ReadView& view);

}  // namespace holdfast::apply
