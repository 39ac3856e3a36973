// Parses what comes from the member's own machine: the input of `holdfastctl txn`, system files, the small files of a
// data directory, and the index snapshot. The first byte selects one of them.
#include <filesystem>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "absl/strings/str_split.h"
#include "backend/memory_engine.h"
#include "backup/ownership.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/text.h"
#include "base/wire.h"
#include "cluster/member_status.h"
#include "datadir/data_format.h"
#include "datadir/file_names.h"
#include "datadir/member_identity.h"
#include "datadir/member_records.h"
#include "kv_syntax/kv_requests.h"
#include "kv_syntax/txn_script.h"
#include "member/backup_restore.h"
#include "mvcc/index_snapshot.h"
#include "mvcc/store.h"
#include "net/resolver_files.h"
#include "os/allocator.h"
#include "os/default_host.h"
#include "os/prometheus_metrics.h"
#include "os/resources.h"
#include "sim/literal_addresses.h"
#include "sim/sim_disk.h"
#include "startup/copy_check.h"
#include "test/fuzz/counting_random.h"
#include "test/storage/wal/wal_fixture.h"
#include "test/support/scripted_dialog.h"
#include "test/support/temporary_directory.h"

namespace {

using namespace holdfast;

void parse_arguments(const std::string& line) {
  member::parse_restore_choice(line).IgnoreError();
  CHECK(kv_syntax::split_words(go_quote(line)) == std::vector{line});
  ScriptedDialog dialog;
  try {
    if (line.contains('|'))
      kv_syntax::parse_txn_script(std::vector<std::string>(absl::StrSplit(line, '|')), dialog);
    else if (line.find('(') < line.find(' '))
      kv_syntax::parse_compare(line);
    else
      kv_syntax::parse_operation(line, dialog);
  } catch (const cli::Exit& exit) {
    CHECK(exit.code != cli::kExitSuccess && !exit.error.empty());
  }
}

// Each parser skips the lines that are meant for the others.
void parse_system_files(const std::string& text) {
  const net::ResolverSettings settings = net::parse_resolv_conf(std::istringstream(text));
  CHECK(settings.attempts * settings.timeout_seconds > 0 && settings.dots_min >= 0);
  for (const auto& [address, name] : net::parse_hosts(std::istringstream(text)))
    CHECK(!name.empty() && name.find('#') == std::string::npos);

  static const TemporaryDirectory root;
  std::filesystem::remove(root.file("text"));  // ext4 would flush a file that is overwritten
  const std::string path = root.write("text", text);
  if (std::filesystem::create_directories(root.file("proc/self/net")) &&
      std::filesystem::create_directory(root.file("proc/net")))
    for (const char* name : {"proc/self/cgroup", "proc/self/mountinfo", "cpu.max", "cpu.cfs_quota_us",
                             "cpu.cfs_period_us", "memory.max", "memory.limit_in_bytes", "proc/self/stat",
                             "proc/self/net/netstat", "proc/stat", "proc/net/route", "proc/net/ipv6_route"})
      std::filesystem::create_symlink(path, root.file(name));
  CHECK(os::cgroup_cpu_quota(root.path()) != 0U && os::cgroup_memory_limit(root.path()) != 0U);
  os::read_process_usage(root.path());
  os::find_default_host(root.path()).IgnoreError();
  std::istringstream dump(text);
  os::parse_heap_dump(dump);
}

void parse_state_files(const std::string& text) {
  const cluster::MemberConfig config{.data_dir = "/data"};
  sim::SimDisk disk(1);
  const auto write = [&](const std::string& path, const std::string& bytes) {
    CHECK((*disk.open(path, env::OpenMode::create))->write_at(0, bytes).ok());
  };
  CHECK(disk.create_directories(config.member_dir()).ok());
  write("/data/next-member-id", text + " " + cluster::token_digest(config.name + "="));
  write("/data/member/backup", text);
  write("/data/member/last-start", text + cluster::token_digest(text) + "\n");
  write("/data/member/format-" + text.substr(0, text.find('/')), "");
  CountingRandom random;
  CHECK(datadir::next_id(disk, random, config).value_or(MemberId(1)) != MemberId());
  backup::read_backup_record(disk, config.member_dir());
  sim::LiteralAddresses names;
  startup::check_for_copy(wal::TestWorld(disk).world, names, config).IgnoreError();
  datadir::check_data_format(disk, config).IgnoreError();
  datadir::classify_file(text);
}

// Reads an entry of etcd's WAL, as a migration does.
void parse_etcd_entry(const std::string& bytes) {
  const auto engine = backend::make_memory_engine(std::make_shared<backend::MemoryImage>());
  const raft::Entry entry = wal::entry(1, 1, bytes);
  datadir::correct_members(*engine, {}, {&entry, 1}, datadir::UnknownMember::refused).IgnoreError();
}

// Adds a valid checksum. The rewritten chunk must list the same revisions.
void parse_index_chunk(std::string chunk, uint64_t format) {
  wire::append_be64(chunk, format << 32 | crc32c(chunk));
  const std::string key(backend::RevisionKeyBytes(backend::RevisionPair{2, 0}));
  const auto engine = backend::make_memory_engine(std::make_shared<backend::MemoryImage>());
  CHECK(engine
            ->commit([&](backend::Engine::Writer& writer) {
              writer.put(backend::Bucket::index, key, chunk);
              writer.put(backend::Bucket::key, key, "\n\1a");
            })
            .ok());
  const auto state = engine->make_reader();
  state->begin();
  size_t records = 0;
  const auto count = [&](const mvcc::RecordSummary&) { ++records; };
  CHECK(!mvcc::visit_summaries(*state, [](const absl::Status&) {}, count).ok() || records == 1);
  mvcc::contradicts_index_snapshot(*state, key, "");
  mvcc::kRecordFormat.revision_of(chunk);

  std::vector<backend::RevisionKey> before, after;
  mvcc::visit_indexed_records(chunk, [&](const auto& id, auto) { before.push_back(id); });
  std::string from;
  for (const auto& put : mvcc::upgrade_index_snapshot(*state, from).puts)
    mvcc::visit_indexed_records(put.value, [&](const auto& id, auto) { after.push_back(id); });
  // Records with long keys aren't visited, and a rewrite may reclassify a key.
  CHECK(before.size() != after.size() || chunk.size() > 512 || before == after);
  state->end();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  constexpr uint64_t kHashFormat = 0x48415348;
  if (size == 0) return 0;
  const std::string text(reinterpret_cast<const char*>(data) + 1, size - 1);
  const int kind = data[0] % 6;
  if (kind == 0) parse_arguments(text);
  if (kind == 1) parse_system_files(text);
  if (kind == 2) parse_state_files(text);
  if (kind == 3) parse_etcd_entry(text);
  if (kind >= 4) parse_index_chunk(text, kind == 4 ? kHashFormat : 0);
  return 0;
}
