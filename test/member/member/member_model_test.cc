// Compares a complete member with a reference. Random requests run concurrently, with stops and crashes between them.
// After a crash, the store must have the state after some prefix of the requests, which must include all that were
// acknowledged. KV-20 KV-26 TXN-09 PUT-16 PUT-21 RD-06 TRP-54 WAL-10
#include <deque>

#include "apply/kv_operations.h"
#include "rpc.pb.h"
#include "test/member/member/member_world.h"
#include "test/member/server/reply.h"
#include "test/state/apply/oracle_text.h"
#include "test/state/apply/random_requests.h"

namespace holdfast::member {
namespace {

namespace pb = etcdserverpb;
using Request = pb::InternalRaftRequest;

bool is_read(const Request& request) {
  return request.has_range() || (request.has_txn() && apply::is_txn_read_only(request.txn()));
}

// Returns a callback that passes the response's text to `done`. Of the header, the oracle knows only the revision.
template <class Response>
auto as_text(std::function<void(std::string)> done, std::shared_ptr<std::string> request = nullptr) {
  return [done = std::move(done), request = std::move(request)](const auto& reply) {
    absl::StatusOr<Response> response = server::parse_reply<Response>(reply);
    if (!response.ok()) return done(std::string(message(response.status())));
    const int64_t revision = response->header().revision();
    response->mutable_header()->Clear();
    response->mutable_header()->set_revision(revision);
    done(response->ShortDebugString());
  };
}

class MemberModel : public testing::TestWithParam<uint64_t> {
 protected:
  // Writes are logged in the order in which they are proposed, which is the order of their application.
  struct Write {
    Request request;
    std::string wanted;
    std::string reply;  // empty while under way
  };

  void send(const Request& request, std::function<void(std::string)> done) {
    server::V3Server& v3 = world_.member->v3();
    const auto bytes = [](const auto& message) { return std::make_shared<std::string>(message.SerializeAsString()); };
    world_.io->post([this, &v3, request, done, bytes] {
      const consensus::CallContext context = world_.context();
      if (request.has_put()) {
        const auto view = bytes(request.put());  // must live until the response
        v3.put(context, *api::parse_put(*view), as_text<pb::PutResponse>(done, view));
      } else if (request.has_range()) {
        const auto view = bytes(request.range());  // must live until the response
        v3.range(context, *api::parse_range(*view), limits::kOwnRequest, as_text<pb::RangeResponse>(done, view));
      } else if (request.has_delete_range()) {
        v3.delete_range(context, request.delete_range(), *bytes(request.delete_range()),
                        as_text<pb::DeleteRangeResponse>(done));
      } else if (request.has_txn()) {
        v3.txn(context, std::make_unique<pb::TxnRequest>(request.txn()), *bytes(request.txn()), limits::kOwnRequest,
               as_text<pb::TxnResponse>(done));
      } else if (request.has_compaction()) {
        v3.compact(context, request.compaction(), *bytes(request.compaction()), as_text<pb::CompactionResponse>(done));
      } else if (request.has_lease_grant()) {
        v3.grant(context, request.lease_grant(), *bytes(request.lease_grant()), as_text<pb::LeaseGrantResponse>(done));
      } else {
        v3.revoke(context, request.lease_revoke(), *bytes(request.lease_revoke()),
                  as_text<pb::LeaseRevokeResponse>(done));
      }
    });
  }

  void write(Request request) {
    writes_.push_back({request, ask(oracle_, request), ""});
    const size_t number = writes_.size() - 1;
    send(request, [this, number, life = life_](std::string reply) {
      if (life != life_) return;
      EXPECT_EQ(responded_, number) << "answered out of order";
      ++responded_;
      EXPECT_EQ(reply, writes_[number].wanted) << writes_[number].request.ShortDebugString();
    });
  }
  void wait_for_writes() {
    ASSERT_TRUE(world_.run_until([this] { return responded_ == writes_.size(); })) << "no answer";
  }
  void read(const Request& request) {
    wait_for_writes();
    bool done = false;
    send(request, [&](std::string reply) {
      EXPECT_EQ(reply, ask(oracle_, request)) << request.ShortDebugString();
      done = true;
    });
    ASSERT_TRUE(world_.run_until([&] { return done; })) << request.ShortDebugString();
  }
  void step() {
    const Request request = requests_.next(oracle_.revision(), oracle_.store.compacted);
    if (is_read(request))
      read(request);
    else
      write(request);
    Random& random = requests_.random();
    // A compaction's header has the revision at the time of its response (KV-31).
    if (request.has_compaction() || writes_.size() - responded_ >= 12 || random.chance(1, 4)) wait_for_writes();
    if (random.chance(1, 20)) world_.run_for(std::chrono::milliseconds(random.between(0, 300)));
  }

  // The store as text: all pairs with all their fields, and the revision.
  std::string state() {
    Request everything;
    everything.mutable_range()->set_key(std::string(1, '\0'));
    everything.mutable_range()->set_range_end(std::string(1, '\0'));
    std::string state;
    send(everything, [&](std::string reply) { state = std::move(reply); });
    EXPECT_TRUE(world_.run_until([&] { return !state.empty(); }));
    return state;
  }
  std::string state_of(apply::KvOracle& oracle) {
    pb::RangeRequest everything;
    everything.set_key(std::string(1, '\0'));
    everything.set_range_end(std::string(1, '\0'));
    return apply::text_of(oracle.range(everything));
  }
  // What was under way may have happened or not, in order: the oracle goes back to where the store says it is.
  void find_where_we_are() {
    const std::string now = state();
    apply::KvOracle oracle;
    size_t number = 0;
    for (; number < responded_; ++number) ask(oracle, writes_[number].request);
    // The longest prefix that fits: the last writes may have changed nothing.
    std::optional<size_t> fits;
    std::optional<apply::KvOracle> fitting;
    for (;; ++number) {
      if (state_of(oracle) == now) {
        fits = number;
        fitting = oracle;
      }
      if (number == writes_.size()) break;
      ask(oracle, writes_[number].request);
    }
    ASSERT_TRUE(fits) << "after a crash: " << now << "\nwith " << responded_ << " of " << writes_.size() << " answered";
    writes_.resize(*fits);
    responded_ = *fits;
    oracle_ = *fitting;
  }
  void check_hash() {
    wait_for_writes();
    world_.run_for(std::chrono::seconds(2));  // compactions finish
    bool done = false;
    world_.io->post([&] {
      world_.member->v3().hash_kv(world_.context(), limits::kOwnRequest, Revision(0),
                                  [&](const absl::StatusOr<std::string>& bytes) {
                                    const auto reply = server::parse_reply<pb::HashKVResponse>(bytes);
                                    ASSERT_TRUE(reply.ok()) << reply.status();
                                    EXPECT_EQ(reply->hash(), oracle_.store.hash(oracle_.revision()));
                                    done = true;
                                  });
    });
    ASSERT_TRUE(world_.run_until([&] { return done; }));
  }

  MemberWorld world_{GetParam()};
  apply::RandomRequests requests_{GetParam(), apply::RandomRequests::Leases::long_lived};
  apply::KvOracle oracle_;
  std::deque<Write> writes_;
  size_t responded_ = 0;
  int life_ = 0;  // responses from earlier ones no longer count
};

TEST_P(MemberModel, StopsAndCrashes) {
  world_.boot();
  for (int round = 0; round < 12 && !HasFailure(); ++round) {
    for (int i = 0; i < 120 && !HasFailure(); ++i) step();
    if (HasFailure()) return;
    if (round % 3 == 2) {
      wait_for_writes();
      world_.stop();
      ++life_;
      world_.boot();
      EXPECT_EQ(state(), state_of(oracle_));
    } else {
      // Only puts are under way, whose outcome the pairs tell.
      wait_for_writes();
      for (int64_t n = requests_.random().between(0, 12); n > 0; --n) write(requests_.next_put());
      world_.run_for(std::chrono::microseconds(requests_.random().between(0, 3000)));
      world_.crash();
      ++life_;
      world_.boot();
      if (HasFailure()) return;
      find_where_we_are();
    }
    if (!HasFailure()) check_hash();
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, MemberModel, testing::Range<uint64_t>(1, 9));

}  // namespace
}  // namespace holdfast::member
