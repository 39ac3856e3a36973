// These functions build and parse the HTTP headers with which a member identifies itself at the peer port, check a
// sender's version and cluster id, and write error responses. The format is that of etcd's handlers and Go's net/http.
// No I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "base/types.h"
#include "cluster/incarnations.h"
#include "http/http.h"

namespace holdfast::peer {

// Writes and checks the HTTP headers with which members identify themselves to each other (RAFT-02..04; etcd
// rafthttp/util.go, http.go). No I/O.

inline constexpr std::string_view kIncompatibleVersion = "incompatible version";
inline constexpr std::string_view kClusterIdMismatch = "cluster ID mismatch";
inline constexpr std::string_view kRemovedMember = "removed member";
// Sent in the response to /version. It identifies a Holdfast member, because etcd doesn't send it.
inline constexpr std::string_view kHoldfastField = "X-Holdfast";
// Sent in the response that opens a stream: the etcd release whose behaviour the member matches when it applies
// entries.
inline constexpr std::string_view kRulesField = "X-Holdfast-Rules";
// Sent with a snapshot: the size of its database, in hexadecimal. A receiver that lacks the disk space then responds
// with kInsufficientStorage instead of etcd's 500.
inline constexpr std::string_view kSnapshotBytesField = "X-Holdfast-Snapshot-Bytes";
inline constexpr int kInsufficientStorage = 507;
// Sent with Raft requests, and in the response that opens a stream or has the status kConflict: the process's
// cluster::Incarnation, in hexadecimal.
inline constexpr std::string_view kIncarnationField = "X-Holdfast-Incarnation";
// Present in the stream requests of a voter.
inline constexpr std::string_view kVoterField = "X-Holdfast-Voter";
// Sent with every request: keyed_hash() of TransportSettings::secret and the URL. See MemberGate.
inline constexpr std::string_view kProofField = "X-Holdfast-Proof";
// The response to a process that cluster::IncarnationGate or MemberGate refuses. After a 403, etcd would exit.
inline constexpr int kConflict = 409;
inline constexpr std::string_view kDuplicateMember = "another process runs as this member";
inline constexpr std::string_view kUnconfirmedMember = "this process hasn't responded at the member's stored peer URL";

// This member, as its headers describe it.
struct Identity {
  MemberId member;
  ClusterId cluster;
  std::vector<std::string> peer_urls;
  cluster::Incarnation incarnation = cluster::Incarnation::unknown;
};

// These two write and parse kIncarnationField.
std::pair<std::string, std::string> incarnation_field(const Identity& self);
cluster::Incarnation parse_incarnation(std::optional<std::string_view> field);

// Returns X-Server-From, X-Server-Version, X-Min-Cluster-Version, X-Etcd-Cluster-Id, kIncarnationField and, if there are peer URLs,
// X-Peerurls.
http::HttpFields introduction(const Identity& self);

// Returns HMAC-SHA256, in hexadecimal.
std::string keyed_hash(std::string_view key, std::string_view text);

// Accepts hexadecimal digits in either case, with or without leading zeros.
std::optional<uint64_t> parse_hex_id(std::string_view text);

// Removes the newline that Go's http.Error appends to an error text.
std::string_view without_newline(std::string_view body);

// Checks the sender's version and cluster id. Returns the text for a response with status 412 and logs the reason, or
// returns nothing if the request is acceptable.
std::optional<std::string_view> refusal(const http::HttpRequest& request, const Identity& self, Logger& log);

// The sender's id and peer URLs. They let this member respond to a sender that isn't in its member list yet.
struct SenderInfo {
  MemberId from;
  std::vector<std::string> peer_urls;
};
// Reads the sender's id and peer URLs from the headers that introduction() wrote. Returns nothing if either is missing.
std::optional<SenderInfo> introduced(const http::HttpRequest& request);
// Returns the URLs in the X-Peerurls header.
std::vector<std::string> peer_urls_of(const http::HttpRequest& request);

// Builds the peer port's HTTP responses in the format of Go's net/http and etcd's handlers.

// Returns the X-Etcd-Cluster-Id header, which the raft handlers, /members and similar paths add to each response.
std::pair<std::string, std::string> cluster_field(const Identity& self);

// Returns the headers of an error response, including the cluster's id.
http::HttpFields error_fields(const Identity& self);

// Responds like Go's http.Error: text/plain, nosniff, and a newline after `text`.
void reply_plain_error(http::HttpExchange& exchange, int status, std::string_view text);

// Like reply_plain_error(), but adds the cluster's id and the headers in `more`.
void reply_error(http::HttpExchange& exchange, const Identity& self, int status, std::string_view text,
                 http::HttpFields more = {});

// Returns "10.0.0.1" for "10.0.0.1:40312".
std::string host_of(std::string_view address);

}  // namespace holdfast::peer
