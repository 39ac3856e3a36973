// V3Server's reads: ranges, range streams and read-only transactions. They read a snapshot of the store on the caller's
// thread; long ones move to another thread (LongReads). Linearizable reads first wait for a read index, serializable
// ones don't (KV-13, TXN-13).
#include <utility>

#include "api/checks.h"
#include "api/quota.h"
#include "api/request_text.h"
#include "api/txn_meaning.h"
#include "apply/kv_operations.h"
#include "apply/range.h"
#include "apply/range_pieces.h"
#include "apply/serialize.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/range_stream.h"
#include "server/response_header.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace {

namespace pb = etcdserverpb;

// The buffer's initial size. It is enough for most reads of one key.
constexpr size_t kUsualResponseBytes = 512;

// True if the store's own order and content are what the request wants, without sorting or filtering.
bool in_key_order(const api::RangeView& request) {
  return request.has_default_order() && !request.has_revision_filters();
}

// Completes a response of which `begun` has the header and the pairs that `read` describes.
absl::StatusOr<api::EncodedResponse> continue_in_pieces(std::string begun, const EncodedRange& read, mvcc::ReadTxn& txn,
                                                        api::RangeView request, limits::StopToken& stop) {
  coverage_probe<"server.range_continues_in_pieces">();
  request.key = read.next_key;
  if (request.limit > 0) request.limit -= read.pairs;
  auto rest = apply::select_pairs(txn, request, pb::RangeResponse::kKvsFieldNumber, &stop);
  if (!rest.ok()) return rest.status();
  std::string end;
  append_more_and_count(end, rest->more, read.pairs + rest->count);
  auto pieces = std::make_unique<JoinedPieces>();
  pieces->append(std::move(begun));
  pieces->append(std::move(rest->pairs));
  pieces->append(end);
  if (pieces->size() > apply::kMessageBytesMax) return apply::response_too_large(pieces->size());
  return api::EncodedResponse{std::move(end), std::move(pieces)};
}

// Reads the chunks on a reader thread, if there is one. A chunk may be large, and the last one counts all further keys.
class ChunkStream final : public api::ResponseStream {
 public:
  ChunkStream(std::unique_ptr<RangeStream> chunks, LongReads& readers, env::Executor& executor,
              const limits::Requester& client)
      : chunks_(std::move(chunks)), readers_(readers), executor_(executor), client_(client) {}

  void next(api::Done done) override {
    readers_.run(client_, [this] { return chunks_->next(); }, executor_, std::move(done));
  }
  bool is_done() const override { return chunks_->is_done(); }

 private:
  const std::unique_ptr<RangeStream> chunks_;
  LongReads& readers_;
  env::Executor& executor_;
  const limits::Requester& client_;
};

std::string loggable_response(apply::Result& result) {
  const auto& response = result.as<pb::TxnResponse>();
  size_t size = response.ByteSizeLong();
  for (const apply::DeferredPairs& each : result.left_out) size += each.pairs->size();
  if (!result.left_out.empty()) return fmt::format("size:{}", size);
  std::string counts;
  for (const pb::ResponseOp& op : response.responses())
    if (op.has_response_range())
      counts += fmt::format("{}range_response_count:{}", counts.empty() ? "" : " ", op.response_range().kvs_size());
  return fmt::format("responses:<{}> size:{}", counts, size);
}

}  // namespace

// A range request that waits for its read index or for a thread for long reads.
struct V3Server::WaitingRange {
  api::CallContext context;
  api::RangeView request;
  const limits::Requester& client;
  Authorization authorization;
  env::Instant started;
  api::ResponseDone done;
};

// A read-only transaction that waits in the same way.
struct V3Server::WaitingTxn {
  api::CallContext context;
  std::unique_ptr<pb::TxnRequest> request;
  const limits::Requester& client;
  env::Instant started;
  consensus::ProposalDone done;
};

void V3Server::range(const api::CallContext& context, const api::RangeView& request, const limits::Requester& client,
                     api::ResponseDone&& done) {
  if (absl::Status status = api::check_range_request(request); !status.ok()) return done(std::move(status));
  start_range(context, request, client, Authorization::caller, std::move(done));
}

void V3Server::health_read(const api::CallContext& context, api::Consistency consistency, consensus::ReadDone done) {
  api::RangeView request;
  request.keys_only = true;
  request.limit = 1;
  request.serializable = consistency == api::Consistency::local;
  start_range(
      context, request, limits::kOwnRequest, Authorization::root,
      [done = std::move(done)](absl::StatusOr<api::EncodedResponse>&& response) mutable { done(response.status()); });
}

void V3Server::start_range(const api::CallContext& context, const api::RangeView& request,
                           const limits::Requester& client, Authorization authorization, api::ResponseDone&& done) {
  const env::Instant started = parts_.clock.now();
  // A health check must wait for raft, because it finds out whether raft still works.
  const bool at_once = authorization == Authorization::caller && parts_.reader.can_read_now();
  // The most frequent read needs no WaitingRange.
  if ((request.serializable || at_once) && request.range_end.empty()) {
    limits::StopToken stop(client);
    if (parts_.readers.has_threads()) stop.forbid_blocking();
    auto response = read_range(context, request, stop, authorization);
    if (stop.reason() != limits::StopReason::budget_spent)
      return finish_range(request, started, std::move(response), done);
  }
  auto waiting =
      std::make_unique<WaitingRange>(WaitingRange{context, request, client, authorization, started, std::move(done)});
  if (request.serializable || at_once) return execute(std::move(waiting));
  parts_.reader.wait_read(context, [this, waiting = std::move(waiting)](absl::Status status) mutable {
    if (status.ok()) return execute(std::move(waiting));
    finish_range(waiting->request, waiting->started, std::move(status), waiting->done);
  });
}

void V3Server::execute(std::unique_ptr<WaitingRange> waiting) {
  const auto read = [this](WaitingRange& w, limits::StopToken& stop) {
    return read_range(w.context, w.request, stop, w.authorization);
  };
  const auto finish = [this](WaitingRange& w, absl::StatusOr<api::EncodedResponse>&& response) {
    finish_range(w.request, w.started, std::move(response), w.done);
  };
  if (!waiting->request.range_end.empty()) return parts_.readers.execute(std::move(waiting), read, finish);
  // A read of one key is never long, and it is the most frequent read.
  limits::StopToken stop(waiting->client);
  if (parts_.readers.has_threads()) stop.forbid_blocking();
  auto response = read(*waiting, stop);
  if (stop.reason() != limits::StopReason::budget_spent) return finish(*waiting, std::move(response));
  parts_.readers.execute_on_reader(std::move(waiting), read, finish);
}

absl::StatusOr<api::EncodedResponse> V3Server::read_range(const api::CallContext& context,
                                                          const api::RangeView& request, limits::StopToken& stop,
                                                          Authorization authorization) const {
  if (authorization == Authorization::root) return encode_range(request, stop);
  RETURN_IF_ERROR(parts_.permissions.may_range(context.caller, request.key, request.range_end));
  auto response = encode_range(request, stop);
  // KV-14: the permissions may have changed during the read.
  RETURN_IF_ERROR(parts_.permissions.check_revision(context.caller));
  return response;
}

absl::StatusOr<api::EncodedResponse> V3Server::encode_range(const api::RangeView& request,
                                                            limits::StopToken& stop) const {
  const env::Instant began = parts_.clock.now();
  const auto store = parts_.member.store();
  mvcc::ReadTxn txn = store->read();
  auto response = in_key_order(request) ? encode_in_key_order(txn, request, stop) : encode_sorted(txn, request, stop);
  metrics_->store_range.observe(parts_.clock.now() - began, response.ok());
  return response;
}

absl::StatusOr<api::EncodedResponse> V3Server::encode_in_key_order(mvcc::ReadTxn& txn, const api::RangeView& request,
                                                                   limits::StopToken& stop) const {
  std::string out;
  out.reserve(kUsualResponseBytes);
  append_header(out, txn.revision());
  const auto read =
      append_pairs(out, txn, request, {.bytes_max = options_.thresholds.response_copied_bytes, .stop = &stop});
  if (!read.ok()) return read.status();
  if (read->cut) return continue_in_pieces(std::move(out), *read, txn, request, stop);
  append_more_and_count(out, read->more, read->count);
  return api::EncodedResponse{std::move(out)};
}

absl::StatusOr<api::EncodedResponse> V3Server::encode_sorted(mvcc::ReadTxn& txn, const api::RangeView& request,
                                                             limits::StopToken& stop) const {
  pb::RangeResponse response;
  apply::DeferredPairsList left_out;
  apply::ResponseBudget response_budget{&left_out};
  absl::Status status = apply::execute_range(txn, request, &stop, response, &response_budget);
  if (!status.ok()) return status;
  fill_identity(*response.mutable_header(), parts_.member);
  return apply::serialize_response(response, std::move(left_out));
}

void V3Server::finish_range(const api::RangeView& request, env::Instant started,
                            absl::StatusOr<api::EncodedResponse>&& response, api::ResponseDone& done) const {
  const env::Duration took = parts_.clock.now() - started;
  metrics_->range.observe(took, response.ok());
  if (took > options_.warning_apply_duration) {
    warn_of_slow_read(took, "read-only range ", api::loggable(request),
                      response.ok() ? fmt::format("size:{}", response->size()) : "", response.status());
  }
  done(std::move(response));
}

void V3Server::warn_of_slow_read(env::Duration took, std::string_view prefix, const std::string& request,
                                 const std::string& response, const absl::Status& status) const {
  metrics_->slow.increment();
  std::vector<LogField> fields = {{"took", go_duration(took)},
                                  {"expected-duration", go_duration(options_.warning_apply_duration)},
                                  {"prefix", prefix},
                                  {"request", request},
                                  {"response", response}};
  if (!status.ok()) fields.emplace_back("error", message(status));
  if (parts_.log.enabled(LogLevel::warn))
    parts_.log.write(LogLevel::warn, "apply request took too long", fields, __FILE__, __LINE__);
}

void V3Server::range_stream(const api::CallContext& context, const api::RangeView& request,
                            const limits::Requester& client, StreamOpened opened) {
  if (absl::Status status = api::check_range_stream_request(request); !status.ok()) return opened(std::move(status));

  const auto open = [this, &client](
                        const api::CallContext& context,
                        const api::RangeView& request) -> absl::StatusOr<std::unique_ptr<api::ResponseStream>> {
    RETURN_IF_ERROR(parts_.permissions.may_range(context.caller, request.key, request.range_end));
    auto chunks = std::make_unique<RangeStream>(
        parts_.member, parts_.permissions, context.caller, request, client,
        RangeStream::Options{.target_chunk_bytes = static_cast<int64_t>(options_.max_request_bytes)});
    return std::make_unique<ChunkStream>(std::move(chunks), parts_.readers, *context.reply_on, client);
  };
  if (request.serializable || parts_.reader.can_read_now()) return opened(open(context, request));
  struct Waiting {
    api::CallContext context;
    api::RangeView request;
    StreamOpened opened;
  };
  auto waiting = std::make_unique<Waiting>(Waiting{context, request, std::move(opened)});
  parts_.reader.wait_read(context, [open, waiting = std::move(waiting)](absl::Status status) {
    if (!status.ok()) return waiting->opened(std::move(status));
    waiting->opened(open(waiting->context, waiting->request));
  });
}

// --- txn ---

void V3Server::txn(const api::CallContext& context, std::unique_ptr<pb::TxnRequest> request, std::string_view bytes,
                   const limits::Requester& client, api::ResponseDone&& on_response) {
  consensus::ProposalDone done = respond_large<pb::TxnResponse>(std::move(on_response));
  if (absl::Status status = api::check_txn_request(*request, options_.max_txn_ops); !status.ok())
    return fail(done, std::move(status));
  if (absl::Status status = api::check_txn_meaning(*request); !status.ok()) return fail(done, std::move(status));
  if (costly_writes_.is_costly(*request))
    return costly_writes_.propose_txn(context, std::move(request), bytes, client, std::move(done));
  if (!apply::is_txn_read_only(*request))
    return parts_.proposer.propose(context, api::Command::txn, bytes, std::move(done));
  const bool serializable = apply::is_txn_serializable(*request);
  auto waiting = std::make_unique<WaitingTxn>(
      WaitingTxn{context, std::move(request), client, parts_.clock.now(), std::move(done)});
  if (serializable || parts_.reader.can_read_now()) return execute(std::move(waiting));
  parts_.reader.wait_read(context, [this, waiting = std::move(waiting)](absl::Status status) mutable {
    if (status.ok()) return execute(std::move(waiting));
    fail(waiting->done, std::move(status));  // etcd has no metric for this case
  });
}

void V3Server::execute(std::unique_ptr<WaitingTxn> waiting) {
  parts_.readers.execute(
      std::move(waiting),
      [this](WaitingTxn& w, limits::StopToken& stop) { return read_txn(w.context, *w.request, stop); },
      [this](WaitingTxn& w, auto response) { finish_txn(*w.request, w.started, std::move(response), w.done); });
}

std::unique_ptr<apply::Result> V3Server::read_txn(const api::CallContext& context, const pb::TxnRequest& request,
                                                  limits::StopToken& stop) const {
  auto result = std::make_unique<apply::Result>();
  result->status = api::check_txn_keys(parts_.permissions, context.caller, request);
  if (!result->status.ok()) return result;
  const auto store = parts_.member.store();
  mvcc::ReadTxn txn = store->read();
  auto response =
      apply::read_txn(txn, request, &stop, {.left_out = &result->left_out, .memory = store->options().response_memory});
  result->status = parts_.permissions.check_revision(context.caller);
  result->status.Update(response.status());
  if (result->status.ok()) result->response = *std::move(response);
  return result;
}

void V3Server::finish_txn(const pb::TxnRequest& request, env::Instant started, std::unique_ptr<apply::Result> result,
                          consensus::ProposalDone& done) const {
  const env::Duration took = parts_.clock.now() - started;
  metrics_->read_only_txn.observe(took, result->status.ok());
  if (took > options_.warning_apply_duration)
    warn_of_slow_read(took, "read-only txn ", api::loggable(request),
                      result->status.ok() ? loggable_response(*result) : "", result->status);
  done(std::move(result));
}

}  // namespace holdfast::server
