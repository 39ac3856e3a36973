// replace_member() runs `member replace`. The other functions parse and print what all changes of members have in
// common.
#pragma once

#include <string>
#include <string_view>

#include "apps/holdfastctl/session.h"

namespace holdfast::ctl {

using Members = google::protobuf::RepeatedPtrField<pb::Member>;

// Splits the value of --peer-urls. Ends the program if it is empty or invalid.
google::protobuf::RepeatedPtrField<std::string> peer_urls_of(const std::string& flag);
// Returns "Member ID DID cluster ID".
std::string change_text(uint64_t id, std::string_view did, const pb::ResponseHeader& header);
// Returns the variables with which the new member `id` must start.
std::string variables_for(const Members& members, uint64_t id, const std::string& name, const std::string& peer_urls);

// `arguments` are the old member's name or ID, and the new one's name. Can be interrupted and repeated.
void replace_member(CommandContext& session, const cli::Arguments& arguments, const std::string& peer_urls,
                    bool is_confirmed);

}  // namespace holdfast::ctl
