#include "net/resolver_files.h"

#include <algorithm>
#include <charconv>
#include <iterator>
#include <sstream>
#include <string_view>

namespace holdfast::net {

namespace {

void read_option(std::string_view option, ResolverSettings& settings) {
  const auto read = [&](std::string_view name, int& value, int min, int max) {
    if (!option.starts_with(name)) return;
    std::from_chars(option.data() + name.size(), option.data() + option.size(), value);
    value = std::clamp(value, min, max);
  };
  read("ndots:", settings.dots_min, 0, 15);
  read("timeout:", settings.timeout_seconds, 1, 30);
  read("attempts:", settings.attempts, 1, 5);
  if (option == "use-vc" || option == "usevc" || option == "tcp") settings.only_tcp = true;
}

}  // namespace

ResolverSettings parse_resolv_conf(std::istream&& file) {
  ResolverSettings settings;
  for (std::string line; std::getline(file, line);) {
    std::istringstream words(line);
    std::string keyword;
    words >> keyword;
    const std::vector<std::string> values(std::istream_iterator<std::string>{words}, {});
    if (keyword == "search" || keyword == "domain") settings.domains = values;
    if (keyword == "nameserver" && !values.empty()) settings.servers.push_back(values.front());
    if (keyword == "options")
      for (const std::string& option : values) read_option(option, settings);
  }
  return settings;
}

std::vector<std::pair<boost::asio::ip::address, std::string>> parse_hosts(std::istream&& file) {
  std::vector<std::pair<boost::asio::ip::address, std::string>> hosts;
  for (std::string line; std::getline(file, line);) {
    std::istringstream words(line.substr(0, line.find('#')));
    std::string word;
    words >> word;
    boost::system::error_code error;
    const boost::asio::ip::address address = boost::asio::ip::make_address(word, error);
    while (!error && words >> word) hosts.emplace_back(address, word);
  }
  return hosts;
}

}  // namespace holdfast::net
