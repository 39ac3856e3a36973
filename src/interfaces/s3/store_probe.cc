#include "s3/store_probe.h"

#include <algorithm>

#include "base/errors.h"
#include "fmt/format.h"
#include "s3/s3_store.h"

namespace holdfast::s3 {

namespace {

absl::Status probe_step(std::string_view operation, const absl::Status& status) {
  if (status.ok()) return status;
  return make_status(status.code(), fmt::format("can't {} in the backup's store: {}", operation, message(status)));
}

absl::Status expect_listed(backup::ObjectStore& store, const std::vector<std::string>& names, bool expected) {
  const auto listed = store.list(std::string(kProbeDirectory));
  RETURN_IF_ERROR(listed.status());
  for (const std::string& name : names)
    if (std::ranges::binary_search(*listed, name.substr(kProbeDirectory.size())) != expected)
      return failed_precondition(fmt::format("the listing {} {}", expected ? "lacks" : "still shows", name));
  return absl::OkStatus();
}

absl::Status expect_content(backup::ObjectStore& store, const std::string& name, std::string_view content) {
  for (size_t offset = 0; offset < content.size(); offset += backup::kRangeBytes) {
    const absl::StatusOr<std::string> range = store.read(name, offset, backup::kRangeBytes);
    RETURN_IF_ERROR(range.status());
    if (*range != content.substr(offset, backup::kRangeBytes))
      return failed_precondition(fmt::format("{} differs from what was written", name));
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status probe_store(backup::ObjectStore& store, env::RandomSource& random) {
  const std::string stem = fmt::format("{}{:016x}", kProbeDirectory, random.next());
  const std::vector<std::string> names = {stem + "-small", stem + "-large"};
  RETURN_IF_ERROR(probe_step("write an object", backup::put_object(store, names[0], stem)));
  std::string large;
  while (large.size() <= kPartBytes) large.append(std::to_string(random.next())).append(4096, '.');
  absl::Status status = probe_step("write an object of several parts", backup::put_object(store, names[1], large));
  if (status.ok()) status = probe_step("list objects", expect_listed(store, names, true));
  if (status.ok()) status = probe_step("read an object", expect_content(store, names[0], stem));
  if (status.ok()) status = probe_step("read an object in ranges", expect_content(store, names[1], large));
  status.Update(probe_step("delete objects", store.remove(names)));
  return status.ok() ? probe_step("delete objects", expect_listed(store, names, false)) : status;
}

}  // namespace holdfast::s3
