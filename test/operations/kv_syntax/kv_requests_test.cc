// Tests the requests that the arguments of `get`, `put` and `del`, and the lines of `txn`, stand for.
#include "kv_syntax/kv_requests.h"

#include "absl/strings/str_split.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "kv_syntax/txn_script.h"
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

// Returns the sizes of the three parts, or the error. Each line of `script` ends with '|'.
std::string parts_of(const std::string& script) {
  std::vector<std::string> lines = absl::StrSplit(script, '|');
  lines.pop_back();
  ScriptedDialog dialog;
  try {
    const pb::TxnRequest txn = parse_txn_script(lines, dialog);
    return std::to_string(txn.compare_size()) + std::to_string(txn.success_size()) + std::to_string(txn.failure_size());
  } catch (const cli::Exit& exit) {
    return exit.error;
  }
}

TEST(KvSyntax, EmptyLinesAroundAScriptDontMatter) {  // CMD-05
  const std::string script = R"(mod("k") = "0"||put k v # mine||get k|)";
  for (const char* before : {"", "|", "||||"})
    for (const char* after : {"", "|", "|||"}) EXPECT_EQ(parts_of(before + script + after), "111");
  EXPECT_EQ(parts_of(R"(mod("k") = "0"||put k v|)"), "110");
  EXPECT_EQ(parts_of(R"(mod("k") = "0"|||put k v||)"), "101");
  EXPECT_EQ(parts_of("|put f(x) v|||"), "010");
}

TEST(KvSyntax, NoPartOfAScriptIsDropped) {
  for (const auto& [script, cause] :
       {std::pair(R"(mod("k") = "0"|||put k v||get k||)", "line 6 follows the third part"),
        {R"(mod("k") = "0"|||put k v|)", "line 4 would run only if"},
        {R"(mod("k") = "0"|||put k v|||)", "line 4 would run only if"},
        {"||put k v||", "line 3 would run only if"},
        {R"(mod("k") = "0" && mod("j") = "0"||||)", "text follows the value"},
        {"|put k hello world|||", "at most 2 arguments"},
        {R"(|put k "hello|||)", "isn't closed"},
        {R"(mod("k") = "0"|)", "EOF"}})
    EXPECT_THAT(parts_of(script), testing::HasSubstr(cause)) << script;
}

}  // namespace
}  // namespace holdfast::kv_syntax
