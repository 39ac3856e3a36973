#include <algorithm>
#include <atomic>
#include <memory>
#include <thread>
#include <utility>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/terminal.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "base/quoting.h"
#include "fmt/format.h"
#include "recipes/mirror.h"

namespace holdfast::ctl {

namespace {

constexpr size_t kTxnBytesMax = 1024 * 1024;  // below the server's limit of 1.5 MiB
constexpr auto kReportInterval = std::chrono::seconds(30);

struct MirrorOptions {
  std::string prefix;
  std::string destination_prefix;
  bool no_destination_prefix = false;
  int64_t revision = 0;
  uint64_t txn_ops_max = 128;

  std::string certificate, key, ca;
  bool insecure_transport = true;
  std::string user, password, password_file;
};

client::Options destination_options(CommandContext& session, const MirrorOptions& options,
                                    const std::string& endpoint) {
  client::Options to = session.client_options();
  to.endpoints = {endpoint};
  to.tls.reset();
  if (!options.certificate.empty() || !options.key.empty() || !options.ca.empty() || !options.insecure_transport)
    to.tls =
        client::TlsOptions{.ca_file = options.ca, .certificate_file = options.certificate, .key_file = options.key};
  to.token.clear();
  const size_t colon =
      options.password.empty() && options.password_file.empty() ? options.user.find(':') : std::string::npos;
  to.user = options.user.substr(0, colon);
  to.password = colon == std::string::npos ? options.password : options.user.substr(colon + 1);
  if (!to.user.empty() && colon == std::string::npos && to.password.empty())
    to.password = working_password(to,
                                   options.password_file.empty() ? prompt_written_password("Destination Password: ")
                                                                 : read_secret(options.password_file),
                                   session.options().command_timeout);
  return to;
}

// Prints the number of copied changes every 30 s.
class Report {
 public:
  ~Report() {
    {
      const MutexLock lock(mutex_);
      stopped_ = true;
    }
    changed_.notify_all();
    thread_.join();
  }
  void add(int64_t changes) { total_ += changes; }
  int64_t total() const { return total_; }

 private:
  void run() {
    MutexLock lock(mutex_);
    while (
        !changed_.wait_for(lock, kReportInterval, [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return stopped_; }))
      write(fmt::format("{}\n", total_.load()));
  }

  std::atomic<int64_t> total_{0};
  Mutex mutex_;
  CondVar changed_;
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_{[this] { run(); }};
};

// Writes changes to the destination, several in one transaction.
class Destination {
 public:
  Destination(CommandContext& session, const MirrorOptions& options, const std::string& endpoint)
      : session_(session), options_(options), client_(destination_options(session, options, endpoint)) {
    if (!client_.status().ok()) session.fail(client_.status(), cli::kExitBadArguments);
  }

  void put(const mvccpb::KeyValue& pair) {
    pb::PutRequest& put = *next(pair).mutable_request_put();
    put.set_key(renamed(pair.key()));
    put.set_value(pair.value());
  }
  void erase(const mvccpb::KeyValue& pair) { next(pair).mutable_request_delete_range()->set_key(renamed(pair.key())); }
  // Must be called before a change of another revision, because a transaction can't write a key twice.
  void flush() {
    if (txn_.success().empty()) return;
    wait_for_destination();
    // Repeating the transaction changes no value.
    for (absl::Status status; !(status = client_.call(txn_, {}).status()).ok(); wait_for_destination()) {
      if (!absl::IsUnavailable(status)) session_.fail(status);
      wait_for(std::chrono::seconds(1));
      is_connected_ = false;
    }
    report_.add(txn_.success_size());
    txn_.Clear();
    bytes_ = 0;
    progress_.show(fmt::format("{} keys copied", report_.total()));
  }

 private:
  // A call without a timeout would wait as well, but in silence.
  void wait_for_destination() {
    for (bool has_warned = false; !is_connected_;) {
      const absl::Status status = client_.call(pb::StatusRequest(), session_.short_call()).status();
      const std::string reason = client::connection_error(status);
      is_connected_ = reason.empty();
      if (!is_connected_ && !has_warned) {
        has_warned = true;
        fmt::print(stderr, "Waiting for the destination: {}\n", escape_controls(reason));
      }
    }
  }

  pb::RequestOp& next(const mvccpb::KeyValue& pair) {
    const size_t size = pair.key().size() + pair.value().size();
    if (static_cast<uint64_t>(txn_.success_size()) >= options_.txn_ops_max || bytes_ + size > kTxnBytesMax) flush();
    bytes_ += size;
    return *txn_.add_success();
  }
  std::string renamed(const std::string& key) const {
    const std::string& prefix = options_.no_destination_prefix || !options_.destination_prefix.empty()
                                    ? options_.destination_prefix
                                    : options_.prefix;
    return prefix + key.substr(options_.prefix.size());
  }

  CommandContext& session_;
  const MirrorOptions& options_;
  client::Client client_;
  pb::TxnRequest txn_;
  size_t bytes_ = 0;
  bool is_connected_ = false;
  ProgressLine progress_;
  Report report_;
};

void copy_all(CommandContext& session, recipes::Mirror& mirror, Destination& to) {
  client::CallOptions options = session.short_call();  // only to notice a wrong source
  while (true) {
    const pb::RangeResponse page = session.value(mirror.next_page(std::exchange(options, {})));
    if (page.kvs().empty()) break;
    for (const mvccpb::KeyValue& pair : page.kvs()) to.put(pair);
  }
  to.flush();
}

// Copies the changes until the watch ends.
void follow(CommandContext& session, recipes::Mirror& mirror, Destination& to) {
  auto stream = mirror.changes();
  pb::WatchResponse response;
  int64_t revision = 0;
  while (stream.next(response)) {
    if (response.compact_revision() != 0) session.fail(error(EtcdError::compacted));
    for (const mvccpb::Event& event : response.events()) {
      if (event.kv().mod_revision() != revision) to.flush();
      revision = event.kv().mod_revision();
      if (event.type() == mvccpb::Event::PUT)
        to.put(event.kv());
      else
        to.erase(event.kv());
    }
    to.flush();
  }
  session.fail(stream.status());
}

void make_mirror(CommandContext& session, const MirrorOptions& options, const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("make-mirror takes one destination argument");
  if (options.no_destination_prefix && !options.destination_prefix.empty())
    refuse_arguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  if (options.txn_ops_max == 0) refuse_arguments("--max-txn-ops must be at least 1");
  session.client();
  Destination destination(session, options, arguments[0]);
  // --rev names the first change to copy.
  recipes::Mirror mirror(session.client(), options.prefix, std::max<int64_t>(options.revision - 1, 0));
  if (options.revision <= 1) copy_all(session, mirror, destination);
  follow(session, mirror, destination);
}

}  // namespace

cli::Command make_mirror_command(CommandContext& session) {
  const auto options = std::make_shared<MirrorOptions>();  // shared by the flags and the function
  MirrorOptions& o = *options;
  cli::Command command;
  command.usage = "make-mirror [options] <destination>";
  command.summary = "Continuously mirror keys to another cluster";
  command.description =
      "Copy all keys to the cluster at <destination>, and then mirror every change until the command is interrupted.\n"
      "Prints the number of copied changes every 30 seconds.";
  command.group = kUtilityGroup;
  command.flags = {
      {"prefix", &o.prefix, "mirror only keys with this prefix"},
      {"rev", &o.revision, "copy only the changes from this revision on"},
      {"max-txn-ops", &o.txn_ops_max, "maximum number of operations per transaction"},
      {"dest-prefix", &o.destination_prefix, "prefix that replaces --prefix in the destination"},
      {"no-dest-prefix", &o.no_destination_prefix, "remove --prefix in the destination"},
      {"dest-cert", &o.certificate, "client TLS certificate `FILE` for the destination"},
      {"dest-key", &o.key, "private key `FILE` for --dest-cert"},
      {"dest-cacert", &o.ca, "CA `FILE` for verifying the destination"},
      {"dest-insecure-transport", &o.insecure_transport, "connect without TLS if no certificate is given"},
      {"dest-user", &o.user, "`NAME[:PASSWORD]` for the destination; prompts if the password is omitted"},
      {"dest-password", &o.password, "password for --dest-user"},
      {"dest-password-file", &o.password_file, "`FILE` with the password for --dest-user"},
  };
  command.run = [&session, options](const cli::Arguments& arguments) { make_mirror(session, *options, arguments); };
  return command;
}

}  // namespace holdfast::ctl
