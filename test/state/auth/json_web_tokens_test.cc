#include "auth/json_web_tokens.h"

#include <gtest/gtest.h>
#include <openssl/bio.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

#include <fstream>

#include "fmt/format.h"
#include "test/manual_executor.h"

namespace holdfast::auth {
namespace {

constexpr int64_t kNow = 1'900'000'000;

struct KeyPair {
  std::string public_key;
  std::string private_key;
};

KeyPair make_keys(std::string_view method, unsigned rsa_bits = 1048) {
  EVP_PKEY* key = method == "EdDSA"   ? EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519")
                  : method == "ES256" ? EVP_EC_gen("P-256")
                  : method == "ES384" ? EVP_EC_gen("P-384")
                  : method == "ES512" ? EVP_EC_gen("P-521")
                                      : EVP_RSA_gen(rsa_bits);
  const auto text = [](auto write) {
    BIO* file = BIO_new(BIO_s_mem());
    write(file);
    char* bytes = nullptr;
    const long size = BIO_get_mem_data(file, &bytes);
    std::string pem(bytes, static_cast<size_t>(size));
    BIO_free(file);
    return pem;
  };
  KeyPair pair{text([&](BIO* file) { PEM_write_bio_PUBKEY(file, key); }),
               text([&](BIO* file) { PEM_write_bio_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr); })};
  EVP_PKEY_free(key);
  return pair;
}

struct Sample {
  std::string method;
  std::string key;
  std::string token;
};

// Written by github.com/golang-jwt/jwt 5.3.1, for the user ann and revision 7; they expire at 2,000,000,000.
std::vector<Sample> samples_by_go() {
  std::ifstream file("test/state/auth/tokens_by_go.txt");
  std::vector<Sample> samples;
  Sample sample;
  for (std::string line; std::getline(file, line);) {
    if (line.empty())
      samples.push_back(std::exchange(sample, {}));
    else if (sample.method.empty())
      sample.method = line;
    else if (line.starts_with("ey"))
      sample.token = line;
    else
      sample.key += sample.method.starts_with("HS") ? line : line + "\n";
  }
  return samples;
}

struct JsonWebTokensTest : testing::Test {
  ManualClock clock;
  JsonWebTokensTest() { clock.set(kNow * 1'000'000'000); }

  std::unique_ptr<JsonWebTokens> make(const std::string& method, const std::string& public_key,
                                      const std::string& private_key) {
    auto tokens =
        JsonWebTokens::create({.sign_method = method, .public_key = public_key, .private_key = private_key}, clock);
    EXPECT_TRUE(tokens.ok()) << tokens.status();
    return *std::move(tokens);
  }
};

TEST_F(JsonWebTokensTest, AcceptsTokensOfGo) {  // AUT-07
  const auto samples = samples_by_go();
  ASSERT_EQ(samples.size(), 13u);
  for (const Sample& sample : samples) {
    const bool symmetric = sample.method.starts_with("HS");
    clock.set(kNow * 1'000'000'000);
    const auto tokens = make(sample.method, symmetric ? "" : sample.key, symmetric ? sample.key : "");
    const auto caller = tokens->identify(sample.token, 1);
    ASSERT_TRUE(caller) << sample.method;
    EXPECT_EQ(caller->username, "ann");
    EXPECT_EQ(caller->revision, 7u);
    EXPECT_TRUE(tokens->identify(sample.token, 1)) << "from the cache";
    EXPECT_EQ(tokens->complete("", {"ann", 7}).ok(), symmetric) << sample.method;
    // The same token is invalid for all other methods, with the same key or with its own.
    for (const Sample& other : samples)
      EXPECT_EQ(tokens->identify(other.token, 1).has_value(), other.method == sample.method)
          << sample.method << " and a token of " << other.method;
    std::string forged = sample.token;
    forged[forged.size() - 10] = forged[forged.size() - 10] == 'A' ? 'B' : 'A';
    EXPECT_FALSE(tokens->identify(forged, 1)) << sample.method;
    EXPECT_FALSE(tokens->identify(sample.token.substr(0, sample.token.rfind('.') + 5), 1)) << "a short signature";
    clock.set(2'000'000'000'000'000'000);
    EXPECT_FALSE(tokens->identify(sample.token, 1)) << "expired, but in the cache";
    EXPECT_FALSE(
        make(sample.method, symmetric ? "" : sample.key, symmetric ? sample.key : "")->identify(sample.token, 1))
        << "expired";
  }
}

TEST_F(JsonWebTokensTest, APublicKeyOnlyVerifies) {
  const auto tokens = make("RS256", make_keys("RS256").public_key, "");
  EXPECT_EQ(tokens->complete("", {"ann", 7}).status(), error(EtcdError::verify_only_key));
}

// PSS with SHA-512 needs more bits than the key has.
TEST_F(JsonWebTokensTest, KeyThatIsTooShortSignsNothing) {
  const auto tokens = make("PS512", "", make_keys("PS512", 1024).private_key);
  EXPECT_EQ(tokens->complete("", {"ann", 7}).status(), absl::InternalError("the token could not be signed"));
}

TEST_F(JsonWebTokensTest, TextThatIsNoPublicKeyIsRejected) {
  const auto tokens = JsonWebTokens::create({.sign_method = "RS256", .public_key = "no key"}, clock);
  EXPECT_TRUE(absl::IsInvalidArgument(tokens.status())) << tokens.status();
}

TEST_F(JsonWebTokensTest, VerifiesWhatItSigned) {
  for (const std::string method :
       {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "HS256", "HS512", "EdDSA"}) {
    const KeyPair keys = method[0] == 'H' ? KeyPair{"", "a secret"} : make_keys(method);
    const auto signing = make(method, keys.public_key, keys.private_key);
    const auto token = signing->complete("", {"a \"b\" \xC3\xA4", 9});
    ASSERT_TRUE(token.ok()) << method << token.status();
    // Another member with the same keys accepts it.
    for (const auto& other : {make(method, "", keys.private_key),
                              make(method, keys.public_key, method[0] == 'H' ? keys.private_key : "")}) {
      const auto caller = other->identify(*token, 1);
      ASSERT_TRUE(caller) << method;
      EXPECT_EQ(caller->username, "a \"b\" \xC3\xA4");
      EXPECT_EQ(caller->revision, 9u);
    }
    clock.advance(std::chrono::minutes(5));
    EXPECT_FALSE(signing->identify(*token, 1)) << "the default TTL is five minutes";
  }
}

// The classic attack: a server that verifies with an RSA public key takes that public key as the secret of HS256.
TEST_F(JsonWebTokensTest, RejectsTokenSignedWithPublicKeyAsHmacSecret) {
  const KeyPair keys = make_keys("RS256");
  const auto forged = make("HS256", "", keys.public_key)->complete("", {"root", 1});
  ASSERT_TRUE(forged.ok());
  EXPECT_FALSE(make("RS256", keys.public_key, "")->identify(*forged, 1));
}

TEST_F(JsonWebTokensTest, RejectsKeysThatDontFit) {
  const KeyPair rsa = make_keys("RS256"), ec = make_keys("ES256"), other = make_keys("ES256");
  const JwtOptions wrong[] = {{"none", "", "x"},
                              {"", "", "x"},
                              {"HS256", "x", ""},
                              {"RS256", "", ""},
                              {"RS256", "no PEM", ""},
                              {"RS256", "", "no PEM"},
                              {"RS256", ec.public_key, ""},
                              {"ES256", rsa.public_key, ""},
                              {"ES384", ec.public_key, ""},
                              {"EdDSA", "", ec.private_key},
                              {"ES256", other.public_key, ec.private_key}};
  for (const JwtOptions& options : wrong)
    EXPECT_FALSE(JsonWebTokens::create(options, clock).ok()) << options.sign_method << options.public_key;
}

std::string text_of(std::string_view header, std::string_view claims) {
  const auto encode = [](std::string_view text) {
    std::string out(text.size() * 2 + 4, '\0');
    const int size = EVP_EncodeBlock(reinterpret_cast<uint8_t*>(out.data()),
                                     reinterpret_cast<const uint8_t*>(text.data()), static_cast<int>(text.size()));
    out.resize(static_cast<size_t>(size));
    while (out.ends_with('=')) out.pop_back();
    for (char& c : out) c = c == '+' ? '-' : c == '/' ? '_' : c;
    return out;
  };
  return encode(header) + "." + encode(claims) + ".c2ln";
}

TEST(ParseJwt, ReadsTheClaims) {
  const auto parsed = parse_jwt(text_of(R"({"alg":"RS256","kid":"a"})",
                                        R"({"username":"ann","revision":3.0,"exp":1.9e9,"nbf":5.5,"roles":["a",{}]})"));
  ASSERT_TRUE(parsed);
  EXPECT_EQ(parsed->algorithm, "RS256");
  EXPECT_EQ(parsed->signature, "sig");
  EXPECT_EQ(parsed->claims.revision, 3u);
  EXPECT_TRUE(parsed->claims.valid_at(1e9));
  EXPECT_FALSE(parsed->claims.valid_at(5));
  EXPECT_FALSE(parsed->claims.valid_at(1.9e9));
}

TEST(ParseJwt, TimesMustBeNumbers) {
  for (const char* claim : {"exp", "nbf", "revision"})
    for (const char* value : {"null", "\"1\"", "true", "[]", "1e999"})
      EXPECT_FALSE(parse_jwt(
          text_of(R"({"alg":"RS256"})", fmt::format(R"({{"username":"ann","revision":3,"{}":{}}})", claim, value))))
          << claim << value;
}

TEST(ParseJwt, RejectsMalformedTokens) {
  const std::string header = R"({"alg":"RS256"})", claims = R"({"username":"ann","revision":3})";
  const std::string good = text_of(header, claims);
  ASSERT_TRUE(parse_jwt(good));
  for (const std::string& bad : {std::string(),
                                 std::string(".."),
                                 std::string("a.b.c"),
                                 good + ".",
                                 good + "=",
                                 good + " ",
                                 " " + good,
                                 good.substr(0, good.rfind('.')),
                                 text_of("{}", claims),
                                 text_of(R"({"alg":1})", claims),
                                 text_of(R"({"alg":"RS256","crit":["x"]})", claims),
                                 text_of(header + "x", claims),
                                 text_of(header, "[]"),
                                 text_of(header, R"({"username":"ann"})"),
                                 text_of(header, R"({"revision":1})"),
                                 text_of(header, R"({"username":"ann","revision":-1})"),
                                 text_of(header, R"({"username":"ann","revision":"1"})"),
                                 text_of(header, R"({"username":"ann","revision":1e40})"),
                                 text_of(header, R"({"username":1,"revision":1})"),
                                 text_of(header, R"({"username":"ann","revision":1,"exp":"never"})"),
                                 text_of(header, std::string(20'000, ' '))})
    EXPECT_FALSE(parse_jwt(bad)) << bad;
}

}  // namespace
}  // namespace holdfast::auth
