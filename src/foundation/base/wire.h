// Writes and reads the protobuf wire format for plain structs (raft, wal, mvcc, backend), without generated code. The
// writer emits fields in the order of the calls, so that callers can match Go's encoding byte for byte. The reader
// never reads beyond its input, whatever that contains. Free functions encode and decode varints, and big-endian and
// little-endian 64-bit integers.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace holdfast::wire {

enum class Type : uint8_t { varint = 0, fixed64 = 1, bytes = 2, group_begin = 3, group_end = 4, fixed32 = 5 };

inline size_t varint_size(uint64_t v) { return static_cast<size_t>((64 - __builtin_clzll(v | 1) + 6) / 7); }

// Writes `v` to `to`, which must have room for kVarintBytesMax bytes. Returns the end of the written bytes.
inline constexpr size_t kVarintBytesMax = 10;
inline char* write_varint(char* to, uint64_t v) {
  while (v >= 0x80) {
    *to++ = static_cast<char>(v | 0x80);
    v >>= 7;
  }
  *to++ = static_cast<char>(v);
  return to;
}

// Appends fields to a string that the caller owns. The put_* methods always write the field; put_nonzero_* and
// put_nonempty_* omit default values, as proto3 does.
class Writer {
 public:
  explicit Writer(std::string& out) : out_(out) {}

  void varint(uint64_t v) {
    char bytes[kVarintBytesMax];
    out_.append(bytes, static_cast<size_t>(write_varint(bytes, v) - bytes));
  }
  void tag(uint32_t field, Type type) { varint(field << 3 | static_cast<uint32_t>(type)); }
  void put_uint64(uint32_t field, uint64_t v) { put_two(field, Type::varint, v); }
  // For int32, int64 and enum fields. A negative number takes ten bytes, as protobuf requires.
  void put_int64(uint32_t field, int64_t v) { put_uint64(field, static_cast<uint64_t>(v)); }
  void put_bool(uint32_t field, bool v) { put_uint64(field, v ? 1 : 0); }
  // Writes the tag and length of a bytes or message field. The caller must then append `size` bytes.
  void begin_bytes(uint32_t field, size_t size) { put_two(field, Type::bytes, size); }
  void put_bytes(uint32_t field, std::string_view v) {
    begin_bytes(field, v.size());
    out_.append(v);
  }
  void put_fixed64(uint32_t field, uint64_t v);
  void put_nonzero_uint64(uint32_t field, uint64_t v) {
    if (v != 0) put_uint64(field, v);
  }
  void put_nonzero_int64(uint32_t field, int64_t v) {
    if (v != 0) put_int64(field, v);
  }
  void put_nonempty_bytes(uint32_t field, std::string_view v) {
    if (!v.empty()) put_bytes(field, v);
  }

 private:
  // Appends a tag and a number in one call, because most fields are short.
  void put_two(uint32_t field, Type type, uint64_t v) {
    char bytes[2 * kVarintBytesMax];
    char* end = write_varint(bytes, field << 3 | static_cast<uint32_t>(type));
    end = write_varint(end, v);
    out_.append(bytes, static_cast<size_t>(end - bytes));
  }

  std::string& out_;
};

// A decoded field. `bytes` points into the reader's input.
struct Field {
  uint32_t number = 0;
  Type type = Type::varint;
  uint64_t varint = 0;     // varint, fixed32, fixed64
  std::string_view bytes;  // Type::bytes

  int64_t as_int64() const { return static_cast<int64_t>(varint); }
  int32_t as_int32() const { return static_cast<int32_t>(varint); }
  bool as_bool() const { return varint != 0; }
};

// Iterates over the fields of a message. Groups are skipped with their contents, up to a maximum nesting depth.
//
//   Reader r(input); Field f; while (r.next(f)) ...; if (!r.ok()) malformed.
class Reader {
 public:
  explicit Reader(std::string_view input) : rest_(input) {}

  // Reads the next field. Returns false at the end of the input and on malformed input; ok() distinguishes the two.
  bool next(Field& field) {
    // Fast path for a one-byte tag with a one-byte number or length, which most fields have.
    if (ok_ && rest_.size() >= 2) {
      const auto key = static_cast<uint8_t>(rest_[0]);
      const auto value = static_cast<uint8_t>(rest_[1]);
      if (key >= 0x08 && key < 0x80 && (key & 7) == 0 && value < 0x80) {
        field = {.number = static_cast<uint32_t>(key >> 3), .type = Type::varint, .varint = value, .bytes = {}};
        rest_.remove_prefix(2);
        return true;
      }
      if (key >= 0x08 && key < 0x80 && (key & 7) == 2 && value < 0x80 && value <= rest_.size() - 2) {
        field = {.number = static_cast<uint32_t>(key >> 3), .type = Type::bytes, .bytes = {rest_.data() + 2, value}};
        rest_.remove_prefix(2 + value);
        return true;
      }
    }
    return next_of_any_form(field);
  }
  bool ok() const { return ok_; }
  std::string_view rest() const { return rest_; }

 private:
  bool fail() {
    ok_ = false;
    return false;
  }
  bool next_of_any_form(Field& field);
  bool read_varint(uint64_t& v);
  bool read_value(Field& field);
  bool skip_group(uint32_t number);

  std::string_view rest_;
  bool ok_ = true;
};

// The slow path of consume_varint(). Call consume_varint() instead.
bool consume_long_varint(std::string_view& input, uint64_t& v);
// Reads a base-128 varint from the front of `input` and removes it; false if malformed or truncated.
inline bool consume_varint(std::string_view& input, uint64_t& v) {
  if (input.empty() || static_cast<uint8_t>(input[0]) >= 0x80) return consume_long_varint(input, v);
  v = static_cast<uint8_t>(input[0]);
  input.remove_prefix(1);
  return true;
}

// Big-endian integers for etcd's keys and stream frames, and little-endian ones.
void append_be64(std::string& out, uint64_t v);
uint64_t read_be64(const char* p);
void append_le64(std::string& out, uint64_t v);
uint64_t read_le64(const char* p);

}  // namespace holdfast::wire
