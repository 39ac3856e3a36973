// Tests TLS of servers and clients: certificates, their verification and replacement, versions and ciphers.
#include "tls/tls.h"

#include <gtest/gtest.h>
#include <openssl/ssl.h>

#include <condition_variable>
#include <future>
#include <mutex>

#include "absl/strings/str_replace.h"
#include "base/text.h"
#include "fmt/format.h"
#include "gmock/gmock.h"
#include "grpc/grpc_client.h"
#include "http/http_client.h"
#include "test/support/eventually.h"
#include "test/support/recording_logger.h"
#include "test/transport/grpc/programs.h"
#include "tls/credentials.h"

namespace holdfast::tls {
namespace {

// TRP-68, TLS-08
class Tls : public ::testing::Test {
 protected:
  void SetUp() override {
    if (grpc::missing("openssl") || grpc::missing("curl")) GTEST_SKIP() << "no openssl or curl";
    run("openssl req -x509 " + key("ca") + " -out ca.pem -days 2 -subj /CN=test-ca");
    issue("server", "ca");
    issue("client", "ca");
  }
  void run(const std::string& command) {
    ASSERT_EQ(std::system(("cd " + directory.file("") + " && " + command + " >/dev/null 2>&1").c_str()), 0) << command;
  }
  static std::string key(const std::string& name) {
    return "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout " + name + ".key";
  }
  void issue(const std::string& name, const std::string& issuer,
             const std::string& extensions = "subjectAltName=IP:127.0.0.1,DNS:localhost") {
    directory.write("ext", extensions + "\n");
    run("openssl req " + key(name) + " -out " + name + ".csr -subj /CN=" + name + "-name");
    run("openssl x509 -req -in " + name + ".csr -CA " + issuer + ".pem -CAkey " + issuer +
        ".key -CAcreateserial -days 2 -extfile ext -out " + name + ".pem");
  }
  void copy(const std::string& from, const std::string& to) { run("cp " + from + " " + to); }
  TlsServerOptions options(TlsServerOptions::ClientCertificate mode = TlsServerOptions::ClientCertificate::ignored) {
    return {.certificate_file = directory.file("server.pem"),
            .key_file = directory.file("server.key"),
            .trusted_ca_file = directory.file("ca.pem"),
            .client_certificate = mode};
  }
  TlsClientOptions as_client(const std::string& name = "client") {
    return {.trusted_ca_file = directory.file("ca.pem"),
            .certificate_file = directory.file(name + ".pem"),
            .key_file = directory.file(name + ".key"),
            .server_name = "localhost",
            .protocols = TlsClientOptions::Protocols::http1};
  }
  TemporaryDirectory directory;
};

TEST_F(Tls, BothProtocolsOnOnePort) {
  grpc::EchoServer server(1, {.tls = options()});
  ASSERT_TRUE(server.started.ok()) << server.started;
  std::string curl = "curl -s -m 20 -i --cacert " + directory.file("ca.pem") + " ";
  std::string http1 = grpc::output_of(curl + "--http1.1 " + grpc::url(server, "/chunks", "https"));
  EXPECT_TRUE(grpc::has(http1, "HTTP/1.1 200")) << http1;
  EXPECT_TRUE(grpc::has(http1, "piece 2"));
  std::string http2 = grpc::output_of(curl + grpc::url(server, "/chunks", "https"));
  EXPECT_TRUE(grpc::has(http2, "HTTP/2 200")) << http2;
  std::string body = directory.write("body", std::string("\0\0\0\0\3abc", 8));
  std::string grpc = grpc::output_of(curl + "-H 'content-type: application/grpc' --data-binary @" + body + " " +
                                     grpc::url(server, "/test.Echo/Unary", "https"));
  EXPECT_TRUE(grpc::has(grpc, "grpc-status: 0")) << grpc;
  EXPECT_EQ(grpc::output_of("curl -s -m 20 --tls-max 1.1 --cacert " + directory.file("ca.pem") + " " +
                            grpc::url(server, "/chunks", "https")),
            "");
  EXPECT_EQ(grpc::output_of("curl -s -m 20 " + grpc::url(server, "/chunks")), "");  // plain text on a TLS port
  std::string large = directory.write("large", std::string(3'000'000, 'c'));
  EXPECT_EQ(grpc::output_of("curl -s -m 20 --cacert " + directory.file("ca.pem") + " --data-binary @" + large + " " +
                            grpc::url(server, "/echo", "https") + " | wc -c"),
            "3000000\n");
}

TEST_F(Tls, ClientCertificates) {
  grpc::EchoServer server(1, {.tls = options(TlsServerOptions::ClientCertificate::required)});
  std::string curl = "curl -s -m 20 --cacert " + directory.file("ca.pem") + " ";
  EXPECT_EQ(grpc::output_of(curl + grpc::url(server, "/later", "https")), "");
  std::string with = curl + "--cert " + directory.file("client.pem") + " --key " + directory.file("client.key") + " ";
  EXPECT_EQ(grpc::output_of(with + grpc::url(server, "/peer", "https")), "client-name verified");
}

TEST_F(Tls, PlainTextBesideTls) {
  grpc::EchoServer server(1, {.tls = options(), .plain_text_on_tls_port = net::ListenerOptions::PlainText::served});
  EXPECT_EQ(grpc::output_of("curl -s -m 20 " + grpc::url(server, "/later")), "later\n");
  EXPECT_EQ(grpc::output_of("curl -s -m 20 --cacert " + directory.file("ca.pem") + " " +
                            grpc::url(server, "/later", "https")),
            "later\n");
}

TEST_F(Tls, OwnClients) {
  grpc::EchoServer server(1, {.tls = options()});
  grpc::SystemClock clock;
  net::IoPool pool(clock, 1, "client");
  pool.start();
  auto ask = [&](TlsClientOptions tls) {
    std::promise<absl::Status> response;
    std::unique_ptr<grpc::GrpcClient> client;
    pool.at(0).post([&] {
      client = std::make_unique<grpc::GrpcClient>(pool.at(0),
                                                  grpc::GrpcClientOptions{.port = server.listener->port(), .tls = tls});
      client->unary("/test.Echo/Unary", std::string(100000, 'x'), {},
                    [&](const absl::Status& s, std::string_view) { response.set_value(s); });
    });
    return response.get_future().get();
  };
  EXPECT_TRUE(ask({.trusted_ca_file = directory.file("ca.pem"), .server_name = "localhost"}).ok());
  EXPECT_TRUE(ask({.trusted_ca_file = directory.file("ca.pem"), .server_name = "127.0.0.1"}).ok());
  EXPECT_EQ(ask({.trusted_ca_file = directory.file("ca.pem"), .server_name = "elsewhere"}).code(),
            absl::StatusCode::kUnavailable);
  EXPECT_EQ(ask({.server_name = "localhost"}).code(), absl::StatusCode::kUnavailable);
  pool.stop();
}

std::string why_refused(net::IoPool& pool, uint16_t port, const TlsClientOptions& tls) {
  std::promise<absl::Status> response;
  std::unique_ptr<http::HttpClient> client;
  pool.at(0).post([&] {
    client = std::make_unique<http::HttpClient>(pool.at(0), http::HttpClientOptions{.port = port, .tls = tls});
    client->send({.target = "/later"}, [&](const absl::Status& s, http::HttpResponse) { response.set_value(s); });
  });
  return std::string(response.get_future().get().message());
}

// TLS-01: a dial parses no file that is still the same, and takes up one that was replaced.
TEST_F(Tls, FilesAreParsedOncePerChange) {
  grpc::EchoServer server(1, {.tls = options()});
  grpc::SystemClock clock;
  net::IoPool pool(clock, 1, "client");
  pool.start();
  const std::string authority = directory.write("authority.pem", grpc::output_of("cat " + directory.file("ca.pem")));
  const auto loader = std::make_shared<CredentialLoader>(CredentialFiles{.authorities = authority});
  const auto first = loader->load()->authorities;
  const TlsClientOptions client{.trusted_ca_file = authority,
                                .server_name = "localhost",
                                .protocols = TlsClientOptions::Protocols::http1,
                                .loader = loader};
  for (int i = 0; i < 3; ++i) EXPECT_EQ(why_refused(pool, server.listener->port(), client), "");
  EXPECT_EQ(loader->load()->authorities, first);
  grpc::output_of("cp " + directory.file("client.pem") + " " + authority);
  EXPECT_EQ(why_refused(pool, server.listener->port(), client),
            "tls: failed to verify certificate: x509: certificate signed by unknown authority");
  EXPECT_NE(loader->load()->authorities, first);
  grpc::output_of("cp " + directory.file("ca.pem") + " " + authority);
  EXPECT_EQ(why_refused(pool, server.listener->port(), client), "");
  grpc::output_of("rm " + authority);
  EXPECT_EQ(why_refused(pool, server.listener->port(), client), "") << "the previous CA stays in use";
  pool.stop();
}

// TLS-03, TLS-04: who is refused hears why, in Go's words, and the server says whom it refused.
TEST_F(Tls, RejectionsAreReported) {
  RecordingLogger log(LogLevel::warn);
  grpc::SystemClock clock;
  net::IoPool pool(clock, 2, "refusing");
  pool.start();
  grpc::EchoHttp http;
  net::ListenerOptions listening{.tls = options(TlsServerOptions::ClientCertificate::required),
                                 .refusal_message = "rejected"};
  listening.tls->restrictions.allowed_common_names = {"somebody-else"};
  net::Listener listener(pool, listening, log);
  ASSERT_TRUE(listener.start(grpc::choose_protocol({.http = &http})).ok());
  TlsClientOptions client{.trusted_ca_file = directory.file("ca.pem"),
                          .server_name = "localhost",
                          .protocols = TlsClientOptions::Protocols::http1};
  EXPECT_EQ(why_refused(pool, listener.port(), client), "remote error: tls: certificate required");
  client.certificate_file = directory.file("client.pem");
  client.key_file = directory.file("client.key");
  EXPECT_EQ(why_refused(pool, listener.port(), client), "remote error: tls: bad certificate");
  client.server_name = "elsewhere";
  EXPECT_TRUE(grpc::has(why_refused(pool, listener.port(), client),
                        "tls: failed to verify certificate: x509: certificate is valid for localhost, not elsewhere"));
  grpc::output_of("curl -s -m 20 " + fmt::format("http://127.0.0.1:{}/later", listener.port()));
  for (const char* line :
       {"rejected remote-addr=[^ ]+ server-name=\"localhost\" error=\"tls: client didn't provide a certificate\"\n",
        "error=\"client certificate authentication failed\"\n",
        "rejected remote-addr=[^ ]+ server-name=\"elsewhere\" error=\"remote error: tls: bad certificate\"\n",
        "rejected remote-addr=[^ ]+ server-name=\"\" error=\"tls: first record does not look like a TLS handshake\"\n"})
    EXPECT_TRUE(eventually([&] { return testing::Value(log.text(), testing::ContainsRegex(line)); })) << line << "in\n"
                                                                                                      << log.text();
}

TEST_F(Tls, UnusableFilesAreNamed) {
  const auto error = [&](const TlsServerOptions& bad) {
    return std::string(grpc::EchoServer(1, {.tls = bad}).started.message());
  };
  TlsServerOptions bad = options();
  bad.client_certificate = TlsServerOptions::ClientCertificate::required;
  for (std::string* file : {&bad.certificate_file, &bad.key_file, &bad.trusted_ca_file}) {
    const std::string good = std::exchange(*file, directory.file("absent"));
    EXPECT_EQ(error(bad), "open " + directory.file("absent") + ": no such file or directory");
    *file = directory.write("empty", "");
    EXPECT_TRUE(grpc::has(error(bad), directory.file("empty"))) << error(bad);
    *file = good;
  }
  EXPECT_EQ(error(bad), "");
  bad.key_file =
      directory.write("locked", grpc::output_of("openssl pkey -aes128 -passout pass:secret -in " + bad.key_file));
  EXPECT_TRUE(grpc::has(error(bad), "encrypted key")) << error(bad);
}

TEST_F(Tls, PemIsDecodedAsByGo) {
  const std::string pem = grpc::output_of("cat " + directory.file("ca.pem")) + "\n";
  const auto count = [](const std::string& text) { return parse_certificates(text).value_or(Certificates()).size(); };
  EXPECT_EQ(count(absl::StrReplaceAll(pem, {{"\n", " \r\n\n"}}) + pem), 2u);
  EXPECT_EQ(count("-----BEGIN OTHER-----\n-----END OTHER-----\n" + pem.substr(0, 200) + "\n" + pem), 1u);
  EXPECT_EQ(count("\ufeff" + pem + "\ufeff" + absl::StrReplaceAll(pem, {{"\n", "\r"}})), 2u);
  for (const char* joint : {"", "\ufeff"}) EXPECT_EQ(count(std::string(trim(pem)) + joint + pem), 2u);
  EXPECT_EQ(count(pem + "# " + pem + pem.substr(0, 200)), 1u);
  CredentialLoader loader({.authorities = directory.write("bundle", pem + pem)});
  ASSERT_TRUE(loader.load().ok());
  directory.write("bundle", pem + pem.substr(0, 200));
  EXPECT_EQ(loader.load()->authorities->all.size(), 2u) << "an interrupted copy drops no CA";
}

TEST_F(Tls, CertificateOfAClientNeedsAKey) {
  TlsClientOptions client;
  client.certificate_file = options().certificate_file;
  EXPECT_TRUE(grpc::has(TlsContext::for_client(client).status().ToString(), "needs a key file"));
}

// Go trusts each certificate in a CA file, even if its own issuer is missing there.
TEST_F(Tls, IntermediateAuthorityIsTrusted) {
  issue("middle", "ca", "basicConstraints=critical,CA:TRUE");
  issue("member", "middle");
  grpc::SystemClock clock;
  net::IoPool pool(clock, 1, "client");
  pool.start();
  TlsServerOptions serving = options(TlsServerOptions::ClientCertificate::required);
  serving.certificate_file = directory.file("member.pem");
  serving.key_file = directory.file("member.key");
  serving.trusted_ca_file = directory.file("middle.pem");
  grpc::EchoServer server(1, {.tls = serving});
  TlsClientOptions client = as_client("member");
  EXPECT_TRUE(
      grpc::has(why_refused(pool, server.listener->port(), client), "unknown authority"));  // trusts the root only
  client.trusted_ca_file = directory.file("middle.pem");
  EXPECT_EQ(why_refused(pool, server.listener->port(), client), "");
  client.certificate_file = directory.file("client.pem");  // issued by the root
  client.key_file = directory.file("client.key");
  EXPECT_EQ(why_refused(pool, server.listener->port(), client), "remote error: tls: unknown certificate authority");
  pool.stop();
}

TEST_F(Tls, TrustedAuthorityIsReloaded) {
  grpc::SystemClock clock;
  net::IoPool pool(clock, 1, "io");
  pool.start();
  grpc::EchoHttp http;
  RecordingLogger log(LogLevel::warn);
  TlsServerOptions serving = options(TlsServerOptions::ClientCertificate::required);
  serving.trusted_ca_file = directory.file("trusted.pem");
  copy("ca.pem", "trusted.pem");
  net::Listener listener(pool, {.tls = serving}, log);
  ASSERT_TRUE(listener.start(grpc::choose_protocol({.http = &http})).ok());
  EXPECT_EQ(why_refused(pool, listener.port(), as_client()), "");
  copy("server.pem", "trusted.pem");
  EXPECT_EQ(why_refused(pool, listener.port(), as_client()), "remote error: tls: unknown certificate authority");
  copy("ca.pem", "trusted.pem");
  EXPECT_EQ(why_refused(pool, listener.port(), as_client()), "");
  run("rm trusted.pem");
  for (int i = 0; i < 2; ++i) EXPECT_EQ(why_refused(pool, listener.port(), as_client()), "");
  EXPECT_EQ(log.text(), "cannot reload TLS files; the previous certificates stay in use error=\"open " +
                            directory.file("trusted.pem") + ": no such file or directory\"\n");
}

// A client certificate is verified for each connection, because it may have expired or been revoked since the last one.
TEST_F(Tls, SessionsWithClientCertificatesAreNotResumed) {
  const std::string session = directory.file("session");
  for (const std::string version : {"-tls1_2", "-tls1_3"}) {
    for (const auto mode :
         {TlsServerOptions::ClientCertificate::ignored, TlsServerOptions::ClientCertificate::required}) {
      grpc::EchoServer server(1, {.tls = options(mode)});
      const auto connect = [&](const std::string& flags) {
        return grpc::output_of(
            fmt::format("cd {} && printf 'GET /later HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n' | "
                        "timeout 20 openssl s_client -connect 127.0.0.1:{} {} -ign_eof -cert client.pem "
                        "-key client.key {}",
                        directory.file(""), server.listener->port(), version, flags));
      };
      EXPECT_TRUE(grpc::has(connect("-sess_out " + session), "later"));
      const std::string again = connect("-sess_in " + session);
      EXPECT_TRUE(grpc::has(again, "later")) << again;
      EXPECT_EQ(grpc::has(again, "Reused"), mode == TlsServerOptions::ClientCertificate::ignored) << version << again;
    }
  }
}

// TLS-07
TEST_F(Tls, CiphersAndGroupsAreThoseOfGo) {
  grpc::EchoServer server(1, {.tls = options()});
  const auto accepts = [&](const std::string& flags) {
    return !grpc::has(grpc::output_of(fmt::format("timeout 20 openssl s_client -connect 127.0.0.1:{} {} </dev/null",
                                                  server.listener->port(), flags)),
                      "Cipher is (NONE)");
  };
  EXPECT_TRUE(accepts("-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA"));
  EXPECT_TRUE(accepts("-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305"));
  EXPECT_FALSE(accepts("-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256"));
  EXPECT_FALSE(accepts("-tls1_2 -cipher ECDHE-ECDSA-AES256-CCM"));
  EXPECT_TRUE(accepts("-tls1_3 -groups P-521"));
  EXPECT_FALSE(accepts("-tls1_3 -groups X448"));
  EXPECT_FALSE(accepts("-tls1_3 -groups ffdhe2048"));
}

TEST_F(Tls, KeysAreReplacedBeforeTheirLimit) {
  RecordingLogger log(LogLevel::warn);
  const auto context = TlsContext::for_server(options(), log);
  const auto client_context = TlsContext::for_client(as_client());
  ASSERT_TRUE(context.ok() && client_context.ok());
  const std::string text(1000, 'x');
  // Returns how many of 100 texts came with another record.
  const auto updates = [&](uint64_t bytes_per_key) {
    TlsFilter server(*context, bytes_per_key);
    TlsFilter client(*client_context, bytes_per_key);
    std::string buffer(100'000, '\0');
    const auto send = [&](TlsFilter& from, TlsFilter& to, std::string_view plain) {
      std::string cipher;
      std::string received;
      EXPECT_EQ(from.encrypt(plain, cipher), TlsFilter::Outcome::open);
      to.feed(cipher, buffer.data(), buffer.size(), [&](std::string_view piece) { received += piece; });
      EXPECT_EQ(received, plain) << to.error();
      return cipher.size();
    };
    while (send(client, server, {}) + send(server, client, {}) != 0) {
    }
    constexpr size_t kRecordOverhead = 22;
    int count = 0;
    for (int i = 0; i < 50; ++i)
      for (const size_t size : {send(client, server, text), send(server, client, text)})
        count += size > text.size() + kRecordOverhead ? 1 : 0;
    return count;
  };
  EXPECT_EQ(updates(UINT64_MAX), 0);
  EXPECT_NEAR(updates(10 * text.size()), 10, 2);
}

// Each KeyUpdate costs the server time and a response.
TEST_F(Tls, KeyUpdatesHaveALimit) {
  RecordingLogger log(LogLevel::warn);
  const auto context = TlsContext::for_server(options(), log);
  ASSERT_TRUE(context.ok());
  const std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> clients(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
  // Returns what the server read after `rounds` of so many KeyUpdates and one byte, or its error.
  const auto after = [&](int rounds, int updates) -> std::string {
    TlsFilter server(*context);
    const std::unique_ptr<SSL, decltype(&SSL_free)> client(SSL_new(clients.get()), SSL_free);
    SSL_set_bio(client.get(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(client.get());
    std::string buffer(100'000, '\0'), response, received;
    const auto deliver = [&] {
      const int size = BIO_read(SSL_get_wbio(client.get()), buffer.data(), static_cast<int>(buffer.size()));
      const std::string sent = buffer.substr(0, static_cast<size_t>(std::max(size, 0)));
      return server.feed(sent, buffer.data(), buffer.size(), [&](std::string_view plain) { received += plain; });
    };
    while (SSL_do_handshake(client.get()) != 1 || !server.established()) {
      if (deliver() != TlsFilter::Outcome::open) return server.error();
      response.clear();
      server.encrypt({}, response);
      BIO_write(SSL_get_rbio(client.get()), response.data(), static_cast<int>(response.size()));
    }
    for (int round = 0; round < rounds; ++round) {
      for (int i = 0; i < updates; ++i) {
        SSL_key_update(client.get(), SSL_KEY_UPDATE_REQUESTED);
        SSL_do_handshake(client.get());
      }
      SSL_write(client.get(), "x", 1);
      if (deliver() != TlsFilter::Outcome::open) return server.error();
    }
    return received;
  };
  EXPECT_EQ(after(3, 16), "xxx");
  EXPECT_EQ(after(1, 17), "tls: too many non-advancing records");
  EXPECT_EQ(after(1000, 16), "tls: too many non-advancing records") << "the answers aren't read";
}

}  // namespace
}  // namespace holdfast::tls
