#include "backend/memory_engine.h"

#include "base/errors.h"

namespace holdfast::backend {
namespace {

using State = MemoryImage::State;

class MemoryEngine;

class MemoryReader : public Engine::Reader {
 public:
  explicit MemoryReader(const MemoryEngine& engine) : engine_(engine) {}

  void begin() override;
  void end() override {
    state_.reset();
    image_.reset();
  }
  bool get(Bucket bucket, std::string_view key, std::string_view& value) override {
    const auto& map = read(bucket);
    auto it = map.find(key);
    if (image_->is_cold && !may_block) error_ = would_block_error();
    if (it == map.end() || has_error()) return false;
    image_->records_read += bucket == Bucket::key ? 1 : 0;
    value = it->second;
    return true;
  }
  void scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) override {
    const auto& map = read(bucket);
    for (auto it = map.lower_bound(from); it != map.end() && (to.empty() || it->first < to); ++it) {
      image_->records_read += bucket == Bucket::key ? 1 : 0;
      if (!visit(it->first, it->second)) return;
    }
  }
  void scan_back(Bucket bucket, std::string_view before, Visitor visit) override {
    const auto& map = read(bucket);
    auto it = before.empty() ? map.end() : map.lower_bound(before);
    while (it != map.begin()) {
      --it;
      if (!visit(it->first, it->second)) return;
    }
  }

 private:
  const std::map<std::string, std::string, std::less<>>& read(Bucket bucket) {
    image_->reads.fetch_add(1, std::memory_order_relaxed);
    return state_->buckets[static_cast<size_t>(bucket)];
  }

  const MemoryEngine& engine_;
  std::shared_ptr<MemoryImage> image_;
  std::shared_ptr<State> state_;  // the snapshot, shared with the image until its next commit
};

class MemoryWriter : public Engine::Writer {
 public:
  explicit MemoryWriter(State& state) : state_(state) {}

  void put(Bucket bucket, std::string_view key, std::string_view value) override {
    auto& map = state_.buckets[static_cast<size_t>(bucket)];
    auto it = map.lower_bound(key);
    if (it == map.end() || it->first != key) {
      it = map.emplace_hint(it, key, "");
      state_.bytes += static_cast<int64_t>(key.size());
    }
    state_.bytes += static_cast<int64_t>(value.size()) - static_cast<int64_t>(it->second.size());
    it->second = value;
  }
  void erase(Bucket bucket, std::string_view key) override {
    auto& map = state_.buckets[static_cast<size_t>(bucket)];
    auto it = map.find(key);
    if (it == map.end()) return;
    state_.bytes -= static_cast<int64_t>(it->first.size() + it->second.size());
    map.erase(it);
  }

 private:
  State& state_;
};

class MemoryEngine : public Engine {
 public:
  explicit MemoryEngine(std::shared_ptr<MemoryImage> image) : image_(std::move(image)) {}

  std::unique_ptr<Reader> make_reader() override { return std::make_unique<MemoryReader>(*this); }
  absl::Status commit(absl::FunctionRef<void(Writer&)> fill) override {
    if (image_->before_commit) {
      RETURN_IF_ERROR(image_->before_commit());
    }
    // If a reader uses the state, write to a copy.
    if (image_->state.use_count() > 1) image_->state = std::make_shared<State>(*image_->state);
    MemoryWriter writer(*image_->state);
    fill(writer);
    ++image_->commits;
    return absl::OkStatus();
  }
  EngineSizes sizes() override { return {image_->state->bytes, image_->state->bytes}; }
  void release_pages() override {}
  absl::StatusOr<std::unique_ptr<Engine>> make_successor() override {
    return std::make_unique<MemoryEngine>(std::make_shared<MemoryImage>());
  }
  absl::Status sync() override { return absl::OkStatus(); }
  absl::Status take_place_of(Engine& predecessor) override {
    auto& before = static_cast<MemoryEngine&>(predecessor);
    if (before.image_->before_commit) {
      RETURN_IF_ERROR(before.image_->before_commit());
    }
    // The predecessor's image is the simulator's disk. This engine takes it over, with its own state in it. The
    // predecessor keeps its old state in the other image.
    std::swap(image_->state, before.image_->state);
    std::swap(image_, before.image_);
    ++image_->commits;
    ++image_->engine_replacements;
    return absl::OkStatus();
  }
  const std::shared_ptr<MemoryImage>& image() const { return image_; }

 private:
  std::shared_ptr<MemoryImage> image_;  // the simulator's disk
};

void MemoryReader::begin() {
  image_ = engine_.image();
  state_ = image_->state;
}

}  // namespace

std::unique_ptr<Engine> make_memory_engine(std::shared_ptr<MemoryImage> image) {
  return std::make_unique<MemoryEngine>(std::move(image));
}

}  // namespace holdfast::backend
