// `top`: shows requests, latency, watchers and leases by key prefix and by client.
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <future>
#include <map>
#include <memory>
#include <set>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/offline/du_command.h"
#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

struct TopOptions {
  bool cluster = false, wide = false;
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
    {"errors", "ERROR/s", TopUnit::per_second, TopIn::both, field_of<&TopRow::errors>},
    {"p50", "P50", TopUnit::microseconds, TopIn::both, field_of<&TopRow::p50_us>, true},
    {"p99", "P99", TopUnit::microseconds, TopIn::both, field_of<&TopRow::p99_us>, true},
    {"watchers", "WATCHES", TopUnit::number, TopIn::both, field_of<&TopRow::watchers>},
    {"leases", "LEASES", TopUnit::number, TopIn::prefixes, field_of<&TopRow::leases>, true},  // all members have all
    {"renewals", "RENEW/s", TopUnit::per_second, TopIn::clients, field_of<&TopRow::lease_renewals>},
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
    const std::string name = escape_controls(row.name());
    auto line = std::ranges::find(lines, name, &TopLine::name);
    if (line == lines.end()) line = lines.insert(line, {name, escape_controls(row.example())});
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
  std::string endpoint;                        // one that has responded
  std::map<std::string, absl::Status> errors;  // by endpoint
  std::vector<holdfastpb::Finding> findings;   // the worst first
  TopTable prefixes{TopIn::prefixes}, clients{TopIn::clients};
};

// Adds one member's findings. For each ID and member, the first response counts that has the evidence.
void add_findings(std::vector<holdfastpb::Finding>& findings, const holdfastpb::TopResponse& response) {
  const auto severity = [](const holdfastpb::Finding& each) { return cluster::parse_severity(each.severity()); };
  std::vector<holdfastpb::Finding> added;
  for (const holdfastpb::Finding& finding : response.findings()) {
    const std::string redacted = cluster::redacted_finding({}, finding.id(), finding.member()).problem;
    std::erase_if(findings, [&](const auto& each) { return each.problem() == redacted; });
    if (std::ranges::none_of(
            findings, [&](const auto& each) { return each.id() == finding.id() && each.member() == finding.member(); }))
      added.push_back(finding);
  }
  for (const holdfastpb::Finding& finding : added)
    findings.insert(std::ranges::upper_bound(findings, severity(finding), {}, severity), finding);
}

std::string findings_text(const std::vector<holdfastpb::Finding>& findings, size_t width) {
  constexpr size_t kLinesMax = 5;
  std::string text;
  for (size_t line = 0; line < findings.size() && findings[line].severity() != "note"; ++line) {
    if (line == kLinesMax) return text + "holdfastctl doctor shows further findings.\n";
    const holdfastpb::Finding& each = findings[line];
    text += fmt::format("{:.{}}\n",
                        escape_controls(fmt::format("{} {}: {}", each.severity(), each.id(), each.problem())), width);
  }
  return text;
}

TopFrame request_frame(CommandContext& session, const std::vector<std::string>& endpoints, env::Duration timeout) {
  std::vector<std::future<absl::StatusOr<holdfastpb::TopResponse>>> responses;
  for (const std::string& endpoint : endpoints) {
    const client::CallOptions options{.timeout = timeout, .endpoint = endpoint};
    responses.push_back(std::async(std::launch::async, [&client = session.client(), options] {
      return client.call(holdfastpb::TopRequest(), options);
    }));
  }
  TopFrame frame;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const auto response = responses[i].get();
    if (!response.ok()) frame.errors[endpoints[i]] = response.status();
    if (!response.ok() || !frame.members.insert(response->member_id()).second) continue;  // it may have several URLs
    frame.endpoint = endpoints[i];
    const double seconds = response->window_ms() / 1e3;
    for (const TopRow& row : response->prefixes()) frame.prefixes.add(row, seconds);
    for (const TopRow& row : response->clients()) frame.clients.add(row, seconds);
    add_findings(frame.findings, *response);
  }
  return frame;
}

std::string top_error(const std::string& endpoint, const absl::Status& status) {
  return escape_controls(endpoint) + ": " +
         (absl::IsUnimplemented(status) ? "only Holdfast members report traffic by prefix and client"
                                        : error_text(status));
}

std::string top_cell(double value, TopUnit unit) {
  if (value == 0) return "-";
  if (unit == TopUnit::bytes_per_second) return human_bytes(static_cast<int64_t>(value));
  if (unit != TopUnit::microseconds)
    return fmt::format("{:.{}f}", value, value < 10 && unit != TopUnit::number ? 1 : 0);
  return value >= 1 ? fmt::format("{:.1f} s", value) : fmt::format("{:.{}f} ms", value * 1e3, value < 0.01 ? 2 : 0);
}

// Keeps the end of a long name, where names differ.
std::string fitted(std::string_view name, size_t width) {
  if (name.size() <= width) return fmt::format("{:<{}}", name, width);
  name.remove_prefix(name.size() - width + 2);
  while (!name.empty() && utf8_length(name) == 0) name.remove_prefix(1);
  return fmt::format("..{:<{}}", name, width - 2);
}

struct TopLayout {
  size_t width = 80;
  size_t order = 0;            // in kTopColumns
  size_t selected = SIZE_MAX;  // among the prefixes
};

std::string as_line(const std::string& text, bool is_selected) {
  return is_selected ? "\x1b[7m" + text + "\x1b[m\n" : text + "\n";
}

std::string top_table_text(const TopTable& table, size_t name_width, const TopLayout& layout) {
  constexpr size_t kCellWidth = 8;
  std::vector<size_t> columns;
  for (size_t i = 0; i < std::size(kTopColumns); ++i) {
    if (!table.has(i)) continue;
    if (name_width + (columns.size() + 1) * kCellWidth <= layout.width)
      columns.push_back(i);
    else if (i == layout.order && !columns.empty())
      columns.back() = i;
  }
  const size_t rest = layout.width - name_width - columns.size() * kCellWidth;
  const auto line_text = [&](std::string_view name, const auto& cell, std::string_view example) {
    std::string text = fitted(name, name_width);
    for (const size_t i : columns) text += fmt::format(" {:>{}}", cell(i), kCellWidth - 1);
    if (table.kind == TopIn::clients && rest > 2 * kCellWidth) text += fmt::format("  {:.{}}", example, rest - 2);
    return text;
  };
  std::string text = "\n" +
                     line_text(
                         table.kind == TopIn::clients ? "CLIENT" : "PREFIX",
                         [](size_t i) { return kTopColumns[i].title; }, "FOR EXAMPLE") +
                     "\n";
  for (size_t row = 0; const TopLine& line : table.lines)
    text +=
        as_line(line_text(
                    line.name, [&](size_t i) { return top_cell(line.values[i], kTopColumns[i].unit); }, line.example),
                table.kind == TopIn::prefixes && row++ == layout.selected);
  return text;
}

std::string top_text(const TopFrame& frame, const TopLayout& layout) {
  std::string text = fmt::format("{} {}, the last 5 to 10 seconds, sorted by {}\n", frame.members.size(),
                                 frame.members.size() == 1 ? "member" : "members", kTopColumns[layout.order].name);
  for (const auto& [endpoint, status] : frame.errors)
    text += fmt::format("{:.{}}\n", top_error(endpoint, status), layout.width);
  text += findings_text(frame.findings, layout.width);
  size_t name_width = std::string_view("PREFIX").size();
  for (const TopTable* table : {&frame.prefixes, &frame.clients})
    for (const TopLine& line : table->lines) name_width = std::max(name_width, line.name.size());
  name_width = std::min(name_width, layout.width * 2 / 5);
  return text + top_table_text(frame.prefixes, name_width, layout) + top_table_text(frame.clients, name_width, layout);
}

std::string top_json(const TopFrame& frame) {
  std::string text = fmt::format(R"({{"members":{},"errors":[)", frame.members.size());
  for (const auto& [endpoint, status] : frame.errors) {
    if (text.back() != '[') text += ',';
    text += json_quote(top_error(endpoint, status));
  }
  text += R"(],"findings":[)";
  for (const holdfastpb::Finding& finding : frame.findings)
    text += (text.back() == '[' ? "" : ",") + json_text(finding, false);
  for (const TopTable* table : {&frame.prefixes, &frame.clients}) {
    text += table->kind == TopIn::clients ? R"(],"clients":[)" : R"(],"prefixes":[)";
    for (const TopLine& line : table->lines) {
      text += text.back() == '[' ? R"({"name":)" : R"(,{"name":)";
      text += json_quote(line.name);
      if (!line.example.empty()) text += R"(,"example":)" + json_quote(line.example);
      for (size_t i = 0; i < line.values.size(); ++i)
        if (table->has(i)) text += fmt::format(R"(,"{}":{:.9g})", kTopColumns[i].name, line.values[i]);
      text += '}';
    }
  }
  return escape_json_controls(text + "]}\n");
}

winsize screen_size() {
  winsize size{};
  if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0) return {.ws_row = 24, .ws_col = 80};
  return {.ws_row = std::max<uint16_t>(size.ws_row, 8), .ws_col = std::max<uint16_t>(size.ws_col, 50)};
}

TopFrame sorted_frame(TopFrame frame, size_t order, uint64_t limit) {
  for (TopTable* table : {&frame.prefixes, &frame.clients}) {
    std::ranges::stable_sort(table->lines, std::greater(), [&](const TopLine& line) { return line.values[order]; });
    if (limit > 0 && table->lines.size() > limit) table->lines.resize(limit);
  }
  return frame;
}

// Unlike write(), passes escape sequences to the terminal.
void draw(std::string_view text) {
  if (std::fwrite(text.data(), 1, text.size(), stdout) != text.size() || std::fflush(stdout) != 0)
    std::_Exit(cli::kExitOutput);
}

// Shows the frames in a terminal, and handles keystrokes. Requests are counted only by short prefixes, so within one,
// it shows how fast the revisions of each nested prefix grow.
class TopScreen {
 public:
  TopScreen(CommandContext& session, const TopOptions& options, size_t order)
      : session_(session), options_(options), order_(order) {}
  ~TopScreen() { draw(kClearLine); }

  // Returns false if the user quits.
  bool show(TopFrame frame, env::Duration time) {
    frame_ = std::move(frame);
    read_prefix();
    for (const auto end = session_.client().now() + time;;) {
      constexpr const char* kClearScreen = "\x1b[H\x1b[J";
      const winsize size = screen_size();
      draw(kClearScreen + (path_.empty() ? traffic_text(size) : prefix_text(size)) +
           (keyboard_.is_active() ? "q quit  s sort  arrows move  Enter open  Esc back\r" : ""));
      const char key = keyboard_.next(end - session_.client().now());
      if (key == 'q') return false;
      follow(key);
      if (session_.client().now() >= end) return true;
    }
  }

 private:
  static constexpr const char* kClearLine = "\r\x1b[K";
  static constexpr std::string_view kPrefixTitles[] = {"CHANGE/s", "TOTAL", "HISTORY", "KEYS"};
  struct PrefixLine {
    std::string name;
    int64_t revisions;
    std::array<double, std::size(kPrefixTitles)> values;
  };

  void follow(char key) {
    size_t& order = path_.empty() ? order_ : prefix_order_;
    const size_t columns = path_.empty() ? std::size(kTopColumns) : std::size(kPrefixTitles);
    if (key == 's' || key == 'S') order = (order + (key == 's' ? 1 : columns - 1)) % columns;
    const size_t row = selected_row();
    if (key == 'j' && row + 1 < names_.size()) selected_ = names_[row + 1];
    if (key == 'k' && row > 0) selected_ = names_[row - 1];
    const bool opens = (key == '\n' || key == 'l') && !names_.empty() &&
                       (path_.empty() || (names_[row].ends_with('/') && names_[row] != path_.back()));
    const bool closes = (key == '\x1b' || key == '\x7f' || key == 'h') && !path_.empty();
    if (opens) path_.push_back(names_[row]);
    if (closes) {
      selected_ = path_.back();
      path_.pop_back();
    }
    if (!opens && !closes) return;
    prefix_lines_.clear();
    read_prefix();
  }

  size_t selected_row() const {
    const auto found = std::ranges::find(names_, selected_);
    return found == names_.end() ? 0 : static_cast<size_t>(found - names_.begin());
  }

  void read_prefix() {
    if (path_.empty()) return;
    std::string prefix;  // "(other)" and "(no prefix)" open all keys
    if (path_.back().ends_with('/')) prefix = parse_printed(path_.back());
    const auto usage =
        session_.client().call(utl::DuOptions{1, 1000, 0}.request(prefix), session_.short_call(frame_.endpoint));
    prefix_error_ = usage.status();
    const auto last = std::exchange(prefix_time_, session_.client().now());
    const std::vector<PrefixLine> before = std::exchange(prefix_lines_, {});
    if (!usage.ok()) return;
    for (const holdfastpb::UsageRow& row : usage->rows()) {
      const std::string name = printable_text(row.name());
      const auto old = std::ranges::find(before, name, &PrefixLine::name);
      const int64_t changes = old == before.end() ? 0 : std::max<int64_t>(row.revisions() - old->revisions, 0);
      prefix_lines_.push_back({name,
                               row.revisions(),
                               {static_cast<double>(changes) / env::in_seconds(prefix_time_ - last),
                                static_cast<double>(row.live_bytes() + row.history_bytes()),
                                static_cast<double>(row.history_bytes()), static_cast<double>(row.keys())}});
    }
  }

  std::string traffic_text(const winsize& size) {
    TopFrame frame = sorted_frame(frame_, order_, options_.limit);
    const size_t headings = 6 + frame.errors.size() +
                            static_cast<size_t>(std::ranges::count(findings_text(frame.findings, size.ws_col), '\n'));
    auto &prefixes = frame.prefixes.lines, &clients = frame.clients.lines;
    while (prefixes.size() + clients.size() > 2 && prefixes.size() + clients.size() + headings > size.ws_row)
      (prefixes.size() > clients.size() ? prefixes : clients).pop_back();
    names_.clear();
    for (const TopLine& line : prefixes) names_.push_back(line.name);
    return top_text(frame, {size.ws_col, order_, keyboard_.is_active() ? selected_row() : SIZE_MAX});
  }

  std::string prefix_text(const winsize& size) {
    std::ranges::stable_sort(prefix_lines_, std::greater(),
                             [this](const PrefixLine& line) { return line.values[prefix_order_]; });
    names_.clear();
    for (const PrefixLine& line : prefix_lines_) names_.push_back(line.name);
    const size_t height = size.ws_row - 4, first = selected_row() / height * height;
    const size_t width = size.ws_col - 9 * std::size(kPrefixTitles);
    std::string text = fmt::format(
        "The largest prefixes and keys, sorted by {}\n{:.{}}\n{}{:>9}\n", kPrefixTitles[prefix_order_],
        prefix_error_.ok() ? "" : error_text(prefix_error_), size.ws_col,
        fitted(path_.back().ends_with('/') ? path_.back() : "(all keys)", width), fmt::join(kPrefixTitles, ""));
    for (size_t row = first; row < std::min(first + height, names_.size()); ++row) {
      const auto [changes, total, history, keys] = prefix_lines_[row].values;
      text += as_line(
          fmt::format("{}{:>9}{:>9}{:>9}{:>9.0f}", fitted(names_[row], width), top_cell(changes, TopUnit::per_second),
                      human_bytes(static_cast<int64_t>(total)), human_bytes(static_cast<int64_t>(history)), keys),
          row == selected_row());
    }
    return text;
  }

  CommandContext& session_;
  const TopOptions& options_;
  Keyboard keyboard_;
  // Created before the client's threads.
  const Interruption interruption_{[this] {
    keyboard_.restore();
    draw(kClearLine);
    _exit(128 + SIGINT);
  }};
  size_t order_, prefix_order_ = 0;
  TopFrame frame_;
  // All names are escaped.
  std::vector<std::string> path_;   // the prefixes that were opened
  std::vector<std::string> names_;  // on the screen
  std::string selected_;
  std::vector<PrefixLine> prefix_lines_;
  absl::Status prefix_error_;
  std::chrono::nanoseconds prefix_time_{};
};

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
  const bool live = format == Format::simple && !options.wide && options.count != 1 && isatty(STDOUT_FILENO) == 1;
  const uint64_t count = options.count > 0 ? options.count : live ? UINT64_MAX : 1;
  std::optional<TopScreen> screen;
  if (live) screen.emplace(session, options, order);
  const std::vector<std::string> endpoints = session.endpoints(options.cluster);

  for (uint64_t shown = 0; shown < count; ++shown) {
    if (shown > 0 && !live) wait_for(options.interval);
    // Keystrokes aren't handled during this request, which waits even for a member that is down.
    const bool hurries = live && shown > 0 && !session.is_set("command-timeout");
    TopFrame frame =
        request_frame(session, endpoints, hurries ? std::chrono::seconds(1) : session.options().command_timeout);
    if (shown == 0 && frame.members.empty() && !frame.errors.empty()) {
      const auto& [endpoint, status] = *frame.errors.begin();
      if (absl::IsUnimplemented(status)) throw cli::Exit{cli::kExitError, top_error(endpoint, status), ""};
      session.fail(status);
    }
    if (screen) {
      if (!screen->show(std::move(frame), shown + 1 < count ? options.interval : env::Duration())) return;
      continue;
    }
    constexpr size_t kAnyWidth = 1000;
    frame = sorted_frame(std::move(frame), order, options.limit);
    write(format == Format::json ? top_json(frame)
                                 : top_text(frame, {options.wide ? kAnyWidth : screen_size().ws_col, order}));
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
      .description =
          "Show the busiest key prefixes and clients, summed over the endpoints. In a terminal, the tables refresh "
          "until you press q. Press s or S to change the sort order, the arrow keys to select a prefix, and Enter to "
          "open it. If authentication is enabled, you need the root role.",
      .group = kClusterGroup,
      .flags = {{"cluster", &options->cluster, "use all endpoints from the cluster member list"},
                {"count", &options->count, "exit after `N` updates (default: never in a terminal, otherwise 1)", 'n'},
                {"interval", &options->interval, "time between updates"},
                {"limit", &options->limit, "show at most `N` prefixes and clients"},
                {"wide", &options->wide, "print all columns and full names, without interactive controls"},
                std::move(sort)},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (!arguments.empty()) refuse_arguments("top takes no arguments");
        show_top(session, *options);
      }};
}

}  // namespace holdfast::ctl
