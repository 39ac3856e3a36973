// Runs a Holdfast or etcd member in a process of its own, on free ports and with a temporary data directory.
#pragma once

#include <arpa/inet.h>
#include <fcntl.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <signal.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "client/client.h"
#include "fmt/format.h"
#include "test/support/temporary_directory.h"

namespace holdfast::client {

class ServerProcess {
 public:
  explicit ServerProcess(std::string program, std::vector<std::string> flags = {}, std::string scheme = "http")
      : program_(std::move(program)), flags_(std::move(flags)), scheme_(std::move(scheme)) {
    const int first = listening_socket(client_port_);
    const int second = listening_socket(peer_port_);
    close(first);
    close(second);
  }
  ~ServerProcess() { stop(SIGKILL); }

  // Makes one cluster of these members. Must be called before their start.
  static void join(const std::vector<ServerProcess*>& members) {
    std::string cluster;
    for (size_t i = 0; i < members.size(); ++i) {
      members[i]->name_ = fmt::format("m{}", i);
      cluster += fmt::format("{}{}={}", i == 0 ? "" : ",", members[i]->name_, members[i]->peer_url());
    }
    for (ServerProcess* member : members) member->cluster_ = cluster;
  }

  // Returns at once. The client waits until the member serves.
  void start() {
    const std::string peer = peer_url();
    std::vector<std::string> words = {program_,
                                      "--name=" + name_,
                                      "--data-dir=" + directory_.path() + "/data",
                                      "--listen-client-urls=" + url(),
                                      "--advertise-client-urls=" + url(),
                                      "--listen-peer-urls=" + peer,
                                      "--initial-advertise-peer-urls=" + peer,
                                      "--initial-cluster=" + (cluster_.empty() ? name_ + "=" + peer : cluster_),
                                      "--heartbeat-interval=10",  // a short election after each start
                                      "--election-timeout=100"};
    if (program_.ends_with("/holdfast")) words.push_back("--io-threads=4");
    words.insert(words.end(), flags_.begin(), flags_.end());
    std::vector<char*> arguments;
    for (std::string& word : words) arguments.push_back(word.data());
    arguments.push_back(nullptr);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    const std::string log = directory_.path() + "/log";
    posix_spawn_file_actions_addopen(&actions, 1, log.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
    posix_spawn_file_actions_adddup2(&actions, 1, 2);
    ASSERT_EQ(posix_spawn(&process_, program_.c_str(), &actions, nullptr, arguments.data(), environ), 0);
    posix_spawn_file_actions_destroy(&actions);
  }
  void signal(int number) { kill(process_, number); }
  void stop(int number = SIGTERM) {
    if (process_ <= 0) return;
    signal(number);
    waitpid(process_, nullptr, 0);
    process_ = 0;
  }

  std::string endpoint() const { return fmt::format("127.0.0.1:{}", client_port_); }
  std::string peer_url() const { return fmt::format("http://127.0.0.1:{}", peer_port_); }
  std::string url() const { return scheme_ + "://" + endpoint(); }
  const std::string& directory() const { return directory_.path(); }

 private:
  static int listening_socket(uint16_t& port) {
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
    socklen_t size = sizeof address;
    getsockname(fd, reinterpret_cast<sockaddr*>(&address), &size);
    port = ntohs(address.sin_port);
    return fd;
  }

  const std::string program_;
  const std::vector<std::string> flags_;
  const std::string scheme_;
  std::string name_ = "m";
  std::string cluster_;
  TemporaryDirectory directory_;
  uint16_t client_port_ = 0;
  uint16_t peer_port_ = 0;
  pid_t process_ = 0;
};

// Returns the server that this build has made.
inline std::string holdfast_program() {
  const char* directory = std::getenv("HOLDFAST_TOOLS");
  return fmt::format("{}/holdfast", directory != nullptr ? directory : "build/release/bin");
}

inline std::string etcd_program() {
  const char* path = std::getenv("HOLDFAST_ETCD");
  return path != nullptr ? path : "/usr/bin/etcd";
}

inline std::vector<std::string> server_names() { return {"Holdfast", "Etcd"}; }

inline const CallOptions kLongTimeout{.timeout = std::chrono::seconds(30)};  // the machine may be busy

// Runs a test with each of server_names().
struct WithServer : testing::TestWithParam<std::string> {
  void SetUp() override {
    const std::string program = GetParam() == "Holdfast" ? holdfast_program() : etcd_program();
    ASSERT_TRUE(std::filesystem::exists(program)) << program;
    server.emplace(program);
    server->start();
  }
  Client connect(Options options = {}) {
    options.endpoints = {server->endpoint()};
    return Client(std::move(options));
  }
  std::optional<ServerProcess> server;
};

}  // namespace holdfast::client
