#include "sim/sim_disk.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "sim/sim_file.h"

namespace holdfast::sim {

namespace {

constexpr uint32_t kMillion = 1'000'000;
thread_local SimDisk* last_opened = nullptr;

std::vector<std::string> split(const std::string& path) {
  std::vector<std::string> parts;
  size_t from = 0;
  while (from < path.size()) {
    const size_t slash = std::min(path.find('/', from), path.size());
    if (slash > from) parts.push_back(path.substr(from, slash - from));
    from = slash + 1;
  }
  return parts;
}

}  // namespace

SimDisk::SimDisk(uint64_t seed) : random_(seed), root_(std::make_shared<Node>()) { root_->directory = true; }

SimDisk::~SimDisk() = default;

// The hook runs without the lock, because it may use the disk or throw.
absl::Status SimDisk::begin(const DiskOperation& operation) {
  DiskHook hook;
  {
    MutexLock lock(mutex_);
    if (halted_) return make_status(absl::StatusCode::kUnavailable, "the process has ended");
    if (latency_) busy_.fetch_add(latency_(operation).count(), std::memory_order_relaxed);
    hook = hook_;
    using enum DiskAction;
    if (operation.action != read && operation.action != list && operation.action != write) under_way_.reset();
  }
  return hook ? hook(operation) : absl::OkStatus();
}

bool SimDisk::strikes(uint32_t ppm) { return ppm != 0 && random_.chance(ppm, kMillion); }

absl::Status SimDisk::give_error(std::string_view operation, std::string_view path) {
  given_.error = true;
  return io_error(operation, path);
}

absl::Status SimDisk::give_shortage(std::string_view operation, std::string_view path) {
  given_.shortage = true;
  ++shortages_;
  return failure(absl::StatusCode::kResourceExhausted, operation, path, "No space left on device");
}

SimDisk::NodePointer SimDisk::find(const std::string& path) const {
  NodePointer node = root_;
  for (const std::string& part : split(path)) {
    const auto it = node->entries.find(part);
    if (it == node->entries.end()) return nullptr;
    node = it->second;
  }
  return node;
}

SimDisk::NodePointer SimDisk::parent_of(const std::string& path, std::string& name) const {
  std::vector<std::string> parts = split(path);
  if (parts.empty()) return nullptr;
  name = std::move(parts.back());
  parts.pop_back();
  NodePointer node = root_;
  for (const std::string& part : parts) {
    const auto it = node->entries.find(part);
    if (it == node->entries.end() || !it->second->directory) return nullptr;
    node = it->second;
  }
  return node;
}

void SimDisk::set_entry(std::map<std::string, NodePointer>& entries, const Entry& entry) {
  if (entry.node) {
    entries[entry.name] = entry.node;
  } else {
    entries.erase(entry.name);
  }
}

void SimDisk::change_names(NameChange change) {
  for (const Entry& entry : change) set_entry(entry.directory->entries, entry);
  pending_names_.push_back(std::move(change));
}

absl::StatusOr<std::unique_ptr<env::File>> SimDisk::open(const std::string& path, env::OpenMode mode) {
  if (mode == env::OpenMode::read_uncached) mode = env::OpenMode::read;
  last_opened = this;
  RETURN_IF_ERROR(begin({DiskAction::open, path}));
  MutexLock lock(mutex_);
  std::string name;
  const NodePointer parent = parent_of(path, name);
  if (!parent) return not_found("open", path);
  const auto it = parent->entries.find(name);
  NodePointer node = it == parent->entries.end() ? nullptr : it->second;
  if (node && mode == env::OpenMode::create)
    return failure(absl::StatusCode::kAlreadyExists, "open", path, "File exists");
  if (node && node->directory) return failure(absl::StatusCode::kUnknown, "open", path, "Is a directory");
  if (!node) {
    if (mode == env::OpenMode::read || mode == env::OpenMode::read_write) return not_found("open", path);
    node = std::make_shared<Node>();
    change_names({{parent, name, node}});
  }
  return std::make_unique<SimFile>(*this, std::move(node), path, mode != env::OpenMode::read, generation_);
}

absl::Status SimDisk::rename(const std::string& from, const std::string& to) {
  RETURN_IF_ERROR(begin({DiskAction::rename, from}));
  MutexLock lock(mutex_);
  std::string from_name, to_name;
  const NodePointer from_parent = parent_of(from, from_name);
  const NodePointer to_parent = parent_of(to, to_name);
  if (!from_parent || !to_parent || !from_parent->entries.contains(from_name)) return not_found("rename", from);
  const NodePointer node = from_parent->entries[from_name];
  const auto target = to_parent->entries.find(to_name);
  if (target != to_parent->entries.end()) {
    if (target->second == node) return absl::OkStatus();
    if (target->second->directory && (!node->directory || !target->second->entries.empty()))
      return failure(absl::StatusCode::kAlreadyExists, "rename", to, "Directory not empty");
  }
  change_names({{from_parent, from_name, nullptr}, {to_parent, to_name, node}});
  for (DiskDamage& each : damage_)
    if (each.path == from) each.path = to;
  if (renamed_) renamed_(from);
  return absl::OkStatus();
}

absl::Status SimDisk::remove(const std::string& path) {
  RETURN_IF_ERROR(begin({DiskAction::remove, path}));
  MutexLock lock(mutex_);
  std::string name;
  const NodePointer parent = parent_of(path, name);
  if (!parent || !parent->entries.contains(name)) return not_found("remove", path);
  if (!parent->entries[name]->entries.empty())
    return failure(absl::StatusCode::kAlreadyExists, "remove", path, "Directory not empty");
  change_names({{parent, name, nullptr}});
  return absl::OkStatus();
}

absl::Status SimDisk::remove_all(const std::string& path) {
  std::vector<std::string> children;
  {
    MutexLock lock(mutex_);
    const NodePointer node = find(path);
    if (!node) return absl::OkStatus();
    for (const auto& [name, child] : node->entries) children.push_back(name);
  }
  for (const std::string& child : children) {
    RETURN_IF_ERROR(remove_all(path + "/" + child));
  }
  const absl::Status status = remove(path);
  return absl::IsNotFound(status) ? absl::OkStatus() : status;
}

absl::Status SimDisk::create_directories(const std::string& path) {
  RETURN_IF_ERROR(begin({DiskAction::create_directory, path}));
  MutexLock lock(mutex_);
  NodePointer node = root_;
  for (const std::string& part : split(path)) {
    if (!node->entries.contains(part)) {
      auto made = std::make_shared<Node>();
      made->directory = true;
      change_names({{node, part, made}});
    }
    node = node->entries[part];
    if (!node->directory) return failure(absl::StatusCode::kAlreadyExists, "mkdir", path, "File exists");
  }
  return absl::OkStatus();
}

absl::Status SimDisk::sync_directory(const std::string& path) {
  RETURN_IF_ERROR(begin({DiskAction::sync_directory, path}));
  MutexLock lock(mutex_);
  const NodePointer node = find(path);
  if (!node || !node->directory) return not_found("fsync", path);
  if (loses_sync(node)) return absl::OkStatus();
  if (strikes(faults_.sync_error_ppm)) return give_error("fsync", path);
  commit_names(node.get());
  if (std::erase(lied_about_, node) != 0 && under_way_) under_way_->lied_before = node;
  ++syncs_;
  return absl::OkStatus();
}

// Makes durable all changes in `directory`, and the earlier changes of the same names.
void SimDisk::commit_names(const Node* directory) {
  std::set<std::pair<const Node*, std::string>> needed;
  std::vector<bool> chosen(pending_names_.size(), false);
  for (size_t i = pending_names_.size(); i-- > 0;) {
    const NameChange& change = pending_names_[i];
    const bool touches = std::any_of(change.begin(), change.end(), [&](const Entry& e) {
      return e.directory.get() == directory || needed.contains({e.directory.get(), e.name});
    });
    if (!touches) continue;
    chosen[i] = true;
    for (const Entry& e : change) needed.insert({e.directory.get(), e.name});
  }
  std::vector<NameChange> left, kept;
  NameChange before;
  for (size_t i = 0; i < pending_names_.size(); ++i) {
    if (!chosen[i]) {
      left.push_back(std::move(pending_names_[i]));
      continue;
    }
    for (const Entry& e : pending_names_[i]) {
      auto& durable = e.directory->durable_entries;
      const auto was = durable.find(e.name);
      before.push_back({e.directory, e.name, was == durable.end() ? nullptr : was->second});
      set_entry(durable, e);
    }
    kept.push_back(std::move(pending_names_[i]));
  }
  pending_names_ = std::move(left);
  under_way_ = Sync{.returns = returns(), .changes = std::move(kept), .before = std::move(before)};
}

absl::StatusOr<std::vector<std::string>> SimDisk::list(const std::string& path) {
  RETURN_IF_ERROR(begin({DiskAction::list, path}));
  MutexLock lock(mutex_);
  const NodePointer node = find(path);
  if (!node || !node->directory) return not_found("list", path);
  std::vector<std::string> names;
  for (const auto& [name, child] : node->entries) names.push_back(name);
  return names;
}

absl::StatusOr<bool> SimDisk::exists(const std::string& path) {
  RETURN_IF_ERROR(begin({DiskAction::list, path}));
  MutexLock lock(mutex_);
  return find(path) != nullptr;
}

absl::StatusOr<bool> SimDisk::is_directory(const std::string& path) {
  MutexLock lock(mutex_);
  const NodePointer node = find(path);
  return node && node->directory;
}

absl::StatusOr<env::DiskSpace> SimDisk::disk_space(const std::string& path) {
  MutexLock lock(mutex_);
  if (faults_.capacity_bytes == UINT64_MAX) return FileSystem::disk_space(path);
  const env::DiskSpace space{faults_.capacity_bytes, free_bytes()};
  constexpr uint64_t kLargeRequestBytes = 2 << 20;
  if (space.available_bytes < kLargeRequestBytes + 2 * space.low_bytes()) give_shortage("statfs", path).IgnoreError();
  return space;
}

SimDisk* SimDisk::last_opened_on() { return last_opened; }

std::shared_ptr<void> SimDisk::mirror(env::File& file, std::span<char> memory) {
  MutexLock lock(mutex_);
  const NodePointer node = static_cast<SimFile&>(file).node();
  node->mirror = memory;
  node->update_mirror(0, node->size);
  return {nullptr, [node, memory](void*) {
            if (node->mirror.data() == memory.data()) node->mirror = {};
          }};
}

bool SimDisk::loses_sync(const NodePointer& node) {
  if (!strikes(faults_.lost_sync_ppm)) return false;
  if (!std::ranges::contains(lied_about_, node)) lied_about_.push_back(node);
  return true;
}

void SimDisk::write_back(env::Instant at) {
  MutexLock lock(mutex_);
  undo_sync(at);
  for (const NodePointer& node : lied_about_) node->directory ? commit_names(node.get()) : (void)node->persist();
  under_way_.reset();
  lied_about_.clear();
}

void SimDisk::halt() {
  MutexLock lock(mutex_);
  halted_ = true;
}

void SimDisk::crash(Unsynced unsynced, env::Instant at) {
  MutexLock lock(mutex_);
  halted_ = false;
  drop_handles();
  undo_sync(at);
  if (!lied_about_.empty()) damage_.emplace_back();
  lied_about_.clear();
  // Keeps all, nothing or a random part.
  crash_names(unsynced == Unsynced::gone ? 0 : random_.below(5));
  std::vector<Node*> reachable{root_.get()};
  while (!reachable.empty()) {
    Node& node = *reachable.back();
    reachable.pop_back();
    node.lock_holder = nullptr;
    if (!node.directory) {
      node.crash(random_, unsynced);
      continue;
    }
    node.entries = node.durable_entries;
    for (const auto& [name, child] : node.entries) reachable.push_back(child.get());
  }
}

// Call it before the write. The fsync under way can no longer be undone, unless this write can be undone too.
void SimDisk::note_write(const NodePointer& file, uint64_t offset, size_t bytes) {
  if (!under_way_ || under_way_->later || under_way_->file == file || bytes > kSectorBytes ||
      offset + bytes > file->size)
    return under_way_.reset();
  under_way_->later = {file, offset, std::string(bytes, '\0')};
  file->read(offset, under_way_->later->before.data(), bytes);
}

void SimDisk::undo_sync(env::Instant not_returned_by) {
  if (!under_way_ || under_way_->returns <= not_returned_by) return under_way_.reset();
  Sync& sync = *under_way_;
  if (sync.later) sync.later->file->write(sync.later->offset, sync.later->before);
  if (sync.file) sync.file->undo(sync.persisted);
  if (sync.lied_before) lied_about_.push_back(sync.lied_before);
  for (auto entry = sync.before.rbegin(); entry != sync.before.rend(); ++entry)
    set_entry(entry->directory->durable_entries, *entry);
  pending_names_.insert(pending_names_.begin(), std::make_move_iterator(sync.changes.begin()),
                        std::make_move_iterator(sync.changes.end()));
  under_way_.reset();
}

// Keeps or loses each pending change at random. A change of a name with a lost earlier change is lost too.
void SimDisk::crash_names(uint64_t keep_of_four) {
  std::set<std::pair<const Node*, std::string>> lost;
  for (const NameChange& change : pending_names_) {
    const bool depends = std::any_of(change.begin(), change.end(),
                                     [&](const Entry& e) { return lost.contains({e.directory.get(), e.name}); });
    if (depends || !random_.chance(keep_of_four, 4)) {
      for (const Entry& e : change) lost.insert({e.directory.get(), e.name});
      continue;
    }
    for (const Entry& e : change) set_entry(e.directory->durable_entries, e);
  }
  pending_names_.clear();
}

void SimDisk::drop_handles() { ++generation_; }

void SimDisk::end_process() {
  MutexLock lock(mutex_);
  halted_ = false;
  drop_handles();
  std::vector<Node*> reachable{root_.get()};
  while (!reachable.empty()) {
    Node& node = *reachable.back();
    reachable.pop_back();
    node.lock_holder = nullptr;
    for (const auto& [name, child] : node.entries) reachable.push_back(child.get());
  }
}

std::unique_ptr<SimDisk> SimDisk::clone(uint64_t seed) const {
  MutexLock lock(mutex_);
  auto copy = std::make_unique<SimDisk>(seed);
  std::map<const Node*, NodePointer> copies;
  const std::function<NodePointer(const NodePointer&)> copy_node = [&](const NodePointer& node) -> NodePointer {
    if (!node) return nullptr;
    if (const auto it = copies.find(node.get()); it != copies.end()) return it->second;
    auto made = std::make_shared<Node>(*node);
    made->lock_holder = nullptr;
    made->mirror = {};
    copies[node.get()] = made;
    for (auto& [name, child] : made->entries) child = copy_node(child);
    for (auto& [name, child] : made->durable_entries) child = copy_node(child);
    return made;
  };
  MutexLock copy_lock(copy->mutex_);
  copy->damage_ = damage_;
  copy->root_ = copy_node(root_);
  for (const NameChange& change : pending_names_) {
    NameChange copied;
    for (const Entry& e : change) copied.push_back({copy_node(e.directory), e.name, copy_node(e.node)});
    copy->pending_names_.push_back(std::move(copied));
  }
  return copy;
}

void SimDisk::mount(std::unique_ptr<SimDisk> volume) {
  const MutexLock lock(mutex_), volume_lock(volume->mutex_);
  root_ = std::move(volume->root_);
  damage_ = std::move(volume->damage_);
  given_.damage |= !damage_.empty();
  pending_names_ = std::move(volume->pending_names_);
  under_way_.reset();
  lied_about_.clear();
}

void SimDisk::wipe() {
  MutexLock lock(mutex_);
  drop_handles();
  damage_.clear();
  pending_names_.clear();
  under_way_.reset();
  lied_about_.clear();
  root_ = std::make_shared<Node>();
  root_->directory = true;
}

void SimDisk::set_faults(const DiskFaults& faults) {
  MutexLock lock(mutex_);
  faults_ = faults;
}

void SimDisk::set_latency(DiskLatency latency) {
  MutexLock lock(mutex_);
  latency_ = std::move(latency);
}

void SimDisk::set_return_time(std::function<env::Instant()> returns) {
  MutexLock lock(mutex_);
  returns_ = std::move(returns);
}

void SimDisk::set_hook(DiskHook hook) {
  MutexLock lock(mutex_);
  hook_ = std::move(hook);
}

env::Duration SimDisk::take_busy_time() {
  // Fast path: this is called after every task and before every post, usually without a disk operation in between.
  if (busy_.load(std::memory_order_relaxed) == 0) return env::Duration(0);
  return env::Duration(busy_.exchange(0, std::memory_order_relaxed));
}

void SimDisk::flip_bit(const std::string& path, uint64_t offset, int bit) {
  MutexLock lock(mutex_);
  const NodePointer node = find(path);
  CHECK(node && !node->directory && offset < node->size, "no byte {} in {}", offset, path);
  note_damage(path, offset, 1);
  node->flip_bits(offset, static_cast<uint8_t>(1 << bit));
}

void SimDisk::overwrite(const std::string& path, uint64_t offset, std::string_view bytes) {
  const std::string before = peek(path, offset, bytes.size());
  CHECK(before.size() == bytes.size(), "{} is too short", path);
  MutexLock lock(mutex_);
  const NodePointer node = find(path);
  for (uint64_t at = offset, end = offset + bytes.size(); at < end && before != bytes;
       at += kPageBytes - at % kPageBytes)
    note_damage(path, at, std::min(end - at, kPageBytes - at % kPageBytes));
  for (size_t i = 0; i < bytes.size(); ++i)
    if (before[i] != bytes[i]) node->flip_bits(offset + i, static_cast<uint8_t>(before[i] ^ bytes[i]));
}

void SimDisk::make_unreadable(const std::string& path, uint64_t offset) {
  MutexLock lock(mutex_);
  if (!find(path)->bad_sectors.insert(offset / kSectorBytes).second) return;
  note_damage(path, offset - offset % kSectorBytes, kSectorBytes);
  damage_.back().is_unreadable = true;
}

void SimDisk::note_damage(const std::string& path, uint64_t offset, uint64_t size) {
  std::string page(kPageBytes, '\0');
  find(path)->read(offset - offset % kPageBytes, page.data(), page.size());
  damage_.push_back({.path = path, .offset = offset, .size = size, .page_before = std::move(page)});
  given_.damage = true;
}

void SimDisk::begin_process() {
  const MutexLock lock(mutex_);
  given_ = {.damage = !damage_.empty()};
}

GivenFaults SimDisk::given_faults() const {
  const MutexLock lock(mutex_);
  return given_;
}

uint64_t SimDisk::shortages() const {
  const MutexLock lock(mutex_);
  return shortages_;
}

std::vector<DiskDamage> SimDisk::damage() const {
  const MutexLock lock(mutex_);
  return damage_;
}

void SimDisk::forget_damage(const std::function<bool(const DiskDamage&)>& is_repaired) {
  std::vector<DiskDamage> left = damage();
  std::erase_if(left, is_repaired);
  const MutexLock lock(mutex_);
  damage_ = std::move(left);
}

void SimDisk::undo_damage(size_t kept, GivenFaults given) {
  const MutexLock lock(mutex_);
  for (; damage_.size() > kept; damage_.pop_back()) {
    const DiskDamage& last = damage_.back();
    const NodePointer node = find(last.path);
    if (last.is_unreadable) node->bad_sectors.erase(last.offset / kSectorBytes);
    for (uint64_t at = last.offset; at < last.offset + last.size; ++at) {
      char now = 0;
      node->read(at, &now, 1);
      if (const auto bits = static_cast<uint8_t>(now ^ last.page_before[at % kPageBytes])) node->flip_bits(at, bits);
    }
  }
  given_.damage = given.damage;
}

std::pair<std::string, std::set<uint64_t>> SimDisk::peek_undamaged(const std::string& path) const {
  const MutexLock lock(mutex_);
  const NodePointer node = find(path);
  if (!node) return {};
  // Most of a WAL segment is preallocated.
  std::string bytes(std::min<uint64_t>(node->size, node->pages.size() * kPageBytes), '\0');
  node->read(0, bytes.data(), bytes.size());
  std::set<uint64_t> corrupt;
  for (const auto [offset, bits] : node->flipped) {
    if (offset < bytes.size()) bytes[offset] = static_cast<char>(bytes[offset] ^ bits);
    corrupt.insert(offset);
  }
  for (const uint64_t sector : node->bad_sectors)
    for (uint64_t i = 0; i < kSectorBytes; ++i) corrupt.insert(sector * kSectorBytes + i);
  return {std::move(bytes), std::move(corrupt)};
}

void SimDisk::write_back(const std::string& path) {
  MutexLock lock(mutex_);
  under_way_.reset();
  find(path)->persist();
  commit_names(find(env::parent_of(path)).get());
}

std::string SimDisk::peek(const std::string& path, uint64_t offset, size_t size) const {
  MutexLock lock(mutex_);
  const NodePointer node = find(path);
  std::string bytes(node && offset < node->size ? std::min<uint64_t>(size, node->size - offset) : 0, '\0');
  if (node) node->read(offset, bytes.data(), bytes.size());
  return bytes;
}

void SimDisk::on_rename(std::function<void(std::string_view)> renamed) {
  MutexLock lock(mutex_);
  renamed_ = std::move(renamed);
}

std::vector<std::string> SimDisk::files_under(const std::string& directory) const {
  MutexLock lock(mutex_);
  std::vector<std::string> files;
  const std::function<void(const Node&, const std::string&)> walk = [&](const Node& node, const std::string& path) {
    for (const auto& [name, child] : node.entries) {
      const std::string child_path = path + "/" + name;
      if (child->directory) {
        walk(*child, child_path);
      } else {
        files.push_back(child_path);
      }
    }
  };
  const NodePointer start = find(directory);
  if (start) walk(*start, directory == "/" ? "" : directory);
  std::sort(files.begin(), files.end());
  return files;
}

uint64_t SimDisk::used() const {
  uint64_t total = 0;
  std::vector<const Node*> reachable{root_.get()};
  while (!reachable.empty()) {
    const Node& node = *reachable.back();
    reachable.pop_back();
    total += node.allocated_bytes();
    for (const auto& [name, child] : node.entries) reachable.push_back(child.get());
  }
  return total;
}

uint64_t SimDisk::free_bytes() const {
  if (faults_.capacity_bytes == UINT64_MAX) return UINT64_MAX / 2;
  const uint64_t used_now = used();
  return used_now >= faults_.capacity_bytes ? 0 : faults_.capacity_bytes - used_now;
}

uint64_t SimDisk::used_bytes() const {
  MutexLock lock(mutex_);
  return used();
}

uint64_t SimDisk::syncs() const {
  MutexLock lock(mutex_);
  return syncs_;
}

}  // namespace holdfast::sim
