#include "peer/member_gate.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_split.h"
#include "api/routes.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "http/http_replies.h"
#include "membership/initial_cluster.h"
#include "peer/dialer.h"
#include "peer/headers.h"

namespace holdfast::peer {

namespace {

constexpr std::string_view kDigestsField = "X-Holdfast-Digests", kAppliedField = "X-Holdfast-Applied";
// Between two requests to one URL: while a request waits, and otherwise to see whether it still leads to etcd, or to nobody.
constexpr env::Duration kAskPause = std::chrono::milliseconds(50), kEtcdAskPause = std::chrono::seconds(2);
constexpr size_t kWaitersMax = 256, kOwnUrlsMax = 64;
constexpr int kBadGateway = 502;

std::string digest_of(std::string_view proof) { return keyed_hash(proof, "digest"); }

std::string digest_in(const http::HttpRequest& request) { return digest_of(request.field(kProofField).value_or("")); }

std::vector<std::string> split_list(std::optional<std::string_view> field) {
  return absl::StrSplit(std::string(field.value_or("")), ',', absl::SkipEmpty());
}

std::vector<std::string> stored_urls(const cluster::MemberStatus& status, MemberId id) {
  const auto member = std::ranges::find(status.members, id, &membership::MemberRecord::id);
  return member == status.members.end() ? std::vector<std::string>() : member->peer_urls;
}

void add_others(const membership::InitialCluster& list, const std::string& own_name, std::set<std::string>& urls) {
  for (const auto& [name, listed] : list)
    if (name != own_name) urls.insert(listed.begin(), listed.end());
}

}  // namespace

void MemberGate::use(std::function<cluster::MemberStatus()> describe) {
  const MutexLock lock(mutex_);
  describe_ = std::move(describe);
  described_until_ = {};
}

void MemberGate::stop() {
  is_stopped_ = true;
  thread_.cancel(std::exchange(timer_, 0));
  waiters_.clear();
  for (auto& [url, witness] : witnesses_) dispose(thread_, std::move(witness.client));
}

std::set<std::string> MemberGate::own_urls_to_trust() const {
  std::set<std::string> urls;
  for (const membership::MemberRecord& member : self_.members)
    if (member.id != self_.id) urls.insert(member.peer_urls.begin(), member.peer_urls.end());
  // The flags may still name removed members. They count only while this member joins, or has lost all its peers.
  const bool is_joining = self_.id && stored_urls(self_, self_.id).empty();
  const bool is_cut_off = !urls.empty() && std::ranges::all_of(urls, [&](const std::string& url) {
    return witnesses_.contains(url) && witnesses_.at(url).is_silent;
  });
  add_others(self_.wanted, config_.name, urls);  // the cluster would add whoever responds there
  if (!self_.wanted.empty() || !(is_joining || is_cut_off)) return urls;
  membership::InitialCluster listed = config_.initial_cluster;
  if (const auto initial = membership::bootstrap_members(listed, config_.initial_cluster_token);
      initial.ok() && !is_joining)
    for (const membership::MemberRecord& member : *initial)
      if (self_.removed.contains(member.id)) listed.erase(member.name);
  add_others(listed, config_.name, urls);
  return urls;
}

void MemberGate::update_witnesses() {
  if (const MutexLock lock(mutex_); describe_ && thread_.now() >= described_until_) {
    self_ = describe_();
    described_until_ = thread_.now() + kAskPause;
  }
  trusted_ = own_urls_to_trust();
  // This member may have missed additions and moves.
  const Witness* furthest = nullptr;
  for (const auto& [url, witness] : witnesses_)
    if (trusted_.contains(url) && witness.applied > (furthest != nullptr ? furthest->applied : self_.applied))
      furthest = &witness;
  if (furthest != nullptr) trusted_.insert(furthest->member_urls.begin(), furthest->member_urls.end());
  std::erase_if(witnesses_, [&](const auto& each) { return !trusted_.contains(each.first) && !each.second.client; });
  for (const std::string& url : trusted_) witnesses_.try_emplace(url);
}

bool MemberGate::is_proven(const std::string& digest) const {
  return std::ranges::any_of(trusted_, [&](const std::string& url) {
    const Witness& witness = witnesses_.at(url);
    return witness.lacks_proofs || std::ranges::contains(witness.digests, digest);
  });
}

void MemberGate::admit(const http::HttpExchangeRef& exchange, Task serve) {
  update_witnesses();
  std::string digest = digest_in(exchange->request());
  is_proven(digest) ? serve() : wait(std::move(digest), exchange, std::move(serve));
}

bool MemberGate::knows(const http::HttpRequest& request) {
  update_witnesses();
  std::string digest = digest_in(request);
  if (is_proven(digest)) return true;
  wait(std::move(digest), {}, {});
  return false;
}

bool MemberGate::admit_now(http::HttpExchange& exchange) {
  const bool is_known = knows(exchange.request());
  if (!is_known) refuse(exchange);
  return is_known;
}

// The members are asked while anything waits, so even a member that finds the queue full gets in at its next attempt.
void MemberGate::wait(std::string digest, http::HttpExchangeRef exchange, Task serve) {
  if (is_stopped_ || trusted_.empty() || waiters_.size() >= kWaitersMax) {
    if (exchange) refuse(*exchange);
    return;
  }
  waiters_.push_back(
      {std::move(digest), thread_.now() + settings_.dial_timeout, std::move(exchange), std::move(serve)});
  poll();
}

void MemberGate::poll() {
  const env::Instant now = thread_.now();
  update_witnesses();
  for (Waiter& waiter : std::exchange(waiters_, {})) {
    const bool is_member = is_proven(waiter.digest);
    if (!is_member && now < waiter.deadline)
      waiters_.push_back(std::move(waiter));
    else if (waiter.exchange && !waiter.exchange->cancelled())
      is_member ? waiter.serve() : refuse(*waiter.exchange);
  }
  const env::Duration pause = waiters_.empty() ? kEtcdAskPause : kAskPause;
  bool continues = false;
  for (const std::string& url : trusted_) {
    Witness& witness = witnesses_.at(url);
    if (waiters_.empty() && !witness.lacks_proofs && !witness.is_silent) continue;
    continues = true;
    if (!witness.client && now - witness.asked_at >= pause) ask(url, witness);
  }
  thread_.cancel(std::exchange(timer_, 0));
  if (continues || !waiters_.empty()) timer_ = thread_.post_after(pause, [this] { poll(); });
}

void MemberGate::ask(const std::string& url, Witness& witness) {
  const std::optional<DialAddress> address = parse_address(url);
  if (!address) return;
  std::vector<std::string> own = stored_urls(self_, self_.id);
  own.append_range(config_.advertise_peer_urls);
  if (const auto listed = config_.initial_cluster.find(config_.name); listed != config_.initial_cluster.end())
    own.append_range(listed->second);
  witness.asked_at = thread_.now();
  witness.client = make_raft_client(thread_, settings_, *address);
  witness.client->send(
      {.method = "POST",
       .target = kProofsPath,
       .fields = {{"X-Server-From", hex_id(self_.id.value)}, {"X-Peerurls", fmt::format("{}", fmt::join(own, ","))}},
       .body = {},
       .timeout = settings_.dial_timeout + settings_.read_timeout},
      [this, url](const absl::Status& status, const http::HttpResponse& response) {
        if (!is_stopped_) on_response(url, status, response);
      });
}

// A member that doesn't respond keeps what it has said, so a link that fails in one direction changes nothing.
void MemberGate::on_response(const std::string& url, const absl::Status& status, const http::HttpResponse& response) {
  Witness& witness = witnesses_.at(url);
  if (status.ok() && (response.status == 404 || response.status == 200) && !response.field(kDigestsField))
    return witness.client->send({.target = "/members", .fields = {}, .body = {}, .timeout = settings_.read_timeout},
                                [this, url](const absl::Status& sent, const http::HttpResponse& members) {
                                  if (!is_stopped_) on_members(url, sent, members);
                                });
  dispose(thread_, std::move(witness.client));
  witness.is_silent = !status.ok() || !response.field(kDigestsField);
  if (witness.is_silent) return poll();
  witness.lacks_proofs = false;
  witness.digests = split_list(response.field(kDigestsField));
  witness.applied =
      Index(is_own_cluster(response) ? parse_hex_id(response.field(kAppliedField).value_or("")).value_or(0) : 0);
  witness.member_urls = split_list(response.field("X-Peerurls"));
  poll();
}

// A proxy without a backend, or some other web server, lacks the proofs too. But it has no member list either.
void MemberGate::on_members(const std::string& url, const absl::Status& status, const http::HttpResponse& response) {
  Witness& witness = witnesses_.at(url);
  dispose(thread_, std::move(witness.client));
  const bool is_absent = response.status == 404 || response.status >= kBadGateway;
  witness.is_silent = !status.ok() || is_absent || (response.status == 200 && !is_own_cluster(response));
  if (status.ok()) witness.lacks_proofs = !witness.is_silent;
  poll();
}

bool MemberGate::is_own_cluster(const http::HttpResponse& response) const {
  return response.field("X-Etcd-Cluster-Id") == hex_id(self_.cluster.value);
}

void MemberGate::refuse(http::HttpExchange& exchange) const {
  const api::Route* const route = api::find_route(api::kPeerPort, exchange.request().path());
  if (config_.auditor != nullptr && route != nullptr)
    config_.auditor->on_refused({.method = route->path,
                                 .client = &exchange,
                                 .status = make_status(absl::StatusCode::kPermissionDenied, kUnconfirmedMember)});
  const Identity self{.member = self_.id, .cluster = self_.cluster, .peer_urls = {}, .incarnation = self_.incarnation};
  reply_error(exchange, self, kConflict, kUnconfirmedMember, {incarnation_field(self)});
}

void MemberGate::serve_proofs(const http::HttpExchangeRef& exchange) {
  if (!http::HttpReply(exchange, {}).require_method("POST")) return;
  update_witnesses();
  const MemberId asker(parse_hex_id(exchange->request().field("X-Server-From").value_or("")).value_or(0));
  std::vector<std::string> dialled = peer_urls_of(exchange->request());
  dialled.resize(std::min(dialled.size(), kOwnUrlsMax));
  dialled.append_range(stored_urls(self_, asker));
  std::set<std::string> digests;
  for (const std::string& url : dialled) digests.insert(digest_of(keyed_hash(settings_.secret, url)));
  std::vector<std::string> member_urls;
  for (const membership::MemberRecord& member : self_.members)
    if (member.id != asker) member_urls.append_range(member.peer_urls);
  exchange->respond(200,
                    {{std::string(kDigestsField), fmt::format("{}", fmt::join(digests, ","))},
                     {std::string(kAppliedField), hex_id(self_.applied.value)},
                     {"X-Peerurls", fmt::format("{}", fmt::join(member_urls, ","))},
                     {"X-Etcd-Cluster-Id", hex_id(self_.cluster.value)}},
                    "");
}

}  // namespace holdfast::peer
