// Minimal client for unary gRPC calls of one method over one unencrypted HTTP/2 connection. It needs only a few
// thousand instructions per call, because load and server often share a machine. It writes and reads the frames itself
// and compresses the header fields once for all calls. A call succeeds if a message and "grpc-status: 0" arrive. Any
// frame that a gRPC server has no reason to send is an error.
//
// UnaryPipeProtocol implements the protocol without I/O, and UnaryPipe runs it on a connection.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/connector.h"

namespace holdfast::bench {

// Limit of a request. It must fit into one DATA frame of the smallest size that a server may require.
inline constexpr size_t kPipeRequestBytesMax = 16'000;

// Called on the pipe's I/O thread.
class UnaryPipeEvents {
 public:
  virtual ~UnaryPipeEvents() = default;
  virtual void on_ready() = 0;  // connected, or has flow-control window again
  virtual void on_unary_response(env::Instant began) = 0;
  virtual void on_failure(std::string_view why) = 0;
};

// The HTTP/2 protocol without I/O.
class UnaryPipeProtocol final : public net::Protocol {
 public:
  struct Target {
    std::string path;  // "/package.Service/Method"
    std::string authority;
  };
  // `flush` is called when there is output.
  UnaryPipeProtocol(const Target& target, UnaryPipeEvents& events, std::function<void()> flush);
  ~UnaryPipeProtocol() override;

  // Returns false if the window is too small. Then on_ready() is called later.
  bool call(std::string_view request, env::Instant began);
  size_t under_way() const { return under_way_; }

  void on_input(std::string_view bytes) override;
  bool produce(std::string& out, size_t limit) override;
  bool finished() const override { return failed_; }
  void drain() override { failed_ = true; }
  void on_closed() override;
  // Stops invoking the UnaryPipeEvents callbacks.
  void forget() { events_ = nullptr; }

 private:
  struct Call {
    env::Instant began;
    bool open = false;
    uint32_t message_bytes = 0;
  };
  struct Frame {
    uint8_t type, flags;
    uint32_t stream;
    std::string_view payload;
  };

  std::string compress(const Target& target);
  void append_frame_header(uint8_t type, uint8_t flags, uint32_t stream, size_t size);
  void append_frame(uint8_t type, uint8_t flags, uint32_t stream, std::string_view payload);
  void fail(std::string_view why);
  void on_frame(const Frame& frame);
  void on_data(const Frame& frame);
  void on_headers(const Frame& frame);
  void on_settings(const Frame& frame);
  void on_window(const Frame& frame);
  Call* find(uint32_t stream);

  UnaryPipeEvents* events_;  // null after forget()
  const std::function<void()> flush_;
  nghttp2_hd_deflater* deflater_ = nullptr;
  nghttp2_hd_inflater* inflater_ = nullptr;
  std::string first_fields_, fields_;  // compressed, for the first call and for later ones
  std::string out_;
  std::string partial_;  // start of an incomplete frame
  int64_t window_ = 65'535;
  uint32_t owed_ = 0;  // received bytes that aren't yet returned to the server's window
  uint32_t next_stream_ = 1;
  std::vector<Call> calls_;  // ring buffer, indexed by stream
  size_t under_way_ = 0;
  bool short_of_window_ = false;
  bool failed_ = false;
};

class UnaryPipe {
 public:
  // `events` must outlive the pipe. All methods must be called on `thread`.
  UnaryPipe(net::IoThread& thread, const net::DialTarget& target, std::string path, UnaryPipeEvents& events);
  ~UnaryPipe();
  // Returns false if not connected or if the window is too small. Then on_ready() is called later.
  bool call(std::string_view request, env::Instant began) { return protocol_ && protocol_->call(request, began); }

 private:
  struct Shared;
  const std::shared_ptr<Shared> shared_;  // shared with the pending connect
  net::TrafficCounters counters_;
  std::shared_ptr<net::Connection> connection_;  // shared with its pending reads
  UnaryPipeProtocol* protocol_ = nullptr;        // the connection's
};

}  // namespace holdfast::bench
