// Shortens the names of the Boost.Beast types that the HTTP/1.1 parsers of server and client use.
#pragma once

#include <boost/asio/buffer.hpp>
#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/error.hpp>
#include <string_view>

namespace holdfast::http {

namespace beast_http = boost::beast::http;
using beast_view = boost::beast::string_view;
using boost::beast::error_code;

inline std::string_view view(beast_view text) { return {text.data(), text.size()}; }

}  // namespace holdfast::http
