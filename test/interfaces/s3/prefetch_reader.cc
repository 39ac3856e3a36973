// `prefetch_reader URL COUNT` reads the objects "0", "1" and so on as a restore would, for object_stores_test.py. Each
// must contain its name. A real backup would need hours to write that many objects.
#include "base/check.h"
#include "base/text.h"
#include "os/posix_file_system.h"
#include "os/system.h"
#include "s3/restore_store.h"

int main(int argc, char** argv) {
  using namespace holdfast;
  CHECK(argc == 3);
  os::PosixFileSystem files;
  const os::SystemClock clock;
  os::SystemRandom random;
  const auto store = s3::open_restore_store(argv[1], {files, clock, random}, nullptr);
  CHECK(store.ok());
  std::vector<std::string> names(std::stoul(argv[2]));
  for (size_t i = 0; i < names.size(); ++i) names[i] = std::to_string(i);
  (*store)->prefetch(names);
  for (const std::string& name : names) CHECK(trim((*store)->read(name, 0, backup::kRangeBytes).value_or("")) == name);
  (*store)->prefetch({});
  (*store)->cancel();
  CHECK(absl::IsCancelled((*store)->read("0", 0, backup::kRangeBytes).status()));
}
