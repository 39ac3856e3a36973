// ImageFile lets tests read a simulated database (MemoryImage) through the interface for database files.
#pragma once

#include <memory>

#include "backend/database_file.h"
#include "backend/memory_engine.h"

namespace holdfast::backend {

class ImageFile final : public DatabaseFile {
 public:
  explicit ImageFile(const MemoryImage& image) : DatabaseFile("image"), state_(image.state) {}
  uint64_t bytes() const override { return static_cast<uint64_t>(state_->bytes); }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override {
    return std::make_unique<MapCursor>(state_->buckets[static_cast<size_t>(bucket)]);
  }

 private:
  using Map = std::map<std::string, std::string, std::less<>>;
  class MapCursor final : public Cursor {
   public:
    explicit MapCursor(const Map& map) : at_(map.begin()), end_(map.end()) {}
    absl::StatusOr<bool> next() override {
      if (at_ == end_) return false;
      key_ = at_->first;
      value_ = at_++->second;
      return true;
    }
    absl::Status corrupted(std::string_view what) const override { return absl::DataLossError(std::string(what)); }

   private:
    Map::const_iterator at_, end_;
  };
  absl::StatusOr<bool> is_intact() override { return true; }

  const std::shared_ptr<const MemoryImage::State> state_;
};

}  // namespace holdfast::backend
