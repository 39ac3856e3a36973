// Tests the requests that the arguments of `get`, `put` and `del`, and the lines of `txn`, stand for.
#include "kv_syntax/kv_requests.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "test/support/scripted_dialog.h"

namespace holdfast::kv_syntax {
namespace {

int exit_code_of(const std::function<void()>& parse) {
  try {
    parse();
    return cli::kExitSuccess;
  } catch (const cli::Exit& exit) {
    return exit.code;
  }
}

TEST(KvSyntax, AnEmptyPrefixMeansAllKeys) {
  const std::string zero(1, '\0');
  EXPECT_THAT(key_range({"a"}, {.prefix = true}), testing::FieldsAre("a", "b"));
  EXPECT_THAT(key_range({"a"}, {.from_key = true}), testing::FieldsAre("a", zero));
  EXPECT_THAT(key_range({""}, {.prefix = true}), testing::FieldsAre(zero, zero));
  EXPECT_THAT(key_range({""}, {}), testing::FieldsAre("", ""));
}

TEST(KvSyntax, OnlyDoubleQuotesHaveEscapes) {
  EXPECT_THAT(split_words(R"(a "b \x41\n" 'c \n')"), testing::ElementsAre("a", "b A\n", "c \\n"));
  EXPECT_EQ(exit_code_of([] { split_words(R"("\q")"); }), cli::kExitInvalidInput);
}

TEST(KvSyntax, ALeaseIsHexadecimalAndARevisionDecimal) {
  EXPECT_EQ(parse_compare(R"(lease("k") = "10")").lease(), 16);
  const pb::Compare compare = parse_compare(R"(mod("k") != "10")");
  EXPECT_EQ(compare.mod_revision(), 10);
  EXPECT_EQ(compare.result(), pb::Compare::NOT_EQUAL);
  for (const char* line : {"mod", R"(mod("k") >= "1")", R"(mod("k") = "x")", R"(size("k") = "1")"})
    EXPECT_EQ(exit_code_of([&] { parse_compare(line); }), cli::kExitInvalidInput) << line;
}

TEST(KvSyntax, DeletingARangeWarnsAndWaitsUnlessItIsConfirmed) {
  ScriptedDialog dialog;
  EXPECT_EQ(parse_operation("del a b --range", dialog).request_delete_range().range_end(), "b");
  EXPECT_EQ(dialog.pauses, 0);
  parse_operation("del a b", dialog);
  EXPECT_EQ(dialog.pauses, 1);
  EXPECT_THAT(dialog.noted, testing::HasSubstr("will be deleted"));
}

TEST(KvSyntax, InvalidOperationsHaveEtcdctlsExitCodes) {
  ScriptedDialog dialog;
  for (const auto& [line, code] : {std::pair("put a", cli::kExitBadArguments),
                                   {"put a b --lease=x", cli::kExitBadArguments},
                                   {"get a b --prefix", cli::kExitBadArguments},
                                   {"get a --order=up", cli::kExitBadFeature},
                                   {"watch a", cli::kExitInvalidInput}})
    EXPECT_EQ(exit_code_of([&] { parse_operation(line, dialog); }), code) << line;
  EXPECT_EQ(put_request({}, {"a"}, [] { return "input"; }).value(), "input");
}

}  // namespace
}  // namespace holdfast::kv_syntax
