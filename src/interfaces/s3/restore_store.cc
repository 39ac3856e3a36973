#include "s3/restore_store.h"

#include <algorithm>
#include <deque>

#include "base/errors.h"
#include "base/thresholds.h"
#include "s3/remote_store.h"

namespace holdfast::s3 {

namespace {

constexpr env::Duration kOutageMax = std::chrono::minutes(5), kFirstResponseWait = std::chrono::seconds(3);
// An object's size is unknown, so only its head is prefetched. Heads and ranges together take at most 96 MiB.
constexpr size_t kHeadsAhead = 32, kHeadBytes = 2 << 20, kRangesAhead = 4;

// Reads up to `width` ranges concurrently, and returns them in order. Only cancel() is for other threads.
class FetchQueue {
 public:
  FetchQueue(const RemoteStore& origin, const env::Clock& clock, size_t width)
      : origin_(origin), clock_(clock), width_(width) {}
  ~FetchQueue() { clear(); }

  size_t size() const { return pushed_ - popped_; }
  bool is_full() const { return size() == width_; }

  void push(const std::string& name, uint64_t offset, size_t bytes) {
    if (workers_.size() < width_) workers_.push_back(std::make_unique<Worker>(origin_, clock_));
    Worker& worker = *workers_[pushed_++ % width_];
    worker.thread.at(0).post([this, &worker, name, offset, bytes] {
      absl::StatusOr<std::string> result = worker.store->read(name, offset, bytes);
      const MutexLock lock(mutex_);
      worker.result = std::move(result);
      worker.is_done = true;
      changed_.notify_all();
    });
  }

  absl::StatusOr<std::string> pop() {
    Worker& worker = *workers_[popped_++ % width_];
    MutexLock lock(mutex_);
    while (!worker.is_done && !cancelled_) changed_.wait(lock);
    if (cancelled_) return absl::CancelledError("stopped");
    worker.is_done = false;
    return std::move(worker.result);
  }

  // Also ends the threads and connections.
  void clear() {
    for (const auto& worker : workers_) worker->store->cancel();
    workers_.clear();
    pushed_ = popped_ = 0;
  }

  void cancel() {
    const MutexLock lock(mutex_);
    cancelled_ = true;
    changed_.notify_all();
  }

 private:
  struct Worker {
    Worker(const RemoteStore& origin, const env::Clock& clock) : store(origin.clone()), thread(clock, 1, "prefetch") {
      store->disable_retries();  // during an outage, only the reader's connection retries
      thread.start();
    }
    const std::unique_ptr<RemoteStore> store;
    absl::StatusOr<std::string> result;  // under the queue's mutex, like is_done
    bool is_done = false;
    net::IoPool thread;  // has no sockets, so it may block
  };

  const RemoteStore& origin_;
  const env::Clock& clock_;
  const size_t width_;
  Mutex mutex_;
  CondVar changed_;
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<std::unique_ptr<Worker>> workers_;
  size_t pushed_ = 0, popped_ = 0;
};

class ReadOnlyStore : public backup::ObjectStore {
 public:
  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string&) final { return refusal(); }
  absl::Status remove(const std::vector<std::string>&) final { return refusal(); }

 private:
  static absl::Status refusal() { return failed_precondition("the source of a restore is read-only"); }
};

class ReadOnlyDirectory final : public ReadOnlyStore {
 public:
  explicit ReadOnlyDirectory(std::unique_ptr<ObjectStore> store) : store_(std::move(store)) {}
  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    return store_->read(name, offset, size);
  }
  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    return store_->list(directory);
  }
  void cancel() override { store_->cancel(); }

 private:
  const std::unique_ptr<ObjectStore> store_;
};

class PrefetchingStore final : public ReadOnlyStore {
 public:
  PrefetchingStore(std::unique_ptr<RemoteStore> store, const StoreParts& parts, OnRetry on_retry)
      : store_(std::move(store)),
        clock_(parts.clock),
        on_retry_(std::move(on_retry)),
        heads_(*store_, clock_, scale_to_memory(kHeadsAhead, parts.memory_bytes, 4)),
        ranges_(*store_, clock_, scale_to_memory(kRangesAhead, parts.memory_bytes)) {
    store_->disable_retries();
  }

  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    if (size != backup::kRangeBytes) return read_now(name, offset, size);
    absl::StatusOr<std::string> bytes = offset == 0 ? read_first_range(name) : read_later_range(name, offset);
    if (!bytes.ok() || bytes->size() < size) {
      ranges_.clear();
      return bytes;
    }
    next_range_ = {name, offset + size};
    while (!ranges_.is_full()) ranges_.push(name, offset + (ranges_.size() + 1) * size, size);
    return bytes;
  }

  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override {
    return with_retries<std::vector<std::string>>([&] { return store_->list(directory); });
  }

  absl::StatusOr<std::vector<std::string>> list_with_deleted(const std::string& directory) override {
    return with_retries<std::vector<std::string>>([&] { return store_->list_with_deleted(directory); });
  }

  void prefetch(const std::vector<std::string>& names) override {
    heads_.clear();
    ranges_.clear();
    if (names.empty()) store_->disconnect();
    expected_.assign(names.begin(), names.end());
    request_heads();
  }

  void cancel() override {
    store_->cancel();
    heads_.cancel();
    ranges_.cancel();
  }

 private:
  template <class Result>
  absl::StatusOr<Result> with_retries(absl::FunctionRef<absl::StatusOr<Result>()> attempt) {
    const env::Instant began = clock_.now();
    for (env::Backoff backoff = RemoteStore::kBackoff;;) {
      absl::StatusOr<Result> result = attempt();
      const env::Duration patience = store_->has_responded() ? kOutageMax : kFirstResponseWait;
      if (!absl::IsUnavailable(result.status()) || clock_.now() - began >= patience) return result;
      if (on_retry_) RETURN_IF_ERROR(on_retry_(std::string(message(result.status()))));
      store_->back_off(backoff);
    }
  }

  absl::StatusOr<std::string> read_now(const std::string& name, uint64_t offset, size_t size) {
    return with_retries<std::string>([&] { return store_->read(name, offset, size); });
  }

  void request_heads() {
    if (expected_.empty()) heads_.clear();
    while (!heads_.is_full() && heads_.size() < expected_.size()) heads_.push(expected_[heads_.size()], 0, kHeadBytes);
  }

  absl::StatusOr<std::string> read_first_range(const std::string& name) {
    ranges_.clear();
    const auto found = std::ranges::find(expected_, name);
    if (found == expected_.end()) return read_now(name, 0, backup::kRangeBytes);
    if (found != expected_.begin()) prefetch(std::vector(found, expected_.end()));
    absl::StatusOr<std::string> head = heads_.pop();
    expected_.pop_front();
    request_heads();
    if (!head.ok()) return read_now(name, 0, backup::kRangeBytes);
    if (head->size() < kHeadBytes) return head;
    const absl::StatusOr<std::string> rest = read_now(name, kHeadBytes, backup::kRangeBytes - kHeadBytes);
    RETURN_IF_ERROR(rest.status());
    return *std::move(head) + *rest;
  }

  absl::StatusOr<std::string> read_later_range(const std::string& name, uint64_t offset) {
    if (next_range_ != std::pair(name, offset)) ranges_.clear();
    if (ranges_.size() > 0)
      if (absl::StatusOr<std::string> bytes = ranges_.pop(); bytes.ok()) return bytes;
    return read_now(name, offset, backup::kRangeBytes);
  }

  const std::unique_ptr<RemoteStore> store_;
  const env::Clock& clock_;
  const OnRetry on_retry_;
  std::deque<std::string> expected_;             // the first ones are in heads_
  std::pair<std::string, uint64_t> next_range_;  // the first one in ranges_
  FetchQueue heads_, ranges_;
};

}  // namespace

absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_restore_store(const std::string& url, const StoreParts& parts,
                                                                        OnRetry on_retry) {
  if (const std::string path = directory_of(url); !path.empty())
    return std::make_unique<ReadOnlyDirectory>(backup::open_directory_store(parts.files, parts.random, path));
  auto store = open_remote_store(url, parts, StoreAccess::read_only);
  RETURN_IF_ERROR(store.status());
  return std::make_unique<PrefetchingStore>(*std::move(store), parts, std::move(on_retry));
}

}  // namespace holdfast::s3
