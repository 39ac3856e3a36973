// `top`: shows requests, latency, watchers and leases by key prefix and by client.
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <future>
#include <map>
#include <memory>
#include <set>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/text.h"
#include "fmt/format.h"
#include "json/reader.h"

namespace holdfast::ctl {

namespace {

struct TopOptions {
  bool cluster = false;
  env::Duration interval = std::chrono::seconds(2);
  uint64_t count = 0;
  uint64_t limit = 0;
  std::string sort = "requests";
};

using TopRow = holdfastpb::TopResponse::Row;

struct TopColumn {
  enum class Unit : uint8_t { per_second, bytes_per_second, microseconds, number };
  enum class In : uint8_t { both, prefixes, clients };
  std::string_view name;  // for --sort and JSON
  std::string_view title;
  Unit unit;
  In in;
  uint64_t (*value)(const TopRow&);
  bool is_maximum = false;  // of the members' values; otherwise their sum
};

template <auto kGetter>
uint64_t field_of(const TopRow& row) {
  return (row.*kGetter)();
}

using TopUnit = TopColumn::Unit;
using TopIn = TopColumn::In;
// A narrow terminal loses the last ones.
constexpr TopColumn kTopColumns[] = {
    {"requests", "REQ/s", TopUnit::per_second, TopIn::both, field_of<&TopRow::requests>},
    {"writes", "WRITE/s", TopUnit::per_second, TopIn::both, field_of<&TopRow::writes>},
    {"p50", "P50", TopUnit::microseconds, TopIn::both, field_of<&TopRow::p50_us>, true},
    {"p99", "P99", TopUnit::microseconds, TopIn::both, field_of<&TopRow::p99_us>, true},
    {"watchers", "WATCHES", TopUnit::number, TopIn::both, field_of<&TopRow::watchers>},
    {"leases", "LEASES", TopUnit::number, TopIn::prefixes, field_of<&TopRow::leases>, true},  // all members have all
    {"renewals", "RENEW/s", TopUnit::per_second, TopIn::clients, field_of<&TopRow::lease_renewals>},
    {"errors", "ERROR/s", TopUnit::per_second, TopIn::both, field_of<&TopRow::errors>},
    {"bytes", "BYTES/s", TopUnit::bytes_per_second, TopIn::both, field_of<&TopRow::bytes>},
    {"slow", "SLOW", TopUnit::number, TopIn::both, field_of<&TopRow::slow_watchers>},
    {"grants", "GRANT/s", TopUnit::per_second, TopIn::clients, field_of<&TopRow::lease_grants>},
};

struct TopLine {
  std::string name, example;
  std::array<double, std::size(kTopColumns)> values{};  // latencies in seconds
};

struct TopTable {
  TopIn kind;
  std::vector<TopLine> lines;

  bool has(size_t column) const { return kTopColumns[column].in == TopIn::both || kTopColumns[column].in == kind; }
  void add(const TopRow& row, double seconds) {
    auto line = std::ranges::find(lines, row.name(), &TopLine::name);
    if (line == lines.end()) line = lines.insert(line, {row.name(), row.example()});
    for (size_t i = 0; i < line->values.size(); ++i) {
      const TopColumn& column = kTopColumns[i];
      const double divisor = column.unit == TopUnit::number ? 1 : column.unit == TopUnit::microseconds ? 1e6 : seconds;
      const double value = static_cast<double>(column.value(row)) / divisor;
      line->values[i] = column.is_maximum ? std::max(line->values[i], value) : line->values[i] + value;
    }
  }
};

struct TopFrame {
  std::set<uint64_t> members;
  std::map<std::string, absl::Status> errors;  // by endpoint
  TopTable prefixes{TopIn::prefixes}, clients{TopIn::clients};
};

TopFrame ask_for_frame(CommandContext& session, const std::vector<std::string>& endpoints) {
  std::vector<std::future<absl::StatusOr<holdfastpb::TopResponse>>> answers;
  for (const std::string& endpoint : endpoints) {
    const client::CallOptions options{.timeout = session.options().command_timeout, .endpoint = endpoint};
    answers.push_back(std::async(std::launch::async, [&client = session.client(), options] {
      return client.call(holdfastpb::TopRequest(), options);
    }));
  }
  TopFrame frame;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const auto answer = answers[i].get();
    if (!answer.ok()) frame.errors[endpoints[i]] = answer.status();
    if (!answer.ok() || !frame.members.insert(answer->member_id()).second) continue;  // it may have several URLs
    const double seconds = answer->window_ms() / 1e3;
    for (const TopRow& row : answer->prefixes()) frame.prefixes.add(row, seconds);
    for (const TopRow& row : answer->clients()) frame.clients.add(row, seconds);
  }
  return frame;
}

std::string top_error(const std::string& endpoint, const absl::Status& status) {
  return endpoint + ": " +
         (absl::IsUnimplemented(status) ? "only members of Holdfast count by prefix and client" : error_text(status));
}

std::string top_cell(double value, TopUnit unit) {
  if (value == 0) return "-";
  if (unit == TopUnit::bytes_per_second) return human_bytes(static_cast<int64_t>(value));
  if (unit != TopUnit::microseconds)
    return fmt::format("{:.{}f}", value, value < 10 && unit != TopUnit::number ? 1 : 0);
  return value >= 1 ? fmt::format("{:.1f} s", value) : fmt::format("{:.{}f} ms", value * 1e3, value < 0.01 ? 2 : 0);
}

std::string top_table_text(const TopTable& table, size_t name_width, size_t width) {
  constexpr size_t kCellWidth = 8;
  const auto line_text = [&](std::string_view name, const auto& cell, std::string_view example) {
    std::string text = fmt::format("{0:<{1}.{1}}", name, name_width);
    size_t used = name_width;
    for (size_t i = 0; i < std::size(kTopColumns); ++i)
      if (table.has(i) && (used += kCellWidth) <= width) text += fmt::format(" {:>{}}", cell(i), kCellWidth - 1);
    if (table.kind == TopIn::clients && used + 2 * kCellWidth < width)
      text += fmt::format("  {:.{}}", example, width - used - 2);
    return text + "\n";
  };
  std::string text = "\n" + line_text(
                                table.kind == TopIn::clients ? "CLIENT" : "PREFIX",
                                [](size_t i) { return kTopColumns[i].title; }, "FOR EXAMPLE");
  for (const TopLine& line : table.lines)
    text += line_text(line.name, [&](size_t i) { return top_cell(line.values[i], kTopColumns[i].unit); }, line.example);
  return text;
}

std::string top_text(const TopFrame& frame, const TopOptions& options, size_t width) {
  std::string text = fmt::format("{} {}, the last 5 to 10 seconds, sorted by {}\n", frame.members.size(),
                                 frame.members.size() == 1 ? "member" : "members", options.sort);
  for (const auto& [endpoint, status] : frame.errors)
    text += fmt::format("{:.{}}\n", top_error(endpoint, status), width);
  size_t name_width = std::string_view("PREFIX").size();
  for (const TopTable* table : {&frame.prefixes, &frame.clients})
    for (const TopLine& line : table->lines) name_width = std::max(name_width, line.name.size());
  name_width = std::min(name_width, width * 2 / 5);
  return text + top_table_text(frame.prefixes, name_width, width) + top_table_text(frame.clients, name_width, width);
}

std::string top_json(const TopFrame& frame) {
  std::string text = fmt::format(R"({{"members":{},"errors":[)", frame.members.size());
  for (const auto& [endpoint, status] : frame.errors) {
    if (text.back() != '[') text += ',';
    json::append_string(text, top_error(endpoint, status));
  }
  for (const TopTable* table : {&frame.prefixes, &frame.clients}) {
    text += table->kind == TopIn::clients ? R"(],"clients":[)" : R"(],"prefixes":[)";
    for (const TopLine& line : table->lines) {
      text += text.back() == '[' ? R"({"name":)" : R"(,{"name":)";
      json::append_string(text, line.name);
      if (!line.example.empty()) json::append_string(text += R"(,"example":)", line.example);
      for (size_t i = 0; i < line.values.size(); ++i)
        if (table->has(i)) text += fmt::format(R"(,"{}":{:.9g})", kTopColumns[i].name, line.values[i]);
      text += '}';
    }
  }
  return text + "]}\n";
}

// Replaces what the terminal shows by as much of the frame as fits.
void draw_top(TopFrame frame, const TopOptions& options) {
  winsize size{};
  if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0) size = {.ws_row = 24, .ws_col = 80};
  const size_t headings = 6 + frame.errors.size();
  auto &prefixes = frame.prefixes.lines, &clients = frame.clients.lines;
  while (prefixes.size() + clients.size() > 2 && prefixes.size() + clients.size() + headings > size.ws_row)
    (prefixes.size() > clients.size() ? prefixes : clients).pop_back();
  constexpr const char* kClearScreen = "\x1b[H\x1b[J";
  write(kClearScreen + top_text(frame, options, size.ws_col));
}

std::vector<std::string> top_column_names() {
  std::vector<std::string> names;
  for (const TopColumn& column : kTopColumns) names.emplace_back(column.name);
  return names;
}

void show_top(CommandContext& session, const TopOptions& options) {
  const Format format = session.format();
  if (format != Format::simple && format != Format::json) refuse_format(format);
  const auto order = static_cast<size_t>(std::ranges::find(kTopColumns, options.sort, &TopColumn::name) - kTopColumns);
  if (order == std::size(kTopColumns))
    refuse_arguments(fmt::format("--sort must be one of {}", fmt::join(top_column_names(), ", ")));
  if (options.interval < std::chrono::milliseconds(100)) refuse_arguments("--interval must be at least 100ms");
  const bool live = format == Format::simple && options.count != 1 && isatty(STDOUT_FILENO) == 1;
  const uint64_t count = options.count > 0 ? options.count : live ? UINT64_MAX : 1;
  const std::vector<std::string> endpoints = session.endpoints(options.cluster);

  for (uint64_t shown = 0; shown < count; ++shown) {
    if (shown > 0) wait_for(options.interval);
    TopFrame frame = ask_for_frame(session, endpoints);
    if (shown == 0 && frame.members.empty() && !frame.errors.empty()) {
      const auto& [endpoint, status] = *frame.errors.begin();
      if (absl::IsUnimplemented(status)) throw cli::Exit{cli::kExitError, top_error(endpoint, status), ""};
      session.fail(status);
    }
    for (TopTable* table : {&frame.prefixes, &frame.clients}) {
      std::ranges::stable_sort(table->lines, std::greater(), [&](const TopLine& line) { return line.values[order]; });
      if (options.limit > 0 && table->lines.size() > options.limit) table->lines.resize(options.limit);
    }
    constexpr size_t kAnyWidth = 1000;
    if (live) {
      draw_top(std::move(frame), options);
    } else {
      write(format == Format::json ? top_json(frame) : top_text(frame, options, kAnyWidth));
    }
  }
}

}  // namespace

cli::Command top_command(CommandContext& session) {
  const auto options = std::make_shared<TopOptions>();
  cli::Flag sort("sort", &options->sort, fmt::format("`COLUMN` to sort by: {}", fmt::join(top_column_names(), ", ")));
  sort.choices = top_column_names();
  return {
      .usage = "top [options]",
      .summary = "Show requests, latency, watchers and leases by prefix and by client",
      .description = R"(Show the busiest key prefixes and clients of the endpoints, added up. In a terminal, the
tables are updated until you press Ctrl-C. With authentication, this needs the role root.)",
      .group = kClusterGroup,
      .flags = {{"cluster", &options->cluster, "use all endpoints from the cluster member list"},
                {"count", &options->count, "end after `N` updates (default: never in a terminal, otherwise 1)", 'n'},
                {"interval", &options->interval, "time between updates"},
                {"limit", &options->limit, "show at most `N` prefixes and clients"},
                std::move(sort)},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (!arguments.empty()) refuse_arguments("top takes no arguments");
        show_top(session, *options);
      }};
}

}  // namespace holdfast::ctl
