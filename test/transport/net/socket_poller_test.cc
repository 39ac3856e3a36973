#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "net/io_thread.h"
#include "test/manual_executor.h"

namespace holdfast::net {
namespace {

// One end of a pair of sockets, registered; the test holds the other.
struct Watched : Pollable {
  explicit Watched(SocketPoller& poller, const std::string& host = {}) : poller(poller) {
    int ends[2];
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    here = ends[0];
    there = ends[1];
    EXPECT_TRUE(poller.add(here, *this, limits::HostId(host)));
  }
  ~Watched() override {
    if (!gone) leave();
    if (there >= 0) ::close(there);
  }
  void leave() {
    poller.remove(here, *this);
    ::close(here);
    gone = true;
  }
  void on_ready(SocketEvents events) override {
    told.push_back(events);
    if (then) then();
  }
  void send(const std::string& bytes) const {
    ASSERT_EQ(::write(there, bytes.data(), bytes.size()), ssize_t(bytes.size()));
  }
  std::string receive(size_t size) const {
    std::string bytes(size, '\0');
    const ssize_t got = ::read(here, bytes.data(), size);
    bytes.resize(got < 0 ? 0 : static_cast<size_t>(got));
    return bytes;
  }

  SocketPoller& poller;
  int here = -1, there = -1;
  bool gone = false;
  std::vector<SocketEvents> told;
  std::function<void()> then;
};

struct SocketPollerTest : testing::Test {
  ManualClock clock;
  SocketPoller poller;
  void poll() {
    limits::TurnDeadline turn(clock);
    poller.poll(turn);
  }
};

bool sleeps(const SocketPoller& poller) {
  pollfd descriptor{poller.descriptor(), POLLIN, 0};
  return ::poll(&descriptor, 1, 0) == 0;
}

TEST_F(SocketPollerTest, ReportsChangesOnce) {
  Watched socket(poller);
  poll();  // that it can be written to
  socket.told.clear();
  poll();
  EXPECT_TRUE(socket.told.empty());
  EXPECT_TRUE(sleeps(poller));

  socket.send("hello");
  EXPECT_FALSE(sleeps(poller));
  poll();
  ASSERT_EQ(socket.told.size(), 1u);
  EXPECT_TRUE(socket.told[0].readable);
  EXPECT_FALSE(socket.told[0].ended);
  poll();
  EXPECT_EQ(socket.told.size(), 1u) << "what was not read is not told again";
  socket.send("more");
  poll();
  EXPECT_EQ(socket.told.size(), 2u);
  EXPECT_EQ(socket.receive(100), "hellomore");
}

TEST_F(SocketPollerTest, PartlyReadSocketIsReportedAgain) {
  Watched socket(poller);
  socket.send("hello");
  poll();
  EXPECT_FALSE(poller.has_work());
  poller.again(socket);
  EXPECT_TRUE(poller.has_work());
  socket.told.clear();
  poll();
  ASSERT_EQ(socket.told.size(), 1u);
  EXPECT_TRUE(socket.told[0].readable);
  EXPECT_FALSE(poller.has_work());
}

TEST_F(SocketPollerTest, ReportsWritability) {
  Watched socket(poller);
  poll();
  const std::string block(64 * 1024, 'x');
  size_t sent = 0;
  for (ssize_t n; (n = ::write(socket.here, block.data(), block.size())) > 0;) sent += static_cast<size_t>(n);
  socket.told.clear();
  poll();
  EXPECT_TRUE(socket.told.empty());
  std::string taken(sent, '\0');
  for (size_t got = 0; got < sent;) {
    const ssize_t n = ::read(socket.there, taken.data(), taken.size());
    ASSERT_GT(n, 0);
    got += static_cast<size_t>(n);
  }
  poll();
  ASSERT_EQ(socket.told.size(), 1u);
  EXPECT_TRUE(socket.told[0].writable);
}

// The end may come with the last bytes, and then nothing more is told: whoever reads must know that it is there.
TEST_F(SocketPollerTest, ReportsEofWithTheLastBytes) {
  Watched socket(poller);
  poll();
  socket.told.clear();
  socket.send("last");
  ASSERT_EQ(::shutdown(socket.there, SHUT_WR), 0);
  poll();
  ASSERT_EQ(socket.told.size(), 1u);
  EXPECT_TRUE(socket.told[0].readable);
  EXPECT_TRUE(socket.told[0].ended);
}

TEST_F(SocketPollerTest, RemovedSocketGetsNoEvents) {
  Watched first(poller), second(poller);
  poll();
  first.told.clear();
  second.told.clear();
  first.send("1");
  second.send("2");
  // Whichever is told first makes the other leave.
  first.then = [&] { second.leave(); };
  second.then = [&] { first.leave(); };
  poll();
  EXPECT_EQ(first.told.size() + second.told.size(), 1u);

  Watched third(poller), fourth(poller);
  poll();
  third.told.clear();
  fourth.told.clear();
  poller.again(third);
  poller.again(fourth);
  third.then = [&] { fourth.leave(); };
  poll();
  EXPECT_EQ(third.told.size(), 1u);
  EXPECT_TRUE(fourth.told.empty());
}

TEST_F(SocketPollerTest, ManySocketsTakeSeveralTurns) {
  std::vector<std::unique_ptr<Watched>> sockets;
  for (int i = 0; i < 100; ++i) sockets.push_back(std::make_unique<Watched>(poller));
  int turns = 0;
  do {
    poll();
    ++turns;
  } while (poller.has_work());
  EXPECT_GT(turns, 1);
  for (const auto& socket : sockets) EXPECT_EQ(socket->told.size(), 1u);
}

TEST_F(SocketPollerTest, RefusedSocketIsReported) {
  Watched socket(poller);
  EXPECT_FALSE(poller.add(-1, socket));
}

TEST_F(SocketPollerTest, HostsTakeTurns) {
  std::vector<std::unique_ptr<Watched>> busy;
  int calls = 0;
  for (int i = 0; i < 100; ++i)
    busy.emplace_back(std::make_unique<Watched>(poller, "10.0.0.1"))->then = [&] {
      ++calls;
      clock.advance(std::chrono::milliseconds(2));
    };
  Watched other(poller, "10.0.0.2");
  poll();
  EXPECT_EQ(calls, 1);
  poll();
  EXPECT_EQ(other.told.size(), 1u);
}

TEST_F(SocketPollerTest, EventsOfARemovedSocketDoNotReachItsSuccessor) {
  Watched first(poller);
  first.send("x");
  poller.wait();
  first.leave();
  Watched second(poller);
  ASSERT_EQ(second.here, first.here);
  poll();
  poll();
  EXPECT_TRUE(first.told.empty());
  ASSERT_EQ(second.told.size(), 1u);
  EXPECT_FALSE(second.told[0].readable);
}

}  // namespace
}  // namespace holdfast::net
