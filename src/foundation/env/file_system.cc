#include "env/file_system.h"

#include "base/crc32c.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::env {

absl::Status write_gradually(File& file, uint64_t offset, std::string_view data) {
  constexpr uint64_t kSyncBytes = 2 << 20;
  RETURN_IF_ERROR(file.write_at(offset, data));
  return offset / kSyncBytes == (offset + data.size()) / kSyncBytes ? absl::OkStatus() : file.sync_data();
}

std::string parent_of(std::string_view path) {
  while (path.size() > 1 && path.back() == '/') path.remove_suffix(1);
  const size_t slash = path.rfind('/');
  if (slash == std::string_view::npos) return ".";
  return std::string(path.substr(0, std::max<size_t>(slash, 1)));
}

absl::StatusOr<std::vector<std::string>> list_if_present(FileSystem& files, const std::string& path) {
  auto names = files.list(path);
  if (absl::IsNotFound(names.status())) return std::vector<std::string>();
  return names;
}

absl::Status replace_file(FileSystem& files, const std::string& path, std::string_view bytes) {
  const auto file = files.open(path + ".tmp", OpenMode::create_or_open);
  RETURN_IF_ERROR(file.status());
  RETURN_IF_ERROR((*file)->truncate(0));
  RETURN_IF_ERROR((*file)->write_at(0, bytes));
  RETURN_IF_ERROR((*file)->sync());
  return rename_durably(files, path + ".tmp", path);
}

absl::Status rename_durably(FileSystem& files, const std::string& from, const std::string& to) {
  const absl::Status renamed = files.rename(from, to);
  return renamed.ok() ? files.sync_directory(parent_of(to)) : renamed;
}

absl::StatusOr<std::string> read_file(FileSystem& fs, const std::string& path, uint64_t limit_bytes) {
  auto file = fs.open(path, OpenMode::read);
  if (!file.ok()) return file.status();
  auto size = (*file)->size();
  if (!size.ok()) return size.status();
  if (*size > limit_bytes)
    return absl::ResourceExhaustedError(
        fmt::format("read {}: {} bytes are more than the limit of {}", path, *size, limit_bytes));
  // A pipe has the size 0, and must not pass for an empty file.
  if (char byte = 0; *size == 0 && absl::IsUnknown((*file)->read_at(0, &byte, 1).status()))
    return absl::UnknownError(fmt::format("read {}: it must be a regular file, not a pipe", path));
  std::string content(*size, '\0');
  auto n = (*file)->read_at(0, content.data(), content.size());
  if (!n.ok()) return n.status();
  content.resize(*n);
  return content;
}

absl::Status write_hint_file(FileSystem& files, const std::string& path, std::string_view body) {
  std::string bytes;
  wire::Writer writer(bytes);
  writer.put_bytes(1, body);
  writer.put_uint64(2, crc32c(body));
  const auto file = files.open(path, OpenMode::create_or_open);
  return file.ok() ? (*file)->write_at(0, bytes) : file.status();
}

std::string read_hint_file(FileSystem& files, const std::string& path, uint64_t limit_bytes) {
  const std::string bytes = read_file(files, path, limit_bytes).value_or("");
  wire::Reader reader(bytes);
  wire::Field body, checksum;
  if (!reader.next(body) || !reader.next(checksum) || checksum.varint != crc32c(body.bytes)) return {};
  return std::string(body.bytes);
}

}  // namespace holdfast::env
