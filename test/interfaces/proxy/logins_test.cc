// Tests which tokens Logins takes for the same user.
#include "proxy/logins.h"

#include <gtest/gtest.h>

namespace holdfast::proxy {
namespace {

TEST(Logins, OnlyRecentLoginsOfOneUserAreEqual) {
  Logins logins;
  logins.add("first", "ann");
  logins.add("second", "ann");
  logins.add("third", "bob");
  EXPECT_EQ(logins.principal_of("first"), logins.principal_of("second"));
  for (const char* other : {"third", "ann", "user ann", ""})
    EXPECT_NE(logins.principal_of("first"), logins.principal_of(other)) << other;
  logins.add("large", std::string(Logins::kBytesMax, 'x'));
  EXPECT_NE(logins.principal_of("first"), logins.principal_of("second"));
}

}  // namespace
}  // namespace holdfast::proxy
