#include "backend/lmdb/lmdb_engine.h"

#include <algorithm>
#include <atomic>

#include "backend/database_file.h"
#include "backend/lmdb/lmdb_env.h"
#include "backend/lmdb/lmdb_reader.h"
#include "backend/lmdb/lmdb_rebuild.h"
#include "backend/lmdb/lmdb_sweeps.h"
#include "backend/lmdb/lmdb_writer.h"
#include "backend/lmdb/unchecksummed_file.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/mutex.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backend {
namespace {

constexpr char kGuardSuffix[] = ".guard";
constexpr char kDefragmentSuffix[] = ".defrag";
constexpr char kSuccessorSuffix[] = ".successor";
constexpr char kImportSuffix[] = ".import-";

std::string refusal_path(const std::string& path) { return path + ".refused"; }

std::string import_path(const std::string& path, uint64_t id) {
  return fmt::format("{}{}{:016x}", path, kImportSuffix, id);
}

absl::Status remove_file(env::FileSystem& files, const std::string& path) {
  RETURN_IF_ERROR(files.remove_all(path));
  return files.remove_all(path + std::string(kLockSuffix));
}

// Opens an empty file whose commits aren't durable.
absl::StatusOr<std::shared_ptr<LmdbEnv>> create_env(LmdbOptions options, const char* suffix, env::FileSystem& files,
                                                    Logger& log) {
  options.path += suffix;
  options.sync = Sync::no;
  RETURN_IF_ERROR(remove_file(files, options.path));
  auto env = LmdbEnv::open(options, files, log);
  if (!env.ok()) remove_file(files, options.path).IgnoreError();
  return env;
}

// Gives the file of `env` the name options.path. After an error, the former file of that name is still there. The
// caller must then fsync the directory.
absl::Status move_env(LmdbEnv& env, const std::string& from, const LmdbOptions& options, env::FileSystem& files) {
  RETURN_IF_ERROR(env.settle());
  if (options.sync == Sync::yes) RETURN_IF_ERROR(env.sync());
  RETURN_IF_ERROR(env.become(options));
  RETURN_IF_ERROR(files.rename(from, options.path));
  files.rename(from + std::string(kLockSuffix), options.path + std::string(kLockSuffix)).IgnoreError();
  return absl::OkStatus();
}

// Returns the bytes in use, or those of the uncompressed records if they are more.
uint64_t expanded_bytes(const lmdb::FileState& state) {
  return std::max(state.used_pages() * state.meta.page_bytes, state.digests[lmdb::kKeyTree].bytes);
}

absl::StatusOr<std::shared_ptr<LmdbEnv>> create_copy(const LmdbOptions& options, const lmdb::FileState& state,
                                                     env::FileSystem& files, Logger& log) {
  const uint64_t pages = std::min(state.used_pages(), state.pages.count);
  RETURN_IF_ERROR(check_space_for_copy(files, options.path, pages * state.meta.page_bytes));
  return create_env(options, kDefragmentSuffix, files, log);
}

absl::StatusOr<std::unique_ptr<env::File>> lock_database(env::FileSystem& files, const std::string& path) {
  auto guard = files.open(path + kGuardSuffix, env::OpenMode::create_or_open);
  if (!guard.ok()) return guard;
  absl::Status status = (*guard)->try_lock();
  if (status.ok()) return guard;
  if (!absl::IsUnavailable(status)) return status;
  return make_status(status.code(), fmt::format("backend: {} is in use by another process", path));
}

// Checks an existing file before LMDB sees it, and gives it two valid meta pages. Returns the keys of corrupt values.
absl::StatusOr<std::vector<std::string>> prepare_file(const LmdbOptions& options, env::FileSystem& files, Logger& log) {
  constexpr uint64_t kReasonBytesMax = 64 << 10;
  const auto file = files.open(options.path, env::OpenMode::read_write);
  if (!file.ok()) return file.status();
  if (options.preloaded_bytes != 0 && (*file)->size().value_or(0) <= options.preloaded_bytes) (*file)->preload();
  const auto found = lmdb::find_state(**file, options.path);
  if (!found.ok()) return found.status();
  const lmdb::FileState& state = found->state;
  for (const std::string& marker : {refusal_path(options.path), divergence_path(options.path)}) {
    const absl::StatusOr<bool> is_refused = files.exists(marker);
    RETURN_IF_ERROR(is_refused.status());
    if (*is_refused)
      return corruption_error(fmt::format("{} has stopped the member: {} (without the file {}, it would start anyway)",
                                          options.path, env::read_file(files, marker, kReasonBytesMax).value_or(""),
                                          marker));
  }
  const absl::StatusOr<bool> is_suspect = files.exists(suspect_path(options.path));
  RETURN_IF_ERROR(is_suspect.status());
  if (*is_suspect) log.info("verifying the whole database", {{"path", options.path}});
  std::vector<std::string> corrupted;
  const auto note_value = [&](std::string_view key, uint64_t page) {
    corrupted.emplace_back(key);
    if (corrupted.size() > CorruptionReport::kRecordsMax) return lmdb::corrupt_record(lmdb::kKeyTree, key, page);
    return absl::OkStatus();
  };
  if (*is_suspect || expanded_bytes(state) <= options.verified_bytes)
    RETURN_IF_ERROR(lmdb::in_file(lmdb::check_everything(state, note_value), options.path));
  if (!found->other_meta.ok()) {
    coverage_probe<"backend.meta_page_repaired">();
    log.warn("one of the two states in the database is corrupt; continuing with the other one and the WAL",
             {{"path", options.path}, {"transaction", state.meta.transaction}, {"error", message(found->other_meta)}});
    const uint64_t slot = state.meta.transaction % lmdb::kMetaPages;
    char good[lmdb::MetaPage::kBytes] = {};
    RETURN_IF_ERROR((*file)->read_at(slot * state.meta.page_bytes, good, sizeof good).status());
    std::string page = lmdb::MetaPage::as_previous(good);
    page.resize(state.meta.page_bytes);
    RETURN_IF_ERROR((*file)->write_at((1 - slot) * state.meta.page_bytes, page));
    RETURN_IF_ERROR((*file)->sync_data());
  }
  if (*is_suspect && corrupted.empty()) RETURN_IF_ERROR(files.remove_all(suspect_path(options.path)));
  return corrupted;
}

class LmdbEngine final : public Engine, private LmdbReader::Source {
 public:
  LmdbEngine(LmdbOptions options, env::FileSystem& files, env::Process& process, Logger& log,
             std::shared_ptr<env::File> guard, std::shared_ptr<LmdbEnv> env)
      : options_(std::move(options)),
        files_(files),
        process_(process),
        log_(log),
        guard_(std::move(guard)),
        current_(env.get()),
        env_(std::move(env)) {}
  ~LmdbEngine() override { abandon_copy(); }

  std::unique_ptr<Reader> make_reader() override {
    return std::make_unique<LmdbReader>(*this, static_cast<LmdbReader::Source&>(*this), process_);
  }
  absl::Status commit(absl::FunctionRef<void(Writer&)> fill) override;
  EngineSizes sizes() override { return own_env().sizes(); }
  int64_t used_bytes() override { return static_cast<int64_t>(expanded_bytes(own_env().state())); }
  bool make_space() override { return abandon_copy() || own_env().make_space(); }
  absl::Status settle() override { return own_env().settle(); }
  absl::StatusOr<bool> defragment_step(size_t bytes) override;
  absl::StatusOr<bool> punch_step() override;
  bool has_replaced_files() const override { return !replaced_.empty(); }
  std::shared_ptr<void> take_replaced_file() override;
  std::optional<env::DiskSpace> disk_space() override;
  absl::StatusOr<RebuildProgress> rebuild_step(const RecordFormat& format, size_t bytes,
                                               std::vector<StoredRecord>&& offered) override;
  absl::StatusOr<std::string> scrub_step(std::string_view position, size_t bytes) override;
  void tick() override;
  [[noreturn]] void stop_for_repair(const absl::Status& corruption, NextOpen next) override;
  void release_pages() override { current()->release_pages(); }
  absl::StatusOr<std::unique_ptr<Engine>> make_successor() override;
  absl::StatusOr<std::unique_ptr<Engine>> resume_successor(uint64_t id) override;
  absl::Status evict_from_cache() override { return own_env().evict_from_cache(); }
  absl::Status sync() override { return own_env().sync(); }
  absl::Status take_place_of(Engine& predecessor) override;

 private:
  bool is_current(const LmdbEnv* env) const override { return current_.load(std::memory_order_acquire) == env; }
  std::shared_ptr<LmdbEnv> current() override {
    const MutexLock lock(mutex_);
    return env_;
  }
  const std::string& path() const override { return options_.path; }
  // For the writer's thread, which needs no lock, because only it replaces env_.
  LmdbEnv& own_env() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return *env_; }
  absl::StatusOr<bool> continue_copy(size_t bytes);
  bool abandon_copy();
  void sync_directory_or_die();
  void note(const absl::Status& status);
  void remember_corruption();

  LmdbOptions options_;  // a successor's path and sync change once, when it replaces its predecessor
  env::FileSystem& files_;
  env::Process& process_;
  Logger& log_;
  std::shared_ptr<env::File> guard_;       // shared with the predecessor, until that is destroyed
  std::atomic<bool> is_replaced_ = false;  // the path belongs to a successor
  Scrub scrub_;
  std::unique_ptr<PackedCopy> copy_;
  Rebuild* rebuild_ = nullptr;                      // copy_, if it is one
  std::vector<std::shared_ptr<LmdbEnv>> replaced_;  // shared with the readers that began on them
  bool is_suspect_ = false;                         // the file .suspect exists
  uint64_t punched_to_ = 0;                         // page
  std::atomic<const LmdbEnv*> current_;

  Mutex mutex_;
  std::shared_ptr<LmdbEnv> env_ ABSL_GUARDED_BY(mutex_);
};

// A restart must not forget corruption. It may be in a key, and a compaction would then have erased the wrong record.
void LmdbEngine::remember_corruption() {
  if (is_suspect_ || is_replaced_ || corruption().empty()) return;
  is_suspect_ = files_.open(suspect_path(options_.path), env::OpenMode::create_or_open).ok();
  if (is_suspect_) sync_directory_or_die();
}

absl::Status LmdbEngine::commit(absl::FunctionRef<void(Writer&)> fill) {
  remember_corruption();
  absl::Status status = own_env().commit([&](LmdbWriter& writer) { fill(writer); },
                                         [this](size_t tree, std::string_view key, const lmdb::Digest& change) {
                                           scrub_.on_change(tree, key, change);
                                           if (copy_) copy_->on_change(tree, key, change);
                                         });
  scrub_.end_transaction(status.ok());
  return status;
}

std::optional<env::DiskSpace> LmdbEngine::disk_space() {
  const absl::StatusOr<env::DiskSpace> space = files_.disk_space(env::parent_of(options_.path));
  return space.ok() ? std::optional(*space) : std::nullopt;
}

absl::StatusOr<bool> LmdbEngine::defragment_step(size_t bytes) {
  if (is_replaced_ && !mutant("backend.replaced_engine_defragments")) return true;
  if (!copy_) {
    auto target = create_copy(options_, own_env().state(), files_, log_);
    if (!target.ok()) return target.status();
    copy_ = std::make_unique<PackedCopy>(*std::move(target));
  }
  absl::StatusOr<bool> done = continue_copy(bytes);
  if (done.ok()) return done;
  abandon_copy();
  absl::Status status = lmdb::in_file(done.status(), options_.path);
  if (is_corruption(status)) corruption().add_to_structure(status);
  return status;
}

absl::StatusOr<RebuildProgress> LmdbEngine::rebuild_step(const RecordFormat& format, size_t bytes,
                                                         std::vector<StoredRecord>&& offered) {
  if (is_replaced_) return absl::AbortedError("a snapshot has replaced the database");
  remember_corruption();
  if (rebuild_ == nullptr) {
    abandon_copy();
    auto target = create_copy(options_, own_env().state(), files_, log_);
    if (!target.ok()) return target.status();
    auto rebuild =
        std::make_unique<Rebuild>(*std::move(target), own_env().state_in_file(), format, Rebuild::Mode::repair);
    rebuild_ = rebuild.get();
    copy_ = std::move(rebuild);
  }
  if (!offered.empty()) rebuild_->offer(std::move(offered));
  const bool drops_index = rebuild_->drops_index();
  const absl::StatusOr<bool> done = continue_copy(bytes);
  if (!done.ok()) abandon_copy();
  RETURN_IF_ERROR(done.status());
  if (*done) return RebuildProgress{.is_done = true, .has_dropped_index = drops_index};
  return RebuildProgress{.gaps = rebuild_->open_gaps()};
}

absl::StatusOr<bool> LmdbEngine::continue_copy(size_t bytes) {
  RETURN_IF_ERROR(check_space_for_copy(files_, options_.path, bytes));
  absl::StatusOr<bool> done = copy_->step(own_env().state_in_file(), bytes, options_.sync);
  if (!done.value_or(false)) return done;
  RETURN_IF_ERROR(move_env(*copy_->target(), options_.path + kDefragmentSuffix, options_, files_));
  replaced_.push_back(copy_->target());  // swapped below
  std::set<std::string, std::less<>> corrupt_values;
  for (const auto& [key, size] : copy_->corrupt_values()) corrupt_values.insert(key);
  copy_.reset();
  rebuild_ = nullptr;
  sync_directory_or_die();
  scrub_ = {};
  punched_to_ = 0;
  const MutexLock lock(mutex_);
  env_.swap(replaced_.back());
  current_.store(env_.get(), std::memory_order_release);
  corruption().reset(std::move(corrupt_values));
  return true;
}

std::shared_ptr<void> LmdbEngine::take_replaced_file() {
  const auto unused = std::ranges::find_if(replaced_, [](const auto& env) { return env.use_count() == 1; });
  if (unused == replaced_.end()) return nullptr;
  std::shared_ptr<void> file = std::move(*unused);
  replaced_.erase(unused);
  return file;
}

bool LmdbEngine::abandon_copy() {
  if (!copy_) return false;
  rebuild_ = nullptr;
  copy_.reset();
  remove_file(files_, options_.path + kDefragmentSuffix).IgnoreError();
  return true;
}

// A rename can't be undone, and later commits would be lost without it.
void LmdbEngine::sync_directory_or_die() {
  if (options_.sync == Sync::no) return;
  if (absl::Status status = files_.sync_directory(env::parent_of(options_.path)); !status.ok())
    process_.die(status.ToString());
}

absl::StatusOr<bool> LmdbEngine::punch_step() {
  constexpr uint64_t kStepPages = 4096;
  const uint64_t first = std::exchange(punched_to_, 0);
  // What a transaction has freed can be punched only after the next one.
  if (first == 0) {
    absl::Status settled = settle();
    note(settled);
    if (is_corruption(settled)) return settled;
  }
  if (absl::Status status = own_env().punch_free_pages(first, first + kStepPages); !status.ok()) {
    if (is_corruption(status)) corruption().add_to_structure(status);
    return status;
  }
  if (first + kStepPages <= own_env().state().meta.last_page) punched_to_ = first + kStepPages;
  return punched_to_ == 0;
}

// For work that may fail on a full disk, and that the member can do without.
void LmdbEngine::note(const absl::Status& status) {
  if (is_corruption(status))
    corruption().add_to_structure(status);
  else if (!status.ok() && !absl::IsResourceExhausted(status))
    process_.die(fmt::format("failed to commit to the backend: {}", status.ToString()));
}

absl::StatusOr<std::string> LmdbEngine::scrub_step(std::string_view position, size_t bytes) {
  if (position != scrub_.position()) scrub_.resume(position);
  if (position.empty()) note(own_env().restore_roots(LmdbEnv::Compared::disk));
  Scrub::Findings findings;
  const absl::StatusOr<bool> done = scrub_.step(own_env().state_on_disk(), bytes, findings);
  if (is_corruption(done.status())) corruption().add_to_structure(lmdb::in_file(done.status(), options_.path));
  for (const std::string& key : findings.records) {
    const lmdb::FileState& cached = own_env().state();
    std::string_view stored;
    std::string buffer;
    // A repair in place would take the cached value for proof that nothing is wrong. A rebuild writes it again.
    if (lmdb::find_record(cached.pages, cached.trees[lmdb::kKeyTree], key, nullptr, stored, &buffer) ==
            lmdb::Found::yes &&
        lmdb::verify_record(lmdb::kKeyTree, key, stored))
      note(lmdb::in_file(corruption_error("a record on the disk differs from the page cache"), options_.path));
    else
      corruption().add_record(key);
  }
  if (done.value_or(false) && corruption().empty() && is_suspect_) {
    is_suspect_ = false;
    files_.remove(suspect_path(options_.path)).IgnoreError();
  }
  // Startup reads the records in place of an empty chunk (mvcc/index_snapshot.h).
  if (!findings.chunks.empty()) {
    log_.warn("dropping corrupt parts of the index snapshot", {{"path", options_.path}});
    note(commit([&](Writer& writer) {
      for (const std::string& key : findings.chunks) writer.put(Bucket::index, key, {});
    }));
  }
  RETURN_IF_ERROR(done.status());
  return scrub_.position();
}

void LmdbEngine::tick() {
  remember_corruption();
  own_env().residency().forget();
  note(own_env().restore_roots());
}

void LmdbEngine::stop_for_repair(const absl::Status& corruption, NextOpen next) {
  coverage_probe<"backend.stopped_for_repair">();
  if (!is_replaced_) {
    const std::string path = next == NextOpen::verifies  ? suspect_path(options_.path)
                             : next == NextOpen::refuses ? refusal_path(options_.path)
                                                         : divergence_path(options_.path);
    const auto file = files_.open(path, env::OpenMode::create_or_open);
    // Without the marker, a restart would serve the same database again.
    if (!file.ok())
      process_.die(fmt::format("the database is corrupt: {}; marking it failed: {}", message(corruption),
                               message(file.status())));
    (*file)->write_at(0, message(corruption)).IgnoreError();  // the disk may be full, and the text is only a hint
    sync_directory_or_die();
  }
  process_.restart(fmt::format("the database is corrupt; restarting to repair it: {}", message(corruption)));
  std::abort();
}

// A successor needs no lock of its own: this engine's lock protects its file too.
absl::StatusOr<std::unique_ptr<Engine>> LmdbEngine::make_successor() {
  auto env = create_env(options_, kSuccessorSuffix, files_, log_);
  if (!env.ok()) return env.status();
  LmdbOptions options = options_;
  options.path += kSuccessorSuffix;
  return std::make_unique<LmdbEngine>(options, files_, process_, log_, nullptr, *std::move(env));
}

// Creates a missing file under another name first, so that a crash can't leave half of it.
absl::StatusOr<std::unique_ptr<Engine>> open_or_create(const LmdbOptions& options, env::FileSystem& files,
                                                       env::Process& process, Logger& log,
                                                       std::shared_ptr<env::File> guard) {
  const auto format = format_of(files, options.path);
  if (!format.ok()) return format.status();
  const bool is_new = *format == FileFormat::missing || *format == FileFormat::empty;
  const auto corrupted = is_new ? std::vector<std::string>() : prepare_file(options, files, log);
  if (!corrupted.ok()) return corrupted.status();
  auto env = is_new ? create_env(options, kSuccessorSuffix, files, log) : LmdbEnv::open(options, files, log);
  if (!env.ok()) return env.status();
  if (is_new) RETURN_IF_ERROR(forget_corruption(files, options.path));
  if (is_new) RETURN_IF_ERROR(move_env(**env, options.path + kSuccessorSuffix, options, files));
  if (options.sync == Sync::yes) RETURN_IF_ERROR(files.sync_directory(env::parent_of(options.path)));
  auto engine = std::make_unique<LmdbEngine>(options, files, process, log, std::move(guard), *std::move(env));
  for (const std::string& key : *corrupted) engine->corruption().add_record(key);
  return engine;
}

absl::StatusOr<std::unique_ptr<Engine>> LmdbEngine::resume_successor(uint64_t id) {
  LmdbOptions options = options_;
  options.path = import_path(options_.path, id);
  remove_imports(files_, options_.path, id);
  auto engine = open_or_create(options, files_, process_, log_, nullptr);
  if (engine.ok() ? (*engine)->corruption().empty() : !is_corruption(engine.status())) return engine;
  engine = nullptr;
  remove_imports(files_, options_.path);
  return open_or_create(options, files_, process_, log_, nullptr);
}

absl::Status LmdbEngine::take_place_of(Engine& predecessor) {
  auto& before = static_cast<LmdbEngine&>(predecessor);
  before.abandon_copy();
  RETURN_IF_ERROR(move_env(own_env(), options_.path, before.options_, files_));
  before.is_replaced_ = true;
  guard_ = before.guard_;
  options_ = before.options_;
  sync_directory_or_die();
  if (const absl::Status status = forget_corruption(files_, options_.path); !status.ok()) process_.die(message(status));
  return absl::OkStatus();
}

// Replaces the file options.path, which `old` reads, with a verified copy in the current format. The caller holds its
// lock, and must then fsync the directory. Even a corrupt file is kept, because it may be the only copy.
absl::Status add_checksums(DatabaseFile& old, const LmdbOptions& options, env::FileSystem& files, env::Process& process,
                           Logger& log) {
  log.audited(Audited::restore, LogLevel::info, "adding checksums to the database", {{"path", options.path}});
  LmdbOptions copy = options;
  copy.path += kSuccessorSuffix;
  const auto replace = [&]() -> absl::Status {
    uint64_t bytes = 0;
    RETURN_IF_ERROR(old.check([&](Bucket, std::string_view key, std::string_view value) {
      bytes += imported_bytes(key, value);
      return true;
    }));
    RETURN_IF_ERROR(check_space_for_copy(files, options.path, bytes));
    ASSIGN_OR_RETURN(const auto env, create_env(options, kSuccessorSuffix, files, log));
    LmdbEngine engine(copy, files, process, log, nullptr, env);
    RETURN_IF_ERROR(import_unchecksummed_file(old, engine));
    return move_env(*env, copy.path, options, files);
  };
  const absl::Status status = replace();
  if (status.ok()) return absl::OkStatus();
  remove_file(files, copy.path).IgnoreError();
  const bool is_corrupt = is_corruption(status);
  return make_status(
      is_corrupt ? absl::StatusCode::kFailedPrecondition : status.code(),
      fmt::format("can't add checksums to {}, which is unchanged: {}{}", options.path, message(status),
                  is_corrupt ? ". Check the disk, and then replace this member or restore a snapshot" : ""));
}

class ClosedFileRebuild final : public OfflineRebuild {
 public:
  ClosedFileRebuild(LmdbOptions options, env::FileSystem& files, std::unique_ptr<env::File> guard)
      : options_(std::move(options)), files_(files), guard_(std::move(guard)) {}
  ~ClosedFileRebuild() override { remove_file(files_, copy_path()).IgnoreError(); }

  absl::Status begin(const std::string& source, const RecordFormat& format, Logger& log) {
    auto file = files_.open(source, env::OpenMode::read);
    RETURN_IF_ERROR(file.status());
    file_ = *std::move(file);
    const bool is_salvage = source != options_.path;
    auto found = lmdb::find_state(*file_, source, is_salvage ? lmdb::Needed::any_summary : lmdb::Needed::summary);
    RETURN_IF_ERROR(found.status());
    found_ = *std::move(found);
    if (found_.state.pages.count == 0) return corruption_error("the database is empty");
    const absl::StatusOr<bool> is_refused = files_.exists(refusal_path(options_.path));
    RETURN_IF_ERROR(is_refused.status());
    is_refused_ = *is_refused;
    auto target = create_copy(options_, found_.state, files_, log);
    RETURN_IF_ERROR(target.status());
    using enum Rebuild::Mode;
    const Rebuild::Mode mode = is_salvage ? salvage : is_refused_ ? repair_values : repair;
    rebuild_ = std::make_unique<Rebuild>(*std::move(target), found_.state, format, mode);
    return absl::OkStatus();
  }

  absl::StatusOr<RebuildProgress> step(size_t bytes, std::vector<StoredRecord> offered) override {
    if (!offered.empty()) rebuild_->offer(std::move(offered));
    const absl::StatusOr<bool> done = rebuild_->step(found_.state, bytes, options_.sync);
    RETURN_IF_ERROR(done.status());
    if (!*done) return RebuildProgress{.gaps = rebuild_->open_gaps()};
    if (is_refused_ && found_.other_meta.ok() && !rebuild_->has_found_corruption())
      return corruption_error("a rebuild doesn't fix the corruption that stopped the member");
    // This marker makes the next open find the placeholders.
    RETURN_IF_ERROR(files_.open(suspect_path(options_.path), env::OpenMode::create_or_open).status());
    RETURN_IF_ERROR(move_env(*rebuild_->target(), copy_path(), options_, files_));
    RETURN_IF_ERROR(files_.remove_all(refusal_path(options_.path)));
    RETURN_IF_ERROR(files_.sync_directory(env::parent_of(options_.path)));
    return RebuildProgress{.is_done = true};
  }
  absl::Status add_unverified(const std::vector<StoredRecord>& records) override {
    return rebuild_->add_unverified(records);
  }
  void accept_gaps() override { rebuild_->accept_gaps(); }
  std::string copy_path() const override { return options_.path + kDefragmentSuffix; }

 private:
  const LmdbOptions options_;
  env::FileSystem& files_;
  std::unique_ptr<env::File> guard_, file_;
  lmdb::FoundState found_;
  bool is_refused_ = false;
  std::unique_ptr<Rebuild> rebuild_;
};

}  // namespace

absl::StatusOr<std::unique_ptr<OfflineRebuild>> begin_rebuild(const LmdbOptions& options, const RecordFormat& format,
                                                              env::FileSystem& files, Logger& log,
                                                              const std::string& source) {
  auto guard = lock_database(files, options.path);
  if (!guard.ok()) return guard.status();
  const absl::StatusOr<bool> has_diverged = files.exists(divergence_path(options.path));
  RETURN_IF_ERROR(has_diverged.status());
  if (*has_diverged) return corruption_error("the database differs from that of the other members");
  auto rebuild = std::make_unique<ClosedFileRebuild>(options, files, *std::move(guard));
  RETURN_IF_ERROR(rebuild->begin(source.empty() ? options.path : source, format, log));
  return rebuild;
}

absl::StatusOr<std::unique_ptr<Engine>> open_lmdb_engine(const LmdbOptions& options, env::FileSystem& files,
                                                         env::Process& process, Logger& log) {
  ASSIGN_OR_RETURN(const std::shared_ptr<env::File> guard, lock_database(files, options.path));
  for (const char* suffix : {kDefragmentSuffix, kSuccessorSuffix})
    remove_file(files, options.path + suffix).IgnoreError();
  auto engine = open_or_create(options, files, process, log, guard);
  if (!absl::IsFailedPrecondition(engine.status()) || is_corruption(engine.status())) return engine;
  ASSIGN_OR_RETURN(const auto old, open_unchecksummed_file(files, options.path));
  if (old == nullptr) return engine;
  RETURN_IF_ERROR(add_checksums(*old, options, files, process, log));
  return open_or_create(options, files, process, log, guard);
}

// The copy must not trigger the NOSPACE alarm.
absl::Status check_space_for_copy(env::FileSystem& files, const std::string& path, uint64_t bytes) {
  const absl::StatusOr<env::DiskSpace> space = files.disk_space(env::parent_of(path));
  if (!space.ok() || space->available_bytes >= bytes + space->low_bytes()) return absl::OkStatus();
  return absl::ResourceExhaustedError(
      fmt::format("backend: no space left on device: a copy of {} needs {} more", path,
                  human_bytes(static_cast<int64_t>(bytes + space->low_bytes() - space->available_bytes))));
}

bool is_in_use(env::FileSystem& files, const std::string& path) {
  const auto guard = files.open(path + kGuardSuffix, env::OpenMode::read);
  return guard.ok() && (*guard)->find_lock().value_or(std::nullopt).has_value();
}

std::string suspect_path(const std::string& path) { return path + ".suspect"; }
std::string divergence_path(const std::string& path) { return path + ".diverged"; }

absl::Status forget_corruption(env::FileSystem& files, const std::string& path) {
  RETURN_IF_ERROR(files.remove_all(suspect_path(path)));
  RETURN_IF_ERROR(files.remove_all(divergence_path(path)));
  return files.remove_all(refusal_path(path));
}

void remove_imports(env::FileSystem& files, const std::string& path, std::optional<uint64_t> except) {
  const std::string directory = env::parent_of(path), own = path.substr(path.rfind('/') + 1);
  for (const std::string& name : files.list(directory).value_or(std::vector<std::string>()))
    if (name.starts_with(own + kImportSuffix) && !(except && name.starts_with(import_path(own, *except))))
      files.remove(fmt::format("{}/{}", directory, name)).IgnoreError();
}

void remove_helper_files(env::FileSystem& files, const std::string& path) {
  for (const char* suffix : {kDefragmentSuffix, kSuccessorSuffix}) remove_file(files, path + suffix).IgnoreError();
  for (const std::string& helper : {path + std::string(kLockSuffix), path + kGuardSuffix})
    files.remove_all(helper).IgnoreError();
  forget_corruption(files, path).IgnoreError();  // a new file of this name removes them too
}

}  // namespace holdfast::backend
