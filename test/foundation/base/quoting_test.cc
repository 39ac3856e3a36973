// Tests that users' text is harmless once it is quoted, and can be read back.
#include "base/quoting.h"

#include <cstdio>
#include <vector>

#include "base/random.h"
#include "base/text.h"
#include "gtest/gtest.h"

namespace holdfast {
namespace {

using namespace std::string_literals;

// Single bytes that control a terminal or aren't UTF-8, then U+009B, U+061C, U+200F, U+2028, U+202E and U+2066.
const std::vector<std::string> kControlPieces = {
    "\0"s,      "\n",       "\r",           "\t",           "\x1b",         "\x7f",        "\xff",
    "\xc2\x9b", "\xd8\x9c", "\xe2\x80\x8f", "\xe2\x80\xa8", "\xe2\x80\xae", "\xe2\x81\xa6"};

std::vector<std::string> awkward_texts(uint64_t seed, size_t count) {
  std::vector<std::string> pieces = {"a",   "f",     "0",     "x",   " ", "/",      "\"",       "'",   "\\",
                                     "\\x", "\\xff", "\\x5c", "\\n", "$", "$(id)",  "`",        "!",   "*",
                                     "~",   "#",     ";",     "é",   "€", "\u200b", "\xe2\x80", "\x9b"};
  pieces.insert(pieces.end(), kControlPieces.begin(), kControlPieces.end());
  Random random(seed);
  std::vector<std::string> texts(count);
  for (std::string& text : texts)
    for (uint64_t n = random.below(7); n > 0; --n) text += pieces[random.below(pieces.size())];
  return texts;
}

bool is_harmless(std::string_view text) {
  for (const std::string& piece : kControlPieces)
    if (text.contains(piece)) return false;
  for (; !text.empty(); text.remove_prefix(utf8_length(text)))
    if (utf8_length(text) == 0) return false;
  return true;
}

// Returns the arguments that bash makes of the words.
std::vector<std::string> through_bash(const std::vector<std::string>& words) {
  std::string script = "bash <<'END'\nprintf '%s\\0'";
  for (const std::string& word : words) script += " " + word;
  FILE* const pipe = popen((script + "\nEND").c_str(), "r");  // NOLINT(cert-env33-c,bugprone-command-processor)
  std::vector<std::string> arguments(1);
  for (int c = 0; (c = std::fgetc(pipe)) != EOF;)
    c == 0 ? void(arguments.emplace_back()) : arguments.back().push_back(static_cast<char>(c));
  EXPECT_EQ(pclose(pipe), 0);
  arguments.pop_back();
  return arguments;
}

TEST(Quoting, OrdinaryTextIsUnchanged) {
  for (const std::string text : {"", "/a/b c", "naïve €", "it's $5!"}) {
    EXPECT_EQ(printable_text(text), text);
    EXPECT_EQ(escape_controls(text), text);
    EXPECT_EQ(json_quote(text), '"' + text + '"');
  }
  EXPECT_EQ(quote_text("/a/b c"), R"("/a/b c")");
  EXPECT_EQ(shell_quote("https://a:1,b=c"), "https://a:1,b=c");
  for (const std::string argument : {R"(C:\new)", R"(by\x2duuid)", R"("a"b")", "\"", "a$b", "a\nb"})
    EXPECT_EQ(parse_printed(argument), argument);
}

TEST(Quoting, EachPlaceHasItsEscapes) {
  const std::string text = "a\n\xc2\x9b\xe2\x80\xae\xff$\\";
  EXPECT_EQ(quote_text(text), R"("a\x0a\xc2\x9b\xe2\x80\xae\xff\x24\x5c")");
  EXPECT_EQ(escape_controls(text, kLayoutControls),
            "a\n"
            R"(\xc2\x9b\xe2\x80\xae\xff$\)");
  EXPECT_EQ(json_quote(text), "\"a\\n\\u009b\\u202e\\ufffd$\\\\\"");
  EXPECT_EQ(escape_json_controls("{\n\"\x7fé\":1}\n"), "{\n\"\\u007fé\":1}\n");
  EXPECT_EQ(shell_quote(text), R"($'a\x0a\xc2\x9b\xe2\x80\xae\xff$\x5c')");
  EXPECT_EQ(shell_quote("it's"), R"('it'\''s')");
}

TEST(Quoting, AnyTextBecomesHarmlessAndIsReadBack) {
  for (const std::string& text : awkward_texts(1, 5000)) {
    SCOPED_TRACE(go_quote(text));
    for (const std::string& quoted :
         {quote_text(text), printable_text(text), escape_controls(text), json_quote(text), shell_quote(text)})
      ASSERT_TRUE(is_harmless(quoted));
    ASSERT_EQ(has_controls(text), !is_harmless(text));
    ASSERT_EQ(parse_printed(quote_text(text)), text);
    ASSERT_EQ(parse_printed(printable_text(text)), text);
  }
}

TEST(Quoting, AShellPassesPrintedTextOn) {
  std::vector<std::string> texts = awkward_texts(2, 500), words;
  for (const std::string& text : texts) words.push_back(quote_text(text));
  std::vector<std::string> pasted = through_bash(words);
  for (std::string& argument : pasted) argument = parse_printed(argument);
  EXPECT_EQ(pasted, texts);

  std::erase_if(texts, [](const std::string& text) { return text.contains('\0'); });
  words.clear();
  for (const std::string& text : texts) words.push_back(shell_quote(text));
  EXPECT_EQ(through_bash(words), texts);
}

}  // namespace
}  // namespace holdfast
