#include "base/decode_text.h"

#include <cstdint>
#include <locale>

#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/errors.h"

namespace holdfast {
namespace {

absl::StatusOr<std::string> utf16_to_utf8(std::string_view bytes) {
  const size_t high = bytes[0] == '\xfe' ? 0 : 1;
  std::u16string units;
  for (size_t i = 0; i + 1 < bytes.size(); i += 2)
    units +=
        static_cast<char16_t>(static_cast<uint8_t>(bytes[i + high]) << 8 | static_cast<uint8_t>(bytes[i + 1 - high]));
  // iconv would load a module, which static binaries can't.
  struct Converter : std::codecvt<char16_t, char8_t, std::mbstate_t> {};
  std::u8string text(3 * units.size(), u8'\0');
  std::mbstate_t state{};
  const char16_t* read = nullptr;
  char8_t* written = nullptr;
  const char16_t* const end = units.data() + units.size();
  Converter().out(state, units.data(), end, read, text.data(), text.data() + text.size(), written);
  if (read != end || bytes.size() % 2 != 0) return invalid_argument("the text is malformed UTF-16; save it as UTF-8");
  return std::string(text.data(), written);
}

}  // namespace

bool is_utf16(std::string_view bytes) { return bytes.starts_with("\xff\xfe") || bytes.starts_with("\xfe\xff"); }

absl::StatusOr<std::string> decode_text(std::string_view bytes) {
  using namespace std::string_view_literals;
  if (bytes.starts_with("\xff\xfe\0\0"sv) || bytes.starts_with("\0\0\xfe\xff"sv))
    return invalid_argument("the text is in UTF-32; save it as UTF-8");
  ASSIGN_OR_RETURN(const std::string utf8,
                   is_utf16(bytes) ? utf16_to_utf8(bytes) : absl::StatusOr<std::string>(std::string(bytes)));
  const std::string lines = absl::StrReplaceAll(utf8, {{"\r\n", "\n"}, {"\r", "\n"}});
  std::string text;
  for (const absl::string_view line : absl::StrSplit(lines, '\n')) {
    std::string_view separator;
    for (const absl::string_view piece : absl::StrSplit(line, "\xef\xbb\xbf")) {
      const std::string_view content(piece.data(), piece.find_last_not_of(" \t") + 1);
      if (is_utf16(content)) return invalid_argument("a part of the text is in UTF-16; save all of it as UTF-8");
      if (content.empty()) continue;
      text.append(separator).append(content);
      separator = "\n";
    }
    text += '\n';
  }
  if (!text.empty()) text.pop_back();
  return text;
}

}  // namespace holdfast
