#include "kubernetes/value_text.h"

#include "absl/strings/escaping.h"
#include "base/wire.h"
#include "gtest/gtest.h"

namespace holdfast::kubernetes {
namespace {

std::string bytes_field(uint32_t number, std::string_view bytes) {
  std::string out;
  wire::Writer(out).put_bytes(number, bytes);
  return out;
}

std::string kubernetes_value(std::string_view kind, std::string_view object) {
  return std::string("k8s\0", 4) + bytes_field(1, bytes_field(1, "v1") + bytes_field(2, kind)) + bytes_field(2, object);
}

DecodedValue decoded_value(std::string_view value, std::string_view key = "k") {
  return decode_value(key, value, Secrets::hidden, 1000);
}

TEST(ValueText, ProtobufHasNamesForItsMetadataAndNumbersForTheRest) {
  const auto f = bytes_field;
  const std::string meta = f(1, "web") + f(2, "") + f(8, "\x08\x3c") + f(11, f(1, "app") + f(2, "shop")) +
                           f(13, f(1, "Job") + "\x30\x01") + f(14, "a") + f(14, "b");
  const DecodedValue decoded =
      decoded_value(kubernetes_value("Thing", f(1, meta) + f(2, "\x08\x03" + f(5, "x\ny\n") + f(6, "\x1b"))));
  EXPECT_EQ(decoded.kind, "v1 Thing");
  EXPECT_EQ(decoded.text, R"(apiVersion: v1
kind: Thing
metadata:
  name: web
  creationTimestamp: 1970-01-01T00:01:00Z
  labels:
    app: shop
  ownerReferences:
    - kind: Job
      controller: true
  finalizers:
    - a
    - b
2:
  1: 3
  5: |
    x
    y
  6: "\x1b")");
}

// The items are examples of RFC 8949, appendix A.
TEST(ValueText, Cbor) {
  const std::string value =
      absl::HexStringToBytes("d9d9f7a14161883903e7f9c400fa47c35000fb3ff199999999999af5f680a161628101");
  EXPECT_EQ(decoded_value(value).text,
            "a:\n  - -1000\n  - -4\n  - 100000\n  - 1.1\n  - true\n  - null\n  - []\n  - b:\n      - 1");
  for (size_t size = 1; size < value.size(); ++size) EXPECT_EQ(decoded_value(value.substr(0, size)).format, "binary");
}

TEST(ValueText, JsonKeepsItsNumbersAndStrings) {
  EXPECT_EQ(decoded_value(R"({"b":[ ],"a\\":[12345678901234567890,"\",{"]})").text, R"({
  "b": [],
  "a\\": [
    12345678901234567890,
    "\",{"
  ]
})");
  EXPECT_LT(decoded_value(std::string(5000, '[') + std::string(5000, ']')).text.size(), 1100u);
}

TEST(ValueText, SecretsAreHiddenInEachFormat) {
  for (const DecodedValue& each :
       {decoded_value(kubernetes_value("Secret", bytes_field(2, "x"))), decoded_value(R"({"kind":"Secret"})"),
        decoded_value("\xd9\xd9\xf7\xa1"
                      "DkindFSecret"),
        decoded_value("x", "/registry/secrets/a/b"), decoded_value("kind: 'Secret'\nstringData: {a: b}"),
        decoded_value(R"({"kind":"List","items":[{"data":{},"kind":"Secret"}]})")})
    EXPECT_TRUE(each.is_hidden && each.text.empty()) << each.format;
  EXPECT_FALSE(decoded_value("kind: Gateway\nmetadata: {}\nref: {kind: Secret}").is_hidden);
  EXPECT_EQ(decode_value("secrets/a", "x", Secrets::shown, 10).text, "x");
}

}  // namespace
}  // namespace holdfast::kubernetes
