// These functions fill in the header of every response (GEN-05, GEN-06), so that all RPCs do it in the same way.
#pragma once

#include <cstddef>
#include <string>

#include "base/types.h"
#include "consensus/member_info.h"

namespace etcdserverpb {
class Member;
class ResponseHeader;
}  // namespace etcdserverpb
namespace holdfast::membership {
struct MemberRecord;
}

namespace holdfast::server {

// Maximum size of a response's field 1: tag, length and four 64-bit fields.
inline constexpr size_t kHeaderBytesMax = 2 + 4 * 11;

// Appends the header as field 1 of a response message. Zero fields are left out.
void append_header(std::string& out, const consensus::MemberInfo& member, Revision revision);

// Sets all fields except the revision.
void fill_identity(etcdserverpb::ResponseHeader& header, const consensus::MemberInfo& member);
// Sets all fields. A revision that is already set stays; 0 is replaced with the store's current revision.
void fill_header(etcdserverpb::ResponseHeader& header, const consensus::MemberInfo& member);

void fill_member(etcdserverpb::Member& to, const membership::MemberRecord& from);

}  // namespace holdfast::server
