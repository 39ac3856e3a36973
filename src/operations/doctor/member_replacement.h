// replace_member() implements `holdfastctl member replace`, which adds a learner, promotes it and removes the old
// member. The other functions are parsing and formatting helpers for all `member` subcommands.
#pragma once

#include <string>
#include <string_view>

#include "apps/holdfastctl/session.h"

namespace holdfast::ctl {

using Members = google::protobuf::RepeatedPtrField<pb::Member>;

// Splits the value of --peer-urls. Exits if it is empty or invalid.
google::protobuf::RepeatedPtrField<std::string> peer_urls_of(const std::string& flag);
// Formats the confirmation of a membership change, such as "Member <id> removed from cluster <cluster ID>". `did` is
// the verb phrase, here "removed from".
std::string change_text(uint64_t id, std::string_view did, const pb::ResponseHeader& header);
// Returns the environment variables with which the new member `id` must start.
std::string variables_for(const Members& members, uint64_t id, const std::string& name, const std::string& peer_urls);

// `arguments` are the old member's name or ID, and the new one's name. `peer_urls` are the new member's. Prints the
// plan, and prompts for confirmation unless `is_confirmed` is set. If it is interrupted, running it again continues the
// replacement.
void replace_member(CommandContext& session, const cli::Arguments& arguments, const std::string& peer_urls,
                    bool is_confirmed);

}  // namespace holdfast::ctl
