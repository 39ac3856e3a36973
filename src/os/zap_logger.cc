#include "os/zap_logger.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <filesystem>
#include <optional>
#include <set>
#include <vector>

#include "base/text.h"
#include "fmt/format.h"
#include "os/posix_file_system.h"

namespace holdfast::os {

namespace {

void write_all(int descriptor, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t n = ::write(descriptor, bytes.data(), bytes.size());
    if (n >= 0) {
      bytes.remove_prefix(static_cast<size_t>(n));
    } else if (errno == EAGAIN) {  // somebody made the pipe non-blocking
      pollfd wait{descriptor, POLLOUT, 0};
      ::poll(&wait, 1, -1);
    } else if (errno != EINTR) {
      return;
    }
  }
}

class Descriptor {
 public:
  explicit Descriptor(int number) : number_(number) {}
  ~Descriptor() { close(); }
  Descriptor(const Descriptor&) = delete;
  Descriptor& operator=(const Descriptor&) = delete;

  int number() const { return number_; }
  bool is_open() const { return number_ >= 0; }
  void reset(int number) {
    close();
    number_ = number;
  }
  void close() {
    if (number_ >= 0) ::close(number_);
    number_ = -1;
  }

 private:
  int number_;
};

int open_for_append(const std::string& path, mode_t mode) {
  return ::open(path.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, mode);
}

class DescriptorOutput final : public LogOutput {
 public:
  explicit DescriptorOutput(int descriptor) : descriptor_(descriptor) {}
  void write(std::string_view lines) override { write_all(descriptor_, lines); }

 private:
  const int descriptor_;
};

class FileOutput final : public LogOutput {
 public:
  explicit FileOutput(int descriptor) : file_(descriptor) {}
  void write(std::string_view lines) override { write_all(file_.number(), lines); }

 private:
  Descriptor file_;
};

// Compresses `path` to `path`.gz and removes `path`. If that fails, `path` stays as it is.
void compress_file(const std::filesystem::path& path) {
  const std::string target = path.string() + ".gz";
  Descriptor source(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!source.is_open()) return;
  gzFile zipped = gzopen(target.c_str(), "wb");
  bool good = zipped != nullptr;
  std::vector<char> buffer(64 << 10);
  while (good) {
    const ssize_t n = ::read(source.number(), buffer.data(), buffer.size());
    if (n == 0) break;
    good = n > 0 && gzwrite(zipped, buffer.data(), static_cast<unsigned>(n)) == n;
  }
  if (zipped != nullptr) good = gzclose(zipped) == Z_OK && good;
  std::error_code ignored;
  std::filesystem::remove(good ? path : std::filesystem::path(target), ignored);
}

class RotatedOutput final : public LogOutput {
 public:
  RotatedOutput(std::filesystem::path path, const RotationSettings& settings, const env::Clock& clock)
      : path_(std::move(path)), settings_(settings), clock_(clock) {}

  absl::Status open() {
    std::error_code ignored;
    if (path_.has_parent_path()) std::filesystem::create_directories(path_.parent_path(), ignored);
    file_.reset(open_for_append(path_.string(), 0600));
    if (!file_.is_open()) return errno_status(errno, "open", path_.string());
    struct stat info{};
    size_ = ::fstat(file_.number(), &info) == 0 ? static_cast<uint64_t>(info.st_size) : 0;
    return absl::OkStatus();
  }

  void write(std::string_view lines) override {
    while (!lines.empty()) {
      const size_t end = lines.find('\n');
      const std::string_view line = lines.substr(0, end == std::string_view::npos ? lines.size() : end + 1);
      lines.remove_prefix(line.size());
      if (size_ > 0 && size_ + line.size() > settings_.size_bytes_max) rotate();
      write_all(file_.number(), line);
      size_ += line.size();
    }
  }

 private:
  // Time stamp in the format of lumberjack, which rotates etcd's logs: "2006-01-02T15-04-05.000".
  std::string timestamp() const {
    const int64_t now = clock_.unix_nanoseconds();
    const time_t seconds = now / 1'000'000'000;
    std::tm parts{};
    settings_.local_time ? localtime_r(&seconds, &parts) : gmtime_r(&seconds, &parts);
    return fmt::format("{:04}-{:02}-{:02}T{:02}-{:02}-{:02}.{:03}", parts.tm_year + 1900, parts.tm_mon + 1,
                       parts.tm_mday, parts.tm_hour, parts.tm_min, parts.tm_sec, now / 1'000'000 % 1000);
  }

  void rotate() {
    file_.close();
    const std::filesystem::path backup =
        path_.parent_path() / fmt::format("{}-{}{}", path_.stem().string(), timestamp(), path_.extension().string());
    std::error_code error;
    std::filesystem::rename(path_, backup, error);
    (void)open();  // if this fails, lines are lost until the next rotation
    size_ = error ? 0 : size_;
    if (settings_.compress && !error) compress_file(backup);
    remove_old_backups();
  }

  // Returns the day in the backup's name, as days since the epoch; nothing if `name` isn't a backup of this file.
  std::optional<int64_t> day_of(const std::string& name) const {
    const std::string prefix = path_.stem().string() + "-";
    if (name.rfind(prefix, 0) != 0) return std::nullopt;
    std::tm parts{};
    const char* rest = strptime(name.c_str() + prefix.size(), "%Y-%m-%dT%H-%M-%S", &parts);
    if (rest == nullptr || *rest != '.') return std::nullopt;
    return timegm(&parts) / 86'400;
  }

  void remove_old_backups() {
    if (settings_.age_days_max == 0 && settings_.backups_max == 0) return;
    std::error_code error;
    std::vector<std::string> names;  // sorted by name, they are sorted by time
    const auto directory = path_.has_parent_path() ? path_.parent_path() : ".";
    for (const auto& entry : std::filesystem::directory_iterator(directory, error))
      if (day_of(entry.path().filename().string())) names.push_back(entry.path().filename());
    std::sort(names.begin(), names.end());
    const int64_t today = clock_.unix_nanoseconds() / 86'400'000'000'000;
    for (size_t i = 0; i < names.size(); ++i) {
      const auto newer = static_cast<int64_t>(names.size() - i - 1);
      const bool too_many = settings_.backups_max > 0 && newer >= settings_.backups_max;
      const bool too_old = settings_.age_days_max > 0 && today - *day_of(names[i]) > settings_.age_days_max;
      if (too_many || too_old) std::filesystem::remove(directory / names[i], error);
    }
  }

  const std::filesystem::path path_;
  const RotationSettings settings_;
  const env::Clock& clock_;
  Descriptor file_{-1};
  uint64_t size_ = 0;
};

}  // namespace

std::unique_ptr<LogOutput> log_to_descriptor(int descriptor) { return std::make_unique<DescriptorOutput>(descriptor); }

absl::StatusOr<std::unique_ptr<LogOutput>> log_to_file(const std::string& path) {
  const int descriptor = open_for_append(path, 0644);
  if (descriptor < 0) return errno_status(errno, "open", path);
  return std::make_unique<FileOutput>(descriptor);
}

absl::StatusOr<std::unique_ptr<LogOutput>> log_to_rotated_file(const std::string& path,
                                                               const RotationSettings& settings,
                                                               const env::Clock& clock) {
  auto output = std::make_unique<RotatedOutput>(path, settings, clock);
  if (auto status = output->open(); !status.ok()) return status;
  return output;
}

namespace {

// Appends local time in Go's layout "2006-01-02T15:04:05.000000Z0700".
void append_time(std::string& out, int64_t unix_nanoseconds) {
  const time_t seconds = unix_nanoseconds / 1'000'000'000;
  std::tm parts{};
  localtime_r(&seconds, &parts);
  fmt::format_to(std::back_inserter(out), "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}", parts.tm_year + 1900,
                 parts.tm_mon + 1, parts.tm_mday, parts.tm_hour, parts.tm_min, parts.tm_sec,
                 unix_nanoseconds / 1000 % 1'000'000);
  const long minutes = parts.tm_gmtoff / 60;
  if (minutes == 0) {
    out.push_back('Z');
  } else {
    const long size = minutes < 0 ? -minutes : minutes;
    fmt::format_to(std::back_inserter(out), "{}{:02}{:02}", minutes < 0 ? '-' : '+', size / 60, size % 60);
  }
}

// Returns the last two parts of the path, as zap prints callers.
std::string_view short_path(std::string_view path) {
  size_t slash = path.rfind('/');
  if (slash == std::string_view::npos || slash == 0) return path;
  slash = path.rfind('/', slash - 1);
  return slash == std::string_view::npos ? path : path.substr(slash + 1);
}

void append_fields(std::string& out, const std::vector<LogField>& fields, std::string_view before) {
  for (const LogField& field : fields) {
    out += before;
    before = ",";
    append_json_string(out, field.name);
    out.push_back(':');
    out += field.json;
  }
}

uint32_t fnv1a(std::string_view text) {
  uint32_t hash = 2166136261u;
  for (char c : text) hash = (hash ^ static_cast<uint8_t>(c)) * 16777619u;
  return hash;
}

}  // namespace

ZapLogger::ZapLogger(ZapLoggerOptions options, std::vector<std::unique_ptr<LogOutput>> outputs, const env::Clock& clock)
    : options_(std::move(options)),
      clock_(clock),
      outputs_(std::move(outputs)),
      samples_(std::make_unique<std::array<SampleSlot, kSampleSlots>>()),
      thread_([this] { run(); }) {}

ZapLogger::~ZapLogger() {
  {
    MutexLock lock(mutex_);
    stopping_ = true;
  }
  has_lines_.notify_one();
  thread_.join();
}

void ZapLogger::write(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char* file,
                      int line) {
  const int64_t now = clock_.unix_nanoseconds();
  const bool last_words = level >= LogLevel::panic;
  if (!last_words && sampled_out(level, message, now)) return;
  append(encode(level, message, fields, file, line, now));
  if (last_words) flush();
}

// Two threads that enter a new second together may both reset the count. A line more or less doesn't matter.
bool ZapLogger::sampled_out(LogLevel level, std::string_view message, int64_t now_nanoseconds) {
  const uint32_t hash = fnv1a(message) * 31 + static_cast<uint32_t>(level);
  SampleSlot& slot = (*samples_)[hash % kSampleSlots];
  const int64_t second = now_nanoseconds / 1'000'000'000;
  if (slot.second.load(std::memory_order_relaxed) != second) {
    slot.second.store(second, std::memory_order_relaxed);
    slot.count.store(0, std::memory_order_relaxed);
  }
  const uint64_t nth = slot.count.fetch_add(1, std::memory_order_relaxed) + 1;
  return nth > kSampledFirst && (nth - kSampledFirst) % kSampledThen != 0;
}

std::string ZapLogger::encode(LogLevel level, std::string_view message, const std::vector<LogField>& fields,
                              const char* file, int line, int64_t now_nanoseconds) const {
  std::string out;
  out.reserve(256);
  const std::string caller = fmt::format("{}:{}", short_path(file), line);
  if (options_.encoding == LogEncoding::console) {
    append_time(out, now_nanoseconds);
    fmt::format_to(std::back_inserter(out), "\t{}\t", to_string(level));
    if (!options_.name.empty()) out += options_.name + "\t";
    out += caller;
    out.push_back('\t');
    out += message;
    append_fields(out, fields, "\t{");
    out += fields.empty() ? "\n" : "}\n";
    return out;
  }
  fmt::format_to(std::back_inserter(out), R"({{"level":"{}","ts":")", to_string(level));
  append_time(out, now_nanoseconds);
  out.push_back('"');
  if (!options_.name.empty()) {
    out += R"(,"logger":)";
    append_json_string(out, options_.name);
  }
  out += R"(,"caller":)";
  append_json_string(out, caller);
  out += R"(,"msg":)";
  append_json_string(out, message);
  append_fields(out, fields, ",");
  out += "}\n";
  return out;
}

void ZapLogger::append(std::string line) {
  bool wake = false;
  {
    MutexLock lock(mutex_);
    if (pending_.size() + line.size() > kPendingBytesMax) {
      ++dropped_lines_;
      return;
    }
    wake = pending_.empty();
    pending_ += line;
    appended_ += line.size();
  }
  if (wake) has_lines_.notify_one();
}

void ZapLogger::flush() {
  MutexLock lock(mutex_);
  const uint64_t goal = appended_;
  has_written_.wait_for(lock, kFlushTimeout, [&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return written_ >= goal; });
}

namespace {

std::string_view last_lines(std::string_view lines, size_t bytes_max) {
  return lines.size() <= bytes_max ? lines : lines.substr(lines.find('\n', lines.size() - bytes_max - 1) + 1);
}

}  // namespace

std::string ZapLogger::tail() {
  const MutexLock lock(mutex_);
  return std::string(last_lines(tail_, kTailBytes));
}

void ZapLogger::run() {
  std::string batch;
  MutexLock lock(mutex_);
  while (true) {
    while (pending_.empty() && !stopping_) has_lines_.wait(lock);
    if (pending_.empty()) return;
    batch.swap(pending_);
    const size_t size = batch.size();
    const uint64_t dropped = std::exchange(dropped_lines_, 0);
    lock.unlock();
    if (dropped > 0)
      batch += encode(LogLevel::warn, "dropped log lines because an output is slow", {{"dropped-lines", dropped}},
                      __FILE__, __LINE__, clock_.unix_nanoseconds());
    for (const auto& output : outputs_) output->write(batch);
    lock.lock();
    if (tail_.size() + batch.size() > 2 * kTailBytes)
      tail_ = batch.size() > kTailBytes ? std::string() : std::string(last_lines(tail_, kTailBytes));
    tail_ += last_lines(batch, kTailBytes);
    batch.clear();
    written_ += size;
    has_written_.notify_all();
  }
}

absl::StatusOr<std::unique_ptr<ZapLogger>> open_zap_logger(const LogDestinations& destinations,
                                                           const ZapLoggerOptions& options, const env::Clock& clock) {
  std::set<std::string> names;
  for (const std::string& name : destinations.outputs) names.insert(name == "default" ? "stderr" : name);
  if (names.count("/dev/null") > 0) names.clear();
  std::vector<std::unique_ptr<LogOutput>> outputs;
  for (const std::string& name : names) {
    if (name == "stderr" || name == "stdout") {
      outputs.push_back(log_to_descriptor(name == "stderr" ? STDERR_FILENO : STDOUT_FILENO));
      continue;
    }
    auto output = destinations.rotate ? log_to_rotated_file(name, destinations.rotation, clock) : log_to_file(name);
    if (!output.ok()) return output.status();
    outputs.push_back(*std::move(output));
  }
  return std::make_unique<ZapLogger>(options, std::move(outputs), clock);
}

}  // namespace holdfast::os
