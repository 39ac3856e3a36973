// Runs transcripts and compares the output byte for byte: etcd's own, and ours in test/raft/transcripts (RAL-01 to
// RAL-16).
#include "raft-transcript/transcript.h"

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <vector>

#include "gtest/gtest.h"

namespace holdfast::transcript {
namespace {

namespace fs = std::filesystem;

std::vector<fs::path> files_below(const fs::path& directory) {
  std::vector<fs::path> files;
  if (!fs::is_directory(directory)) return files;
  for (const auto& entry : fs::recursive_directory_iterator(directory)) {
    if (entry.path().extension() == ".txt") files.push_back(entry.path());
  }
  std::sort(files.begin(), files.end());
  return files;
}

std::string environment(const char* name, const std::string& otherwise = "") {
  const char* value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : otherwise;
}

// The directory of etcd's transcripts: $HOLDFAST_RAFT_TRANSCRIPTS, or the published Go module in Go's module cache, or
// a copy next to this repository. May be a directory that doesn't exist.
fs::path etcd_transcripts() {
  const std::string named = environment("HOLDFAST_RAFT_TRANSCRIPTS");
  if (!named.empty()) return named;
  // GOPATH may be a list; modules are in its first directory.
  const std::string go_path = environment("GOPATH", environment("HOME") + "/go");
  const fs::path modules = environment("GOMODCACHE", go_path.substr(0, go_path.find(':')) + "/pkg/mod");
  const fs::path published = modules / "go.etcd.io/raft/v3@v3.7.0";
  return fs::is_directory(published) ? published : "../shared/raft-transcripts";
}

void check(const fs::path& path) {
  SCOPED_TRACE(path.string());
  std::ifstream stream(path, std::ios::binary);
  const std::string file{std::istreambuf_iterator<char>(stream), {}};
  const auto result = run(file);
  ASSERT_TRUE(result.ok()) << result.status();
  EXPECT_EQ(result->difference, "");
  EXPECT_TRUE(result->text == file);
}

TEST(Transcripts, EtcdTranscriptsMatchExactly) {
  const fs::path directory = etcd_transcripts();
  const std::vector<fs::path> files = files_below(directory);
  if (files.empty())
    GTEST_SKIP() << "no transcripts in " << directory << "; tools/reference_etcd.py downloads them, or "
                 << "set HOLDFAST_RAFT_TRANSCRIPTS to their folder";
  for (const fs::path& file : files) check(file);
}

TEST(Transcripts, HoldfastTranscriptsMatchExactly) {
  const std::vector<fs::path> files = files_below("test/raft/transcripts");
  ASSERT_FALSE(files.empty());
  for (const fs::path& file : files) check(file);
}

}  // namespace
}  // namespace holdfast::transcript
