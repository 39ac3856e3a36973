#include "offline/file_usage.h"

#include "mvcc/key_index.h"
#include "mvcc/key_value.h"
#include "recovery/data_dir.h"

namespace holdfast::offline {

absl::StatusOr<holdfastpb::UsageResponse> usage_in_file(const recovery::ToolEnvironment& tool, const std::string& path,
                                                        const holdfastpb::UsageRequest& request) {
  ASSIGN_OR_RETURN(const auto file, recovery::open_database(tool, path));
  mvcc::KeyIndex index({});
  mvcc::RevisionPair last;
  RETURN_IF_ERROR(file->confirm(file->for_each(backend::Bucket::key, [&](const backend::DatabaseFile::Cursor& at) {
    mvcc::RevisionKey id;
    mvcc::KeyValueView pair;
    if (!mvcc::decode_record(at.key(), at.value(), id, pair) || id.revision.main <= 0 || id.revision <= last)
      return absl::DataLossError("a record of bucket \"key\" can't be decoded");
    last = id.revision;
    const mvcc::KeyIndex::Record record{id.revision, id.tombstone, pair.create_revision.value, pair.version,
                                        pair.value.size()};
    if (pair.key.starts_with(request.prefix())) index.restore(&pair.key, &record, 1, [](const auto&) {});
    return absl::OkStatus();
  })));
  limits::StopToken never(limits::kOwnRequest);
  return monitor::build_usage_response(index, {}, request, never);
}

}  // namespace holdfast::offline
