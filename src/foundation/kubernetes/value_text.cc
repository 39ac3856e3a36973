#include "kubernetes/value_text.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <optional>

#include "absl/strings/str_replace.h"
#include "base/kubernetes_magic.h"
#include "base/quoting.h"
#include "base/text.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "json/reader.h"
#include "json/scanner.h"

namespace holdfast::kubernetes {

namespace {

constexpr size_t kValueDepthMax = 64, kKindBytesMax = 200;

std::string scalar_text(std::string_view bytes) {
  return !bytes.empty() && !has_controls(bytes) ? std::string(bytes) : go_quote(bytes);
}

// Collects lines of the form "name: value", in the style of YAML.
struct Outline {
  bool is_full() const { return text.size() > bytes_max; }
  void add(size_t depth, std::string_view name, std::string_view value = "") {
    if (is_full()) return;
    // The first field of a list's element shares the line of its dash.
    std::exchange(ends_with_dash, name == "-" && value.empty())
        ? text += ' '
        : text.append(text.empty() ? "" : "\n").append(2 * depth, ' ');
    text.append(name).append(name == "-" ? "" : ":").append(value.empty() ? "" : " ").append(value);
  }
  void add_bytes(size_t depth, std::string_view name, std::string_view bytes) {
    if (!bytes.contains('\n') || has_controls(bytes, "\n\t")) return add(depth, name, scalar_text(bytes));
    add(depth, name, "|");
    for (size_t end = 0; !bytes.empty() && !is_full(); bytes.remove_prefix(std::min(bytes.size(), end + 1))) {
      end = std::min(bytes.size(), bytes.find('\n'));
      text.append("\n").append(2 * depth + 2, ' ').append(bytes.substr(0, end));
    }
  }

  size_t bytes_max;
  std::string text = {};
  bool ends_with_dash = false;
};

// --- protobuf ---

// The fields that have a name, from Kubernetes' generated.proto files. "[]" before a type makes it a list.
struct FieldName {
  std::string_view message;
  uint32_t number;
  std::string_view name;
  std::string_view type = "string";  // also for numbers; empty: an unknown message
};
// clang-format off
constexpr FieldName kFieldNames[] = {
    {"Meta", 1, "name"}, {"Meta", 2, "generateName"}, {"Meta", 3, "namespace"}, {"Meta", 4, "selfLink"}, {"Meta", 5, "uid"},
    {"Meta", 6, "resourceVersion"}, {"Meta", 7, "generation"}, {"Meta", 8, "creationTimestamp", "time"},
    {"Meta", 9, "deletionTimestamp", "time"}, {"Meta", 10, "deletionGracePeriodSeconds"}, {"Meta", 11, "labels", "map"},
    {"Meta", 12, "annotations", "map"}, {"Meta", 13, "ownerReferences", "[]Owner"}, {"Meta", 14, "finalizers", "[]string"},
    {"Meta", 17, "managedFields", "[]Manager"},
    {"Owner", 1, "kind"}, {"Owner", 3, "name"}, {"Owner", 4, "uid"}, {"Owner", 5, "apiVersion"},
    {"Owner", 6, "controller", "bool"}, {"Owner", 7, "blockOwnerDeletion", "bool"},
    {"Manager", 1, "manager"}, {"Manager", 2, "operation"}, {"Manager", 3, "apiVersion"}, {"Manager", 4, "time", "time"},
    {"Manager", 6, "fieldsType"}, {"Manager", 7, "fieldsV1", "size"}, {"Manager", 8, "subresource"},
    {"ConfigMap", 2, "data", "map"}, {"ConfigMap", 3, "binaryData", "map"}, {"Secret", 2, "data", "map"}, {"Secret", 3, "type"},
    {"Lease", 2, "spec", "LeaseSpec"}, {"LeaseSpec", 1, "holderIdentity"}, {"LeaseSpec", 2, "leaseDurationSeconds"},
    {"LeaseSpec", 3, "acquireTime", "time"}, {"LeaseSpec", 4, "renewTime", "time"}, {"LeaseSpec", 5, "leaseTransitions"},
    {"Event", 2, "involvedObject", "Reference"}, {"Event", 3, "reason"}, {"Event", 4, "message"},
    {"Event", 6, "firstTimestamp", "time"}, {"Event", 7, "lastTimestamp", "time"}, {"Event", 8, "count"}, {"Event", 9, "type"},
    {"Reference", 1, "kind"}, {"Reference", 2, "namespace"}, {"Reference", 3, "name"}, {"Reference", 4, "uid"},
    {"Pod", 2, "spec", "PodSpec"}, {"Pod", 3, "status", "PodStatus"},
    {"PodSpec", 1, "volumes", "[]"}, {"PodSpec", 2, "containers", "[]Container"}, {"PodSpec", 3, "restartPolicy"},
    {"PodSpec", 4, "terminationGracePeriodSeconds"}, {"PodSpec", 6, "dnsPolicy"}, {"PodSpec", 7, "nodeSelector", "map"},
    {"PodSpec", 8, "serviceAccountName"}, {"PodSpec", 10, "nodeName"}, {"PodSpec", 19, "schedulerName"},
    {"PodSpec", 20, "initContainers", "[]Container"}, {"PodSpec", 22, "tolerations", "[]"},
    {"Container", 1, "name"}, {"Container", 2, "image"}, {"Container", 3, "command", "[]string"},
    {"Container", 4, "args", "[]string"}, {"Container", 6, "ports", "[]"}, {"Container", 7, "env", "[]"},
    {"Container", 8, "resources", ""}, {"Container", 9, "volumeMounts", "[]"}, {"Container", 14, "imagePullPolicy"},
    {"PodStatus", 1, "phase"}, {"PodStatus", 2, "conditions", "[]"}, {"PodStatus", 5, "hostIP"}, {"PodStatus", 6, "podIP"},
    {"PodStatus", 7, "startTime", "time"}, {"PodStatus", 8, "containerStatuses", "[]"}, {"PodStatus", 9, "qosClass"},
    {"Specified", 2, "spec", ""}, {"Specified", 3, "status", ""}};
// The kinds whose message is "Specified".
constexpr std::string_view kSpecifiedKinds[] = {
    "CronJob", "DaemonSet", "Deployment", "Ingress", "Job", "Namespace", "Node", "PersistentVolume", "PersistentVolumeClaim",
    "ReplicaSet", "Service", "StatefulSet"};
// clang-format on

FieldName name_of_field(std::string_view message, uint32_t number, size_t depth) {
  if (depth == 0 && number == 1) return {message, number, "metadata", "Meta"};
  if (!message.empty())
    for (const FieldName& each : kFieldNames)
      if (each.number == number && each.message == message) return each;
  return {message, number, "", ""};
}

wire::Field field_of(std::string_view message, uint32_t number) {
  wire::Reader reader(message);
  for (wire::Field field; reader.next(field);)
    if (field.number == number) return field;
  return {};
}

// Kubernetes uses only numbers and bytes, in ascending fields. That distinguishes most strings from messages.
bool is_message(std::string_view bytes) {
  constexpr uint32_t kNumberMax = 200;
  wire::Reader reader(bytes);
  uint32_t last = 0;
  for (wire::Field field; reader.next(field); last = field.number)
    if (field.number < last || field.number > kNumberMax ||
        (field.type != wire::Type::varint && field.type != wire::Type::bytes))
      return false;
  return reader.ok() && last != 0;
}

std::string time_text(std::string_view time) {
  constexpr uint64_t kBillion = 1'000'000'000;
  const uint64_t seconds = field_of(time, 1).varint, nanoseconds = field_of(time, 2).varint % kBillion;
  if (seconds >= INT64_MAX / kBillion) return std::to_string(static_cast<int64_t>(seconds));
  std::string text = utc_text(static_cast<int64_t>(seconds * kBillion + nanoseconds));
  return nanoseconds != 0 ? text : text.substr(0, text.find('.')) + 'Z';
}

// Omits empty strings and messages, which Kubernetes writes for all fields that aren't set.
void outline_message(std::string_view bytes, std::string_view message, size_t depth, Outline& out) {
  wire::Reader reader(bytes);
  uint32_t last = 0;
  for (wire::Field field; !out.is_full() && reader.next(field); last = field.number) {
    const FieldName known = name_of_field(message, field.number, depth);
    std::string name = known.name.empty() ? std::to_string(field.number) : std::string(known.name);
    const bool is_list = known.type.starts_with("[]"), is_repeated = is_list || known.type == "map";
    const std::string_view type = known.type.substr(is_list ? 2 : 0);
    if (is_repeated && field.number != last) out.add(depth, name);
    if (is_list) name = "-";
    const size_t at = depth + is_repeated;
    if (field.type != wire::Type::bytes) {
      out.add(at, name, type == "bool" ? fmt::to_string(field.as_bool()) : fmt::to_string(field.as_int64()));
    } else if (field.bytes.empty() && !is_repeated) {
      continue;
    } else if (type == "map") {
      out.add_bytes(at, scalar_text(field_of(field.bytes, 1).bytes), field_of(field.bytes, 2).bytes);
    } else if (type == "time" || type == "size") {
      out.add(at, name, type == "time" ? time_text(field.bytes) : fmt::format("({} bytes)", field.bytes.size()));
    } else if (type != "string" && depth < kValueDepthMax && is_message(field.bytes) && has_controls(field.bytes)) {
      out.add(at, name);
      outline_message(field.bytes, type, at + 1, out);
      out.ends_with_dash = false;
    } else {
      out.add_bytes(at, name, field.bytes);
    }
  }
}

struct TypeMeta {
  std::string version, kind;
};

// The envelope is runtime.Unknown: the type in field 1, and the object in field 2.
bool outline_protobuf(std::string_view envelope, TypeMeta& type, Outline& out) {
  const std::string_view meta = field_of(envelope, 1).bytes, object = field_of(envelope, 2).bytes;
  type = {std::string(field_of(meta, 1).bytes), std::string(field_of(meta, 2).bytes)};
  if (!is_message(envelope) || !is_message(object)) return false;
  out.add_bytes(0, "apiVersion", type.version);
  out.add_bytes(0, "kind", type.kind);
  // Other groups have kinds of the same names.
  std::string_view message = type.kind;
  if (type.version != "v1" && type.version != "coordination.k8s.io/v1") message = "";
  outline_message(object, std::ranges::count(kSpecifiedKinds, type.kind) != 0 ? "Specified" : message, 0, out);
  return true;
}

// --- CBOR (RFC 8949), without the indefinite lengths that Kubernetes never writes ---

class CborOutliner {
 public:
  CborOutliner(std::string_view bytes, TypeMeta& type, Outline& out) : rest_(bytes), type_(type), out_(out) {}
  bool run() {
    Head head;
    return read(head) && head.major == map && read_items(head, 0) && rest_.empty();
  }

 private:
  enum Major : uint8_t { positive, negative, bytes, text, array, map, tag, simple };
  struct Head {
    uint8_t major = 0;
    size_t width = 0;  // of the number, in bytes
    uint64_t number = 0;
    std::string_view content;  // of bytes and text
  };

  // Skips tags.
  bool read(Head& head) {
    do {
      if (rest_.empty()) return false;
      const auto first = static_cast<uint8_t>(rest_[0]);
      const unsigned info = first & 31;
      head = {static_cast<uint8_t>(first >> 5), info < 24 ? 0u : 1u << (info - 24), info < 24 ? info : 0, {}};
      if (head.width > 8 || head.width >= rest_.size()) return false;
      for (const char c : rest_.substr(1, head.width)) head.number = head.number << 8 | static_cast<uint8_t>(c);
      rest_.remove_prefix(1 + head.width);
    } while (head.major == tag);
    if (head.major != bytes && head.major != text) return true;
    if (head.number > rest_.size()) return false;
    head.content = rest_.substr(0, head.number);
    rest_.remove_prefix(head.number);
    return true;
  }

  static std::string text_of(const Head& head) {
    const uint64_t n = head.number;
    if (head.major == positive || head.major == negative)
      return fmt::to_string(head.major == positive ? __int128_t{n} : -1 - __int128_t{n});
    if (head.major == array || head.major == map) return head.major == array ? "[]" : "{}";
    if (head.major != simple) return scalar_text(head.content);
    if (head.width == 8) return fmt::to_string(std::bit_cast<double>(n));
    if (head.width == 4) return fmt::to_string(std::bit_cast<float>(static_cast<uint32_t>(n)));
    if (head.width != 2) return n == 20 ? "false" : n == 21 ? "true" : "null";
    const auto exponent = static_cast<int>(n >> 10 & 31), fraction = static_cast<int>(n & 1023);
    const double half = exponent == 31 ? (fraction == 0 ? INFINITY : NAN)
                                       : std::ldexp(fraction + (exponent == 0 ? 0 : 1024), std::max(exponent, 1) - 25);
    return fmt::to_string(n >> 15 != 0 ? -half : half);
  }

  bool read_items(const Head& container, size_t depth) {
    for (uint64_t i = 0; i < container.number; ++i) {
      Head key, value;
      if (container.major == map && (!read(key) || key.major > text)) return false;
      if (depth > kValueDepthMax || !read(value)) return false;
      if (depth == 0 && key.content == "kind") type_.kind = value.content;
      if (depth == 0 && key.content == "apiVersion") type_.version = value.content;
      const std::string name = container.major == map ? text_of(key) : "-";
      const bool has_items = (value.major == array || value.major == map) && value.number > 0;
      value.content.empty() ? out_.add(depth, name, has_items ? "" : text_of(value))
                            : out_.add_bytes(depth, name, value.content);
      if (has_items && !read_items(value, depth + 1)) return false;
    }
    return true;
  }

  std::string_view rest_;
  TypeMeta& type_;
  Outline& out_;
};

// --- JSON ---

// Changes only the white space, so that numbers and the order of members stay.
bool indent_json(std::string_view text, TypeMeta& type, Outline& out) {
  if ((!text.starts_with('{') && !text.starts_with('[')) || json::Scanner::measure(text) != text.size()) return false;
  json::JsonReader(text).object([&](std::string_view name, json::JsonReader& value) {
    return name == "kind" ? value.string(type.kind) : name == "apiVersion" ? value.string(type.version) : value.skip();
  });
  if (has_controls(text, "\n\t\r")) return false;
  size_t depth = 0;
  bool is_in_string = false, is_escaped = false, needs_line = false;
  for (const char c : text) {
    if (out.is_full()) break;
    if (is_in_string) {
      is_in_string = is_escaped || c != '"';
      is_escaped = !is_escaped && c == '\\';
      out.text += c;
      continue;
    }
    if (kWhiteSpace.contains(c)) continue;
    const bool opens = c == '{' || c == '[', closes = c == '}' || c == ']';
    depth -= closes;
    if (needs_line != closes) out.text.append("\n").append(2 * std::min(depth, kValueDepthMax), ' ');
    out.text.append(1, c).append(c == ':' ? " " : "");
    depth += opens;
    needs_line = opens || c == ',';
    is_in_string = c == '"';
  }
  return true;
}

// Returns the format.
std::string_view write_text(std::string_view value, TypeMeta& type, Outline& out) {
  if (value.starts_with(kKubernetesProtobufMagic) &&
      outline_protobuf(value.substr(kKubernetesProtobufMagic.size()), type, out))
    return "protobuf";
  if (value.starts_with(kKubernetesCborMagic) && CborOutliner(value, type, out).run()) return "CBOR";
  if (indent_json(trim(value), type, out)) return "JSON";
  if (value.starts_with(kKubernetesEncryptedMagic)) {
    const std::string_view rest = value.substr(kKubernetesEncryptedMagic.size(), kKindBytesMax);
    out.text =
        fmt::format("(kube-apiserver has encrypted this value with {})", scalar_text(rest.substr(0, rest.find(':'))));
    return "encrypted";
  }
  out.text = absl::StrReplaceAll(absl::string_view(value.data(), value.size()), {{"\r\n", "\n"}});
  const bool is_text = !has_controls(out.text, "\n\t");
  if (!is_text) out.text = go_quote(value);
  return is_text ? "text" : "binary";
}

// Finds `kind: Secret` or `kind: SecretList` at any depth of YAML or JSON, but only together with a field for its data,
// because other objects refer to Secrets in that way too.
bool embeds_secret(std::string_view text) {
  const std::string bare = absl::StrReplaceAll(absl::string_view(text.data(), text.size()),
                                               {{"\"", ""}, {"'", ""}, {"\\", ""}, {" ", ""}, {"metadata", ""}});
  const auto has = [&](const char* part) { return bare.contains(part); };
  return has("kind:Secret") && (has("data:") || has("stringData:"));
}

}  // namespace

DecodedValue decode_value(std::string_view key, std::string_view value, Secrets secrets, size_t text_bytes_max) {
  TypeMeta type;
  Outline out{text_bytes_max};
  DecodedValue decoded{std::string(write_text(value, type, out))};
  if (!type.kind.empty() && !type.version.empty())
    decoded.kind = scalar_text(abbreviate(type.version + " " + type.kind, kKindBytesMax));
  // Its annotations may repeat the data, so nothing of a secret is shown.
  decoded.is_hidden = secrets == Secrets::hidden && decoded.format != "encrypted" &&
                      (type.kind == "Secret" || type.kind == "SecretList" || key.starts_with("secrets/") ||
                       key.contains("/secrets/") || embeds_secret(decoded.format == "CBOR" ? out.text : value));
  if (!decoded.is_hidden)
    decoded.text =
        out.is_full() ? abbreviate(out.text, text_bytes_max) + "\n(the rest is left out)" : std::move(out.text);
  return decoded;
}

}  // namespace holdfast::kubernetes
