// Parses and verifies a JSON web token, as an unauthenticated client may send it. If the input has three lines, they
// are the token's parts before Base64, through which the fuzzer couldn't mutate the JSON.
#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "auth/json_web_tokens.h"
#include "base/check.h"
#include "test/manual_executor.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  std::string token(reinterpret_cast<const char*>(data), size);
  if (std::vector<std::string> parts = absl::StrSplit(token, absl::MaxSplits('\n', 2)); parts.size() == 3) {
    for (std::string& part : parts) part = absl::WebSafeBase64Escape(part);
    token = parts[0] + "." + parts[1] + "." + parts[2];
  }
  const auto parsed = auth::parse_jwt(token);
  if (!parsed) return 0;
  CHECK(!parsed->claims.username.empty() && token.starts_with(parsed->signed_part));
  ManualClock clock;
  const auto tokens = auth::JsonWebTokens::create({.sign_method = "HS256", .private_key = "not in any seed"}, clock);
  CHECK(!(*tokens)->identify(token, 1));
  const auto caller = (*tokens)->identify((*tokens)->complete("", {.username = parsed->claims.username}).value(), 1);
  CHECK(!caller || caller->username == parsed->claims.username);  // a very long token is refused
  return 0;
}
