#include "http/http_replies.h"

#include <vector>

#include "base/log.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::http {

namespace {

enum class Plus : uint8_t { literal, space };

std::optional<std::string> unescape(std::string_view text, Plus plus) {
  std::string out;
  out.reserve(text.size());
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '+' && plus == Plus::space) {
      out += ' ';
    } else if (text[i] == '%') {
      if (i + 2 >= text.size()) return std::nullopt;
      const int high = hex_value(text[i + 1]), low = hex_value(text[i + 2]);
      if (high < 0 || low < 0) return std::nullopt;
      out += static_cast<char>(high * 16 + low);
      i += 2;
    } else {
      out += text[i];
    }
  }
  return out;
}

}  // namespace

void HttpReply::respond(int status, HttpFields fields, std::string body) const {
  fields.insert(fields.end(), common_.begin(), common_.end());
  exchange_->respond(status, std::move(fields), std::move(body));
}

void HttpReply::error(int status, std::string_view text) const {
  respond(status, {{"Content-Type", "text/plain; charset=utf-8"}, {"X-Content-Type-Options", "nosniff"}},
          std::string(text) + "\n");
}

bool HttpReply::require_method(std::string_view wanted) const {
  if (request().method == wanted) return true;
  refuse_method(wanted, "Method Not Allowed");
  return false;
}

void HttpReply::refuse_method(std::string_view wanted, std::string_view text) const {
  respond(405,
          {{"Allow", std::string(wanted)},
           {"Content-Type", "text/plain; charset=utf-8"},
           {"X-Content-Type-Options", "nosniff"}},
          std::string(text) + "\n");
}

QueryPairs parse_query(std::string_view query) {
  QueryPairs pairs;
  while (!query.empty()) {
    const size_t end = query.find('&');
    std::string_view pair = query.substr(0, end);
    query = end == std::string_view::npos ? std::string_view() : query.substr(end + 1);
    if (pair.empty() || pair.contains(';')) continue;
    const size_t equals = pair.find('=');
    auto name = unescape(pair.substr(0, equals), Plus::space);
    auto value = unescape(equals == std::string_view::npos ? std::string_view() : pair.substr(equals + 1), Plus::space);
    if (name && value) pairs.emplace_back(*std::move(name), *std::move(value));
  }
  return pairs;
}

std::vector<std::string> query_set(const QueryPairs& pairs, std::string_view name) {
  std::vector<std::string> values;
  for (const auto& [key, value] : pairs)
    if (key == name && !value.empty()) values.push_back(value);
  return values;
}

std::optional<std::string> decode_path(std::string_view path) { return unescape(path, Plus::literal); }

namespace {

// Escapes a path like Go's url.URL.String().
std::string escape_path(std::string_view path) {
  constexpr std::string_view kKept = "-_.~$&+,/:;=@";
  std::string out;
  for (const char c : path) {
    const bool alphanumeric = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
    if (alphanumeric || kKept.contains(c))
      out += c;
    else
      out += fmt::format("%{:02X}", static_cast<unsigned char>(c));
  }
  return out;
}

std::string escape_html(std::string_view text) {
  std::string out;
  for (const char c : text) {
    switch (c) {
      case '&':
        out += "&amp;";
        break;
      case '<':
        out += "&lt;";
        break;
      case '>':
        out += "&gt;";
        break;
      case '"':
        out += "&#34;";
        break;
      case '\'':
        out += "&#39;";
        break;
      default:
        out += c;
    }
  }
  return out;
}

}  // namespace

std::string clean_path(std::string_view path) {
  std::vector<std::string_view> parts;
  const bool slash_at_end = path.ends_with('/');
  while (!path.empty()) {
    const size_t end = path.find('/');
    const std::string_view part = path.substr(0, end);
    path = end == std::string_view::npos ? std::string_view() : path.substr(end + 1);
    if (part == "..") {
      if (!parts.empty()) parts.pop_back();
    } else if (!part.empty() && part != ".") {
      parts.push_back(part);
    }
  }
  std::string clean;
  for (const std::string_view part : parts) clean.append("/").append(part);
  if (slash_at_end || clean.empty()) clean += '/';
  return clean;
}

std::optional<std::string> clean_target(const HttpRequest& request) {
  const std::string clean = clean_path(request.path());
  if (clean == request.path()) return std::nullopt;
  std::string target = escape_path(clean);
  if (!request.query().empty()) target.append("?").append(request.query());
  return target;
}

void redirect(const HttpReply& reply, std::string_view target) {
  HttpFields fields = {{"Location", std::string(target)}};
  std::string body;
  const std::string_view method = reply.request().method;
  if (method == "GET" || method == "HEAD") {
    fields.emplace_back("Content-Type", "text/html; charset=utf-8");
    body = fmt::format("<a href=\"{}\">Temporary Redirect</a>.\n\n", escape_html(target));
  }
  reply.respond(307, std::move(fields), std::move(body));
}

}  // namespace holdfast::http
