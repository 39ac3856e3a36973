// Parses a member's status, its metrics and --members-file, and lets a waiting member and a leader act on the status.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "cluster/membership_plan.h"
#include "doctor/diagnosis.h"
#include "startup/auto_finder.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (!text.starts_with('{')) {
    cluster::parse_members_file(text).IgnoreError();
    doctor::parse_metrics(text);
  }
  const auto status = cluster::parse_member_status(text);
  if (!status) return 0;
  const std::string written = to_json(*status);
  const auto again = cluster::parse_member_status(written);
  CHECK(again && again->id == status->id && again->members == status->members && again->removed == status->removed);
  CHECK(to_json(*again) == written, "{}", written);

  cluster::MemberStatus self{.state = cluster::MemberStatus::State::empty,
                             .id = MemberId(1),
                             .name = "a",
                             .is_auto = true,
                             .wanted = {{"a", {"http://a:1"}}, {"b", {"http://b:1"}}}};
  startup::decide_bootstrap(self, {}, {{"b", *status}});

  self.state = cluster::MemberStatus::State::running;
  self.leader = self.id;
  self.members = {{.id = self.id, .peer_urls = {"http://a:1"}}, {.id = MemberId(3), .peer_urls = {"http://c:1"}}};
  cluster::PlanInput input{self, cluster::list_participants(self.wanted, self.members), true};
  input.probe_acks = {self.id, MemberId(3)};
  for (cluster::Participant& each : input.participants)
    if (each.member != self.id) each.status = *status;
  const cluster::MembershipStep step = cluster::plan_next_step(std::move(input));
  CHECK(step.action != cluster::MembershipStep::Action::remove || step.member.id != self.id);
  return 0;
}
