// An HTTP/1.1 client with one kept-alive connection on one I/O thread. It sends one request at a time and queues the
// others.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "base/task.h"
#include "http/http.h"
#include "net/io_thread.h"
#include "tls/tls.h"

namespace holdfast::http {

struct HttpClientOptions {
  std::string address = "127.0.0.1";  // IP address or host name
  uint16_t port = 0;
  std::string unix_path;      // path of a unix socket, instead of address and port
  std::string local_address;  // source IP address; empty: the system's choice
  std::string host;           // "Host" field; empty: address:port
  HttpFields fields;          // sent with every request
  std::optional<tls::TlsClientOptions> tls;
  env::Duration connect_timeout = std::chrono::seconds(5);
  bool accepts_stale_address = false;  // see net::DialTarget
  // Closes the connection if the server accepts no output for this long. 0: after net::kDeadServerTimeout.
  env::Duration write_timeout{};
  size_t max_header_bytes = 64 * 1024;
  // Limit for buffered responses. Responses in pieces may have any length.
  size_t max_body_bytes = 64 * 1024 * 1024;
  // Maximum number of queued requests. Further ones fail with RESOURCE_EXHAUSTED.
  size_t max_waiting = 1024;
};

struct HttpClientRequest {
  std::string method = "GET";
  std::string target = "/";
  HttpFields fields;  // Host and Content-Length are added
  std::string body;
  std::optional<env::Duration> timeout;  // until the response's end, including time in the queue
};

struct HttpResponse {
  int status = 0;
  HttpFields fields;
  std::string body;  // empty if it was delivered in pieces

  std::optional<std::string_view> field(std::string_view name) const { return find_field(fields, name); }
};

// Except for construction and destruction, use it only on its I/O thread, where the callbacks run too.
class HttpClient {
 public:
  // `thread` must outlive the client.
  HttpClient(net::IoThread& thread, HttpClientOptions options);
  // Any thread. Pending and queued requests end without a call of `done`. From another thread, the shutdown is only
  // posted, so callbacks may still run after the destructor has returned.
  ~HttpClient();

  // `done` gets OK with the complete response, whatever its status code, or UNAVAILABLE (connection failure or bad
  // response), DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED. If a kept-alive connection closes before the first byte of a
  // response, a GET or HEAD is sent once more on a new connection.
  using Done = UniqueFunction<void(const absl::Status&, HttpResponse)>;
  void send(HttpClientRequest request, Done done);

  // Receives a 2xx response in pieces: the headers, then the pieces of the body. `done` gets an empty body after that.
  class Sink {
   public:
    virtual ~Sink() = default;
    virtual void on_head(const HttpResponse& head) {}
    virtual void on_piece(std::string_view piece) = 0;
  };
  void send(HttpClientRequest request, std::unique_ptr<Sink> sink, Done done);
  // Pause and resume the delivery of the current response. Flow control slows the server down. I/O thread only.
  void pause();
  void resume();

  // Sends a request with a chunked body, which the caller passes to write() and end(). `request.body` must be empty.
  // on_open runs once write() and end() may be called, on_drained each time the queued bytes fall to 64 KiB after
  // having been above. If the response comes before end(), the connection isn't reused. I/O thread only.
  struct Upload {
    Task on_open;
    Task on_drained;
  };
  void upload(HttpClientRequest request, Upload upload, Done done);
  void write(std::string piece);
  void end();
  size_t outbox_bytes() const;

 private:
  class Core;
  class Session;
  struct Exchange;
  std::shared_ptr<Core> core_;  // shared with the connection until that has closed
};

}  // namespace holdfast::http
