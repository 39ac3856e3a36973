// Reads arbitrary bytes as a text file, a size, a duration, a time and an argument with secrets. What is accepted must
// print as a text that means the same.
#include <cstdint>
#include <string>
#include <string_view>

#include "base/check.h"
#include "base/decode_text.h"
#include "base/quantities.h"
#include "base/text.h"
#include "config/secrets.h"
#include "fmt/format.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  if (const auto text = decode_text(bytes); text.ok()) {
    CHECK(!text->contains('\r') && !text->contains("\ufeff") && !text->contains(" \n"));
    CHECK(decode_text(*text) == text);
  }
  if (const auto amount = parse_size(bytes); amount.ok()) CHECK(parse_size(fmt::format("{} B", *amount)) == amount);
  if (const auto duration = parse_duration(bytes); duration.ok())
    CHECK(parse_duration(go_duration(*duration)) == duration);
  if (const auto time = parse_time_or_age(bytes, int64_t{1} << 60); time.ok())
    CHECK(parse_time(utc_text(*time)).value() == *time / 1000 * 1000);
  config::WrittenPassword::parse(bytes).IgnoreError();
  CHECK(config::without_passwords({bytes, "--password", bytes, "user", "add", bytes}).size() == 6);
  return 0;
}
