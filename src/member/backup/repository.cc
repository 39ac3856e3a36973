#include "backup/repository.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "backup/key_file.h"
#include "backup/manifestless_format.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "json/struct_codec.h"

namespace holdfast::backup {

namespace {

constexpr size_t kManifestsTriedMax = 100, kDirectoriesTriedMax = 100;
constexpr uint64_t kGenerationsKept = 10;
constexpr std::string_view kImportCommand = "`holdfastutl backup import`";
constexpr std::string_view kMayBeDeleted = "the store lists no backup, but doesn't tell whether one was deleted";

// "manifest/000000000007-NONCE-MAC", or "manifest/000000000007-NONCE-claim-MAC".
struct ManifestName {
  uint64_t generation = 0;
  bool is_claim = false;
  std::string timeline;  // with a slash, if it is a copy
  std::string name;      // without the timeline
};

absl::StatusOr<std::vector<ManifestName>> list_manifests(ObjectStore& store, const std::string& timeline = "") {
  constexpr size_t kDigits = 12, kBytes = kDigits + 2 * size_t{17};
  const auto files = store.list(timeline + kManifestDirectory);
  RETURN_IF_ERROR(files.status());
  std::vector<ManifestName> names;
  for (const std::string& file : *files) {
    ManifestName name{0, file.contains("-claim-"), timeline, kManifestDirectory + file};
    if (file.size() == kBytes + (name.is_claim ? 6 : 0) &&
        std::from_chars(file.data(), &file[kDigits], name.generation).ptr == &file[kDigits])
      names.push_back(std::move(name));
  }
  return names;
}

// While a repository is being created, a rival signs with a key of its own.
bool counts(const Repository& repository, const ManifestName& name) {
  return repository.manifest.timelines.empty() || repository.keys.has_signed(name.name);
}

uint64_t highest_generation(const Repository& repository, const std::vector<ManifestName>& names, bool of_claims) {
  uint64_t highest = 0;
  for (const ManifestName& each : names)
    if (each.is_claim == of_claims && counts(repository, each)) highest = std::max(highest, each.generation);
  return highest;
}

std::string random_key(env::SecretRandom& random) {
  std::string key(kKeyBytes, '\0');
  random.fill(key.data(), key.size());
  return key;
}

std::string with_checksum(const std::string& json, const std::string& secrets) {
  return fmt::format("{}\n{}\n{:08x}\n", json, secrets, crc32c_extend(0, json + secrets));
}

std::string encode_manifest(const Repository& repository, const std::string& name,
                            const std::optional<std::string>& key) {
  const std::string json = json::write_record(repository.manifest);
  std::string secrets = repository.keys.names;
  for (const std::string& each : repository.keys.data) secrets += each;
  CHECK(!key == repository.keys.data.empty());
  if (key) CHECK(run_cipher(Direction::encrypt, derive_key(*key, name + json), 0, secrets.append(kTagBytes, '\0')));
  return with_checksum(json, absl::Base64Escape(secrets));
}

absl::Status wrong_key(uint64_t needed, const UserKeys& keys) {
  if (needed == 0)
    return absl::UnauthenticatedError(
        "the backup isn't encrypted, but --backup-key-file is set. An encrypted backup needs a new --backup-url");
  if (keys.empty())
    return absl::UnauthenticatedError("the backup is encrypted; specify its key with --backup-key-file");
  return absl::UnauthenticatedError(
      fmt::format("the backup needs the key {:016x}, but --backup-key-file has the wrong key {:016x}. To finish a key "
                  "rotation, use "
                  "--backup-key-file=NEW,OLD",
                  needed, key_id(keys)));
}

absl::StatusOr<Repository> read_manifest(ObjectStore& store, const ManifestName& name, const UserKeys& keys,
                                         Trust trust) {
  absl::Status corrupt = absl::DataLossError(fmt::format("the manifest {}{} is corrupt", name.timeline, name.name));
  const absl::StatusOr<std::string> text = store.read(name.timeline + name.name, 0, kRangeBytes);
  if (!text.ok()) return absl::IsNotFound(text.status()) ? corrupt : text.status();
  std::vector<std::string> lines = absl::StrSplit(*text, absl::MaxSplits('\n', 2));
  lines.resize(2);
  const std::optional<Manifest> manifest = json::read_record<Manifest>(lines[0]);
  std::string secrets;
  if (!manifest || *text != with_checksum(lines[0], lines[1]) || !absl::Base64Unescape(lines[1], &secrets) ||
      std::ranges::any_of(manifest->timelines, [](const Timeline& each) { return timeline_number(each.name) == 0; }))
    return corrupt;
  if (manifest->format > Manifest().format)
    return absl::UnimplementedError("the backup needs a later version of Holdfast");
  Repository repository{.manifest = *manifest, .generation = name.generation};
  if (const std::optional<std::string> key = find_key(keys, manifest->key)) {
    if (!run_cipher(Direction::decrypt, derive_key(*key, name.name + lines[0]), 0, secrets)) return corrupt;
    secrets.resize(secrets.size() - kTagBytes);
  } else if (manifest->key != 0 || !keys.empty()) {
    if (trust == Trust::unverified && keys.empty()) return repository;
    return wrong_key(manifest->key, keys);
  }
  repository.keys.names = secrets.substr(0, kKeyBytes);
  for (size_t at = kKeyBytes; at < secrets.size(); at += kKeyBytes)
    repository.keys.data.push_back(secrets.substr(at, kKeyBytes));
  if (secrets.empty() || repository.keys.data.empty() != keys.empty() || !repository.keys.has_signed(name.name))
    return corrupt;
  return repository;
}

// Tries the newest first. Only a manifest that opens can tell which of the newer ones are authentic.
absl::StatusOr<Repository> read_newest(ObjectStore& store, std::vector<ManifestName> names, const UserKeys& keys,
                                       Trust trust) {
  std::erase_if(names, [](const ManifestName& each) { return each.is_claim; });
  std::ranges::stable_sort(names, std::greater(), &ManifestName::generation);
  std::vector<absl::Status> errors;
  for (const ManifestName& name : names) {
    // Only its copy can stand in for a manifest that the store fails to return.
    if (const auto outage = std::ranges::find_if(errors, absl::IsUnavailable);
        outage != errors.end() && names[static_cast<size_t>(outage - errors.begin())].name != name.name)
      return *outage;
    absl::StatusOr<Repository> found = read_manifest(store, name, keys, trust);
    if (absl::IsCancelled(found.status())) return found;
    if (!found.ok()) {
      errors.push_back(found.status());
      if (errors.size() == kManifestsTriedMax) break;
      continue;
    }
    const int copies = found->manifest.timelines.empty() ? 1 : 2;
    found->is_unsettled = std::ranges::count(names, name.name, &ManifestName::name) < copies;
    for (size_t i = 0; i < errors.size(); ++i) {
      found->is_unsettled |= counts(*found, names[i]);
      if (trust == Trust::newest && names[i].generation > name.generation && found->keys.has_signed(names[i].name))
        return errors[i];
    }
    return found;
  }
  if (errors.empty()) return absl::NotFoundError("there is no manifest");
  if (const auto outage = std::ranges::find_if(errors, absl::IsUnavailable); outage != errors.end()) return *outage;
  // While a manifest couldn't be read, the repository isn't known to be lost.
  const auto unread = std::ranges::find_if(
      errors, [](const absl::Status& each) { return !absl::IsDataLoss(each) && !absl::IsUnauthenticated(each); });
  return absl::IsDataLoss(errors.front()) && unread != errors.end() ? *unread : errors.front();
}

// Returns the error for a store without a repository.
absl::Status explain_vacancy(const absl::StatusOr<bool>& was_deleted) {
  if (is_final(was_deleted.status()))
    return failed_precondition(
        fmt::format("{}. On S3, allow s3:ListBucketVersions: {}", kMayBeDeleted, message(was_deleted.status())));
  RETURN_IF_ERROR(was_deleted.status());
  if (!*was_deleted) return absl::NotFoundError("there is no backup at this URL");
  return absl::DataLossError(
      "the backup was deleted, but the bucket has its versions. To restore them, add as-of=TIME to the URL, with a "
      "time before the deletion. On Azure, undelete the blobs instead");
}

}  // namespace

uint64_t key_id(const UserKeys& keys) { return keys.empty() ? 0 : short_mac(keys.front(), "key ID") | 1; }

uint64_t timeline_number(std::string_view name) {
  uint32_t number = 0, suffix = 0;
  const char* const dash = std::from_chars(name.begin(), name.end(), number).ptr;
  if (dash != name.end()) std::from_chars(dash + 1, name.end(), suffix, 16);
  return name == fmt::format("{}-{:08x}", number, suffix) ? number : 0;
}

const Timeline* Manifest::find(const std::string& timeline) const {
  const auto found = std::ranges::find(timelines, timeline, &Timeline::name);
  return found == timelines.end() ? nullptr : &*found;
}

bool Manifest::is_contested() const { return std::ranges::count(timelines, false, &Timeline::has_ended) > 1; }

absl::StatusOr<Repository> open_repository(ObjectStore& store, const UserKeys& keys, Trust trust) {
  ASSIGN_OR_RETURN(const auto root, store.list(""));
  absl::StatusOr<Repository> repository = read_repository(store, root, keys, trust);
  if (repository.ok() ? !repository->manifest.timelines.empty() : !is_vacant(repository.status())) return repository;
  ASSIGN_OR_RETURN(const auto histories, manifestless::list_histories(store, root));
  if (!histories.empty())
    return failed_precondition(
        fmt::format("this backup has an earlier format, without a manifest. Convert it by running {} with the same "
                    "--backup-url and --backup-key-file; if the store is read-only, add --into=NEW_URL",
                    kImportCommand));
  if (repository.ok() && repository->manifest.format == Manifest::kUnfinishedImport)
    return failed_precondition(
        fmt::format("an import into this URL is unfinished. To continue it, run {} again", kImportCommand));
  if (!absl::IsNotFound(repository.status())) return repository;
  return explain_vacancy(manifestless::has_deleted_history(store));
}

bool is_vacant(const absl::Status& status) {
  return absl::IsNotFound(status) || (absl::IsFailedPrecondition(status) && message(status).starts_with(kMayBeDeleted));
}

bool needs_import(const absl::Status& status) {
  return absl::IsFailedPrecondition(status) && message(status).contains(kImportCommand);
}

absl::StatusOr<Repository> read_repository(ObjectStore& store, const std::vector<std::string>& root,
                                           const UserKeys& keys, Trust trust) {
  std::vector<std::string> directories = root;
  std::erase_if(directories, [](const std::string& name) { return timeline_number(name) == 0; });
  std::ranges::stable_sort(directories, std::greater(), timeline_number);
  const auto originals = list_manifests(store);
  RETURN_IF_ERROR(originals.status());
  std::vector<ManifestName> names = *originals;
  absl::Status refusal;
  for (size_t i = 0; i < std::min(directories.size(), kDirectoriesTriedMax) && names.size() == originals->size(); ++i) {
    const auto copies = list_manifests(store, directories[i] + "/");
    if (!is_final(copies.status())) RETURN_IF_ERROR(copies.status());
    refusal.Update(copies.status());
    if (copies.ok()) names.insert(names.end(), copies->begin(), copies->end());
  }
  absl::StatusOr<Repository> repository = read_newest(store, std::move(names), keys, trust);
  if (absl::IsNotFound(repository.status()) || absl::IsDataLoss(repository.status())) RETURN_IF_ERROR(refusal);
  if (absl::IsNotFound(repository.status()))
    repository = explain_vacancy(has_deleted_objects(store, kManifestDirectory));
  if (is_vacant(repository.status()) && !directories.empty())
    return absl::DataLossError(
        fmt::format("the backup has the timeline {}, but no manifest. Check its mount. If it is permanently lost, "
                    "create a new one with `holdfastctl backup adopt`",
                    directories.front()));
  if (!repository.ok()) return repository;
  repository->highest_generation = highest_generation(*repository, *originals, false);
  repository->is_unsettled |= highest_generation(*repository, *originals, true) > repository->generation;
  repository->directories = std::move(directories);
  return repository;
}

Repository new_repository(const UserKeys& keys, int64_t now, env::SecretRandom& random) {
  Repository repository{.manifest = {.id = key_id({random_key(random)}), .created = now},
                        .keys = {.names = random_key(random)}};
  if (!keys.empty()) rotate_key(repository, keys, random);
  return repository;
}

void rotate_key(Repository& repository, const UserKeys& keys, env::SecretRandom& random) {
  repository.manifest.key = key_id(keys);
  repository.keys.data.push_back(random_key(random));
}

// Each writer stores something before it lists, so at least one of two rivals sees the other (as in Disk Paxos). A
// manifest that arrives late has a lower generation than whatever was stored after its claim.
absl::Status update_repository(ObjectStore& store, Repository& repository, const UserKeys& keys,
                               env::SecretRandom& random) {
  absl::Status conflict = absl::AbortedError("another member or command is changing the manifest; try again");
  const std::optional<std::string> key = find_key(keys, repository.manifest.key);
  if (!key && repository.manifest.key != 0) return wrong_key(repository.manifest.key, keys);
  auto names = list_manifests(store);
  RETURN_IF_ERROR(names.status());
  const uint64_t highest = highest_generation(repository, *names, false);
  if (highest > std::exchange(repository.highest_generation, highest)) return conflict;
  const uint64_t generation = 1 + std::max({repository.generation, repository.highest_generation,
                                            highest_generation(repository, *names, true)});
  const std::string stem =
      fmt::format("{}{:012}-{:016x}", kManifestDirectory, generation, key_id({random_key(random)}));
  const std::string claim = repository.keys.sign(stem + "-claim"), name = repository.keys.sign(stem);
  const std::string text = encode_manifest(repository, name, key);
  for (const std::string& written : {claim, name}) {
    RETURN_IF_ERROR(put_object(store, written, written == claim ? "\n" : text));
    names = list_manifests(store);
    RETURN_IF_ERROR(names.status());
    if (std::ranges::count(*names, written, &ManifestName::name) == 0)
      return failed_precondition(fmt::format("the store doesn't list {} right after it was written", written));
    const auto is_rival = [&](const ManifestName& each) {
      return !each.name.starts_with(stem) && counts(repository, each) &&
             each.generation > (each.is_claim ? generation - 1 : repository.highest_generation);
    };
    if (std::ranges::any_of(*names, is_rival)) return conflict;
  }
  RETURN_IF_ERROR(read_manifest(store, {generation, false, "", name}, keys, Trust::newest).status());
  const std::string timeline =
      repository.manifest.timelines.empty() ? "" : repository.manifest.timelines.back().name + "/";
  if (!timeline.empty()) RETURN_IF_ERROR(put_object(store, timeline + name, text));
  repository.generation = repository.highest_generation = generation;
  repository.is_unsettled = false;
  std::vector<std::string> old;
  for (const ManifestName& each : *names)
    if (each.generation + kGenerationsKept <= generation && repository.keys.has_signed(each.name))
      old.insert(old.end(), {timeline + each.name, each.name});
  if (!old.empty()) store.remove(old).IgnoreError();  // the next update tries again
  return absl::OkStatus();
}

}  // namespace holdfast::backup
