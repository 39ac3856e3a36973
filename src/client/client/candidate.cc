#include "client/candidate.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/errors.h"
#include "base/mutant.h"
#include "client/encoding.h"
#include "client/txn.h"
#include "fmt/format.h"

namespace holdfast::client {

std::string candidate_key(const std::string& name, int64_t lease) { return fmt::format("{}/{:x}", name, lease); }

pb::TxnRequest proclamation(const std::string& key, int64_t revision, int64_t lease, const std::string& value) {
  return Txn().when(create_revision_of(key) == revision).then(op::put(key, value, lease)).request();
}

pb::TxnRequest resignation(const std::string& key, int64_t revision) {
  return Txn().when(create_revision_of(key) == revision).then(op::erase(key)).request();
}

void wait_for_older_keys(Steps& steps, Watcher& watcher, const std::string& prefix, int64_t revision,
                         Steps::Done done) {
  pb::RangeRequest newest = first_created(prefix);
  newest.set_sort_order(pb::RangeRequest::DESCEND);
  newest.set_max_create_revision(std::max<int64_t>(revision, 1) - 1);
  steps.call(newest, [&steps, &watcher, prefix, revision, done = std::move(done)](const absl::Status& status,
                                                                                  pb::RangeResponse& found) mutable {
    if (!status.ok() || found.kvs_size() == 0) return done(status);
    auto again = [&steps, &watcher, prefix, revision, done = std::move(done)](const absl::Status& deleted) mutable {
      if (!deleted.ok() && !is(deleted, EtcdError::compacted)) return done(deleted);
      wait_for_older_keys(steps, watcher, prefix, revision, std::move(done));
    };
    steps.wait_for_delete(watcher, found.kvs(0).key(), found.header().revision(), std::move(again));
  });
}

// ---- Candidate

// Returns the first pair that the transaction's last operation has read, or null.
static const mvccpb::KeyValue* last_pair_of(const pb::TxnResponse& response) {
  if (response.responses().empty()) return nullptr;
  const auto& pairs = response.responses().rbegin()->response_range().kvs();
  return pairs.empty() ? nullptr : &pairs[0];
}

Candidate::Candidate(AsyncClient& client, Watcher& watcher, Request request, const CallOptions& options,
                     Steps::Done done)
    : watcher_(watcher),
      request_(std::move(request)),
      key_(candidate_key(request_.name, request_.lease)),
      done_(std::move(done)),
      steps_(client, options) {
  enter();
}

void Candidate::enter() {
  revision_ = 0;
  has_entered_ = false;
  const pb::RequestOp oldest = op::get(first_created(request_.name + "/"));
  const Txn entry = Txn()
                        .when(create_revision_of(key_) == 0)
                        .then(op::put(key_, request_.value, request_.lease), oldest)
                        .otherwise(op::get(key_));
  steps_.call(entry.request(), [this](const absl::Status& status, pb::TxnResponse& response) {
    if (!status.ok()) return finish(status);
    has_entered_ = true;
    on_entered(response);
  });
}

void Candidate::on_entered(const pb::TxnResponse& response) {
  if (response.succeeded()) {
    revision_ = response.header().revision();
    return on_written(response);
  }
  const mvccpb::KeyValue* const own = last_pair_of(response);
  if (own == nullptr) return finish(absl::InternalError("the response is incomplete"));
  revision_ = own->create_revision();
  // This is a second step, so that an abandoned attempt whose request arrives late changes nothing.
  write_key_again();
}

void Candidate::write_key_again() {
  pb::TxnRequest write = proclamation(key_, revision_, request_.lease, request_.value);
  *write.add_success() = op::get(first_created(request_.name + "/"));
  steps_.call(write, [this](const absl::Status& status, pb::TxnResponse& response) {
    if (!status.ok()) return withdraw(status);
    if (response.succeeded()) return on_written(response);
    if (written_at_ != 0) return lose();
    enter();  // the key was an abandoned attempt's, which has removed it
  });
}

void Candidate::on_written(const pb::TxnResponse& response) {
  header_ = response.header();
  written_at_ = header_.revision();
  const mvccpb::KeyValue* const oldest = last_pair_of(response);
  if (oldest == nullptr) return finish(absl::InternalError("the response is incomplete"));
  if (oldest->create_revision() == revision_) return finish(absl::OkStatus());
  if (request_.goal == Goal::try_lock) return withdraw(failed_precondition("mutex: Locked by another session"));
  wait();
}

void Candidate::wait() {
  wait_for_older_keys(steps_, watcher_, request_.name + "/", revision_, [this](const absl::Status& status) {
    if (!status.ok()) return withdraw(status);
    check_key();
  });
}

// The lease may have expired during the wait, which deletes the key. etcd checks that only for locks.
void Candidate::check_key() {
  steps_.call(op::get(key_).request_range(), [this](const absl::Status& status, pb::RangeResponse& own) {
    if (!status.ok()) return withdraw(status);
    if (request_.goal != Goal::lead) header_ = own.header();
    if (own.kvs_size() == 0 || own.kvs(0).create_revision() != revision_) return lose();
    own.kvs(0).mod_revision() == written_at_ ? finish(status) : write_key_again();
  });
}

void Candidate::lose() {
  revision_ = 0;
  finish(lost_error());
}

absl::Status Candidate::lost_error() const {
  return request_.goal == Goal::lead ? error(EtcdError::election_not_leader)
                                     : failed_precondition("mutex: session is expired");
}

void Candidate::withdraw(const absl::Status& reason) {
  if (!done_) return;
  if (revision_ == 0) return steps_.pause({}, [this, reason] { finish(reason); });
  steps_.set_timeout(kWithdrawTimeout);
  const pb::TxnRequest erase = mutant("client.cleanup_removes_retry")
                                   ? resignation(key_, revision_)
                                   : Txn().when(mod_revision_of(key_) == written_at_).then(op::erase(key_)).request();
  steps_.call(erase, [this, reason](const absl::Status& status, pb::TxnResponse& response) {
    if (status.ok() && response.succeeded()) revision_ = 0;
    finish(reason);
  });
}

// ---- AsyncObserver

AsyncObserver::AsyncObserver(AsyncClient& client, Watcher& watcher, const std::string& name)
    : watcher_(watcher), prefix_(name + "/"), steps_(client), timer_(client) {}

void AsyncObserver::next(pb::RangeResponse& leader, std::optional<env::Duration> timeout, Steps::Done done) {
  result_ = &leader;
  done_ = std::move(done);
  if (!unread_.empty()) return timer_.pause({}, [this] { deliver(); });
  if (!unread_error_.ok()) return timer_.pause({}, [this] { fail(std::exchange(unread_error_, {})); });
  if (timeout) timer_.pause(*timeout, [this] { std::exchange(done_, nullptr)(error(EtcdError::deadline_exceeded)); });
  if (std::exchange(running_, true)) return;
  if (next_revision_ == 0) return find_leader();
  watch();
}

void AsyncObserver::find_leader() {
  next_revision_ = 0;
  steps_.call(first_created(prefix_), [this](const absl::Status& status, pb::RangeResponse& found) {
    if (!status.ok()) return fail(status);
    key_.clear();
    next_revision_ = revision_after(found.header().revision());
    if (found.kvs_size() != 0) add(found.header(), found.kvs(0));
    watch();
    deliver();
  });
}

// Watches the leader's key, or for the first candidate.
void AsyncObserver::watch() {
  pb::WatchCreateRequest request = watch_prefix(prefix_, next_revision_);
  if (!key_.empty()) {
    request.set_key(key_);
    request.clear_range_end();
  }
  auto on_response = [this](pb::WatchResponse& response) {
    on_events(response);
    deliver();
  };
  steps_.watch(watcher_, std::move(request), on_response, [this](const absl::Status& status) {
    if (is(status, EtcdError::compacted)) return find_leader();
    fail(status);
  });
}

void AsyncObserver::on_events(const pb::WatchResponse& response) {
  pb::ResponseHeader header = response.header();
  for (const mvccpb::Event& event : response.events()) {
    if (event.type() == mvccpb::Event::DELETE) return find_leader();
    const bool first_candidate = key_.empty();
    header.set_revision(event.kv().mod_revision());
    next_revision_ = revision_after(header.revision());
    add(header, event.kv());
    if (first_candidate) return watch();
  }
}

void AsyncObserver::add(const pb::ResponseHeader& header, const mvccpb::KeyValue& kv) {
  key_ = kv.key();
  // After a compaction, the same value may be read again.
  if (std::exchange(last_added_, kv.mod_revision()) == kv.mod_revision()) return;
  pb::RangeResponse& leader = unread_.emplace_back();
  *leader.mutable_header() = header;
  *leader.add_kvs() = kv;
  leader.set_count(1);
}

void AsyncObserver::deliver() {
  while (done_ && !unread_.empty()) {
    timer_.cancel();
    *result_ = std::move(unread_.front());
    unread_.pop_front();
    std::exchange(done_, nullptr)(absl::OkStatus());
  }
  if (unread_.empty()) return;
  steps_.cancel();
  running_ = false;
}

void AsyncObserver::fail(const absl::Status& status) {
  timer_.cancel();
  steps_.cancel();
  running_ = false;
  if (done_) return std::exchange(done_, nullptr)(status);
  unread_error_ = status;
}

}  // namespace holdfast::client
