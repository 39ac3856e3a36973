#include "preflight/sync_probe.h"

#include <algorithm>

#include "base/errors.h"

namespace holdfast::preflight {

absl::StatusOr<std::vector<env::Duration>> measure_syncs(env::FileSystem& files, const env::Clock& clock,
                                                         const std::string& path, size_t count, env::Duration limit) {
  const auto file = files.open(path, env::OpenMode::create);
  if (!file.ok()) return file.status();
  RETURN_IF_ERROR(files.remove(path));  // at once, so that nothing is left
  const std::string block(4096, 'x');
  const env::Instant end = clock.now() + limit;
  std::vector<env::Duration> syncs;
  do {
    const env::Instant start = clock.now();
    absl::Status status = (*file)->write_at(syncs.size() * block.size(), block);
    if (status.ok()) status = (*file)->sync_data();
    if (!status.ok()) return status;
    syncs.push_back(clock.now() - start);
  } while (syncs.size() < count && clock.now() < end);
  std::ranges::sort(syncs);
  return syncs;
}

}  // namespace holdfast::preflight
