#include "os/prometheus_metrics.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>
#include <cmath>
#include <filesystem>
#include <fstream>
#include <memory>
#include <sstream>
#include <vector>

#include "base/check.h"
#include "fmt/format.h"
#include "os/allocator.h"

namespace holdfast::os {

// Integers, which are nearly all values, take one atomic addition.
class PrometheusMetrics::CounterSeries final : public env::Counter {
 public:
  explicit CounterSeries(const std::vector<double>&) {}
  void add(double n) override {
    if (n < 0) return;  // a counter never goes down
    const auto whole = static_cast<uint64_t>(n);
    if (static_cast<double>(whole) == n) {
      whole_.fetch_add(whole, std::memory_order_relaxed);
    } else {
      parts_.fetch_add(n, std::memory_order_relaxed);
    }
  }
  double value() const {
    return static_cast<double>(whole_.load(std::memory_order_relaxed)) + parts_.load(std::memory_order_relaxed);
  }

 private:
  std::atomic<uint64_t> whole_{0};
  std::atomic<double> parts_{0};
};

class PrometheusMetrics::GaugeSeries final : public env::Gauge {
 public:
  explicit GaugeSeries(const std::vector<double>&) {}
  void set(double v) override { value_.store(v, std::memory_order_relaxed); }
  void add(double n) override { value_.fetch_add(n, std::memory_order_relaxed); }
  double value() const { return value_.load(std::memory_order_relaxed); }

 private:
  std::atomic<double> value_{0};
};

// If observe() runs during render(), the printed sum may lag behind the count.
class PrometheusMetrics::HistogramSeries final : public env::Histogram {
 public:
  explicit HistogramSeries(const std::vector<double>& bounds) : bounds_(bounds), counts_(bounds.size() + 1) {}
  void observe(double v) override {
    const size_t bucket = std::lower_bound(bounds_.begin(), bounds_.end(), v) - bounds_.begin();
    counts_[bucket].fetch_add(1, std::memory_order_relaxed);
    sum_.fetch_add(v, std::memory_order_relaxed);
  }
  const std::vector<double>& bounds() const { return bounds_; }
  uint64_t count(size_t bucket) const { return counts_[bucket].load(std::memory_order_relaxed); }
  double sum() const { return sum_.load(std::memory_order_relaxed); }

 private:
  const std::vector<double> bounds_;
  std::vector<std::atomic<uint64_t>> counts_;  // the last one counts values above all bounds
  std::atomic<double> sum_{0};
};

namespace {

constexpr std::string_view kTypeNames[] = {"counter", "gauge", "histogram"};

void append_escaped(std::string& out, std::string_view text, bool with_quotes) {
  for (char c : text) {
    if (c == '\\')
      out += "\\\\";
    else if (c == '\n')
      out += "\\n";
    else if (c == '"' && with_quotes)
      out += "\\\"";
    else
      out.push_back(c);
  }
}

std::string label_text(env::Labels labels) {
  std::sort(labels.begin(), labels.end());
  std::string text;
  for (const auto& [name, value] : labels) {
    if (!text.empty()) text.push_back(',');
    text += name + "=\"";
    append_escaped(text, value, true);
    text.push_back('"');
  }
  return text;
}

void append_line(std::string& out, std::string_view name, std::string_view suffix, std::string_view labels,
                 std::string_view more_labels, double value) {
  out += name;
  out += suffix;
  if (!labels.empty() || !more_labels.empty()) {
    out.push_back('{');
    out += labels;
    if (!labels.empty() && !more_labels.empty()) out.push_back(',');
    out += more_labels;
    out.push_back('}');
  }
  out.push_back(' ');
  out += go_number(value);
  out.push_back('\n');
}

}  // namespace

std::string go_number(double value) {
  if (std::isnan(value)) return "NaN";
  if (std::isinf(value)) return value > 0 ? "+Inf" : "-Inf";
  if (!std::signbit(value) && value < 1e6 && value == std::trunc(value)) return std::to_string(static_cast<int>(value));
  char buffer[40];
  const auto end = std::to_chars(buffer, buffer + sizeof buffer, value, std::chars_format::scientific).ptr;
  const std::string_view scientific(buffer, end - buffer);
  const size_t e = scientific.find('e');
  int exponent = 0;
  std::from_chars(buffer + e + (buffer[e + 1] == '+' ? 2 : 1), end, exponent);
  // Go switches to the exponent form where %g with six digits would. std::to_chars would choose the shorter form.
  if (exponent < -4 || exponent >= 6) return std::string(scientific);
  const auto fixed_end = std::to_chars(buffer, buffer + sizeof buffer, value, std::chars_format::fixed).ptr;
  return std::string(buffer, fixed_end - buffer);
}

PrometheusMetrics::PrometheusMetrics() = default;
PrometheusMetrics::~PrometheusMetrics() = default;

template <class T>
T& PrometheusMetrics::series(const std::string& name, const std::string& help, const std::vector<double>& buckets,
                             const env::Labels& labels) {
  constexpr size_t kType = std::is_same_v<T, CounterSeries> ? 0 : std::is_same_v<T, GaugeSeries> ? 1 : 2;
  MutexLock lock(mutex_);
  const auto [found, added] = families_.try_emplace(name, Family{help, kType, buckets, {}});
  Family& family = found->second;
  CHECK(family.type == kType, "metric {} is asked for with two types", name);
  CHECK(family.buckets == buckets, "metric {} is asked for with two lists of buckets", name);
  std::string text = label_text(labels);
  if (!family.by_labels.contains(text) && !series_max_.allows(family.by_labels.size() + 1))
    text = label_text({{"overflow", "true"}});
  auto [place, is_new] = family.by_labels.try_emplace(std::move(text));
  if (is_new) place->second = std::make_unique<T>(buckets);
  return *std::get<std::unique_ptr<T>>(place->second);
}

void PrometheusMetrics::limit_series(limits::Limit limit) {
  MutexLock lock(mutex_);
  series_max_ = limit;
}

env::Counter& PrometheusMetrics::counter(const std::string& name, const std::string& help, const env::Labels& labels) {
  return series<CounterSeries>(name, help, {}, labels);
}

env::Gauge& PrometheusMetrics::gauge(const std::string& name, const std::string& help, const env::Labels& labels) {
  return series<GaugeSeries>(name, help, {}, labels);
}

env::Histogram& PrometheusMetrics::histogram(const std::string& name, const std::string& help,
                                             const std::vector<double>& buckets, const env::Labels& labels) {
  CHECK(std::is_sorted(buckets.begin(), buckets.end()), "buckets of {} are not sorted", name);
  return series<HistogramSeries>(name, help, buckets, labels);
}

void PrometheusMetrics::before_render(std::function<void()> refresh) { refreshes_.push_back(std::move(refresh)); }

std::string PrometheusMetrics::render(const std::string& name) {
  std::string out;
  const MutexLock lock(mutex_);
  if (const auto family = families_.find(name); family != families_.end())
    for (const auto& [labels, series] : family->second.by_labels) print(out, name, labels, series);
  return out;
}

std::pair<double, uint64_t> PrometheusMetrics::total_of(const std::string& name, const env::Labels& labels) {
  const MutexLock lock(mutex_);
  const auto family = families_.find(name);
  if (family == families_.end()) return {};
  const auto series = family->second.by_labels.find(label_text(labels));
  if (series == family->second.by_labels.end()) return {};
  const HistogramSeries& histogram = *std::get<std::unique_ptr<HistogramSeries>>(series->second);
  uint64_t count = 0;
  for (size_t i = 0; i <= histogram.bounds().size(); ++i) count += histogram.count(i);
  return {histogram.sum(), count};
}

void PrometheusMetrics::print(std::string& out, const std::string& name, const std::string& labels,
                              const Series& series) {
  if (const auto* counter = std::get_if<std::unique_ptr<CounterSeries>>(&series)) {
    append_line(out, name, "", labels, "", (*counter)->value());
    return;
  }
  if (const auto* gauge = std::get_if<std::unique_ptr<GaugeSeries>>(&series)) {
    append_line(out, name, "", labels, "", (*gauge)->value());
    return;
  }
  const HistogramSeries& histogram = *std::get<std::unique_ptr<HistogramSeries>>(series);
  uint64_t total = 0;
  for (size_t i = 0; i < histogram.bounds().size(); ++i) {
    total += histogram.count(i);
    append_line(out, name, "_bucket", labels, fmt::format("le=\"{}\"", go_number(histogram.bounds()[i])),
                static_cast<double>(total));
  }
  total += histogram.count(histogram.bounds().size());
  append_line(out, name, "_bucket", labels, "le=\"+Inf\"", static_cast<double>(total));
  append_line(out, name, "_sum", labels, "", histogram.sum());
  append_line(out, name, "_count", labels, "", static_cast<double>(total));
}

std::string PrometheusMetrics::render() {
  for (const auto& refresh : refreshes_) refresh();
  std::string out;
  MutexLock lock(mutex_);  // keeps new series out; updates continue
  for (const auto& [name, family] : families_) {
    out += fmt::format("# HELP {} ", name);
    append_escaped(out, family.help, false);
    out += fmt::format("\n# TYPE {} {}\n", name, kTypeNames[family.type]);
    for (const auto& [labels, series] : family.by_labels) print(out, name, labels, series);
  }
  return out;
}

namespace {

uint64_t number_or_zero(std::string_view text) {
  uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

// Returns the fields of /proc/self/stat after the command's name, which may contain spaces. [0] is field 3, the state.
std::vector<uint64_t> stat_fields(const std::string& root) {
  std::string line;
  std::getline(std::ifstream(root + "/proc/self/stat"), line);
  const size_t end = line.rfind(')');
  std::vector<uint64_t> fields;
  if (end == std::string::npos) return fields;
  std::istringstream rest(line.substr(end + 1));
  for (std::string field; rest >> field;) fields.push_back(number_or_zero(field));
  return fields;
}

double boot_unix_seconds(const std::string& root) {
  std::ifstream stat(root + "/proc/stat");
  for (std::string word; stat >> word;)
    if (double seconds = 0; word == "btime" && stat >> seconds) return seconds;
  return 0;
}

uint64_t count_descriptors() {
  std::error_code error;
  uint64_t count = 0;
  for (auto entry = std::filesystem::directory_iterator("/proc/self/fd", error);
       !error && entry != std::filesystem::directory_iterator(); entry.increment(error))
    ++count;
  if (error == std::errc::too_many_files_open) return descriptor_limit();
  return count > 0 ? count - 1 : 0;  // without the descriptor that reads the directory
}

// Two lines begin with "IpExt:": the first has the names, the second the values. Go's client library reads the same
// ones.
void read_network_octets(const std::string& root, ProcessUsage& usage) {
  std::ifstream file(root + "/proc/self/net/netstat");
  std::string names_line, values_line;
  while (std::getline(file, names_line) && std::getline(file, values_line)) {
    if (!names_line.starts_with("IpExt:")) continue;
    std::istringstream names(names_line), values(values_line);
    std::string name, value;
    while (names >> name && values >> value) {
      if (name == "InOctets") usage.network_received_bytes = number_or_zero(value);
      if (name == "OutOctets") usage.network_sent_bytes = number_or_zero(value);
    }
  }
}

}  // namespace

uint64_t descriptor_limit() {
  rlimit limit{};
  return getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : UINT64_MAX;
}

ProcessUsage read_process_usage(const std::string& root) {
  ProcessUsage usage;
  const double ticks = static_cast<double>(sysconf(_SC_CLK_TCK));
  // proc(5): utime is field 14, stime 15, num_threads 20, starttime 22, vsize 23, rss 24.
  if (const auto fields = stat_fields(root); fields.size() > 21) {
    usage.cpu_seconds = static_cast<double>(fields[11] + fields[12]) / ticks;
    usage.threads = fields[17];
    usage.start_unix_seconds = boot_unix_seconds(root) + static_cast<double>(fields[19]) / ticks;
    usage.virtual_bytes = fields[20];
    usage.resident_bytes = fields[21] * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
  }
  usage.open_descriptors = count_descriptors();
  rlimit limit{};
  usage.descriptors_max = descriptor_limit();
  if (getrlimit(RLIMIT_AS, &limit) == 0) usage.virtual_bytes_max = limit.rlim_cur;
  read_network_octets(root, usage);
  return usage;
}

void add_process_metrics(PrometheusMetrics& metrics) {
  struct Series {
    env::Counter& cpu;
    env::Gauge& resident;
    env::Gauge& virtual_memory;
    env::Gauge& virtual_memory_max;
    env::Counter& received;
    env::Counter& sent;
    env::Gauge& start_time;
    env::Gauge& open_fds;
    env::Gauge& max_fds;
    env::Gauge& fd_used;
    env::Gauge& fd_limit;
    env::Gauge& threads;
    env::Gauge& goroutines;
    env::Gauge& allocated;
    env::Gauge& heap_in_use;
    env::Gauge& heap_idle;
    env::Gauge& obtained;
    ProcessUsage before;
  };
  auto series = std::make_shared<Series>(Series{
      metrics.counter("process_cpu_seconds_total", "User and system CPU time in seconds."),
      metrics.gauge("process_resident_memory_bytes", "Resident memory in bytes."),
      metrics.gauge("process_virtual_memory_bytes", "Virtual memory in bytes."),
      metrics.gauge("process_virtual_memory_max_bytes", "Limit of virtual memory in bytes."),
      metrics.counter("process_network_receive_bytes_total", "Bytes received over the network, by the whole host."),
      metrics.counter("process_network_transmit_bytes_total", "Bytes sent over the network, by the whole host."),
      metrics.gauge("process_start_time_seconds", "Unix time at which the process started."),
      metrics.gauge("process_open_fds", "Open file descriptors."),
      metrics.gauge("process_max_fds", "Limit of open file descriptors."),
      metrics.gauge("os_fd_used", "Open file descriptors."),
      metrics.gauge("os_fd_limit", "Limit of open file descriptors."), metrics.gauge("go_threads", "Threads."),
      metrics.gauge("go_goroutines", "Number of threads. Holdfast has no goroutines."),
      metrics.gauge("go_memstats_alloc_bytes", "Bytes allocated and in use."),
      metrics.gauge("go_memstats_heap_inuse_bytes", "Bytes allocated and in use."),
      metrics.gauge("go_memstats_heap_idle_bytes", "Bytes free inside the heap."),
      metrics.gauge("go_memstats_sys_bytes", "Bytes of heap obtained from the system.")});
  metrics.before_render([series] {
    const ProcessUsage usage = read_process_usage();
    series->cpu.add(usage.cpu_seconds - series->before.cpu_seconds);
    series->received.add(static_cast<double>(usage.network_received_bytes) -
                         static_cast<double>(series->before.network_received_bytes));
    series->sent.add(static_cast<double>(usage.network_sent_bytes) -
                     static_cast<double>(series->before.network_sent_bytes));
    series->before = usage;
    series->resident.set(static_cast<double>(usage.resident_bytes));
    series->virtual_memory.set(static_cast<double>(usage.virtual_bytes));
    series->virtual_memory_max.set(static_cast<double>(usage.virtual_bytes_max));
    series->start_time.set(usage.start_unix_seconds);
    for (env::Gauge* gauge : {&series->open_fds, &series->fd_used})
      gauge->set(static_cast<double>(usage.open_descriptors));
    for (env::Gauge* gauge : {&series->max_fds, &series->fd_limit})
      gauge->set(static_cast<double>(usage.descriptors_max));
    for (env::Gauge* gauge : {&series->threads, &series->goroutines}) gauge->set(static_cast<double>(usage.threads));
    const HeapUsage heap = read_heap_usage();
    for (env::Gauge* gauge : {&series->allocated, &series->heap_in_use})
      gauge->set(static_cast<double>(heap.allocated_bytes));
    series->heap_idle.set(
        static_cast<double>(heap.obtained_bytes - std::min(heap.obtained_bytes, heap.allocated_bytes)));
    series->obtained.set(static_cast<double>(heap.obtained_bytes));
  });
}

}  // namespace holdfast::os
