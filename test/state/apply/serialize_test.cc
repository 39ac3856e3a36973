// Tests the encoding of protobuf messages.
#include "apply/serialize.h"

#include "base/errors.h"
#include "gtest/gtest.h"
#include "rpc.pb.h"

namespace holdfast::apply {
namespace {

// A message that only says how large it is.
class Sized : public google::protobuf::MessageLite {
 public:
  explicit Sized(size_t bytes) : bytes_(bytes) {}
  std::string GetTypeName() const override { return "Sized"; }
  MessageLite* New(google::protobuf::Arena*) const override { return new Sized(bytes_); }
  void Clear() override {}
  bool IsInitialized() const override { return true; }
  void CheckTypeAndMergeFrom(const MessageLite&) override {}
  size_t ByteSizeLong() const override { return bytes_; }
  int GetCachedSize() const override { return 0; }
  uint8_t* _InternalSerialize(uint8_t* to, google::protobuf::io::EpsCopyOutputStream*) const override { return to; }

 private:
  const size_t bytes_;
};

TEST(Serialize, LargeMessagesAreErrors) {
  const auto bytes = serialize(Sized(kMessageBytesMax + 1));
  EXPECT_EQ(bytes.status().code(), absl::StatusCode::kResourceExhausted);
  EXPECT_EQ(message(bytes.status()), "grpc: trying to send message larger than max (2147483648 vs. 2147483647)");
}

TEST(Serialize, OtherMessagesAreEncoded) {
  etcdserverpb::TxnResponse response;
  response.set_succeeded(true);
  response.mutable_header()->set_revision(7);
  const auto bytes = serialize(response);
  ASSERT_TRUE(bytes.ok());
  EXPECT_EQ(*bytes, response.SerializeAsString());
  EXPECT_EQ(serialize_small(response), *bytes);
}

}  // namespace
}  // namespace holdfast::apply
