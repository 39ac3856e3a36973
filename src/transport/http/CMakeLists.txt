holdfast_library(http
  SOURCES browser_policy.cc gzip.cc http.cc http1_session.cc http_client.cc http_replies.cc http_request_parser.cc
          websocket.cc
  DEPENDS base env limits tls net
  PACKAGES ZLIB::ZLIB)
