#include "apply/state_hashes.h"

#include <algorithm>
#include <array>

#include "auth/auth_store.h"
#include "base/crc32c.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "lease/lessor.h"
#include "membership/cluster.h"

namespace holdfast::apply {

namespace {

using backend::Bucket;

constexpr size_t kLeaseParts = 64;
// Each member raises a short TTL to its own minimum, which follows from its election timeout of at most 50 s.
constexpr int64_t kTtlKeptByAll = 75;

void add_record(uint32_t& hash, std::string_view key, std::string_view value) {
  std::string sizes;
  wire::append_be64(sizes, key.size());
  wire::append_be64(sizes, value.size());
  hash = crc32c_extend(crc32c_extend(crc32c_extend(hash, sizes), key), value);
}

// A record that etcd wrote may have the same content in other bytes.
std::string canonical_record(Bucket bucket, std::string_view value) {
  if (bucket == Bucket::members)
    if (const auto member = membership::parse_member(value)) return membership::to_json(*member);
  if (bucket == Bucket::auth_users)
    if (auto user = auth::parse_user(value)) {
      user->password.clear();
      return auth::encode(*user);
    }
  if (bucket == Bucket::auth_roles)
    if (const auto role = auth::parse_role(value)) return auth::encode(*role);
  return std::string(value);
}

}  // namespace

std::map<std::string, uint32_t> hash_state(backend::ReadView& view) {
  static constexpr std::pair<Bucket, const char*> kParts[] = {{Bucket::auth_users, "users"},
                                                              {Bucket::auth_roles, "roles"},
                                                              {Bucket::members, "members"},
                                                              {Bucket::members_removed, "members"},
                                                              {Bucket::alarm, "alarms"}};
  std::map<std::string, uint32_t> hashes;
  for (const auto& part : kParts) {
    uint32_t& hash = hashes[part.second];
    view.scan(part.first, {}, {}, [&](std::string_view key, std::string_view value) {
      add_record(hash, key, canonical_record(part.first, value));
      return true;
    });
  }
  // Hashed separately from the users, because each etcd 3.4 member hashed a password with its own salt.
  uint32_t& passwords = hashes["passwords"];
  view.scan(Bucket::auth_users, {}, {}, [&](std::string_view, std::string_view value) {
    add_record(passwords, {}, auth::parse_user(value).value_or(auth::User()).password);
    return true;
  });
  // A new database may lack these records.
  add_record(hashes["auth settings"], view.get(Bucket::auth, auth::kEnabledKey).value_or(std::string(1, '\0')),
             view.get(Bucket::auth, auth::kRevisionKey).value_or(std::string(7, '\0') + '\1'));
  add_record(hashes["versions"], view.get(Bucket::cluster, membership::kClusterVersionKey).value_or(""),
             view.get(Bucket::cluster, membership::kDowngradeKey).value_or(""));

  // Checkpoints are left out, because only some members may store them.
  std::array<uint32_t, kLeaseParts> leases{};
  view.scan(Bucket::lease, {}, {}, [&](std::string_view key, std::string_view value) {
    const auto record = lease::parse_record(value);
    add_record(leases[crc32c_extend(0, key) % kLeaseParts], key,
               record ? std::to_string(std::max(record->ttl, kTtlKeptByAll)) : std::string(value));
    return true;
  });
  for (size_t i = 0; i < kLeaseParts; ++i) hashes[fmt::format("leases/{}", i)] = leases[i];
  return hashes;
}

}  // namespace holdfast::apply
