// Encodes and decodes the pages of a bbolt file, the format of etcd's database (go.etcd.io/bbolt; BKT-08, TRP-58).
// Numbers are little-endian. A page is kPageBytes long unless the file's meta pages say otherwise.
//
//   page    | id u64 | flags u16 | count u16 | overflow u32 | ...       `overflow` more pages follow and belong to it
//   meta    | magic u32 | version u32 | page size u32 | flags u32 | root bucket | freelist page u64 | pages u64 |
//           | transaction u64 | FNV-1a of all that u64 |                pages 0 and 1; the newer valid one counts
//   branch  | pos u32 | key size u32 | page u64 | for each child, then the keys
//   leaf    | flags u32 | pos u32 | key size u32 | value size u32 | for each element, then keys and values
//           `pos` counts from the beginning of the element's header to its key; the value follows the key
//   bucket  | root page u64 | sequence u64 |    a leaf value with flag 1; root page 0: an inline leaf page follows
//
// Holdfast adds a digest of all records (RecordsDigest), in padding that bbolt ignores. A link follows each meta:
//
//   link    | copy of the meta's checksum u64 | file offset of the digest u64 |
//
// bbolt zeroes the padding of each meta page that it writes, so a file that etcd has changed or copied has no digest.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace holdfast::backend::bbolt {

inline constexpr uint32_t kMagic = 0xED0CDAED;
inline constexpr uint32_t kVersion = 2;
inline constexpr size_t kPageBytes = 4096;
inline constexpr size_t kPageHeaderBytes = 16;
inline constexpr size_t kElementHeaderBytes = 16;
inline constexpr size_t kBucketHeaderBytes = 16;
inline constexpr size_t kMetaBytes = 64;  // after the page header
inline constexpr size_t kDigestLinkBytes = 16;
inline constexpr size_t kDigestBytes = 8;
inline constexpr uint64_t kNoFreelist = ~uint64_t{0};

enum PageFlags : uint16_t { kBranchPage = 0x01, kLeafPage = 0x02, kMetaPage = 0x04, kFreelistPage = 0x10 };
inline constexpr uint32_t kBucketElement = 0x01;

struct PageHeader {
  uint64_t id = 0;
  uint16_t flags = 0;
  uint16_t count = 0;
  uint32_t overflow = 0;
};

struct Meta {
  uint32_t page_bytes = kPageBytes;
  uint64_t root_page = 0;
  uint64_t root_sequence = 0;
  uint64_t freelist_page = 0;
  uint64_t pages = 0;  // length of the file in pages; the file may be longer
  uint64_t transaction = 0;
};

uint16_t load16(const char* at);
uint32_t load32(const char* at);
uint64_t load64(const char* at);
void append16(std::string& out, uint16_t value);
void append32(std::string& out, uint32_t value);
void append64(std::string& out, uint64_t value);

PageHeader decode_header(const char* page);
void append_header(std::string& out, const PageHeader& header);

void append_meta(std::string& out, const Meta& meta);
enum class MetaFault : uint8_t { none, magic, version, checksum };
// `bytes` must be the kMetaBytes after a page header. `meta` is set only if the result is MetaFault::none.
MetaFault decode_meta(std::string_view bytes, Meta& meta);

// `out` must end with a meta.
void append_digest_link(std::string& out, uint64_t digest_offset);
// Returns the offset of the digest, or 0 if there is none. `meta` must be followed by kDigestLinkBytes.
uint64_t decode_digest_link(const char* meta);

}  // namespace holdfast::backend::bbolt
