// Tests what a RemoteStore concludes from the responses of a scripted server, which also plays the credential services.
#include "s3/remote_store.h"

#include <gmock/gmock.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <deque>
#include <thread>

#include "backup/repository.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "http/http_request_parser.h"
#include "os/posix_file_system.h"
#include "os/system.h"
#include "test/support/temporary_directory.h"

namespace holdfast::s3 {
namespace {

using Code = absl::StatusCode;
using testing::ElementsAre;
using testing::HasSubstr;

std::string element(std::string_view name, std::string_view text) { return fmt::format("<{0}>{1}</{0}>", name, text); }
std::string reply(int status, std::string_view body = "", std::string_view fields = "") {
  return fmt::format("HTTP/1.1 {} A\r\n{}content-length: {}\r\nconnection: close\r\n\r\n{}", status, fields,
                     body.size(), body);
}
std::string refusal(int status, std::string_view code, std::string_view fields = "") {
  return reply(status, element("Error", element("Code", code)), fields);
}
std::string listing(std::string_view rows = "") { return reply(200, element("ListBucketResult", rows)); }
std::string blobs(std::string_view rows) { return reply(200, element("EnumerationResults", element("Blobs", rows))); }

// Sends the queued responses, and then `fallback`.
class ScriptedServer {
 public:
  ~ScriptedServer() { shutdown(acceptor_.native_handle(), SHUT_RDWR); }
  std::string url() const { return fmt::format("http://127.0.0.1:{}", acceptor_.local_endpoint().port()); }
  void script(std::deque<std::string> responses, std::string fallback = refusal(400, "Unexpected")) {
    const MutexLock lock(mutex_);
    responses_ = std::move(responses);
    fallback_ = std::move(fallback);
    requests_.clear();
  }
  std::vector<std::string> requests() {
    const MutexLock lock(mutex_);
    return requests_;
  }

 private:
  void run() {
    for (int connection = 0; (connection = accept(acceptor_.native_handle(), nullptr, nullptr)) >= 0;) {
      const std::string response = respond_to(receive(connection));
      send(connection, response.data(), response.size(), MSG_NOSIGNAL);
      close(connection);
    }
  }
  static std::string receive(int connection) {
    using enum http::HttpRequestParser::Event;
    http::HttpRequestParser parser(1 << 20);
    std::string request;
    std::array<char, 65536> buffer{};
    for (ssize_t size = 0; (size = recv(connection, buffer.data(), buffer.size(), 0)) > 0;) {
      std::string_view bytes(buffer.data(), size);
      if (request.size() < buffer.size()) request += bytes;
      for (auto event = parser.consume(bytes); event != need_more; event = parser.consume(bytes))
        if (event == end || event == failed) return request;
    }
    return request;
  }
  std::string respond_to(std::string request) {
    const MutexLock lock(mutex_);
    requests_.push_back(std::move(request));
    std::string response = responses_.empty() ? fallback_ : responses_.front();
    if (!responses_.empty()) responses_.pop_front();
    return response;
  }

  boost::asio::io_context io_;
  boost::asio::ip::tcp::acceptor acceptor_{io_, {boost::asio::ip::address_v4::loopback(), 0}};
  Mutex mutex_;
  std::deque<std::string> responses_;
  std::string fallback_;
  std::vector<std::string> requests_;
  std::jthread thread_{[this] { run(); }};
};

class Responses : public testing::Test {
 protected:
  Responses() {
    for (const char* name :
         {"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_EC2_METADATA_SERVICE_ENDPOINT",
          "AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_AUTHORITY_HOST", "AZURE_POD_IDENTITY_AUTHORITY_HOST"})
      variables[name] = server.url();
    variables["HOME"] = directory.file("home");
    variables["AWS_ACCESS_KEY_ID"] = variables["AWS_SECRET_ACCESS_KEY"] = variables["AZURE_STORAGE_KEY"] = "abcd";
  }
  RemoteStore& open(const std::string& url = "s3://b") {
    opened = open_remote_store(url, parts, StoreAccess::read_only).value();
    opened->disable_retries();
    return *opened;
  }
  void set_file(const char* variable, std::string_view text) {
    ASSERT_TRUE(env::replace_file(files, variables[variable] = directory.file(variable), text).ok());
  }
  void use_web_identity() {
    variables["AWS_ACCESS_KEY_ID"] = variables["AWS_SECRET_ACCESS_KEY"] = "";
    set_file("AWS_WEB_IDENTITY_TOKEN_FILE", "token");
  }
  static std::string granted_key() {
    std::string text = element("AccessKeyId", "role") + element("SecretAccessKey", "s") + element("SessionToken", "t");
    for (const char* name : {"Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"})
      text = element(name, text);
    return reply(200, text);
  }

  ScriptedServer server;
  TemporaryDirectory directory;
  std::map<std::string, std::string> variables;
  os::PosixFileSystem files;
  const os::SystemClock clock;
  os::SystemRandom random;
  const StoreParts parts{files, clock, random, [this](const char* name) { return variables[name]; }};
  std::unique_ptr<RemoteStore> opened;
};

TEST_F(Responses, OnlyTheStoreCanCallAnObjectMissingOrChangeItsBytes) {
  const std::pair<std::string, Code> cases[] = {
      {refusal(404, "NoSuchKey"), Code::kNotFound},
      {refusal(403, "InvalidObjectState"), backup::kArchived},
      {refusal(404, "NoSuchBucket"), Code::kFailedPrecondition},
      {reply(404, "<html>Not Found</html>"), Code::kUnavailable},
      {reply(416, "<html>Bad Range</html>"), Code::kUnavailable},
      {refusal(403, "AccessDenied"), Code::kFailedPrecondition},
      {reply(302, "", "location: /login\r\n"), Code::kFailedPrecondition},
      {refusal(400, "KMS.ThrottlingException"), Code::kUnavailable},
      {refusal(400, "RequestTimeout"), Code::kUnavailable},
      {refusal(200, "InternalError", "etag: 1\r\n"), Code::kUnavailable},
      {reply(200, "Down for maintenance"), Code::kUnavailable},
      {reply(200, "<!DOCTYPE html>", "etag: 1\r\n"), Code::kUnavailable},
      {reply(200, "\xef\xbb\xbf<!-- down --><html>", "etag: 1\r\n"), Code::kUnavailable},
      {reply(200, "", "etag: 1\r\n"), Code::kUnavailable},
      {reply(204), Code::kUnavailable},
      {reply(206, "abcd", "content-range: bytes 0-3/9\r\n"), Code::kUnavailable},
      {reply(206, "cd", "content-range: bytes 2-5/9\r\n"), Code::kUnavailable}};
  for (const auto& [response, code] : cases) {
    server.script({}, response);
    EXPECT_EQ(open().read("a", 2, 4).status().code(), code) << response;
  }
  server.script({reply(206, "cd", "content-range: bytes 2-3/5\r\n"), reply(206, "e", "content-range: bytes 4-4/5\r\n"),
                 reply(200, "abcdefgh", "etag: 1\r\n"), refusal(416, "InvalidRange")});
  for (const char* expected : {"cde", "cdef", ""}) EXPECT_EQ(opened->read("a", 2, 4).value_or("error"), expected);
}

TEST_F(Responses, AProxysPageConfirmsNoUpload) {
  for (const std::string& page : {reply(200, "Down for maintenance"), reply(200, "\n<html>", "etag: 1\r\n")}) {
    server.script({}, page);
    EXPECT_EQ(backup::put_object(open(), "k", "v").code(), Code::kUnavailable) << page;
  }
}

TEST_F(Responses, NoBackupNeedsAnUnderstoodListOfVersions) {
  const auto conclude = [&](const std::string& versions) {
    server.script({listing(), listing(), versions}, listing());
    return backup::open_repository(open(), {}).status();
  };
  const std::string row = element("Key", "manifest/1") + element("LastModified", "2026-01-01T00:00:00Z");
  for (const std::string& none : {listing(), reply(200, "<ListVersionsResult/>"), refusal(501, "NotImplemented")})
    EXPECT_EQ(conclude(none).code(), Code::kNotFound) << none;
  for (const std::string& deleted :
       {reply(200, element("ListVersionsResult", element("DeleteMarker", row + element("VersionId", "1")))),
        listing(element("Version", row + element("Generation", "1")))})
    EXPECT_THAT(message(conclude(deleted)), HasSubstr("was deleted, but")) << deleted;
  for (const std::string& unknown : {reply(200), reply(200, "<html/>"), reply(200, "<ListVersionsResult>"),
                                     refusal(200, "InternalError"), refusal(503, "SlowDown")})
    EXPECT_EQ(conclude(unknown).code(), Code::kUnavailable) << unknown;
  for (const std::string& unknown : {refusal(403, "AccessDenied"), reply(200, "<Other/>"), reply(404),
                                     listing(element("Version", row)), listing(element("IsTruncated", "true"))}) {
    server.script({listing(), listing()}, unknown);
    const absl::Status status = backup::open_repository(open(), {}).status();
    EXPECT_EQ(status.code(), Code::kFailedPrecondition) << unknown;
    EXPECT_TRUE(backup::is_vacant(status)) << "a new cluster may begin its backup";
  }
  server.script({listing(element("Contents", element("Key", "a%2Bb/1")))});
  EXPECT_EQ(open("s3://b/a+b").list("").status().code(), Code::kFailedPrecondition);
}

TEST_F(Responses, GooglesGenerationsArePagedAndRead) {
  const auto version = [](const char* key, const char* generation, int from, int until) {
    const auto day = [](int number) { return fmt::format("2026-01-0{}T00:00:00.000Z", number); };
    return element("Version", element("Key", key) + element("Generation", generation) +
                                  element("LastModified", day(from)) +
                                  (until != 0 ? element("DeletedTime", day(until)) : ""));
  };
  server.script({listing(version("expired", "1", 1, 2) + version("kept", "2", 1, 0) + version("replaced", "3", 1, 5) +
                         "<IsTruncated>true</IsTruncated><NextMarker>replaced</NextMarker>"
                         "<NextGenerationMarker>3</NextGenerationMarker>"),
                 listing(version("replaced", "4", 5, 0) + version("young", "5", 5, 6)), reply(206, "old")});
  EXPECT_THAT(open("s3://b?as-of=2026-01-03T00:00:00Z").list("").value(), ElementsAre("kept", "replaced"));
  EXPECT_EQ(opened->read("replaced", 0, 9).value(), "old");
  EXPECT_THAT(server.requests(), ElementsAre(HasSubstr("versions="), HasSubstr("generation-marker=3&marker=replaced"),
                                             HasSubstr("/replaced?generation=3 ")));
}

TEST_F(Responses, AzureShowsSoftDeletedBlobs) {
  server.script(
      {refusal(400, "InvalidQueryParameterValue"), blobs(element("Blob", element("Name", "d/a"))), blobs("")});
  EXPECT_TRUE(backup::has_deleted_objects(open("azure://a/c"), "d/").value());
  EXPECT_THAT(server.requests()[1], HasSubstr("include=deleted&"));
}

TEST_F(Responses, AnObjectThatCantBeDeletedProtectsNoOther) {
  server.script({refusal(501, "NotImplemented"), refusal(409, "SnapshotsPresent")}, reply(202));
  EXPECT_THAT(message(open("azure://a/c").remove({"a", "b", "c"})), HasSubstr("SnapshotsPresent"));
  EXPECT_EQ(server.requests().size(), 4);

  const std::vector<std::string> names(600, "a");
  server.script({}, reply(200, element("DeleteResult", element("Error", element("Code", "AccessDenied")))));
  EXPECT_THAT(message(open().remove(names)), HasSubstr("AccessDenied"));
  EXPECT_EQ(server.requests().size(), 3) << "all batches, and nothing else";
  server.script({}, refusal(409, "Locked"));
  EXPECT_FALSE(opened->remove(names).ok());
  EXPECT_LT(server.requests().size(), 100);
}

TEST_F(Responses, ARejectedKeyIsReloadedAtOnce) {
  variables["AWS_ACCESS_KEY_ID"] = variables["AWS_SECRET_ACCESS_KEY"] = "";
  variables["AWS_CONFIG_FILE"] = directory.file("missing");
  for (const int status : {401, 403}) {
    set_file("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id=old\naws_secret_access_key=s");
    server.script({listing(), reply(status), listing()});
    ASSERT_TRUE(open().list("").ok());
    set_file("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id=new\naws_secret_access_key=s");
    EXPECT_EQ(opened->list("").status(), absl::OkStatus());
    EXPECT_THAT(server.requests().back(), HasSubstr("Credential=new/"));
  }
  set_file("AZURE_STORAGE_CONNECTION_STRING_FILE", "SharedAccessSignature=old; BlobEndpoint=" + server.url());
  open("azure://a/c");
  set_file("AZURE_STORAGE_CONNECTION_STRING_FILE", "SharedAccessSignature=new");
  server.script({refusal(403, "AuthenticationFailed"), reply(206, "a")});
  EXPECT_TRUE(opened->read("a", 0, 1).ok());
  EXPECT_THAT(server.requests().back(), HasSubstr("/a?new "));
}

TEST_F(Responses, AValidKeyOutlastsAnOutageOfItsService) {
  use_web_identity();
  const auto from_sts = [](const char* code) {
    return reply(400, element("ErrorResponse", element("Error", element("Code", code))));
  };
  for (const auto& [response, code] : {std::pair(from_sts("IDPCommunicationError"), Code::kUnavailable),
                                       {from_sts("Throttling"), Code::kUnavailable},
                                       {reply(200, "<Assume"), Code::kUnavailable},
                                       {from_sts("ValidationError"), Code::kPermissionDenied}}) {
    server.script({response});
    EXPECT_EQ(open().list("").status().code(), code) << response;
  }
  server.script({granted_key(), refusal(403, "AccessDenied"), reply(503), listing()});
  EXPECT_FALSE(open().list("").ok());
  EXPECT_EQ(opened->list("").status(), absl::OkStatus());
}

TEST_F(Responses, AnIdentityServiceThatIsUpdatingEarnsPatience) {
  variables["AZURE_STORAGE_KEY"] = "";
  server.script({reply(410)});
  EXPECT_EQ(open("azure://a/c?provider=azure").list("").status().code(), Code::kUnavailable);
  EXPECT_TRUE(opened->has_responded());
  server.script({reply(200, "Welcome")});
  EXPECT_FALSE(open().list("").ok());
  EXPECT_FALSE(opened->has_responded()) << "a wrong endpoint should fail soon";
}

TEST_F(Responses, SignaturesFollowTheServersClockAndRedirects) {
  for (const char* url : {"s3://b", "azure://a/c"}) {
    server.script({refusal(403, "Skewed", "date: Tue, 01 Jan 2086 12:00:00 GMT\r\n"), reply(206, "a")});
    EXPECT_TRUE(open(url).read("a", 0, 1).ok());
    EXPECT_THAT(server.requests().back(), testing::ContainsRegex("-date: (20860101|Tue, 01 Jan 2086)"));
  }
  const auto redirect = [](const std::string& to) {
    return refusal(307, "TemporaryRedirect", "location: " + to + "\r\n");
  };
  server.script({redirect(server.url() + "/moved/a"), reply(206, "a"), reply(206, "a")}, redirect(server.url()));
  EXPECT_TRUE(open().read("a", 0, 1).ok() && opened->read("a", 0, 1).ok());
  EXPECT_THAT(server.requests(), ElementsAre(HasSubstr(" /b/a "), HasSubstr(" /moved/a "), HasSubstr(" /b/a ")));
  EXPECT_FALSE(opened->read("a", 0, 1).ok()) << "a loop ends";
  use_web_identity();
  server.script({granted_key(), redirect("http://localhost" + server.url().substr(server.url().rfind(':')))});
  EXPECT_THAT(message(open().list("").status()), HasSubstr("isn't trusted"));
}

TEST_F(Responses, AnAzureDirectoryIsDeletedOnlyWhenItIsEmpty) {
  server.script({reply(202), blobs(""), reply(202), blobs(element("Blob", element("Name", "d/b")))});
  EXPECT_TRUE(open("azure://a/c").remove({"d/e/a"}).ok());
  EXPECT_THAT(server.requests(), ElementsAre(HasSubstr("DELETE /c/d/e/a "), HasSubstr("prefix=d%2Fe%2F&"),
                                             HasSubstr("DELETE /c/d/e "), HasSubstr("prefix=d%2F&")));
}

TEST_F(Responses, AnExpectedSizeMakesThePartsLargeEnoughToStayEqual) {
  server.script({}, reply(201));
  const auto upload = open("azure://a/c").create("a").value();
  upload->expect(uint64_t{8000} * (kPartBytes + 1));
  EXPECT_TRUE(upload->write(std::string(kPartBytes + 1, 'x')).ok());
  EXPECT_TRUE(server.requests().empty()) << "the first part isn't full";
}

TEST_F(Responses, SettingsThatWouldReachTheWrongServiceAreRefused) {
  for (const char* text : {"UseDevelopmentStorage=true", "AccountName=a;AcountKey=abcd"}) {
    variables["AZURE_STORAGE_CONNECTION_STRING"] = text;
    EXPECT_THAT(message(open_store("azure://a/c", parts).status()), HasSubstr("needs an AccountKey"));
  }
  variables["AWS_ACCESS_KEY_ID"] = variables["AWS_SECRET_ACCESS_KEY"] = "";
  variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = "http://0.0.0.0" + server.url().substr(server.url().rfind(':'));
  EXPECT_THAT(message(open("s3://b?provider=aws").list("").status()), HasSubstr("must use https"));
  EXPECT_TRUE(server.requests().empty());
}

TEST(AwsHosts, FollowThePartitionAndTheVariant) {
  EXPECT_EQ(aws_host("s3", "eusc-de-east-1", {}), "s3.eusc-de-east-1.amazonaws.eu");
  EXPECT_EQ(aws_host("sts", "us-isob-east-1", {}), "sts.us-isob-east-1.sc2s.sgov.gov");
  EXPECT_EQ(aws_host("s3", "us-east-1", {true, true}), "s3-fips.dualstack.us-east-1.amazonaws.com");
  EXPECT_EQ(aws_host("sts", "eu-west-1", {.is_dual_stack = true}), "sts.eu-west-1.api.aws");
  EXPECT_EQ(aws_host("sts", "us-gov-west-1", {.is_fips = true}), "sts.us-gov-west-1.amazonaws.com");
  EXPECT_TRUE(is_aws_s3({.host = "s3.eusc-de-east-1.amazonaws.eu"}));
}

}  // namespace
}  // namespace holdfast::s3
