// ScriptedDialog records what an operation shows, gives a fixed answer to its questions, and doesn't wait.
#pragma once

#include <functional>
#include <string>

#include "env/dialog.h"

namespace holdfast {

struct ScriptedDialog final : env::Dialog {
  void print(std::string_view text) override { printed += text; }
  void note(std::string_view text) override { noted += text; }
  absl::Status confirm(std::string_view) override {
    ++questions;
    if (on_question) on_question();
    return agrees ? absl::OkStatus() : absl::CancelledError("not confirmed");
  }
  void pause(env::Duration duration) override {
    ++pauses;
    if (on_pause) on_pause(duration);
  }

  bool agrees = true;
  std::function<void()> on_question;
  std::function<void(env::Duration)> on_pause;
  std::string printed, noted;
  int questions = 0, pauses = 0;
};

}  // namespace holdfast
