// Compresses and decompresses with gzip: HTTP answers for clients that accept it, such as Prometheus (HTTP-08;
// client_golang's promhttp), and gRPC messages.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::http {

// True if an Accept-Encoding field accepts gzip: by name or by "*", and not with q=0.
bool accepts_gzip(std::string_view accept_encoding);
std::string gzip(std::string_view text);
// Appends the decompressed bytes to `out`, at most `max_bytes`; the rest isn't decompressed. Returns the text of Go's
// error, or "".
std::string gunzip(std::string_view compressed, size_t max_bytes, std::string& out);

}  // namespace holdfast::http
