// Keeps the secrets in flags out of logs and of the process list, and reads them from files instead.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "env/file_system.h"

namespace holdfast::config {

// Returns a flag's value without passwords, tokens, and the users and parameters of URLs. It goes by the flag's name, so
// that it works for every program, and before the flags are parsed.
std::string without_password(std::string_view flag_name, std::string_view value);
// The same for a whole command line.
std::vector<std::string> without_passwords(const std::vector<std::string>& arguments);

// Returns the arguments of main() after the program's name, and overwrites their secrets, which every user of the machine
// can read in the process list. Call it first.
std::vector<std::string> take_arguments(int argc, char** argv);

// A password from a file or from standard input.
struct WrittenPassword {
  // Errors: those of decode_text().
  static absl::StatusOr<WrittenPassword> parse(std::string_view bytes);

  std::string text;  // without a byte order mark, empty lines and trailing blanks; new passwords get this
  // With them, except for the final line break. A stored password may have this form, so a login tries it too.
  std::string verbatim;
};

// Fails if the password is empty, too long for bcrypt, or not UTF-8.
absl::StatusOr<WrittenPassword> read_password_file(env::FileSystem& files, const std::string& path);

}  // namespace holdfast::config
