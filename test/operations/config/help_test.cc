// Tests the table of flags and the texts that are generated from it.
#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <set>
#include <sstream>

#include "config/command_line.h"
#include "config/flag_table.h"
#include "config/wrap.h"

namespace holdfast::config {
namespace {

TEST(FlagTable, NamesAndFileKeysAreUnique) {
  std::set<std::string_view> names;
  std::set<std::string> keys;
  for (const ServerFlag& flag : flag_table()) {
    EXPECT_TRUE(names.insert(flag.name).second) << flag.name;
    EXPECT_FALSE(flag.help.empty()) << flag.name;
    if (flag.file_key == "-") continue;
    EXPECT_TRUE(keys.insert(std::string(flag.file_key.empty() ? flag.name : flag.file_key)).second) << flag.name;
  }
}

// F-001..F-104: etcd 3.7.4 has 112 flags apart from version, help and the ignored ones. The others are Holdfast's own.
TEST(FlagTable, HasEveryFlagOfEtcd) {
  EXPECT_EQ(flag_table().size(), 112u + 31 + std::size(limits::kLimitTable));
  EXPECT_EQ(ignored_flags().size(), 15u);
}

TEST(FlagTable, RemovedFlagsAreGoneAndTheirReplacementsExist) {
  EXPECT_EQ(removed_flags().size(), 40u);  // 39 flags, and a key that only configuration files had
  for (const RemovedFlag& removed : removed_flags()) {
    EXPECT_EQ(find_flag(removed.name), nullptr) << removed.name;
    if (removed.replacement.empty()) continue;
    const ServerFlag* replacement = find_flag(removed.replacement);
    ASSERT_NE(replacement, nullptr) << removed.name;
    EXPECT_NE(file_key(*replacement), "-") << removed.name;
    ServerConfig config = default_config();
    if (!removed.value.empty()) {
      EXPECT_TRUE(set_from_text(*replacement, removed.value, config).ok()) << removed.name;
    }
  }
}

TEST(FlagTable, DefaultsPrintAsTheyAreWritten) {
  const ServerConfig config = default_config();
  for (const ServerFlag& flag : flag_table())
    if (!std::holds_alternative<env::Duration& (*)(ServerConfig&)>(flag.field) && flag.name != "feature-gates") {
      EXPECT_EQ(value_text(flag, config), flag.default_text) << flag.name;
    }
}

TEST(Help, WrapsParagraphsButNotIndentedLines) {
  EXPECT_EQ(wrap("one\ntwo\n\n  a  b\n  c\nthree"), "one two\n\n  a  b\n  c\nthree");
  const std::string word(kHelpColumns - 4, 'x');
  EXPECT_EQ(wrap(word + " a b", 2), word + " a\n  b");
}

TEST(Help, NamesEveryFlag) {
  const std::string text = help_text();
  for (const ServerFlag& flag : flag_table())
    EXPECT_NE(text.find("  --" + std::string(flag.name) + " '"), std::string::npos) << flag.name;
  EXPECT_NE(text.find("FastLeaseKeepAlive=true|false (BETA - default=true)"), std::string::npos);
}

TEST(Help, EachLimitHasAFlagAndIsDocumented) {
  for (const limits::LimitRow& row : limits::kLimitTable)
    EXPECT_NE(help_text().find("  --" + std::string(row.flag) + " '"), std::string::npos) << row.flag;

  const char* path = "docs/security.md";
  std::ostringstream file;
  file << std::ifstream(path).rdbuf();
  std::string page = file.str();
  const size_t begin = page.find("| Flag |");
  page.replace(begin, page.find("\n\n", begin) + 1 - begin, limits::limits_markdown());
  if (std::getenv("HOLDFAST_REWRITE") != nullptr) std::ofstream(path) << page;
  EXPECT_EQ(file.str(), page) << "run with HOLDFAST_REWRITE=1";
}

TEST(Help, PageIsUpToDate) {
  const char* path = "docs/flags.md";
  if (std::getenv("HOLDFAST_REWRITE") != nullptr) std::ofstream(path) << flags_markdown();
  std::ostringstream page;
  page << std::ifstream(path).rdbuf();
  EXPECT_EQ(page.str(), flags_markdown()) << "run with HOLDFAST_REWRITE=1";
}

}  // namespace
}  // namespace holdfast::config
