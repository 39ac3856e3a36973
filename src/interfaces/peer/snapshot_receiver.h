// SnapshotReceiver receives snapshots from peers and writes them to disk, within a limit shared by all transfers
// (RAFT-17; etcd rafthttp/http.go snapshotHandler). BufferedBytes buffers a request body within a memory limit that
// requests on the peer port share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/received_snapshots.h"
#include "http/http.h"

namespace holdfast::peer {

class RaftTransport;  // peer/raft_transport.h

// Body of the response with status 413.
inline constexpr std::string_view kTooMuchPosted = "request body too large";

// The shared limit, in bytes. Used on the transport's thread only.
struct BufferedBytesLimit {
  const size_t max;
  size_t held = 0;
};

// Limits the memory for request bodies on the peer port: all requests that are being received share one limit. A buffer
// that counts its bytes against a BufferedBytesLimit. The limit must outlive it. Used on the limit's thread; only an
// empty buffer may be destroyed on another one.
class BufferedBytes {
 public:
  explicit BufferedBytes(BufferedBytesLimit& limit) : limit_(limit) {}
  ~BufferedBytes() { clear(); }
  BufferedBytes(const BufferedBytes&) = delete;
  BufferedBytes& operator=(const BufferedBytes&) = delete;

  // Appends `piece` and returns false if the shared limit is now exceeded; the caller must then call clear().
  bool append(std::string_view piece) {
    limit_.held += piece.size();
    bytes_.append(piece);
    return limit_.held <= limit_.max;
  }
  void clear() {
    if (bytes_.empty()) return;
    limit_.held -= bytes_.size();
    std::string().swap(bytes_);
  }
  const std::string& bytes() const { return bytes_; }

 private:
  BufferedBytesLimit& limit_;
  std::string bytes_;
};

// Used on the transport's thread only. It must outlive the peer port's connections and the transport's tasks.
class SnapshotReceiver {
 public:
  // The MsgSnap at the start of a request is buffered in memory, and counts against the limit `posted`.
  SnapshotReceiver(const RaftTransport& transport, BufferedBytesLimit& posted)
      : transport_(transport), posted_(posted) {}

  // Returns the sink for the body of `exchange`, and responds to the request. The body is a raft message followed by
  // the backend's file.
  std::unique_ptr<http::HttpBodySink> receive(http::HttpExchangeRef exchange);

 private:
  class Reception;
  class Sink;

  // Aborts transfers until the others are within the limits.
  void keep_limits();
  // Aborts the longest-idle transfer of the host that uses the most. Returns false if there is none.
  enum class Shortage : uint8_t { transfers, bytes };
  bool take_back(Shortage shortage, std::string_view reason);

  const RaftTransport& transport_;
  BufferedBytesLimit& posted_;
  consensus::SnapshotAdmission admission_;
  std::vector<Reception*> with_files_;
};

}  // namespace holdfast::peer
