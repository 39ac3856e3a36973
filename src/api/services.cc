#include "api/services.h"

#include <utility>

#include "rpc.pb.h"

namespace holdfast::api {

Done without_pieces(AnswerDone done) {
  return [done = std::move(done)](absl::StatusOr<std::string> bytes) mutable {
    if (!bytes.ok()) return done(bytes.status());
    done(Answer{*std::move(bytes)});
  };
}

AnswerDone joining_pieces(Done done) {
  return [done = std::move(done)](absl::StatusOr<Answer>&& answer) mutable {
    if (!answer.ok()) return done(answer.status());
    if (answer->pieces != nullptr) return done(read_whole(*answer->pieces));
    done(std::move(answer->bytes));
  };
}

void Kv::range_in_pieces(const CallContext& context, const RangeView& request, Requester client, AnswerDone&& done) {
  range(context, request, client, without_pieces(std::move(done)));
}

void Kv::delete_range_in_pieces(const CallContext& context, const etcdserverpb::DeleteRangeRequest& request,
                                std::string_view bytes, Requester client, AnswerDone&& done) {
  delete_range(context, request, bytes, client, without_pieces(std::move(done)));
}

void Kv::txn_in_pieces(const CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> request,
                       std::string_view bytes, Requester client, AnswerDone&& done) {
  txn(context, std::move(request), bytes, client, without_pieces(std::move(done)));
}

}  // namespace holdfast::api
