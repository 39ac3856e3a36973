#include "grpc/grpc_call.h"

#include <algorithm>

#include "base/check.h"
#include "base/errors.h"
#include "grpc/call_pool.h"

namespace holdfast::grpc {
namespace {

// A task for the call's I/O thread, posted when another thread drops the last handle. If the I/O thread has exited, the
// task is destroyed without being run, and destroys the call.
template <class Function, class CallType>
class OnOwnThread {
 public:
  OnOwnThread(CallType* call, Function function, void (*destroy)(CallType*))
      : call_(call), function_(std::move(function)), destroy_(destroy) {}
  OnOwnThread(OnOwnThread&& other) noexcept
      : call_(std::exchange(other.call_, nullptr)), function_(other.function_), destroy_(other.destroy_) {}
  ~OnOwnThread() {
    if (call_) destroy_(call_);
  }
  void operator()() { function_(std::exchange(call_, nullptr)); }

 private:
  CallType* call_;
  Function function_;
  void (*destroy_)(CallType*);
};

}  // namespace

void HeaderFields::add(std::string_view name, std::string_view value) {
  FieldPosition position;
  position.name = static_cast<uint32_t>(text.size());
  position.name_size = static_cast<uint32_t>(name.size());
  text.append(name);
  position.value = static_cast<uint32_t>(text.size());
  position.value_size = static_cast<uint32_t>(value.size());
  text.append(value);
  fields.push_back(position);
}

std::optional<std::string_view> HeaderFields::find(std::string_view wanted) const {
  for (size_t i = 0; i < fields.size(); ++i)
    if (fields[i].name_size == wanted.size() && name(i) == wanted) return value(i);
  return std::nullopt;
}

bool Call::is_reserved(std::string_view key) {
  return key.starts_with(':') || key == "content-type" || key == "grpc-message-type" || key == "grpc-encoding" ||
         key == "grpc-message" || key == "grpc-status" || key == "grpc-timeout" || key == "te";
}

std::optional<std::string_view> Call::metadata(std::string_view key) const {
  const auto value = fields_.find(key);
  if (value && is_reserved(key) && key != ":authority" && key != "content-type") return std::nullopt;
  return value;
}

limits::StopReason Call::stop_reason() const {
  if (cancelled() || (deadline_ && thread_->now() > *deadline_)) return limits::StopReason::gone;
  return held_back_.load(std::memory_order_relaxed) ? limits::StopReason::held_back : limits::StopReason::none;
}

bool Call::try_retain() {
  uint32_t count = references_.load(std::memory_order_relaxed);
  while (count != 0)
    if (references_.compare_exchange_weak(count, count + 1, std::memory_order_acq_rel)) return true;
  return false;
}

void Call::on_cancel(Task hook) {
  if (cancelled()) {
    thread_->post(std::move(hook));
  } else if (!done_) {
    cancel_hook_ = std::move(hook);
  }
}

void Call::add_header(std::string_view key, std::string_view value) {
  if (!is_reserved(key)) headers_.push_back({std::string(key), std::string(value)});
}

void Call::add_trailer(std::string_view key, std::string_view value) {
  if (!is_reserved(key)) trailers_.push_back({std::string(key), std::string(value)});
}

void Call::reset_call() {
  cancelled_.store(false, std::memory_order_relaxed);
  held_back_.store(false, std::memory_order_relaxed);
  done_ = false;
  method_ = nullptr;
  thread_ = nullptr;
  peer_.reset();
  deadline_.reset();
  cancel_reason_ = absl::OkStatus();
  cancel_hook_ = Task();
  abandoned_.reset();
  fields_.clear();
  headers_.clear();
  trailers_.clear();
  stream_ = nullptr;
}

void Call::report_error(const absl::Status& status) const {
  if (method_->on_error != nullptr && *method_->on_error) (*method_->on_error)(*this, status);
}

void UnaryCall::finish(OutMessage message) {
  if (stream_ && !done_) stream_->finish_unary(std::move(message));
}

void UnaryCall::finish(const absl::Status& error) {
  CHECK(!error.ok(), "an OK answer needs a message");
  report_error(error);
  if (stream_ && !done_) stream_->finish_call(error);
}

bool UnaryCall::repeat_if_held_back() {
  if (!held_back_.load(std::memory_order_relaxed) || !stream_ || done_) return false;
  held_back_.store(false, std::memory_order_relaxed);
  stream_->repeat_later();
  return true;
}

// Nobody can respond to the call any more, so it fails.
void UnaryCall::last_reference_gone() {
  auto settle = [](UnaryCall* call) {
    if (call->stream_) call->stream_->finish_call(make_status(absl::StatusCode::kInternal, "call dropped"));
    call->recycle();
  };
  if (thread_->running_here()) {
    settle(this);
    return;
  }
  net::IoThread* thread = thread_;
  thread->post(OnOwnThread(this, settle, +[](UnaryCall* call) { call->recycle(); }));
}

void UnaryCall::recycle() {
  reset_call();
  CallPool<UnaryCall>::give_back(this);
}

void StreamCall::write(OutMessage message) {
  if (stream_ && !done_) stream_->write_message(std::move(message));
}

void StreamCall::send_headers() {
  if (stream_ && !done_) stream_->send_headers();
}

void StreamCall::finish(const absl::Status& status) {
  if (!status.ok()) report_error(status);
  if (stream_ && !done_) stream_->finish_call(status);
}

void StreamCall::pause() {
  paused_ = true;
  update_input();
}

void StreamCall::resume() {
  paused_ = false;
  update_input();
}

void StreamCall::update_input() {
  if (stream_ == nullptr || done_) return;
  if (paused_ || is_full()) return stream_->pause();
  stream_->resume();
}

// The stream holds a reference until the call is over, so there is nothing to finish here.
void StreamCall::last_reference_gone() { recycle(); }

void StreamCall::recycle() {
  reset_call();
  outbox_bytes_ = 0;
  paused_ = false;
  CallPool<StreamCall>::give_back(this);
}

void finish_on_own_thread(UnaryCallRef call, OutMessage message) {
  net::IoThread& thread = call->executor();
  if (thread.running_here()) {
    call->finish(std::move(message));
  } else {
    thread.post([call = std::move(call), m = std::move(message)]() mutable { call->finish(std::move(m)); });
  }
}

void finish_on_own_thread(UnaryCallRef call, absl::Status error) {
  net::IoThread& thread = call->executor();
  if (thread.running_here()) {
    call->finish(error);
  } else {
    thread.post([call = std::move(call), e = std::move(error)] { call->finish(e); });
  }
}

}  // namespace holdfast::grpc
