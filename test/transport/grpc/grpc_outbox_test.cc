#include "grpc/grpc_outbox.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>

namespace holdfast::grpc {
namespace {

OutMessage message_of(std::string head) {
  OutMessage message;
  message.head = std::move(head);
  return message;
}

std::string framed(const std::string& bytes) {
  std::string out(MessageReader::kPrefixBytes, '\0');
  write_message_prefix(out.data(), bytes.size());
  return out + bytes;
}

// Frames may end anywhere: in a prefix, in a message, behind several.
TEST(GrpcOutbox, CutsMessagesIntoFramesOfAnySize) {
  const std::string expected = framed("one") + framed("") + framed(std::string(1000, 'x')) + framed("last");
  for (size_t frame = 1; frame <= expected.size(); ++frame) {
    GrpcOutbox outbox;
    for (const std::string& bytes : {std::string("one"), std::string(), std::string(1000, 'x'), std::string("last")})
      outbox.push(message_of(bytes));
    std::string out;
    while (outbox.bytes() != 0) {
      const size_t size = std::min(frame, outbox.bytes());
      outbox.announce(size);
      outbox.take(size, out);
    }
    ASSERT_EQ(out, expected) << "frames of " << frame;
  }
}

class Letters final : public Pieces {
 public:
  size_t size() const override { return left_; }
  size_t memory_bytes() const override { return 100; }

 private:
  absl::Status produce(std::string& out) override {
    if (++calls_ % 2 == 0) return absl::OkStatus();  // pieces may be empty
    out.append(100'000, 'p');
    left_ -= 100'000;
    return absl::OkStatus();
  }

  size_t left_ = 300'000;
  int calls_ = 0;
};

// Messages are admitted by the memory that is counted. If it grew afterwards, honest clients would exceed the budget.
TEST(GrpcOutbox, CountsUnusedCapacityBeforeTheFirstByteIsSent) {
  std::string message(1000, 'm'), out;
  message.reserve(5000);
  GrpcOutbox outbox;
  outbox.push({.head = std::move(message)});
  const size_t counted = outbox.memory_bytes();
  EXPECT_GE(counted, 5000u);
  outbox.announce(100);
  outbox.take(100, out);
  EXPECT_EQ(outbox.memory_bytes(), counted);
}

TEST(GrpcOutbox, CompressesInPiecesAndKeepsTheOrder) {
  const std::string head(70'000, 'h'), tail(200'000, 't'), letters(300'000, 'p');
  GrpcOutbox outbox;
  outbox.push(message_of("first"));
  outbox.push_to_compress({head, SharedBytes(tail)});
  outbox.push_to_compress({.pieces = std::make_unique<Letters>()});
  outbox.push(message_of("last"));
  std::string out;
  int steps = 0;
  while (outbox.bytes() != 0) {
    for (; outbox.needs_piece(); ++steps) ASSERT_TRUE(outbox.read_piece().ok());
    const size_t size = outbox.ready_bytes(100);
    outbox.announce(size);
    outbox.take(size, out);
  }
  EXPECT_GE(steps, 9);
  EXPECT_LT(out.size(), 10'000u);
  MessageReader reader;
  reader.reset(1 << 20, kGrpcGzip);
  std::string_view rest = out;
  for (const std::string& expected : {std::string("first"), head + tail, letters, std::string("last")}) {
    ASSERT_EQ(reader.consume(rest), MessageReader::Event::message);
    EXPECT_EQ(reader.message(), expected);
  }
}

TEST(GrpcOutbox, DoesNotCountATailWithACharge) {
  limits::MemoryShare share(nullptr, {});
  const SharedBytes tail(std::string(1000, 't'));
  GrpcOutbox outbox;
  for (int i = 0; i < 3; ++i) outbox.push({"head", tail}, limits::SharedCharge(share, tail));
  EXPECT_LT(outbox.memory_bytes(), tail.size() / 2);
  std::string out;
  outbox.announce(1500);
  outbox.take(1500, out);
  EXPECT_LT(outbox.memory_bytes(), tail.size() / 3);
  EXPECT_EQ(share.shared_bytes(), tail.size());
  outbox.drop();
  EXPECT_EQ(outbox.memory_bytes() + share.shared_bytes(), 0u);
}

TEST(GrpcOutbox, WorksAfterManyMessages) {
  GrpcOutbox outbox;
  std::string out, expected;
  for (int i = 0; i < 5000; ++i) {
    const std::string bytes = "message " + std::to_string(i);
    outbox.push(message_of(bytes));
    expected += framed(bytes);
    if (i % 3 == 0) continue;
    const size_t size = outbox.bytes() / 2 + 1;
    outbox.announce(size);
    outbox.take(size, out);
  }
  outbox.announce(outbox.bytes());
  outbox.take(outbox.bytes(), out);
  EXPECT_EQ(out, expected);
}

// nghttp2 has told the client how long the frame is: its bytes must come, and nothing after them.
TEST(GrpcOutbox, DropKeepsWhatWasAnnounced) {
  GrpcOutbox outbox;
  outbox.push(message_of("first"));
  outbox.push(message_of("second"));
  outbox.announce(7);
  outbox.drop();
  EXPECT_EQ(outbox.bytes(), 7u);
  std::string out;
  outbox.take(7, out);
  EXPECT_EQ(out, framed("first").substr(0, 7));
  EXPECT_EQ(outbox.bytes(), 0u);

  outbox.push(message_of("third"));
  out.clear();
  outbox.announce(outbox.bytes());
  outbox.take(outbox.bytes(), out);
  EXPECT_EQ(out, framed("third")) << "what is left of the first one is forgotten";
}

TEST(GrpcOutbox, CloseForgetsEverything) {
  GrpcOutbox outbox;
  outbox.push(message_of("first"));
  outbox.announce(3);
  outbox.drop();
  outbox.close();
  EXPECT_EQ(outbox.bytes(), 0u);
  outbox.push(message_of("next"));
  std::string out;
  outbox.announce(outbox.bytes());
  outbox.take(outbox.bytes(), out);
  EXPECT_EQ(out, framed("next"));
}

TEST(GrpcOutbox, ReadsPiecesWhenTheyAreNeeded) {
  const std::string expected = framed("one") + framed("in three pieces") + framed("in three pieces") + framed("last");
  for (size_t frame = 1; frame <= expected.size(); ++frame) {
    GrpcOutbox outbox;
    outbox.push(message_of("one"));
    for (int i = 0; i < 2; ++i) {
      auto pieces = std::make_unique<JoinedPieces>();
      for (const char* piece : {"in ", "three ", "pieces"}) pieces->append(piece);
      outbox.push({.pieces = std::move(pieces)});
    }
    outbox.push(message_of("last"));
    EXPECT_FALSE(outbox.needs_piece());
    std::string out;
    while (outbox.bytes() != 0) {
      ASSERT_TRUE(!outbox.needs_piece() || outbox.read_piece().ok());
      const size_t size = outbox.ready_bytes(frame);
      ASSERT_GT(size, 0u);
      outbox.announce(size);
      outbox.take(size, out);
    }
    ASSERT_EQ(out, expected) << "frames of " << frame;
    EXPECT_EQ(outbox.memory_bytes(), 0u);
  }
}

}  // namespace
}  // namespace holdfast::grpc
