#include "cluster/incarnations.h"

#include "base/coverage_probe.h"
#include "base/mutant.h"

namespace holdfast::cluster {

namespace {
// The last data of a process that has exited may arrive this much later than the first request of its successor.
constexpr env::Duration kOverlapMax = std::chrono::seconds(2);
constexpr env::Duration kSuspicionTime = std::chrono::minutes(10);  // longer than a crash loop's backoff
constexpr size_t kRefusedMax = 16;
}  // namespace

Incarnation draw_incarnation(env::SecretRandom& random) {
  uint64_t number = 0;
  random.fill(&number, sizeof number);
  return Incarnation{number | 1};
}

IncarnationGate::Verdict IncarnationGate::on_request(Incarnation sender, env::Instant now) {
  if (sender == Incarnation::unknown || mutant("server.admits_second_process")) return Verdict::admitted;
  if (sender == holder_) return admit(sender, is_at_url_, now);
  // A member that has moved, or that can't be dialed, still works through its own connections, as in etcd.
  return has_dial_failed_ && !is_held(now) && now >= suspicious_until_ ? admit(sender, false, now)
                                                                       : refuse(sender, now);
}

IncarnationGate::Verdict IncarnationGate::on_response(Incarnation sender, env::Instant now) {
  has_dial_failed_ = sender == Incarnation::unknown;  // a proxy may have removed the header
  if (sender == Incarnation::unknown) return Verdict::admitted;
  if (sender == holder_ || !is_at_url_) return admit(sender, true, now);
  // A name may have the addresses of both, and the holder may have lost only one of its streams.
  const bool has_holder = is_held(now) || (is_duplicate(sender) && now - heard_at_ < timeout_);
  return has_holder ? refuse(sender, now) : admit(sender, true, now);
}

bool IncarnationGate::is_duplicate(Incarnation sender) const {
  const auto refused = refused_since_.find(sender);
  return refused != refused_since_.end() && heard_at_ - refused->second >= kOverlapMax;
}

void IncarnationGate::on_closed(Incarnation sender) {
  if (sender == holder_) is_open_ = false;
}

IncarnationGate::Verdict IncarnationGate::admit(Incarnation sender, bool is_at_url, env::Instant now) {
  if (sender != holder_) refused_since_.erase(sender);
  holder_ = sender;
  heard_at_ = now;
  is_open_ = true;
  is_at_url_ = is_at_url;
  return Verdict::admitted;
}

IncarnationGate::Verdict IncarnationGate::refuse(Incarnation sender, env::Instant now) {
  if (refused_since_.size() >= kRefusedMax && !refused_since_.contains(sender)) refused_since_.clear();
  refused_since_.try_emplace(sender, now);
  if (!is_duplicate(sender)) return Verdict::undecided;
  coverage_probe<"cluster.duplicate_refused">();
  suspicious_until_ = now + kSuspicionTime;
  return Verdict::duplicate;
}

void DuplicateReports::add(MemberId id, std::string_view address) {
  const env::Instant now = clock_.now();
  const MutexLock lock(mutex_);
  Report& report = reports_.try_emplace(id, Report{now, now}).first->second;
  report.expires = now + std::chrono::seconds(5);
  if (now < report.next_message) return;
  report.next_message = now + std::chrono::minutes(1);
  if (id != self_)
    return log_.error(
        "refusing a second process with the ID of a running member; it probably has a copy of that member's data "
        "directory. Stop it",
        {{"remote-peer-id", id}, {"refused-address", address}});
  log_.error(
      "a peer refuses this process, because another one runs as the same member. If this is a copy, stop it; "
      "`holdfastutl recover` forks a separate cluster from it. To move the member, stop the original, and run "
      "`holdfastctl member update`",
      {{"local-member-id", id}, {"remote-peer-url", address}});
}

std::set<MemberId> DuplicateReports::list() const {
  const MutexLock lock(mutex_);
  std::set<MemberId> ids;
  for (const auto& [id, report] : reports_)
    if (clock_.now() < report.expires) ids.insert(id);
  return ids;
}

}  // namespace holdfast::cluster
