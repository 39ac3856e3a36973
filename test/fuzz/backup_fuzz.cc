// Parses what an object store may send, and the settings of a backup. Checksums, signatures and encryption are added
// here, because the fuzzer can't guess them. The first byte selects the parser, and the second holds the Options.
#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "backup/catalog.h"
#include "backup/ownership.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/wire.h"
#include "json/struct_codec.h"
#include "s3/aws_credentials.h"
#include "s3/s3_store.h"
#include "sim/memory_store.h"
#include "sim/sim_disk.h"
#include "test/manual_executor.h"

namespace {

using namespace holdfast;
using namespace holdfast::backup;

struct Options {
  bool is_encrypted, reader_has_key;
  Trust trust;
};

class BackupRun {
 public:
  explicit BackupRun(Options options) : options_(options) {
    if (options.is_encrypted) keys_.data = {key_};
  }

  // A valid batch must survive being encoded and stored as a log object.
  void try_batch(const std::string& bytes) {
    ObjectInfo info{.timeline = "1-00000001", .after = Index(1)};
    const auto batch = decode_batch(bytes, info.after);
    const bool is_valid = batch && !batch->entries.empty();
    std::string payload = is_valid ? "" : bytes;
    if (is_valid) {
      CHECK(batch->time_index.back().index >= batch->entries.back().index);
      info.end = position_of(batch->entries.back(), keys_);
      encode_time_index(batch->time_index, payload);
      for (const raft::Entry& entry : batch->entries) encode_entry(entry, payload);
    }
    SeededSecrets random;
    info.choose_name(keys_, random);
    auto writer = ObjectWriter::create(store_, keys_, info.name, random);
    CHECK(writer->write_frame("previous" + payload).ok() && writer->finish().ok());
    const auto read = read_log_object(store_, keys_, info);
    CHECK(read.ok() == is_valid);
    CHECK(!is_valid || (read->batch.entries == batch->entries && read->batch.time_index == batch->time_index));
  }

  // The input is an object's header, and frames with one byte for their length. What remains is appended unchanged.
  void try_frames(std::string_view bytes) {
    const std::string name = "object";
    std::string& object = objects_[name] = bytes.substr(0, 32);
    bytes.remove_prefix(object.size());
    const std::string key = derive_key(key_, name + object);
    uint32_t crc = crc32c(name + object);
    for (uint64_t count = 0; !bytes.empty() && static_cast<uint8_t>(bytes[0]) < bytes.size(); ++count) {
      std::string frame(bytes.substr(1, static_cast<uint8_t>(bytes[0])));
      bytes.remove_prefix(1 + frame.size());
      if (options_.is_encrypted) run_cipher(Direction::encrypt, key, count, frame.append(kTagBytes, '\0'));
      crc = crc32c_extend(crc, frame);
      wire::append_le64(object, uint64_t{crc} << 32 | frame.size());
      object += frame;
    }
    object += bytes;
    keys_.data = reader_keys();
    read_log_object(store_, keys_, {.name = name}).IgnoreError();
    read_back(store_, keys_, name).IgnoreError();
  }

  // Each line is an object: its name, and for a manifest its JSON and its secrets, separated by tabs. A name that ends
  // with "+" gets a signature instead.
  void try_repository(const std::string& text) {
    for (const absl::string_view line : absl::StrSplit(text, absl::MaxSplits('\n', 20))) {
      std::vector<std::string> parts = absl::StrSplit(line, absl::MaxSplits('\t', 2));
      std::string& name = parts[0];
      const size_t own = name.find(kManifestDirectory) == std::string::npos ? 0 : name.find(kManifestDirectory);
      if (name.ends_with('+')) name = name.substr(0, own) + keys_.sign(name.substr(own, name.size() - own - 1));
      objects_[name] = parts.size() == 3 ? manifest(name.substr(own), parts[1], parts[2]) : parts.back();
    }
    const auto repository = open_repository(store_, reader_keys(), options_.trust);
    if (!repository.ok()) return;
    CHECK(options_.is_encrypted || !options_.reader_has_key, "a manifest was accepted without its MAC");
    const Catalog catalog = read_catalog(store_, *repository);
    CHECK(revision_for_restore(catalog, repository->manifest, 100, 1) > Revision(0));
    for (const RestoreTarget& target : {RestoreTarget{}, {.time = 5}, {.revision = Revision(5)}}) {
      const auto timeline = choose_timeline(catalog, options_.trust == Trust::readable ? "1-00000001" : "", target);
      if (!timeline.ok()) continue;
      oldest_needed_snapshot((*timeline)->snapshots, {100, env::Duration(100)}, repository->manifest.retention);
      for (const ObjectInfo& snapshot : choose_snapshots(**timeline, target))
        check_chain((*timeline)->recent_logs, snapshot.end.index);
    }
  }

 private:
  UserKeys reader_keys() const { return options_.reader_has_key ? UserKeys{key_} : UserKeys(); }

  std::string manifest(const std::string& name, std::string json, std::string secrets) const {
    if (options_.is_encrypted) {
      json.replace(0, 1, fmt::format(R"({{"key":{},)", key_id({key_})));
      run_cipher(Direction::encrypt, derive_key(key_, name + json), 0, secrets.append(key_).append(kTagBytes, '\0'));
    }
    secrets = absl::Base64Escape(secrets);
    return fmt::format("{}\n{}\n{:08x}\n", json, secrets, crc32c(json + secrets));
  }

  // A restore relies on this when it looks up the last entry of one object in the next.
  static void check_chain(const Objects& logs, Index index) {
    const Index end = end_of_chain(logs, index);
    for (const ObjectInfo& log : chain_after(logs, index)) {
      CHECK(log.after <= index && index <= log.end.index);
      index = log.end.index;
    }
    CHECK(index == end);
  }

  const Options options_;
  const std::string key_ = std::string(kKeyBytes, 'k');
  RepositoryKeys keys_{.names = std::string(kKeyBytes, 'n')};
  sim::MemoryStore::Objects objects_;
  sim::MemoryStore store_{objects_};
};

template <class Record>
void try_record(std::string_view text) {
  const auto record = json::read_record<Record>(text);
  if (!record) return;
  const std::string written = json::write_record(*record);
  CHECK(json::write_record(json::read_record<Record>(written).value()) == written);
}

void try_url(std::string_view text) {
  const auto url = s3::parse_bucket_url(text);
  if (const auto service = s3::parse_service_url(url.ok() ? url->endpoint : text); service.ok())
    s3::is_aws_s3(*service);
}

void try_key_files(std::string_view text) {
  sim::SimDisk disk(1);
  CHECK((*disk.open("/a", env::OpenMode::create))->write_at(0, text).ok());
  load_keys(disk, "/a").IgnoreError();
  // This is the name of both files and of the profile.
  if (const auto settings = s3::AwsSettings::load(disk, [](const char*) { return "/a"; }); settings.ok())
    (void)(*settings)["region"];
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size < 2) return 0;
  const std::string bytes(reinterpret_cast<const char*>(data) + 2, size - 2);
  BackupRun run({(data[1] & 1) != 0, (data[1] & 2) != 0, static_cast<Trust>(data[1] / 4 % 3)});
  const int parser = data[0] % 8;
  if (parser == 0) run.try_batch(bytes);
  if (parser == 1) run.try_frames(bytes);
  if (parser == 2) run.try_repository(bytes);
  if (parser == 3) try_record<Manifest>(bytes);
  if (parser == 4) try_record<PeerState>(bytes);
  if (parser == 5) try_url(bytes);
  if (parser == 6) try_key_files(bytes);
  if (parser == 7) s3::parse_xml(bytes).value_or(s3::XmlTexts()).first("/Error/Code");
  return 0;
}
