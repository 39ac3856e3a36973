#include "peer/headers.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>

#include <array>
#include <charconv>

#include "base/check.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "fmt/format.h"
#include "membership/version.h"

namespace holdfast::peer {

namespace {

using membership::Version;

// A missing version means etcd 2.0. An invalid one becomes 0.0 and is rejected as too old, where etcd panics.
Version version_field(const http::HttpRequest& request, std::string_view name) {
  const std::string_view text = request.field(name).value_or("2.0.0");
  return membership::parse_version(text).value_or(Version{});
}

bool older(const Version& a, const Version& b) { return a.major != b.major ? a.major < b.major : a.minor < b.minor; }

}  // namespace

std::pair<std::string, std::string> incarnation_field(const Identity& self) {
  return {std::string(kIncarnationField), hex_id(static_cast<uint64_t>(self.incarnation))};
}

cluster::Incarnation parse_incarnation(std::optional<std::string_view> field) {
  return cluster::Incarnation{parse_hex_id(field.value_or("")).value_or(0)};
}

http::HttpFields introduction(const Identity& self) {
  http::HttpFields fields = {{"X-Server-From", hex_id(self.member.value)},
                             {"X-Server-Version", std::string(membership::kEtcdVersion)},
                             {"X-Min-Cluster-Version", std::string(membership::kOldestPeerVersion)},
                             {"X-Etcd-Cluster-Id", hex_id(self.cluster.value)},
                             incarnation_field(self)};
  if (!self.peer_urls.empty()) {
    std::string urls;
    for (const std::string& url : self.peer_urls) {
      if (!urls.empty()) urls += ',';
      urls += url;
    }
    fields.emplace_back("X-Peerurls", std::move(urls));
  }
  return fields;
}

std::string keyed_hash(std::string_view key, std::string_view text) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest{};
  const std::string own_key(key);  // OpenSSL takes a null pointer for "the previous key"
  CHECK(HMAC(EVP_sha256(), own_key.data(), static_cast<int>(own_key.size()),
             reinterpret_cast<const unsigned char*>(text.data()), text.size(), digest.data(), nullptr) != nullptr);
  return fmt::format("{:02x}", fmt::join(digest, ""));
}

std::optional<uint64_t> parse_hex_id(std::string_view text) {
  uint64_t id = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), id, 16);
  if (parsed.ec != std::errc() || parsed.ptr != text.data() + text.size()) return std::nullopt;
  return id;
}

std::string_view without_newline(std::string_view body) {
  if (body.ends_with('\n')) body.remove_suffix(1);
  return body;
}

std::optional<std::string_view> refusal(const http::HttpRequest& request, const Identity& self, Logger& log) {
  const Version local = membership::own_version();
  const Version remote = version_field(request, "X-Server-Version");
  const Version remote_min = version_field(request, "X-Min-Cluster-Version");
  const std::string name(request.field("X-Server-From").value_or(""));
  const auto warn = [&](std::string_view text, LogField detail) {
    log.warn(text, {{"local-member-id", self.member},
                    {"local-member-cluster-id", self.cluster},
                    {"local-member-server-version", local.to_string()},
                    {"local-member-server-minimum-cluster-version", membership::kOldestPeerVersion},
                    {"remote-peer-server-name", name},
                    {"remote-peer-server-version", remote.to_string()},
                    {"remote-peer-server-minimum-cluster-version", remote_min.to_string()},
                    std::move(detail)});
  };
  const bool remote_too_low = membership::is_too_old_for_a_peer(remote);
  if (remote_too_low || older(local, remote_min)) {
    warn("failed version compatibility check",
         {"error", fmt::format("{} version is too low: remote[{}]={}, local={}", remote_too_low ? "remote" : "local",
                               name, remote.to_string(), local.to_string())});
    return kIncompatibleVersion;
  }
  const std::string_view cluster = request.field("X-Etcd-Cluster-Id").value_or("");
  if (cluster != hex_id(self.cluster.value)) {
    warn("request cluster ID mismatch", {"remote-peer-cluster-id", cluster});
    return kClusterIdMismatch;
  }
  return std::nullopt;
}

std::vector<std::string> peer_urls_of(const http::HttpRequest& request) {
  std::vector<std::string> urls;
  std::string_view rest = request.field("X-Peerurls").value_or("");
  while (!rest.empty()) {
    const size_t comma = rest.find(',');
    urls.emplace_back(rest.substr(0, comma));
    rest = comma == std::string_view::npos ? std::string_view() : rest.substr(comma + 1);
  }
  return urls;
}

std::optional<SenderInfo> introduced(const http::HttpRequest& request) {
  const auto from = parse_hex_id(request.field("X-Server-From").value_or(""));
  std::vector<std::string> urls = peer_urls_of(request);
  if (!from || urls.empty()) return std::nullopt;
  return SenderInfo{MemberId(*from), std::move(urls)};
}

std::pair<std::string, std::string> cluster_field(const Identity& self) {
  return {"X-Etcd-Cluster-Id", hex_id(self.cluster.value)};
}

http::HttpFields error_fields(const Identity& self) {
  return {{"Content-Type", "text/plain; charset=utf-8"}, {"X-Content-Type-Options", "nosniff"}, cluster_field(self)};
}

void reply_plain_error(http::HttpExchange& exchange, int status, std::string_view text) {
  exchange.respond(status, {{"Content-Type", "text/plain; charset=utf-8"}, {"X-Content-Type-Options", "nosniff"}},
                   std::string(text) + "\n");
}

void reply_error(http::HttpExchange& exchange, const Identity& self, int status, std::string_view text,
                 http::HttpFields more) {
  http::HttpFields fields = error_fields(self);
  fields.insert(fields.end(), more.begin(), more.end());
  exchange.respond(status, std::move(fields), std::string(text) + "\n");
}

std::string host_of(std::string_view address) { return std::string(address.substr(0, address.rfind(':'))); }

}  // namespace holdfast::peer
