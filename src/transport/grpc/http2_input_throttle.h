// Http2InputThrottle bounds the memory for the unfinished requests of one connection with flow control (RFC 9113 6.9).
//
// A client that sends many large requests at once interleaves them, so none is complete until nearly all have arrived.
// Withholding the connection's window would stop them all forever. Instead, the throttle shrinks the windows of all
// streams with a SETTINGS frame, and reopens them for a few requests at a time, the oldest stream first. Small requests
// still pass.
//
// Used on the connection's I/O thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>

namespace holdfast::grpc {

class Http2Session;

class Http2InputThrottle {
 public:
  explicit Http2InputThrottle(Http2Session& session) : session_(session) {}

  // Must be called when a stream has received `size` bytes, and needs about `missing` more to complete its request.
  // Returns false if the stream must wait. The caller must then grant no flow-control credit for the `size` bytes; the
  // throttle does so later.
  bool on_data(int32_t stream, size_t size, size_t missing) {
    return (!throttling_ && missing == 0) || control(stream, size, missing);
  }
  // Stops tracking the stream's request, so that a waiting one can proceed. Must be called when the client half-closes,
  // when the stream closes, and when a message is completed from buffered input rather than by new data.
  void on_end(int32_t stream) {
    if (throttling_) control(stream, 0, 0);
  }
  // Must be called when the client acknowledges a SETTINGS frame. No window is reopened before that.
  void on_settings_acknowledged();

  // True if the client ignores the throttle: its incomplete requests occupy more memory than flow control permits.
  bool is_ignored() const;

 private:
  struct Waiting {
    size_t withheld = 0;
    size_t missing = 0;
  };
  struct Admitted {
    size_t reserved;  // its part of reserved_
    size_t missing;
  };

  bool control(int32_t stream, size_t size, size_t missing);
  size_t limit() const;
  void forget(int32_t stream);
  void admit();
  void set_windows(uint32_t bytes);

  Http2Session& session_;
  bool throttling_ = false;
  bool settings_pending_ = true;  // at first those that open the connection
  std::map<int32_t, Waiting> waiting_;
  std::map<int32_t, Admitted> admitted_;
  size_t reserved_ = 0;  // bytes that the admitted requests lacked when they were admitted
};

}  // namespace holdfast::grpc
