// An engine whose writes fail when a Failure says so. Otherwise it passes all calls on to another engine.
#pragma once

#include <memory>
#include <utility>

#include "backend/engine.h"
#include "test/failing_file_system.h"

namespace holdfast::backend {

class FailingEngine final : public Engine {
 public:
  FailingEngine(std::unique_ptr<Engine> engine, Failure& failure) : engine_(std::move(engine)), failure_(failure) {}

  std::unique_ptr<Reader> make_reader() override { return engine_->make_reader(); }
  EngineSizes sizes() override { return engine_->sizes(); }
  void release_pages() override { engine_->release_pages(); }

  absl::Status commit(absl::FunctionRef<void(Writer&)> fill) override {
    const absl::Status s = failure_.next("commit", "engine");
    return s.ok() ? engine_->commit(fill) : s;
  }
  absl::StatusOr<bool> defragment_step(size_t bytes) override {
    if (absl::Status s = failure_.next("defragment", "engine"); !s.ok()) return s;
    return engine_->defragment_step(bytes);
  }
  absl::StatusOr<std::unique_ptr<Engine>> make_successor() override {
    if (absl::Status s = failure_.next("create", "engine"); !s.ok()) return s;
    auto successor = engine_->make_successor();
    if (!successor.ok()) return successor;
    return std::make_unique<FailingEngine>(*std::move(successor), failure_);
  }
  absl::Status sync() override {
    const absl::Status s = failure_.next("sync", "engine");
    return s.ok() ? engine_->sync() : s;
  }
  absl::Status take_place_of(Engine& predecessor) override {
    const absl::Status s = failure_.next("replace", "engine");
    return s.ok() ? engine_->take_place_of(*static_cast<FailingEngine&>(predecessor).engine_) : s;
  }

 private:
  const std::unique_ptr<Engine> engine_;
  Failure& failure_;
};

}  // namespace holdfast::backend
