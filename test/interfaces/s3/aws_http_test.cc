// Tests signatures against examples in AWS's "Signature Calculations for the Authorization Header", and the parsers.
#include "s3/aws_http.h"

#include <gtest/gtest.h>

#include "base/errors.h"
#include "os/posix_file_system.h"
#include "os/system.h"
#include "s3/aws_credentials.h"
#include "s3/s3_store.h"
#include "test/support/temporary_directory.h"

namespace holdfast::s3 {
namespace {

std::string signature_of(http::HttpClientRequest request) {
  request.fields.emplace_back("host", "examplebucket.s3.amazonaws.com");
  sign(request, {"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}, "us-east-1",
       1'369'353'600'000'000'000);
  const std::string& value = request.fields.back().second;
  return value.substr(value.rfind('=') + 1);
}

TEST(Signature, EqualsTheExamplesOfAws) {
  EXPECT_EQ(signature_of({"GET", "/test.txt", {{"range", "bytes=0-9"}}}),
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
  EXPECT_EQ(signature_of({"PUT",
                          uri_encode("/test$file.text", Slashes::kept),
                          {{"date", "Fri, 24 May 2013 00:00:00 GMT"}, {"x-amz-storage-class", "REDUCED_REDUNDANCY"}},
                          "Welcome to Amazon S3."}),
            "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
  EXPECT_EQ(signature_of({"GET", "/?" + encode_query({{"lifecycle", ""}})}),
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
  EXPECT_EQ(signature_of({"GET", "/?" + encode_query({{"prefix", "J"}, {"max-keys", "2"}})}),
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

TEST(Urls, WhatIsNotUnderstoodIsRefused) {
  const BucketUrl url = *parse_bucket_url("s3://b/p/q/?endpoint=http%3A//[::1]:80/&region=r");
  EXPECT_EQ(url.prefix, "p/q/");
  EXPECT_EQ(parse_service_url(url.endpoint)->authority(), "[::1]");
  for (const char* bad : {"s3:/b", "gs://b", "s3://", "s3://h:9000/b", "s3://k:s@b", "s3://b/../c", "s3://b?endpoint=",
                          "s3://b?endpiont=x", "s3://b?style=x", "s3://b?sse=x", "s3://b?sse-kms-key-id=k",
                          "s3://b?as-of=today", "s3://b?provider=azure", "azure://a", "azure://a/c?sse=AES256"})
    EXPECT_FALSE(parse_bucket_url(bad).ok()) << bad;
  for (const char* bad : {"host:9000", "http://", "https://h:0", "https://h:70000", "https://u@h", "http://h\r\n"})
    EXPECT_FALSE(parse_service_url(bad).ok()) << bad;
}

TEST(Urls, OnlyS3ItselfCountsAsAws) {
  for (const char* host : {"s3.amazonaws.com", "s3-fips.dualstack.us-east-1.amazonaws.com",
                           "s3.cn-north-1.amazonaws.com.cn", "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com"})
    EXPECT_TRUE(is_aws_s3({.host = host})) << host;
  for (const char* host : {"amazonaws.com", "s3.amazonaws.com.example", "s3-1.us-east-1.elb.amazonaws.com",
                           "s3-1.elb.us-east-1.amazonaws.com"})
    EXPECT_FALSE(is_aws_s3({.host = host})) << host;
  EXPECT_FALSE(is_aws_s3({.is_tls = false, .host = "s3.amazonaws.com"}));
}

TEST(Xml, HasNoDoctypeAndIsWhole) {
  EXPECT_EQ(parse_xml(" <?xml version='1.0'?><a><b>&amp;</b><b/></a>").value_or(XmlTexts()).first("/a/b"), "&");
  EXPECT_FALSE(parse_xml("<!DOCTYPE a [<!ENTITY x 'y'>]><a>&x;</a>"));
  EXPECT_FALSE(parse_xml("<a><b/>"));
}

TEST(Urls, ErrorsRepeatNoSecret) {
  for (const char* bad : {"s3://k:hunter2@b", "s3://b?key=hunter2", "s3://b?hunter2", "s3://b?hunter2=="})
    EXPECT_FALSE(message(parse_bucket_url(bad).status()).contains("hunter2")) << bad;
}

TEST(AwsSettings, AByteOrderMarkHidesNoProfile) {
  const TemporaryDirectory directory;
  const std::string path = directory.write("credentials", "\ufeff[default]\raws_access_key_id = id \r");
  os::PosixFileSystem files;
  const auto settings =
      AwsSettings::load(files, [&](std::string_view name) { return name.ends_with("_FILE") ? path : ""; });
  EXPECT_EQ(settings.value()["aws_access_key_id"], "id");
}

TEST(AzureSettings, AConnectionStringCanComeFromAFile) {
  const TemporaryDirectory directory;
  const std::string path =
      directory.write("azure", "\ufeffAccountName=a;AccountKey=YQ==;BlobEndpoint=http://127.0.0.1:1\r\n");
  os::PosixFileSystem files;
  const os::SystemClock clock;
  os::SystemRandom random;
  StoreParts parts{.files = files, .clock = clock, .random = random};
  parts.variable = [&](std::string_view name) { return name == "AZURE_STORAGE_CONNECTION_STRING_FILE" ? path : ""; };
  EXPECT_EQ(open_store("azure://a/c", parts).status(), absl::OkStatus());
  EXPECT_TRUE(message(open_store("azure://b/c", parts).status()).contains("for the account \"a\""));
}

}  // namespace
}  // namespace holdfast::s3
