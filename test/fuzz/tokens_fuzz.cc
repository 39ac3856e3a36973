// Reads arbitrary bytes as the file of saved tokens, a token, --auth-token and a password hash. What was restored must survive another restart.
#include <cstdint>
#include <string>

#include "auth/password.h"
#include "auth/tokens.h"
#include "base/check.h"
#include "test/manual_executor.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  auth::parse_token_settings(bytes).IgnoreError();
  // A higher cost would take too long.
  if (size < 6 || bytes.substr(4, 2) <= "04") auth::check_password("pw", bytes);
  ManualClock clock;
  clock.advance(std::chrono::seconds(400));
  SeededSecrets secrets;
  env::NullMetrics metrics;
  auth::SimpleTokens first(clock, secrets, {}, metrics), second(clock, secrets, {}, metrics);
  first.restore(bytes);
  second.restore(first.save());
  CHECK(second.save() == first.save());
  CHECK(!first.identify(bytes, 1) || first.size() > 0);
  const std::string token = first.assign("ann", "abcdefghijklmnop", 7);
  first.identify(token, 1);
  first.identify(bytes, 1);
  clock.advance(std::chrono::seconds(301));
  CHECK(!first.identify(bytes, 1));
  first.remove_expired();
  CHECK(first.save().empty());
  return 0;
}
