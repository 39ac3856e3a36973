// WebConsole serves the files of the web console (console/) under /console/ on one client port, and passes all other
// requests on. The files contain no data: the page gets it from the JSON gateway, with its user's permissions.
// Thread-safe.
#pragma once

#include <memory>
#include <string_view>

#include "config/config.h"
#include "net/http.h"
#include "net/listener.h"

namespace holdfast::app {

class WebConsole : public net::HttpHandler {
 public:
  // `config` and `next` must outlive this object.
  WebConsole(const config::ServerConfig& config, const net::ListenerOptions& listener, net::HttpHandler& next);

  void handle(net::HttpExchangeRef exchange) override;
  std::unique_ptr<net::HttpBodySink> receive(const net::HttpExchangeRef& exchange) override {
    return next_.receive(exchange);
  }

 private:
  bool is_enabled_for(const net::HttpRequest& request) const;

  const config::ServerConfig& config_;
  const bool on_loopback_;
  net::HttpHandler& next_;
};

}  // namespace holdfast::app
