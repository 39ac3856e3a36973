#include "kubernetes/kubernetes_object.h"

#include <charconv>
#include <span>
#include <utility>

#include "base/kubernetes_magic.h"
#include "base/wire.h"
#include "json/reader.h"

namespace holdfast::kubernetes {

namespace {

// Field numbers from Kubernetes' generated.proto files. Field 2 of the envelope is the object.
using FieldPath = std::span<const uint32_t>;
constexpr uint32_t kUidPath[] = {2, 1, 5}, kDeletionTimePath[] = {2, 1, 9};
constexpr uint32_t kOwnersPath[] = {2, 1, 13}, kOwnerUidsPath[] = {2, 1, 13, 4};
constexpr uint32_t kVolumeNamePath[] = {2, 2, 3};
constexpr uint32_t kClaimUidPath[] = {2, 2, 4, 4}, kReclaimPolicyPath[] = {2, 2, 5}, kPhasePath[] = {2, 3, 1};
constexpr uint32_t kNodePortsPath[] = {2, 2, 1, 5}, kHealthPortPath[] = {2, 2, 12};
constexpr uint32_t kClusterIpPath[] = {2, 2, 3}, kClusterIpsPath[] = {2, 2, 18};
constexpr uint32_t kPortRangePath[] = {2, 2}, kBitmapPath[] = {2, 3};

std::vector<wire::Field> fields_at(std::string_view value, FieldPath path) {
  if (!is_protobuf_object(value)) return {};
  std::vector<wire::Field> found = {{.bytes = value.substr(kKubernetesProtobufMagic.size())}};
  for (const uint32_t number : path)
    for (const wire::Field& parent : std::exchange(found, {})) {
      wire::Reader reader(parent.bytes);
      for (wire::Field field; reader.next(field);)
        if (field.number == number) found.push_back(field);
    }
  return found;
}

std::string_view bytes_at(std::string_view value, FieldPath path) {
  const std::vector<wire::Field> found = fields_at(value, path);
  return found.empty() ? "" : found.front().bytes;
}

std::string replace_in_message(std::string_view encoded, FieldPath path, const std::vector<wire::Field>& fields) {
  std::string out;
  wire::Reader reader(encoded);
  for (wire::Field field; reader.next(field); encoded = reader.rest()) {
    if (field.number != path.front())
      out += encoded.substr(0, encoded.size() - reader.rest().size());
    else if (path.size() > 1)
      wire::Writer(out).put_bytes(field.number, replace_in_message(field.bytes, path.subspan(1), fields));
  }
  if (path.size() == 1)
    for (const wire::Field& field : fields) wire::Writer(out).put_bytes(path.front(), field.bytes);
  return out.append(encoded);
}

std::string replace_at(std::string_view value, FieldPath path, const std::vector<wire::Field>& fields) {
  if (!is_protobuf_object(value)) return std::string(value);
  return std::string(kKubernetesProtobufMagic) +
         replace_in_message(value.substr(kKubernetesProtobufMagic.size()), path, fields);
}

ObjectMeta parse_json_meta(std::string_view value) {
  ObjectMeta meta;
  std::string deleted;
  const auto in_owner = [&](std::string_view name, json::JsonReader& in) {
    return name == "uid" ? in.string(meta.owners.emplace_back()) : in.skip();
  };
  const auto in_meta = [&](std::string_view name, json::JsonReader& in) {
    if (name == "ownerReferences") return in.array([&](json::JsonReader& owner) { return owner.object(in_owner); });
    return name == "uid" ? in.string(meta.uid) : name == "deletionTimestamp" ? in.string(deleted) : in.skip();
  };
  json::JsonReader(value).object(
      [&](std::string_view name, json::JsonReader& in) { return name == "metadata" ? in.object(in_meta) : in.skip(); });
  meta.is_terminating = !deleted.empty();
  return meta;
}

}  // namespace

bool is_protobuf_object(std::string_view value) { return value.starts_with(kKubernetesProtobufMagic); }

ObjectMeta parse_meta(std::string_view value) {
  if (value.starts_with('{')) return parse_json_meta(value);
  ObjectMeta meta{std::string(bytes_at(value, kUidPath)), {}, !bytes_at(value, kDeletionTimePath).empty()};
  for (const wire::Field& owner : fields_at(value, kOwnerUidsPath)) meta.owners.emplace_back(owner.bytes);
  return meta;
}

std::string without_owners(std::string_view value) { return replace_at(value, kOwnersPath, {}); }

std::string with_owners_of(std::string_view value, std::string_view original) {
  return replace_at(value, kOwnersPath, fields_at(original, kOwnersPath));
}

std::string_view volume_of_claim(std::string_view value) { return bytes_at(value, kVolumeNamePath); }

VolumeBinding parse_volume(std::string_view value) {
  return {bytes_at(value, kClaimUidPath), bytes_at(value, kReclaimPolicyPath), bytes_at(value, kPhasePath)};
}

std::vector<uint64_t> node_ports_of(std::string_view service) {
  std::vector<uint64_t> ports;
  for (const FieldPath path : {FieldPath(kNodePortsPath), FieldPath(kHealthPortPath)})
    for (const wire::Field& port : fields_at(service, path))
      if (port.varint != 0 && port.varint <= UINT16_MAX) ports.push_back(port.varint);
  return ports;
}

std::vector<std::string> allocations_of(std::string_view service) {
  std::vector<std::string> names;
  for (const uint64_t port : node_ports_of(service)) names.push_back("node port " + std::to_string(port));
  for (const FieldPath path : {FieldPath(kClusterIpPath), FieldPath(kClusterIpsPath)})
    for (const wire::Field& ip : fields_at(service, path))
      if (!ip.bytes.empty() && ip.bytes != "None") names.push_back("cluster IP " + std::string(ip.bytes));
  return names;
}

// The range is "30000-32767", and the bitmap is a big-endian number.
std::string with_node_port(std::string_view allocation, uint64_t port) {
  const std::string_view range = bytes_at(allocation, kPortRangePath);
  uint64_t first = 0, last = 0;
  const char* const end = range.end();
  if (const char* const dash = std::from_chars(range.begin(), end, first).ptr; dash != end)
    std::from_chars(dash + 1, end, last);
  if (port < first || port > last) return std::string(allocation);
  std::string bitmap(bytes_at(allocation, kBitmapPath));
  const size_t bit = port - first, bytes = bit / 8 + 1;
  if (bitmap.size() < bytes) bitmap.insert(0, bytes - bitmap.size(), '\0');
  char& byte = bitmap[bitmap.size() - bytes];
  byte = static_cast<char>(byte | 1 << bit % 8);
  return replace_at(allocation, kBitmapPath, {wire::Field{.bytes = bitmap}});
}

}  // namespace holdfast::kubernetes
