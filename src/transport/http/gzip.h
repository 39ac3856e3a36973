// Compresses and decompresses with gzip: HTTP responses for clients that accept it, such as Prometheus (HTTP-08;
// client_golang's promhttp), and gRPC messages.
#pragma once

#include <memory>
#include <string>
#include <string_view>

struct z_stream_s;

namespace holdfast::http {

// True if an Accept-Encoding field accepts gzip: by name or by "*", and not with q=0.
bool accepts_gzip(std::string_view accept_encoding);
std::string gzip(std::string_view text);

// Compresses a text that comes in pieces. It takes about 1 ms for 128 KiB.
class GzipEncoder {
 public:
  GzipEncoder();
  ~GzipEncoder();
  void add(std::string_view piece);
  // Returns the gzip stream for all added pieces. Must be called once, as the last method.
  std::string finish();

 private:
  void run(std::string_view input, int flush);

  const std::unique_ptr<z_stream_s> stream_;
  std::string out_;
};
// Appends the decompressed bytes to `out`, at most `max_bytes`; the rest isn't decompressed. Returns "" on success,
// otherwise the error text that Go's gzip reader would give.
std::string gunzip(std::string_view compressed, size_t max_bytes, std::string& out);

}  // namespace holdfast::http
