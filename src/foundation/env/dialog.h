// Dialog connects a long operation, such as a recovery, to the operator who has started it. Calls block.
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "env/clock.h"

namespace holdfast::env {

class Dialog {
 public:
  virtual ~Dialog() = default;
  // Both write `text` as it is: print() to standard output, and note() to standard error.
  virtual void print(std::string_view text) = 0;
  virtual void note(std::string_view text) = 0;
  // Shows a line that the next one replaces, if there is a terminal. An empty text removes it.
  virtual void show_progress(std::string_view text) {}
  // Asks before a step that can't be undone. Returns Cancelled unless the operator agrees.
  virtual absl::Status confirm(std::string_view question) = 0;
  // Keeps the operator waiting, for example before a retry.
  virtual void pause(Duration duration) = 0;
};

}  // namespace holdfast::env
