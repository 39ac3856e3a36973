#include "apps/offline/snapshot_commands.h"

#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"
#include "net/system_name_resolver.h"

namespace holdfast::utl {

std::vector<Value> values_of(const recovery::HashKv& hash) {
  return {number("hash", "hash", "Hash", hash.hash),
          number("hash revision", "hashRevision", "Hash revision", hash.revision),
          number("compact revision", "compactRevision", "Compact revision", hash.compact_revision)};
}

std::vector<Value> values_of(const recovery::SnapshotStatus& s) {
  Value hash = number("hash", "hash", "Hash", s.hash);
  hash.readable = fmt::format("{:x}", s.hash);
  Value size = number("total size", "totalSize", "Size", s.total_bytes);
  size.readable = human_bytes(s.total_bytes);
  return {hash, number("revision", "revision", "Revision", s.revision),
          number("total keys", "totalKey", "Keys", s.total_keys), size,
          Value{"version", "version", "Version", s.version, s.version, true}};
}

std::vector<cli::Flag> new_member_flags(offline::RestoreOptions& options) {
  return {{"wal-dir", &options.dir.wal_dir, "WAL `DIRECTORY` (default: inside the data directory)"},
          {"name", &options.name, "name of the member"},
          {"initial-cluster", &options.initial_cluster, "all members of the new cluster, as `NAME=URL,...`"},
          {"initial-cluster-token", &options.token, "unique token for the new cluster"},
          {"initial-advertise-peer-urls", &options.advertise_peer_urls,
           "peer `URLS` at which other members reach this member"}};
}

cli::Command restore_command(std::string_view program) {
  struct State {
    offline::RestoreOptions options;
    uint64_t initial_map_bytes = 0;
  };
  const auto state = std::make_shared<State>();  // shared by the flags and the function
  offline::RestoreOptions& restore = state->options = offline::RestoreOptions::for_program(program);
  cli::Command command{
      .usage = "restore <filename> --data-dir {output dir} [options]",
      .summary = "Restore a snapshot into a new data directory",
      .description =
          "Restore a snapshot into the data directory of one member of a new cluster. Run this command for each member "
          "with the same --initial-cluster. Then start each member with the flags that you restored it with.\n\n"
          "The new cluster gets its own ID and a higher revision, so that old members and clients notice the restore. "
          "Under the names etcdutl and etcdctl, the defaults are etcd's.",
      .flags = {{"data-dir", &restore.dir.path, "`DIRECTORY` to create; the default is NAME.etcd"},
                {"skip-hash-check", &restore.skip_hash_check,
                 "skip the integrity check; required for a database file copied from a data directory"},
                {"bump-revision", &restore.bump_revision,
                 "add `N` to the revision, instead of taking it from the clock at the first start; 0 keeps the "
                 "revision and the history"},
                {"mark-compacted", &restore.mark_compacted,
                 "mark all earlier revisions as compacted, so that clients must restart their watches"},
                {"users-from", &restore.users_file,
                 "take the users, roles and passwords from this newer snapshot or database `FILE`"},
                {"initial-memory-map-size", &state->initial_map_bytes,
                 "ignored; accepted for compatibility with etcdutl"}},
      .run = [state](const cli::Arguments& arguments) {
        state->options.file = only_file(arguments, "snapshot restore");
        Console console;
        net::SystemNameResolver names;
        expect(offline::restore_snapshot(console.environment(), names, state->options));
        fmt::print(stderr, "added member {} of the new cluster {}\n", printable_text(state->options.name),
                   escape_controls(state->options.initial_cluster));
      }};
  for (cli::Flag& flag : new_member_flags(restore)) command.flags.push_back(std::move(flag));
  return command;
}

}  // namespace holdfast::utl
