#include "config/secrets.h"

#include <algorithm>

#include "base/decode_text.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"

namespace holdfast::config {

std::string without_password(std::string_view flag_name, std::string_view value) {
  constexpr std::string_view kHidden = "(secret)";
  if (value.empty()) return "";
  // A backup's location can also be mistaken for Azure's connection string.
  const bool is_connection_string =
      (flag_name == "backup-url" || flag_name == "restore-source") && value.contains(';') && value.contains('=');
  if (flag_name.ends_with("password") || flag_name == "auth-jwt-token" || is_connection_string)
    return std::string(kHidden);
  if (const size_t colon = value.find(':'); flag_name.ends_with("user") && colon != std::string_view::npos)
    return fmt::format("{}:{}", value.substr(0, colon), kHidden);
  return without_url_secrets(value);
}

std::vector<std::string> without_passwords(const std::vector<std::string>& arguments) {
  std::vector<std::string> shown;
  std::string_view flag;                            // the previous argument, if this one may be its value
  bool is_user_command = false, adds_user = false;  // `user add NAME:PASSWORD`, which may be abbreviated
  for (const std::string_view argument : arguments) {
    const bool is_flag = argument.starts_with('-');
    const size_t equals = is_flag ? argument.find('=') : std::string_view::npos;
    const std::string_view name = is_flag ? trim(argument.substr(0, equals), "-") : "";
    std::string text = without_password(flag, argument);
    if (equals != std::string_view::npos && text == without_password("", argument))
      text = fmt::format("{}={}", argument.substr(0, equals), without_password(name, argument.substr(equals + 1)));
    shown.push_back(adds_user && !is_flag ? without_password("user", text) : text);
    flag = equals == std::string_view::npos || equals + 1 == argument.size() ? name : "";
    adds_user |= is_user_command && std::string_view("add").starts_with(argument);
    is_user_command |= std::string_view("user").starts_with(argument);
  }
  return shown;
}

std::vector<std::string> take_arguments(int argc, char** argv) {
  std::vector<std::string> arguments(argv + 1, argv + argc);
  const std::vector<std::string> shown = without_passwords(arguments);
  for (size_t i = 0; i < arguments.size(); ++i) {
    const auto harmless = std::ranges::mismatch(arguments[i], shown[i]).in1 - arguments[i].begin();
    std::fill(argv[i + 1] + harmless, argv[i + 1] + arguments[i].size(), 'x');
  }
  return arguments;
}

absl::StatusOr<WrittenPassword> WrittenPassword::parse(std::string_view bytes) {
  ASSIGN_OR_RETURN(const std::string decoded, decode_text(bytes));
  const std::string text(trim(decoded, "\n"));
  return WrittenPassword{text,
                         is_utf16(bytes) ? text : std::string(bytes.substr(0, bytes.find_last_not_of("\r\n") + 1))};
}

absl::StatusOr<WrittenPassword> read_password_file(env::FileSystem& files, const std::string& path) {
  constexpr size_t kFileBytesMax = 4096, kPasswordBytesMax = 72;
  ASSIGN_OR_RETURN(const std::string bytes, env::read_file(files, path, kFileBytesMax));
  absl::StatusOr<WrittenPassword> password = WrittenPassword::parse(bytes);
  if (!password.ok()) return invalid_argument(fmt::format("{}: {}", path, message(password.status())));
  if (password->text.empty() || password->text.size() > kPasswordBytesMax)
    return invalid_argument(fmt::format("{} must be a file with a password of 1 to {} bytes", path, kPasswordBytesMax));
  for (std::string_view rest = password->text; !rest.empty(); rest.remove_prefix(utf8_length(rest)))
    if (utf8_length(rest) == 0) return invalid_argument(fmt::format("the password in {} must be UTF-8", path));
  return password;
}

}  // namespace holdfast::config
