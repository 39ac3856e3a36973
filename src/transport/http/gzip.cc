#include "http/gzip.h"

#include <zlib.h>

#include <algorithm>

#include "base/check.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::http {

namespace {

constexpr int kWindowBitsOfGzip = 15 + 16;

// True for "q=0" and "q=0.0".
bool is_refused(std::string_view parameters) {
  parameters = trim(parameters, kBlanks);
  if (!parameters.starts_with("q=")) return false;
  return parameters.find_first_not_of("0.", 2) == std::string_view::npos;
}

}  // namespace

bool accepts_gzip(std::string_view accept_encoding) {
  bool any = false;
  while (!accept_encoding.empty()) {
    const size_t comma = accept_encoding.find(',');
    const std::string_view part = accept_encoding.substr(0, comma);
    accept_encoding = comma == std::string_view::npos ? std::string_view() : accept_encoding.substr(comma + 1);
    const size_t semicolon = part.find(';');
    const std::string_view name = trim(part.substr(0, semicolon), kBlanks);
    const bool refused = semicolon != std::string_view::npos && is_refused(part.substr(semicolon + 1));
    if (name == "gzip") return !refused;
    if (name == "*") any = !refused;
  }
  return any;
}

GzipEncoder::GzipEncoder() : stream_(std::make_unique<z_stream>()) {
  // Z_BEST_SPEED, because this runs on an I/O thread. It still shrinks metrics to a tenth.
  constexpr int kMemoryLevel = 8;
  CHECK(deflateInit2(stream_.get(), Z_BEST_SPEED, Z_DEFLATED, kWindowBitsOfGzip, kMemoryLevel, Z_DEFAULT_STRATEGY) ==
        Z_OK);
}

GzipEncoder::~GzipEncoder() { deflateEnd(stream_.get()); }

void GzipEncoder::add(std::string_view piece) { run(piece, Z_NO_FLUSH); }

std::string GzipEncoder::finish() {
  run({}, Z_FINISH);
  return std::move(out_);
}

void GzipEncoder::run(std::string_view input, int flush) {
  stream_->next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));
  stream_->avail_in = static_cast<uInt>(input.size());
  do {
    char buffer[16 * 1024];
    stream_->next_out = reinterpret_cast<Bytef*>(buffer);
    stream_->avail_out = sizeof buffer;
    CHECK(deflate(stream_.get(), flush) != Z_STREAM_ERROR);
    out_.append(buffer, sizeof buffer - stream_->avail_out);
  } while (stream_->avail_out == 0);
}

std::string gzip(std::string_view text) {
  GzipEncoder encoder;
  encoder.add(text);
  return encoder.finish();
}

std::string gunzip(std::string_view compressed, size_t max_bytes, std::string& out) {
  if (compressed.empty()) return "EOF";
  z_stream stream{};
  CHECK(inflateInit2(&stream, kWindowBitsOfGzip) == Z_OK);
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(compressed.data()));
  stream.avail_in = static_cast<uInt>(compressed.size());
  const size_t begin = out.size();
  std::string error;
  while (error.empty() && out.size() - begin < max_bytes) {
    // Memory grows with the data, not with the limit.
    constexpr size_t kFirstStep = 4096;
    const size_t at = out.size();
    const size_t step = std::min(max_bytes - (at - begin), std::max(kFirstStep, at - begin));
    out.resize(at + step);
    stream.next_out = reinterpret_cast<Bytef*>(out.data() + at);
    stream.avail_out = static_cast<uInt>(step);
    const int result = inflate(&stream, Z_NO_FLUSH);
    out.resize(at + step - stream.avail_out);
    if (result == Z_STREAM_END) {
      if (stream.avail_in == 0) break;
      inflateReset(&stream);  // like Go, accept several gzip streams in a row
    } else if (result == Z_BUF_ERROR || (result == Z_OK && stream.avail_out != 0)) {
      error = "unexpected EOF";
    } else if (result != Z_OK) {
      const std::string_view reason = stream.msg != nullptr ? stream.msg : "";
      error = reason == "incorrect header check" ? "gzip: invalid header"
              : reason == "incorrect data check" || reason == "incorrect length check"
                  ? "gzip: invalid checksum"
                  : fmt::format("flate: corrupt input before offset {}", stream.total_in);
    }
  }
  inflateEnd(&stream);
  return error;
}

}  // namespace holdfast::http
