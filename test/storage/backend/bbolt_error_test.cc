// Tests the bbolt reader with malformed pages, and the import with an error in each operation in turn.
#include "backend/bbolt/bbolt_format.h"
#include "gtest/gtest.h"
#include "sim/sim_disk.h"
#include "test/storage/backend/bbolt_fixture.h"
#include "test/storage/backend/failing_engine.h"

namespace holdfast::backend {
namespace {

// Returns a leaf with one element.
std::string leaf_page(uint64_t id, uint32_t flags, const std::string& key, const std::string& value) {
  std::string page;
  bbolt::append_header(page, {id, bbolt::kLeafPage, 1, 0});
  for (const size_t field : {size_t{flags}, bbolt::kElementHeaderBytes, key.size(), value.size()})
    bbolt::append32(page, static_cast<uint32_t>(field));
  return page + key + value;
}

// Returns a branch with one child.
std::string branch_page(uint64_t id, uint64_t child, uint32_t key_bytes = 1) {
  std::string page;
  bbolt::append_header(page, {id, bbolt::kBranchPage, 1, 0});
  bbolt::append32(page, bbolt::kElementHeaderBytes);
  bbolt::append32(page, key_bytes);
  bbolt::append64(page, child);
  return page + "k";
}

std::string bare_page(const bbolt::PageHeader& header) {
  std::string page;
  bbolt::append_header(page, header);
  return page;
}

// Returns page 2, the root, with the bucket "auth" at `page`, or inline if that is 0.
std::string root_page(uint64_t page, const std::string& inline_page = "") {
  std::string bucket;
  bbolt::append64(bucket, page);
  bbolt::append64(bucket, 0);
  return leaf_page(2, bbolt::kBucketElement, "auth", bucket + inline_page);
}

// Returns a file of two meta pages and `pages`.
std::string file_of(std::vector<std::string> pages, bbolt::Meta meta = {.root_page = 2}) {
  meta.pages = 2 + pages.size();
  for (const uint64_t id : {1, 0}) {
    pages.insert(pages.begin(), bare_page({id, bbolt::kMetaPage, 0, 0}));
    bbolt::append_meta(pages.front(), meta);
  }
  std::string file;
  for (const std::string& page : pages) file += page + std::string(bbolt::kPageBytes - page.size(), '\0');
  return file;
}

TEST(BboltError, MalformedPagesAreNamed) {
  const std::string valid = file_of({root_page(3), branch_page(3, 4), leaf_page(4, 0, "k", "v")});
  ASSERT_EQ(read_bbolt(valid).value_or(Contents{}), (Contents{{{"auth", "k"}, "v"}}));
  std::string wrong_checksums = valid;
  for (const size_t meta : {size_t{0}, size_t{bbolt::kPageBytes}}) wrong_checksums[meta + 32] ^= 1;
  std::vector<std::string> deep = {root_page(3)};
  for (uint64_t id = 3; id < 70; ++id) deep.push_back(branch_page(id, id + 1));

  const std::pair<std::string, std::string> cases[] = {
      {wrong_checksums, "page 0 at offset 0: wrong checksum"},
      {file_of({root_page(0)}, {.page_bytes = 3000, .root_page = 2}), "page 0 at offset 0: unusable sizes"},
      {file_of({root_page(0)}, {.root_page = 3}), "page 0 at offset 0: unusable sizes"},
      {file_of({leaf_page(2, 0, "auth", "v")}), "page 2 at offset 8192: element 0: is no bucket"},
      {file_of({leaf_page(2, bbolt::kBucketElement, "auth", "short")}),
       "page 2 at offset 8192: a bucket's header is truncated"},
      {file_of({root_page(0, "short")}), "page 2 at offset 8192: a bucket's inline page is truncated"},
      {file_of({root_page(0, branch_page(0, 2))}), "page 0 at offset 0: an inline page isn't a leaf"},
      {file_of({root_page(3)}), "page 3 at offset 12288: lies outside of the file"},
      {file_of({root_page(3), bare_page({3, bbolt::kFreelistPage, 0, 0})}),
       "page 3 at offset 12288: is of type 0x10, neither a branch nor a leaf"},
      {file_of({root_page(3), bare_page({3, bbolt::kBranchPage, 0, 0})}),
       "page 3 at offset 12288: is a branch without children"},
      {file_of({root_page(3), branch_page(3, 2, 5000)}),
       "page 3 at offset 12288: the key of child 0 lies outside of the page"},
      {file_of({root_page(3), leaf_page(3, 0, "", "v")}), "page 3 at offset 12288: element 0: has no key"},
      {file_of({root_page(3), leaf_page(3, bbolt::kBucketElement, "k", "v")}),
       "page 3 at offset 12288: element 0: is a bucket inside a bucket"},
      {file_of(deep), "page 67 at offset 274432: the tree is too deep"}};
  for (const auto& [file, text] : cases)
    EXPECT_EQ(as_corruption(read_bbolt(file).status()), corruption_error("bbolt file x.db: " + text));
}

TEST(BboltError, FileThatShrinksIsAnError) {
  sim::SimDisk disk(1);
  const auto file = *disk.open("/db", env::OpenMode::create);
  ASSERT_TRUE(file->write_at(0, file_of({root_page(3), leaf_page(3, 0, "k", "v")})).ok());
  const auto database = *BboltFile::open(*disk.open("/db", env::OpenMode::read), "db");
  ASSERT_TRUE(file->truncate(13'000).ok());
  EXPECT_EQ(database->get(Bucket::auth, "k").status(),
            absl::DataLossError("bbolt file db: ends at offset 13000, in the middle of a page"));
}

TEST(BboltError, ImportReportsEveryError) {
  Contents contents = {{{"meta", "k"}, "v"}};
  for (int i = 0; i < 10; ++i) contents[{"lease", std::to_string(i)}] = std::string(900, 'v');
  std::string bytes = write_bbolt(contents);
  bytes[bbolt::kPageHeaderBytes] ^= 1;  // so that the reader has to search the second meta page
  sim::SimDisk disk(1);
  ASSERT_TRUE((*disk.open("/db", env::OpenMode::create))->write_at(0, bytes).ok());
  for_each_failure([&](Failure& failure) {
    FailingFileSystem files(disk, failure);
    const auto image = std::make_shared<MemoryImage>();
    FailingEngine engine(make_memory_engine(image), failure);
    auto file = *files.open("/db", env::OpenMode::read);
    failure.begin();
    const auto database = BboltFile::open(std::move(file), "db");
    const absl::Status status =
        database.ok() ? import_database(**database, engine, [&] { return engine.sync(); }) : database.status();
    EXPECT_EQ(is_injected(status), !failure.failed().empty()) << status;
    EXPECT_TRUE(!status.ok() || image->state->buckets == image_of(contents)->state->buckets);
  });
}

const Contents kDigestedContents = {{{"key", "a"}, "replicas=1"}, {{"key", "b"}, "v"}, {{"meta", "k"}, "v"}};

TEST(BboltDigest, NoFlippedBitChangesTheRecordsUnnoticed) {
  std::string bytes = write_bbolt(kDigestedContents);
  for (char& byte : bytes) {
    if (byte == 0) continue;
    byte ^= 1;
    const auto file = open_bbolt(bytes);
    ASSERT_TRUE(!file.ok() || !(*file)->verify().ok() || *read_bbolt(bytes) == kDigestedContents);
    byte ^= 1;
  }
}

TEST(BboltDigest, IsRequiredUntilEtcdCommits) {
  std::string bytes = write_bbolt(kDigestedContents);
  EXPECT_EQ((*open_bbolt(bytes))->verify()->value, 15177894407120060722u) << "existing backups store this digest";
  std::fill(bytes.end() - 512, bytes.end(), '\0');
  EXPECT_TRUE(is_corruption((*open_bbolt(bytes))->verify().status()));
  const uint64_t pages = bytes.size() / bbolt::kPageBytes;
  std::string meta;
  bbolt::append_meta(meta, {.root_page = pages - 1, .pages = pages, .transaction = 3});
  bytes.replace(bbolt::kPageBytes + bbolt::kPageHeaderBytes, meta.size(), meta);
  EXPECT_TRUE((*open_bbolt(bytes))->verify().ok());
}

TEST(BboltDigest, ImportNoticesThatASourceWithoutDigestChanges) {
  std::string bytes = without_digest(write_bbolt({{{"auth", "k"}, "v"}, {{"key", "a"}, "replicas=1"}}));
  const auto engine = make_memory_engine(image_of({}));
  EXPECT_TRUE(is_corruption(import_database(**open_bbolt(bytes), *engine, [&] {
    bytes[bytes.find("replicas=") + 9] = '0';
    return absl::OkStatus();
  })));
}

TEST(BboltDigest, ContinuedImportIsReadBack) {
  const std::string bytes = write_bbolt(kDigestedContents);
  const auto continue_from = [&](const Contents& imported) {
    return import_database(**open_bbolt(bytes), *make_memory_engine(image_of(imported)));
  };
  EXPECT_TRUE(is_corruption(continue_from({{{"key", "a"}, "replicas=0"}})));
  EXPECT_TRUE(continue_from({{{"key", "a"}, "replicas=1"}, {{"meta", "term"}, "added after the import"}}).ok());
}

}  // namespace
}  // namespace holdfast::backend
