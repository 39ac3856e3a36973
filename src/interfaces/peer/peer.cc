#include "peer/peer.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "peer/dialer.h"
#include "raft/raftpb.h"

namespace holdfast::peer {

namespace {
// etcd's pipelineBufSize: about a second of raft messages to an unreachable peer.
constexpr size_t kWaitingMax = 64;
constexpr std::string_view kSource = "pipeline";
}  // namespace

struct Pipeline::Lane {
  Pipeline* pipeline;  // null once the pipeline is destroyed
  std::unique_ptr<http::HttpClient> client;
  DialAddress address;
  bool busy = false;
  size_t bytes = 0;
  bool is_snapshot = false;
  env::Instant started_at = {};
};

Pipeline::Pipeline(const TransportEnvironment& environment, MemberId remote, UrlPicker& picker, PeerStatus& status,
                   PeerSeries& series)
    : environment_(environment), remote_(remote), picker_(picker), status_(status), series_(series) {
  for (auto& lane : lanes_) lane = std::make_shared<Lane>(Lane{.pipeline = this});
  environment_.log.info("started HTTP pipelining with remote peer",
                        {{"local-member-id", environment_.self.member}, {"remote-peer-id", remote_}});
}

Pipeline::~Pipeline() {
  for (auto& lane : lanes_) {
    lane->pipeline = nullptr;
    dispose(environment_.thread, std::move(lane->client));
  }
  environment_.log.info("stopped HTTP pipelining with remote peer",
                        {{"local-member-id", environment_.self.member}, {"remote-peer-id", remote_}});
}

bool Pipeline::send(raft::Message& message) {
  if (waiting_.size() >= kWaitingMax) {
    // A process that resumes responds to all that it has missed. Raft recovers from losing that, but not a proposal.
    using enum raft::MessageType;
    const auto replaceable = std::ranges::find_if(
        waiting_, [](const raft::Message& each) { return each.type == heartbeat_resp || each.type == app_resp; });
    if (message.type != prop || replaceable == waiting_.end()) return false;
    waiting_.erase(replaceable);
  }
  waiting_.push_back(std::move(message));
  for (auto& lane : lanes_) {
    if (lane->busy) continue;
    start(lane);
    break;
  }
  return true;
}

void Pipeline::start(const std::shared_ptr<Lane>& lane) {
  if (waiting_.empty()) return;
  const raft::Message message = std::move(waiting_.front());
  waiting_.pop_front();
  lane->busy = true;
  lane->is_snapshot = message.type == raft::MessageType::snap;
  const auto address = picker_.pick();
  if (!address) {
    environment_.thread.post([lane] {
      if (lane->pipeline)
        lane->pipeline->finish(
            lane, make_status(absl::StatusCode::kUnavailable, "the member has no URL that can be dialled"), {});
    });
    return;
  }
  // The peer closes an idle connection, and a process that has stalled may not have noticed that yet.
  const env::Instant now = environment_.thread.now(), before = std::exchange(lane->started_at, now);
  if (!lane->client || lane->address != *address || now - before >= environment_.settings.read_timeout) {
    dispose(environment_.thread, std::move(lane->client));
    lane->client = make_raft_client(environment_.thread, environment_.settings, *address);
    lane->address = *address;
  }
  http::HttpClientRequest request;
  request.method = "POST";
  request.target = "/raft";
  request.fields = introduction(environment_.self);
  request.fields.emplace_back("Content-Type", "application/protobuf");
  request.body = raft::encoded(message);
  lane->bytes = request.body.size();
  // etcd limits each read and write instead of the whole request.
  request.timeout =
      environment_.settings.dial_timeout + environment_.settings.write_timeout + environment_.settings.read_timeout;
  lane->client->send(std::move(request), [lane](const absl::Status& status, const http::HttpResponse& response) {
    if (lane->pipeline) lane->pipeline->finish(lane, status, response);
  });
}

void Pipeline::finish(const std::shared_ptr<Lane>& lane, const absl::Status& status,
                      const http::HttpResponse& response) {
  const absl::Status outcome =
      status.ok() ? check_post_response(environment_, remote_, response, lane->address.url + "/raft") : status;
  lane->busy = false;
  if (outcome.ok()) {
    status_.activate();
    series_.sent_bytes.add(static_cast<double>(lane->bytes));
    if (lane->is_snapshot) environment_.member.report_snapshot(remote_, raft::SnapshotStatus::finished);
  } else {
    picker_.unreachable(lane->address);
    status_.deactivate(kSource, "write", message(outcome));
    series_.sent_failures.increment();
    environment_.member.report_unreachable(remote_);
    if (lane->is_snapshot) environment_.member.report_snapshot(remote_, raft::SnapshotStatus::failed);
  }
  start(lane);
}

absl::Status check_post_response(const TransportEnvironment& environment, MemberId remote,
                                 const http::HttpResponse& response, const std::string& url) {
  const auto failed = [](std::string_view text) { return make_status(absl::StatusCode::kUnavailable, text); };
  switch (response.status) {
    case 204:
      return absl::OkStatus();
    case kConflict:
      return failed(without_newline(response.body));
    case 412: {
      const std::string_view body = without_newline(response.body);
      if (body == kIncompatibleVersion) {
        environment.log.error("request sent was ignored by peer", {{"remote-peer-id", remote}});
        return failed(body);
      }
      if (body == kClusterIdMismatch) {
        environment.log.error("request sent was ignored due to cluster ID mismatch",
                              {{"remote-peer-id", remote},
                               {"remote-peer-cluster-id", response.field("X-Etcd-Cluster-Id").value_or("")},
                               {"local-member-cluster-id", environment.self.cluster}});
        return failed(body);
      }
      return failed(fmt::format("unhandled error \"{}\" when precondition failed", response.body));
    }
    default:
      return failed(fmt::format("unexpected http status {} while posting to \"{}\"", response.status, url));
  }
}

Peer::Peer(const TransportEnvironment& environment, MemberId id, const std::vector<std::string>& urls,
           PeerSeries& series, PeerStatus& status, cluster::IncarnationGate& gate)
    : environment_(environment),
      id_(id),
      series_(series),
      status_(status),
      picker_(urls),
      gate_(gate),
      inbox_(environment, id),
      msgapp_writer_(environment, id, StreamType::msgapp, status, series, gate_),
      message_writer_(environment, id, StreamType::message, status, series, gate_),
      pipeline_(environment, id, picker_, status, series),
      snapshots_(environment, id, picker_, status, series),
      msgapp_reader_(environment, id, StreamType::msgapp,
                     {.picker = picker_, .status = status_, .series = series_, .inbox = inbox_, .gate = gate_}),
      message_reader_(environment, id, StreamType::message,
                      {.picker = picker_, .status = status_, .series = series_, .inbox = inbox_, .gate = gate_}) {
  probe_from(urls);
  environment_.log.info("started remote peer", {{"remote-peer-id", id_}});
}

Peer::~Peer() { environment_.log.info("stopped remote peer", {{"remote-peer-id", id_}}); }

void Peer::probe_from(const std::vector<std::string>& urls) {
  probers_.clear();
  for (const char* name : {"ROUND_TRIPPER_SNAPSHOT", "ROUND_TRIPPER_RAFT_MESSAGE"})
    probers_.push_back(std::make_unique<Prober>(environment_, id_, UrlPicker(urls), series_, name));
}

void Peer::update(const std::vector<std::string>& urls) {
  picker_.update(urls);
  probe_from(urls);
}

bool Peer::admit(http::HttpExchange& exchange) {
  using enum cluster::IncarnationGate::Verdict;
  const auto verdict =
      gate_.on_request(parse_incarnation(exchange.request().field(kIncarnationField)), environment_.thread.now());
  if (verdict == admitted) return true;
  if (verdict == duplicate) environment_.member.report_duplicate(id_, host_of(exchange.peer().address));
  reply_error(exchange, environment_.self, kConflict, verdict == duplicate ? kDuplicateMember : kUnconfirmedMember,
              {incarnation_field(environment_.self)});
  return false;
}

void Peer::attach(StreamType type, http::HttpExchangeRef exchange) {
  (type == StreamType::msgapp ? msgapp_writer_ : message_writer_).attach(std::move(exchange));
}

void Peer::send(raft::Message& message) {
  const raft::MessageType type = message.type;
  std::string_view way = "pipeline";
  bool taken = false;
  if (type == raft::MessageType::snap) {
    taken = pipeline_.send(message);
  } else if (type == raft::MessageType::app && msgapp_writer_.working()) {
    way = "streamMsgAppV2";
    taken = msgapp_writer_.send(message);
  } else if (message_writer_.working()) {
    way = "streamMsg";
    taken = message_writer_.send(message);
  } else {
    taken = pipeline_.send(message);
  }
  if (taken) return;
  environment_.member.report_unreachable(id_);
  if (type == raft::MessageType::snap) environment_.member.report_snapshot(id_, raft::SnapshotStatus::failed);
  environment_.log.warn("dropped internal Raft message since sending buffer is full",
                        {{"message-type", raft::name(type)},
                         {"local-member-id", environment_.self.member},
                         {"from", environment_.self.member},
                         {"remote-peer-id", id_},
                         {"remote-peer-name", way},
                         {"remote-peer-active", status_.is_active()}});
  series_.sent_failures.increment();
}

void Peer::flush() {
  msgapp_writer_.flush();
  message_writer_.flush();
}

Remote::Remote(const TransportEnvironment& environment, MemberId id, const std::vector<std::string>& urls)
    : environment_(environment),
      id_(id),
      series_(environment.metrics, environment.self.member, id),
      status_(environment.thread.clock(), environment.log, series_, id),
      picker_(urls),
      pipeline_(environment, id, picker_, status_, series_) {}

void Remote::send(raft::Message& message) {
  const raft::MessageType type = message.type;
  if (pipeline_.send(message)) return;
  environment_.log.warn(status_.is_active()
                            ? "dropped internal Raft message since sending buffer is full (overloaded network)"
                            : "dropped Raft message since sending buffer is full (overloaded network)",
                        {{"message-type", raft::name(type)},
                         {"local-member-id", environment_.self.member},
                         {"from", environment_.self.member},
                         {"remote-peer-id", id_},
                         {"remote-peer-active", status_.is_active()}});
  series_.sent_failures.increment();
}

}  // namespace holdfast::peer
