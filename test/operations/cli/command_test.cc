#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "cli/command_tree.h"

namespace holdfast::cli {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::StartsWith;

struct Result {
  int code;
  std::string out, err;
};

class CommandTest : public testing::Test {
 protected:
  Result run(const Arguments& arguments) {
    seen_.clear();
    prefix_ = false;
    Program program;
    program.groups = {"Keys", "Other"};
    program.help_footer = "See also the manual.\n";
    program.root = {.usage = "ctl", .summary = "A test"};
    program.root.family_flags = {{"endpoint", &endpoint_, "where to connect"}};
    program.root.family_flags[0].hidden = true;
    program.root.family_flags[0].choices = {"a:1", "b:1"};
    const auto record = [this](const Arguments& words) { seen_ = words; };
    program.root.commands = {
        {.usage = "get <key>",
         .summary = "Get a key",
         .group = "Keys",
         .flags = {{"prefix", &prefix_, "all keys"}},
         .run = record,
         .complete = [](const Arguments&, const std::string&) { return std::vector<std::string>{"k1", "k2"}; }},
        {.usage = "lease <subcommand>",
         .summary = "Leases",
         .group = "Keys",
         .commands = {{.usage = "grant <ttl>", .summary = "Create", .run = record},
                      {.usage = "list", .summary = "List", .run = record}}},
        {.usage = "save",
         .summary = "Save",
         .group = "Other",
         .flags = {{"to", &endpoint_, "a `FILE`"}},
         .run = record},
        {.usage = "lock <name>",
         .summary = "Lock",
         .group = "Other",
         .run = [](const Arguments&) { throw Exit{5, "it is taken", "Try again."}; }},
        completion_command("ctl")};
    program.root.commands.back().group = "Other";
    program.root.commands[2].flags[0].required = true;
    testing::internal::CaptureStdout();
    testing::internal::CaptureStderr();
    const int code = cli::run(program, arguments);
    return {code, testing::internal::GetCapturedStdout(), testing::internal::GetCapturedStderr()};
  }

  Arguments seen_;
  bool prefix_ = false;
  std::string endpoint_;
};

TEST_F(CommandTest, RunsWithFlagsInAnyPlace) {  // CTL-03
  EXPECT_EQ(run({"--endpoint", "lease", "get", "lease", "--prefix"}).code, 0);
  EXPECT_THAT(seen_, ElementsAre("lease"));
  EXPECT_TRUE(prefix_);
  EXPECT_EQ(endpoint_, "lease");
}

TEST_F(CommandTest, AcceptsUnambiguousPrefixes) {  // CTL-03
  EXPECT_EQ(run({"g", "k"}).code, 0);
  EXPECT_THAT(seen_, ElementsAre("k"));
  EXPECT_EQ(run({"le", "g", "60"}).code, 0);
  EXPECT_THAT(seen_, ElementsAre("60"));
  EXPECT_EQ(run({"l"}).code, 1);  // lease or lock
}

TEST_F(CommandTest, ReportsATypo) {
  const Result command = run({"gte", "k"});
  EXPECT_EQ(command.code, 1);
  EXPECT_EQ(command.err,
            "Error: unknown command \"gte\" for \"ctl\"\n\nDid you mean this?\n\tget\n\nRun 'ctl --help' for usage.\n");
  const Result subcommand = run({"lease", "grnt", "60"});
  EXPECT_EQ(subcommand.code, 1);
  EXPECT_THAT(subcommand.err,
              StartsWith("Error: unknown command \"grnt\" for \"ctl lease\"\n\nDid you mean this?\n\tgrant\n"));
  const Result flag = run({"get", "--prefx", "k"});
  EXPECT_EQ(flag.code, 1);
  EXPECT_EQ(flag.err,
            "Error: unknown flag: --prefx\nUsage:\n  ctl get <key> [flags]\n\nFlags:\n  -h, --help     show this help\n"
            "      --prefix   all keys\n\nDid you mean --prefix?\n");
}

TEST_F(CommandTest, NamesAMissingFlag) {
  const Result result = run({"save"});
  EXPECT_EQ(result.code, 1);
  EXPECT_THAT(result.err, StartsWith("Error: required flag(s) \"to\" not set\nUsage:\n  ctl save [flags]\n"));
  EXPECT_THAT(run({"save", "--help"}).out, StartsWith("Save\n"));
  EXPECT_EQ(run({"save", "--to", "x"}).code, 0);
}

TEST_F(CommandTest, PrintsErrorAndAdvice) {
  const Result result = run({"lock", "x"});
  EXPECT_EQ(result.code, 5);
  EXPECT_EQ(result.err, "Error: it is taken\nTry again.\n");
}

TEST_F(CommandTest, HasHelpByGroups) {  // CTL-04
  const std::string help =
      "A test\n\nUsage:\n  ctl [command]\n\nKeys\n  get         Get a key\n  lease       Leases\n\nOther\n"
      "  completion  Print a shell completion script\n  help        Show help for a command\n"
      "  lock        Lock\n  save        Save\n\nUse \"ctl [command] --help\" for more information about a "
      "command.\nSee also the manual.\n";
  EXPECT_EQ(run({}).out, help);
  EXPECT_EQ(run({"--help"}).out, help);
  EXPECT_EQ(run({"help"}).out, help);
  EXPECT_EQ(run({"help", "lease", "grant"}).out, run({"lease", "grant", "-h"}).out);
  EXPECT_THAT(run({"lease"}).out, HasSubstr("Available Commands:\n  grant       Create\n  list        List\n"));
}

TEST_F(CommandTest, CompletesWords) {  // CTL-03
  EXPECT_EQ(run({"__complete", "le"}).out, "lease\tLeases\n:4\n");
  EXPECT_EQ(run({"__completeNoDesc", "lease", ""}).out, "grant\nlist\n:4\n");
  EXPECT_EQ(run({"__complete", "get", "--pre"}).out, "--prefix\tall keys\n:4\n");
  EXPECT_EQ(run({"__complete", "get", "k"}).out, "k1\nk2\n:4\n");
  EXPECT_EQ(run({"__complete", "get", "--endpoint", "a"}).out, "a:1\n:4\n");
  EXPECT_EQ(run({"__complete", "get", "--endpoint=b"}).out, "b:1\n:4\n");
  EXPECT_EQ(run({"__complete", "completion", "z"}).out, "zsh\n:4\n");
  EXPECT_EQ(run({"__complete", "lease", "grant", ""}).out, ":0\n");
}

}  // namespace
}  // namespace holdfast::cli
