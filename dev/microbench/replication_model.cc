// replication-model measures the CPU time that a replicated write can't avoid: its TLS records, sends and fsyncs. Three
// processes with one thread each pass the messages of a Raft write over loopback. They parse and store nothing.
//
//   replication-model DIRECTORY [buffered|direct|dsync] [WRITES_PER_SECOND] [SECONDS]
//
// One client writes 1.5 KB at a time, to the members in turn, and watches at a follower. A write takes a request, a
// proposal unless it went to the leader, two appends, three fsyncs, two acknowledgements, two commit indexes, a
// response and an event. As in etcd's peer protocol, a connection between members carries messages in one direction.
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <string>
#include <thread>

#include "base/check.h"
#include "fmt/format.h"

namespace {

constexpr int kMembers = 3, kLeader = 0, kWatched = 2;
constexpr size_t kValueBytes = 1500, kHeaderBytes = 50, kBlockBytes = 4096, kLogBytes = 16 << 20;

enum class Type : uint8_t { request, append, acknowledgement, commit, response, event };
struct Message {
  Type type;
  int origin = 0;  // the member that responds to the client
  int index = 0;
  char rest[kValueBytes] = {};
};

SSL_CTX* make_context() {
  EVP_PKEY* const key = EVP_EC_gen("P-256");
  X509* const certificate = X509_new();
  X509_set_pubkey(certificate, key);
  X509_gmtime_adj(X509_getm_notBefore(certificate), 0);
  X509_gmtime_adj(X509_getm_notAfter(certificate), 0);
  X509_sign(certificate, key, EVP_sha256());
  SSL_CTX* const context = SSL_CTX_new(TLS_method());
  CHECK(SSL_CTX_use_cert_and_key(context, certificate, key, nullptr, 1) == 1);
  SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_read_ahead(context, 1);
  return context;
}

// Returns both ends of a TLS connection.
std::array<SSL*, 2> connect_pair(SSL_CTX* context) {
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  auto* const name = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  const int listener = socket(AF_INET, SOCK_STREAM, 0), dialled = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  CHECK(bind(listener, name, size) == 0 && listen(listener, 1) == 0 && getsockname(listener, name, &size) == 0);
  CHECK(connect(dialled, name, size) == 0);
  const std::array ends{SSL_new(context), SSL_new(context)};
  SSL_set_fd(ends[0], dialled);
  SSL_set_fd(ends[1], accept(listener, nullptr, nullptr));
  close(listener);
  for (SSL* end : ends) setsockopt(SSL_get_fd(end), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  const std::jthread server([&] { CHECK(SSL_accept(ends[1]) == 1); });
  CHECK(SSL_connect(ends[0]) == 1);
  return ends;
}

void send(SSL* to, Type type, Message message) {
  message.type = type;
  const bool has_value = type == Type::request || type == Type::append || type == Type::event;
  CHECK(SSL_write(to, &message, has_value ? kValueBytes : kHeaderBytes) > 0);
}

Message receive(SSL* from) {
  Message message;
  CHECK(SSL_read(from, &message, sizeof message) > 0);
  return message;
}

// A WAL whose blocks are all written in advance, so that no fsync involves the file system's journal.
class Log {
 public:
  Log(const std::string& directory, std::string_view mode)
      : is_direct_(mode != "buffered"),
        is_dsync_(mode == "dsync"),
        file_(open(directory.c_str(), O_TMPFILE | O_WRONLY | (is_direct_ ? O_DIRECT : 0) | (is_dsync_ ? O_DSYNC : 0),
                   0600)) {
    for (size_t at = 0; at < kLogBytes; at += kBlockBytes) CHECK(write(file_, blocks_, kBlockBytes) > 0);
    CHECK(fsync(file_) == 0);
  }
  void append() {
    if (end_ + kValueBytes > kLogBytes) end_ = 0;
    const size_t unit = is_direct_ ? kBlockBytes : 1, from = end_ / unit * unit;
    end_ += kValueBytes;
    CHECK(pwrite(file_, blocks_, (end_ - from + unit - 1) / unit * unit, static_cast<off_t>(from)) > 0);
    CHECK(is_dsync_ || fdatasync(file_) == 0);
  }

 private:
  alignas(kBlockBytes) char blocks_[2 * kBlockBytes] = {};
  const bool is_direct_, is_dsync_;
  const int file_;
  size_t end_ = 0;
};

struct Member {
  int id = 0;
  SSL* client = nullptr;
  std::array<SSL*, kMembers> to = {}, from = {};
  int committed = 0;

  void broadcast(Type type, const Message& message) {
    for (SSL* follower : to)
      if (id == kLeader && follower != nullptr) send(follower, type, message);
  }
  void step(const Message& message, Log& log) {
    if (message.type == Type::request && id != kLeader) return send(to[kLeader], Type::request, message);
    if (message.type == Type::request || message.type == Type::append) {
      broadcast(Type::append, message);
      log.append();
      if (id != kLeader) send(to[kLeader], Type::acknowledgement, message);
    } else if (message.index > committed) {
      committed = message.index;
      broadcast(Type::commit, message);
      if (id == message.origin) send(client, Type::response, message);
      if (id == kWatched) send(client, Type::event, message);
    }
  }
  [[noreturn]] void run(Log& log) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    const int poller = epoll_create1(0);
    from[id] = client;
    for (SSL* input : from) {
      epoll_event event{EPOLLIN, {input}};
      if (input != nullptr) epoll_ctl(poller, EPOLL_CTL_ADD, SSL_get_fd(input), &event);
    }
    for (epoll_event event;;) {
      if (epoll_wait(poller, &event, 1, -1) != 1) continue;
      SSL* const input = static_cast<SSL*>(event.data.ptr);
      do step(receive(input), log);
      while (SSL_has_pending(input));
    }
  }
};

}  // namespace

int main(int argc, char** argv) {
  const std::string mode = argc > 2 ? argv[2] : "buffered";
  const int rate = argc > 3 ? std::atoi(argv[3]) : 150, writes = rate * (argc > 4 ? std::atoi(argv[4]) : 10);
  if (argc < 2 || rate <= 0 || writes <= 0 || (mode != "buffered" && mode != "direct" && mode != "dsync")) {
    fmt::print(stderr, "usage: replication-model DIRECTORY [buffered|direct|dsync] [WRITES_PER_SECOND] [SECONDS]\n");
    return 2;
  }
  SSL_CTX* const context = make_context();
  std::array<Member, kMembers> members;
  std::array<SSL*, kMembers> clients;
  const auto link = [&](SSL*& one, SSL*& other) { std::tie(one, other) = std::tuple_cat(connect_pair(context)); };
  for (int id = 0; id < kMembers; ++id) {
    members[id].id = id;
    link(clients[id], members[id].client);
    if (id == kLeader) continue;
    link(members[kLeader].to[id], members[id].from[kLeader]);
    link(members[id].to[kLeader], members[kLeader].from[id]);
  }
  std::array<pid_t, kMembers> processes;
  for (Member& member : members) {
    Log log(argv[1], mode);
    const pid_t process = processes[member.id] = fork();
    CHECK(process >= 0);
    if (process == 0) member.run(log);
  }
  const int ticker = timerfd_create(CLOCK_MONOTONIC, 0);
  const timespec interval{.tv_nsec = 999'999'999 / rate};
  const itimerspec ticks{interval, interval};
  timerfd_settime(ticker, 0, &ticks, nullptr);
  for (int index = 1; index <= writes; ++index) {
    uint64_t count = 0;
    CHECK(read(ticker, &count, sizeof count) > 0);
    send(clients[index % kMembers], Type::request, {.origin = index % kMembers, .index = index});
    receive(clients[index % kMembers]);
    receive(clients[kWatched]);
  }
  for (const pid_t process : processes) kill(process, SIGKILL);
  for (const pid_t process : processes) waitpid(process, nullptr, 0);
  rusage used;
  getrusage(RUSAGE_CHILDREN, &used);
  const auto each = [&](timeval time) { return static_cast<double>(time.tv_sec * 1'000'000 + time.tv_usec) / writes; };
  fmt::print("{}: {:.0f} us of CPU time a write, {:.0f} of them in the kernel; {:.1f} sleeps\n", mode,
             each(used.ru_utime) + each(used.ru_stime), each(used.ru_stime),
             static_cast<double>(used.ru_nvcsw) / writes);
}
