// Encodes and decodes the raft message streams between peers (RAFT-09..12; etcd rafthttp/msg_codec.go,
// msgappv2_codec.go). No I/O.
//
//   message stream   u64 length, raftpb.Message
//   msgapp stream    0                                                        link heartbeat
//                    1, u64 count, count x (u64 length, raftpb.Entry), u64 commit   entries that follow the last ones
//                    2, u64 length, raftpb.Message                            any MsgApp
// Numbers are big endian. Frames of type 1 leave out what both sides know: the ids of sender and receiver, the term,
// and the index of the previous entry.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "raft/raftpb.h"

namespace holdfast::peer {

// Limit for one message of a stream (RAFT-09), and for a whole frame of the msgapp stream, which etcd doesn't limit.
inline constexpr uint64_t kMessageBytesMax = 512 * 1024 * 1024;
// Limit for the message that precedes a snapshot's body (RAFT-17).
inline constexpr uint64_t kSnapshotMessageBytesMax = 64 * 1024 * 1024;

// Returns the heartbeat that keeps a stream alive (RAFT-12): a MsgHeartbeat whose sender and receiver are 0. Raft never
// sees it.
raft::Message link_heartbeat();
bool is_link_heartbeat(const raft::Message& message);

// Appends `message` as a frame of the message stream.
void append_message_frame(const raft::Message& message, std::string& out);

// Encodes the msgapp stream. One encoder for each connection, because frames depend on the previous ones.
class MsgAppEncoder {
 public:
  // `message` must be a MsgApp or a link heartbeat.
  void append(const raft::Message& message, std::string& out);

 private:
  Term term_;
  Index index_;
};

// Decodes a stream incrementally into messages. After feed() has failed, the stream can't be read any further. Buffers
// less than one frame, and rejects a frame above the limit before buffering it.
class StreamDecoder {
 public:
  virtual ~StreamDecoder() = default;
  // Decodes `bytes` and appends the complete messages, link heartbeats included. Returns INVALID_ARGUMENT for bad
  // input.
  absl::Status feed(std::string_view bytes, std::vector<raft::Message>& messages);
  // Buffered bytes that aren't decoded yet.
  size_t held_bytes() const { return held_.size(); }

 protected:
  // Decodes one unit from the front of `input` and sets `used` to its size, or to 0 if more input is needed.
  virtual absl::Status step(std::string_view input, size_t& used, std::vector<raft::Message>& messages) = 0;

 private:
  std::string held_;
};

class MessageDecoder final : public StreamDecoder {
 private:
  absl::Status step(std::string_view input, size_t& used, std::vector<raft::Message>& messages) override;
};

class MsgAppDecoder final : public StreamDecoder {
 public:
  MsgAppDecoder(MemberId local, MemberId remote) : local_(local), remote_(remote) {}

 private:
  absl::Status step(std::string_view input, size_t& used, std::vector<raft::Message>& messages) override;
  absl::Status step_entries(std::string_view input, size_t& used, std::vector<raft::Message>& messages);

  const MemberId local_;
  const MemberId remote_;
  Term term_;
  Index index_;
  // State inside a frame of entries.
  bool in_entries_ = false;
  uint64_t entries_left_ = 0;
  uint64_t frame_bytes_ = 0;
  raft::Message frame_;
  std::vector<raft::Entry> entries_;
};

}  // namespace holdfast::peer
