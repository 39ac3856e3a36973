// Two rules keep the cache correct. A value is cached only by a transaction that also writes its claim. And a write is
// executed only if the claims of its keys haven't been written since the writer made sure that nobody caches them. The
// second rule also stops a write that reaches the server long after its call has timed out.
#include "client/leasing.h"

#include <algorithm>
#include <chrono>
#include <string_view>

#include "base/errors.h"
#include "client/encoding.h"
#include "client/key_prefix.h"
#include "client/txn.h"

namespace holdfast::client {
namespace {

constexpr const char* kRevoke = "REVOKE";
constexpr env::Duration kClaimDelay = std::chrono::seconds(2);  // so that readers don't starve a writer (CNC-10)
constexpr env::Duration kReleaseTimeout = std::chrono::seconds(10);
constexpr size_t kClaimsPerRevocation = 32;  // well below the default of --max-txn-ops
constexpr size_t kBytesPerEntry = 400;       // map node and messages

bool is_cacheable(const pb::RangeRequest& request) {
  return !request.key().empty() && request.range_end().empty() && request.revision() <= 0 &&
         request.min_mod_revision() == 0 && request.max_mod_revision() == 0 && request.min_create_revision() == 0 &&
         request.max_create_revision() == 0;
}

// Returns a request of the KV service as an operation. It is empty for other methods and for malformed requests.
pb::RequestOp operation_of(const AsyncClient::Request& request) {
  pb::RequestOp operation;
  const std::string_view path = request.path;
  google::protobuf::MessageLite* message = nullptr;
  if (path == path_of<pb::RangeRequest>) message = operation.mutable_request_range();
  if (path == path_of<pb::PutRequest>) message = operation.mutable_request_put();
  if (path == path_of<pb::DeleteRangeRequest>) message = operation.mutable_request_delete_range();
  if (path == path_of<pb::TxnRequest>) message = operation.mutable_request_txn();
  if (message != nullptr && !parse_message(request.message, *message)) operation.Clear();
  return operation;
}

}  // namespace

// A call that takes several steps. It is in operations_ until it ends.
class Leasing::Operation : public TransportCall {
 public:
  Operation(Leasing& leasing, const CallOptions& options, AsyncClient::Done done)
      : number(++leasing.last_operation_),
        leasing_(leasing),
        steps_(leasing.client_, options),
        done_(std::move(done)) {}

  void write(std::string) override {}
  void half_close() override {}
  void pause() override {}
  void resume() override {}
  // This and finish() may destroy the operation.
  void cancel() override {
    if (std::exchange(ended_, true)) return;
    const auto self = leasing_.operations_.extract(number);
    steps_.cancel();
    clean_up();
    done_ = nullptr;
  }
  void finish(const absl::Status& status, std::string_view response = "") {
    AsyncClient::Done done = std::move(done_);
    cancel();
    if (done) done(status, response);
  }

  const uint64_t number;

 protected:
  virtual void clean_up() {}

  Leasing& leasing_;
  Steps steps_;

 private:
  AsyncClient::Done done_;
  bool ended_ = false;
};

class Leasing::Read final : public Operation {
 public:
  using Operation::Operation;

  void start(pb::RangeRequest request) {
    request_ = std::move(request);
    const auto found = leasing_.entries_.find(key());
    if (found != leasing_.entries_.end() && found->second.value)
      return steps_.pause({}, [this, value = *found->second.value]() mutable { respond(value); });
    if (request_.serializable() || !leasing_.may_claim(key())) return query_server();
    claim();
  }

 private:
  const std::string& key() const { return request_.key(); }

  // Null if a write or a revocation has come between.
  Entry* own_entry() {
    const auto found = leasing_.entries_.find(key());
    return found != leasing_.entries_.end() && found->second.reader == number ? &found->second : nullptr;
  }

  void claim() {
    leasing_.set_value(key(), std::nullopt);
    Entry& entry = leasing_.entries_[key()];
    entry.reader = number;
    const std::string claim = leasing_.claim_of(key());
    // A key with a lease can disappear without a writer.
    const Txn txn = Txn()
                        .when(mod_revision_of(claim) == entry.claim_revision, lease_of(key()) == 0)
                        .then(op::get(key()), op::put(claim, "", leasing_.session_.lease()))
                        .otherwise(op::get(key()), op::get(claim));
    steps_.call(txn.request(), [this](const absl::Status& status, pb::TxnResponse& response) {
      if (status.ok() && response.responses_size() == 2) return on_claimed(response);
      // Reads also work when writes don't, for example in a full database.
      leasing_.delay_claim(key());
      query_server();
    });
  }

  void on_claimed(pb::TxnResponse& response) {
    pb::RangeResponse& value = *response.mutable_responses(0)->mutable_response_range();
    *value.mutable_header() = response.header();
    Entry* entry = own_entry();
    if (entry != nullptr && response.succeeded()) {
      entry->claim_revision = response.header().revision();
      leasing_.set_value(key(), value);
    } else if (entry != nullptr) {
      const auto& claims = response.responses(1).response_range().kvs();
      const bool ours = !claims.empty() && claims[0].lease() == leasing_.session_.lease() && claims[0].value().empty();
      entry->claim_revision = ours ? claims[0].mod_revision() : 0;
      leasing_.delay_claim(key());
    }
    respond(value);
  }

  void query_server() {
    steps_.call(request_, [this](const absl::Status& status, pb::RangeResponse& response) {
      if (!status.ok()) return finish(status);
      respond(response);
    });
  }

  void respond(pb::RangeResponse& response) {
    if (request_.count_only()) response.clear_kvs();
    if (request_.keys_only() && response.kvs_size() != 0) response.mutable_kvs(0)->clear_value();
    finish(absl::OkStatus(), serialize_small(response));
  }

  void clean_up() override {
    if (Entry* entry = own_entry()) entry->reader = 0;
    const auto found = leasing_.entries_.find(key());
    if (found != leasing_.entries_.end() && found->second.reader == 0 && found->second.claim_revision == 0)
      leasing_.evict(key());
  }

  pb::RangeRequest request_;
};

class Leasing::Write final : public Operation {
 public:
  using Operation::Operation;

  void start(pb::RequestOp operation, KeyRanges written) {
    operation_ = std::move(operation);
    written_ = std::move(written);
    attempt();
  }

 private:
  pb::RangeRequest claims_of(const std::string& key, const std::string& range_end) const {
    pb::RangeRequest claims;
    claims.set_key(std::max(leasing_.claim_of(key), leasing_.claims_ + '\0'));  // without the signal to pause
    if (range_end.empty()) return claims;
    const bool open = range_end == std::string(1, '\0') || !range_end.starts_with(leasing_.options_.key_prefix);
    claims.set_range_end(open ? prefix_end(leasing_.claims_) : leasing_.claim_of(range_end));
    return claims;
  }

  void attempt() {
    Txn txn;
    for (const auto& [key, range_end] : written_) {
      leasing_.invalidate(key, range_end);
      int64_t checked = checked_revision_;
      if (const auto own = leasing_.entries_.find(key); range_end.empty() && own != leasing_.entries_.end())
        checked = std::max(checked, own->second.claim_revision);
      const pb::RangeRequest claims = claims_of(key, range_end);
      txn.when(mod_revision_of(claims.key()).up_to(claims.range_end()) < revision_after(checked))
          .otherwise(op::get(claims));
    }
    steps_.call(txn.then(operation_).request(), [this](const absl::Status& status, pb::TxnResponse& response) {
      if (!status.ok()) return finish(status);
      if (response.responses().empty()) return finish(absl::InternalError("the response is incomplete"));
      if (!response.succeeded()) return on_conflict(response);
      pb::ResponseOp& result = *response.mutable_responses(0);
      if (result.has_response_put()) return respond(*result.mutable_response_put(), response.header());
      if (result.has_response_txn()) return respond(*result.mutable_response_txn(), response.header());
      respond(*result.mutable_response_delete_range(), response.header());
    });
  }

  void on_conflict(const pb::TxnResponse& response) {
    ++conflicts_;
    checked_revision_ = response.header().revision();
    for (const pb::ResponseOp& found : response.responses()) {
      for (const mvccpb::KeyValue& claim : found.response_range().kvs()) {
        leasing_.delay_claim(leasing_.key_of(claim.key()));
        if (claim.lease() != leasing_.session_.lease()) foreign_[claim.key()] = claim.create_revision();
      }
    }
    revoke_next();
  }

  void revoke_next() {
    const bool has_many_keys = written_.size() > 1 || !written_.begin()->second.empty();
    if (has_many_keys && (conflicts_ > 1 || foreign_.size() > kClaimsPerRevocation)) leasing_.request_reader_pause();
    if (foreign_.empty()) return attempt();
    Txn batch;
    revoked_.clear();
    for (auto at = foreign_.begin(); at != foreign_.end() && revoked_.size() < kClaimsPerRevocation; ++at) {
      const auto& [claim, revision] = *at;
      pb::RequestOp revoke = op::put(claim, kRevoke);
      revoke.mutable_request_put()->set_ignore_lease(true);
      batch.then(op::txn(Txn().when(create_revision_of(claim) == revision).then(std::move(revoke))));
      revoked_.insert(claim);
    }
    steps_.call(batch.request(), [this](const absl::Status& status, pb::TxnResponse& response) {
      if (!status.ok()) return finish(status);
      if (response.responses_size() != std::ssize(revoked_))
        return finish(absl::InternalError("the response is incomplete"));
      int index = 0;
      for (const std::string& claim : std::set(revoked_))
        if (!response.responses(index++).response_txn().succeeded()) on_released(claim);
      revoked_.empty() ? revoke_next() : wait_for_releases(response.header().revision());
    });
  }

  void wait_for_releases(int64_t revision) {
    auto on_response = [this](pb::WatchResponse& response) {
      for (const mvccpb::Event& event : response.events())
        if (event.type() == mvccpb::Event::DELETE) on_released(event.kv().key());
      if (revoked_.empty()) revoke_next();
    };
    steps_.watch(
        leasing_.watcher_, watch_prefix(leasing_.claims_, revision), on_response,
        [this](const absl::Status& status) { is(status, EtcdError::compacted) ? revoke_next() : finish(status); });
  }

  void on_released(const std::string& claim) {
    if (revoked_.erase(claim) != 0) foreign_.erase(claim);
  }

  template <class Response>
  void respond(Response& response, const pb::ResponseHeader& header) {
    *response.mutable_header() = header;
    finish(absl::OkStatus(), serialize_small(response));
  }

  pb::RequestOp operation_;
  KeyRanges written_;
  int conflicts_ = 0;
  int64_t checked_revision_ = 0;            // the claims that others had at this revision are deleted or in foreign_
  std::map<std::string, int64_t> foreign_;  // claims that remain, with their create revisions
  std::set<std::string> revoked_;           // those of the current batch
};

// Deletes a claim that a writer has revoked.
class Leasing::Release final : public Operation {
 public:
  using Operation::Operation;

  void start(const mvccpb::KeyValue& claim) {
    const Txn txn = Txn().when(create_revision_of(claim.key()) == claim.create_revision()).then(op::erase(claim.key()));
    steps_.call(txn.request(), [this, lease = claim.lease()](const absl::Status& status, pb::TxnResponse&) {
      // The writer would wait for as long as the lease is renewed.
      if (!status.ok() && lease == leasing_.session_.lease()) leasing_.session_.replace(status);
      finish(status);
    });
  }
};

Leasing::Leasing(AsyncClient& client, LeasingOptions options)
    : client_(client),
      options_(std::move(options)),
      claims_(options_.key_prefix + options_.prefix),
      watcher_(client, {.require_leader = true}),  // a member that is cut off wouldn't report revocations
      claim_watch_(client),
      session_(client, options_.ttl_seconds,
               {.on_grant = [this](const pb::LeaseGrantResponse& lease) { watch_claims(lease.header().revision()); },
                .on_loss = [this](const absl::Status&) { clear(); }}) {}

Leasing::~Leasing() {
  while (!operations_.empty())
    operations_.begin()->second->finish(make_status(absl::StatusCode::kCancelled, "context canceled"));
}

void Leasing::close(Task done) {
  clear();
  session_.close(std::move(done));
}

template <class Kind>
std::shared_ptr<Kind> Leasing::begin(const CallOptions& options, AsyncClient::Done done) {
  auto operation = std::make_shared<Kind>(*this, options, std::move(done));
  operations_.emplace(operation->number, operation);
  return operation;
}

std::shared_ptr<TransportCall> Leasing::unary(AsyncClient::Request request, const CallOptions& options,
                                              AsyncClient::Done done) {
  pb::RequestOp operation = operation_of(request);
  if (is_cacheable(operation.request_range()) && options.endpoint.empty() && session_.alive()) {
    const auto read = begin<Read>(options, std::move(done));
    read->start(std::move(*operation.mutable_request_range()));
    return read;
  }
  KeyRanges written = written_ranges(operation);
  if (written.empty()) return client_.unary(std::move(request), options, std::move(done));
  const auto write = begin<Write>(options, std::move(done));
  write->start(std::move(operation), std::move(written));
  return write;
}

std::string Leasing::claim_of(const std::string& key) const {
  return claims_ + key.substr(std::min(options_.key_prefix.size(), key.size()));
}

std::string Leasing::key_of(const std::string& claim) const {
  return options_.key_prefix + claim.substr(std::min(claims_.size(), claim.size()));
}

// One watch covers all claims, and so also those whose transaction seemed to have failed.
void Leasing::watch_claims(int64_t revision) {
  auto on_response = [this](pb::WatchResponse& response) {
    for (const mvccpb::Event& event : response.events()) on_claim(event);
  };
  claim_watch_.watch(watcher_, watch_prefix(claims_, revision_after(revision)), on_response,
                     [this](const absl::Status& status) { session_.replace(status); });
}

void Leasing::on_claim(const mvccpb::Event& event) {
  const mvccpb::KeyValue& claim = event.kv();
  const std::string key = key_of(claim.key());
  if (event.type() == mvccpb::Event::DELETE) return evict(key);
  if (claim.key() == claims_) all_delayed_until_ = client_.executor().now() + kClaimDelay;
  if (claim.value() != kRevoke) return;
  delay_claim(key);
  if (claim.lease() != session_.lease()) return;
  evict(key);
  begin<Release>({.timeout = kReleaseTimeout}, nullptr)->start(claim);
}

// Otherwise a writer of many keys might never find all of them free. The signal is the claim of the empty key, which
// can't exist. If it fails, the writer's next round repeats it.
void Leasing::request_reader_pause() {
  const bool were_just_asked = client_.executor().now() + kClaimDelay / 2 < all_delayed_until_;
  if (were_just_asked || !session_.alive()) return;
  client_.unary({path_of<pb::PutRequest>, Retry::if_not_sent,
                 serialize_small(op::put(claims_, "PAUSE", session_.lease()).request_put())},
                {.timeout = kReleaseTimeout}, [](const absl::Status&, std::string_view) {});
}

void Leasing::expire_delays() {
  for (; !delay_ends_.empty() && delay_ends_.front().first <= client_.executor().now(); delay_ends_.pop_front()) {
    bytes_ -= kBytesPerEntry + delay_ends_.front().second->size();
    delayed_.erase(delay_ends_.front().second);
  }
}

bool Leasing::may_claim(const std::string& key) {
  expire_delays();
  if (client_.executor().now() < all_delayed_until_) return false;
  // Claims themselves change without a Write.
  if (bytes_ >= options_.max_bytes || delayed_.contains(key) || key.starts_with(claims_)) return false;
  const auto found = entries_.find(key);
  return found == entries_.end() || found->second.reader == 0;
}

void Leasing::delay_claim(const std::string& key) {
  expire_delays();
  if (bytes_ >= options_.max_bytes) return;
  const auto [at, is_new] = delayed_.insert(key);
  if (!is_new) return;
  bytes_ += kBytesPerEntry + key.size();
  delay_ends_.emplace_back(client_.executor().now() + kClaimDelay, at);
}

void Leasing::set_value(const std::string& key, std::optional<pb::RangeResponse> value) {
  Entry& entry = entries_[key];
  bytes_ -= entry.bytes;
  entry.bytes = kBytesPerEntry + key.size() + (value ? value->ByteSizeLong() : 0);
  bytes_ += entry.bytes;
  entry.value = std::move(value);
  entry.reader = 0;
}

void Leasing::invalidate(const std::string& key, const std::string& range_end) {
  for (auto at = entries_.lower_bound(key); at != entries_.end() && in_range(at->first, key, range_end); ++at)
    set_value(at->first, std::nullopt);
}

void Leasing::evict(const std::string& key) {
  if (const auto node = entries_.extract(key)) bytes_ -= node.mapped().bytes;
}

void Leasing::clear() {
  claim_watch_.cancel();
  entries_.clear();
  delay_ends_.clear();
  delayed_.clear();
  bytes_ = 0;
}

}  // namespace holdfast::client
