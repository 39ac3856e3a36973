#include "sim/slow_reading.h"

#include <utility>

#include "base/check.h"
#include "base/wire.h"

namespace holdfast::sim {

namespace {

void read_rest(Machine& machine, std::unique_ptr<Pieces> pieces, std::string bytes, env::Duration time_left,
               Responded done) {
  const env::Duration pause(machine.process()->scheduler().random().between(0, time_left.count() / 2));
  machine.rpc().post_after(pause, [&machine, pieces = std::move(pieces), bytes = std::move(bytes),
                                   time_left = time_left - pause, done = std::move(done)]() mutable {
    const absl::Status status = pieces->read(bytes);
    CHECK(status.ok() || absl::IsUnavailable(status), "{}", status.ToString());
    if (!status.ok()) return done(status);
    if (pieces->size() == 0) return done(std::move(bytes));
    read_rest(machine, std::move(pieces), std::move(bytes), time_left, std::move(done));
  });
}

bool announces_fragment(std::string_view response) {
  wire::Reader reader(response);
  for (wire::Field field; reader.next(field);)
    if (field.number == watch::watch_field::kFragment) return true;
  return false;
}

}  // namespace

env::Duration draw_read_time(Machine& machine) {
  return machine.process()->scheduler().random().chance(1, 2) ? machine.read_time_max : machine.read_time_max / 100;
}

void read_slowly(Machine& machine, std::unique_ptr<Pieces> pieces, Responded done) {
  read_rest(machine, std::move(pieces), {}, draw_read_time(machine), std::move(done));
}

SlowWatchStream::SlowWatchStream(Machine& machine, Client client)
    : machine_(machine), client_(std::move(client)), hub_(machine.watch_hub()), stream_(hub().open(*this, {})) {}

SlowWatchStream::~SlowWatchStream() {
  if (!hub_.expired() && machine_.running()) hub().close(stream_);
}

void SlowWatchStream::send(std::string head, SharedBytes tail) {
  // Only events have a tail. Responses to requests may be sent at any time, and so may the rest of a response.
  CHECK(tail.empty() || in_fragments_ || waiting_bytes() < machine_.thresholds().watch_outbox_bytes,
        "events were sent to a full outbox");
  head.append(tail.view());
  in_fragments_ = announces_fragment(head);
  if (queue_.empty()) return client_.receive(std::move(head));
  auto response = std::make_unique<JoinedPieces>();
  response->append(std::move(head));
  send_pieces(std::move(response));
}

void SlowWatchStream::send_pieces(std::unique_ptr<Pieces> response) {
  queued_bytes_ += response->size();
  queue_.push_back(std::move(response));
  if (queue_.size() == 1) read_first();
}

size_t SlowWatchStream::waiting_bytes() const {
  return client_.is_full() ? machine_.thresholds().watch_outbox_bytes : queued_bytes_;
}

void SlowWatchStream::read_first() {
  read_slowly(machine_, std::move(queue_.front()), [weak = weak_from_this()](absl::StatusOr<std::string> response) {
    const auto self = weak.lock();
    if (self == nullptr) return;
    if (!response.ok()) return self->client_.receive(response.status());
    self->queued_bytes_ -= response->size();
    self->queue_.pop_front();
    self->client_.receive(std::move(response));
    if (!self->queue_.empty()) self->read_first();
    self->on_drained();
  });
}

}  // namespace holdfast::sim
