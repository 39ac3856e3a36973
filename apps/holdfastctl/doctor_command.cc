#include <algorithm>
#include <ctime>
#include <map>
#include <memory>
#include <set>

#include "absl/strings/str_split.h"
#include "apps/console/console_files.h"
#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/url.h"
#include "config/settings_report.h"
#include "doctor/diagnosis.h"
#include "doctor/survey_rules.h"
#include "fmt/format.h"
#include "http/gzip.h"
#include "json/reader.h"
#include "os/posix_file_system.h"

namespace holdfast::ctl {

namespace {

// Returns the member names for each distinct security summary. etcd members don't report one.
std::map<std::string, std::multiset<std::string>> security_summaries(const doctor::ClusterReport& report) {
  if (!report.error.ok()) return {};
  std::map<std::string, std::multiset<std::string>> members;
  for (const doctor::MemberReport& member : report.members) {
    const auto is_plain = [](const std::string& url) { return split_url(url).scheme == "http"; };
    const std::string unknown = std::ranges::any_of(member.member.peerurls(), is_plain)
                                    ? "Peer TLS: off; Other settings: not checked"
                                    : "Settings: not checked";
    const std::string& text = member.inspection.protection();
    members[text.empty() ? unknown : text].insert(member.name());
  }
  return members;
}

std::string security_tables(const doctor::ClusterReport& report) {
  std::string text;
  for (const auto& [summary, names] : security_summaries(report)) {
    text += fmt::format("\nSecurity ({})\n", fmt::join(names, ", "));
    for (const absl::string_view row : absl::StrSplit(summary, "; ")) {
      const std::pair<std::string, std::string> cells = absl::StrSplit(row, absl::MaxSplits(": ", 1));
      text += fmt::format("  {:14}  {}\n", escape_controls(cells.first), escape_controls(cells.second));
    }
  }
  return text;
}

std::string to_json(const doctor::ClusterReport& report, const std::vector<doctor::Finding>& findings) {
  std::string text = "{\"findings\":[";
  for (const doctor::Finding& finding : findings) {
    if (&finding != &findings.front()) text += ',';
    text += '{';
    const std::string runbook = "runbooks.md#" + finding.id;
    for (const auto& [name, value] :
         {std::pair<std::string_view, std::string_view>{"severity", name_of(finding.severity)},
          {"id", finding.id},
          {"member", finding.member},
          {"problem", finding.problem},
          {"meaning", finding.meaning},
          {"advice", finding.advice},
          {"runbook", runbook}}) {
      if (text.back() != '{') text += ',';
      text += json_quote(name) + ':' + json_quote(value);
    }
    text += '}';
  }
  std::vector<std::string> security;
  for (const auto& [summary, names] : security_summaries(report))
    security.push_back(fmt::format("Security of {}: {}", fmt::join(names, ", "), summary));
  json::append_strings(text.append("],\"security\":"), security);
  return escape_json_controls(text + "}\n");
}

std::string to_text(const doctor::ClusterReport& report, const std::vector<doctor::Finding>& findings) {
  std::string text;
  std::set<std::string_view> shown;  // all members may have the same problem with a prefix
  for (const doctor::Finding& finding : findings)
    if (shown.insert(finding.problem).second)
      text += fmt::format("{}{}: {} [{}]\n  Impact:  {}\n  Fix:     {}\n  Runbook: holdfastctl doctor --explain={}\n",
                          text.empty() ? "" : "\n", name_of(finding.severity), escape_controls(finding.problem),
                          escape_controls(finding.id), escape_controls(finding.meaning),
                          escape_controls(finding.advice), shell_quote(finding.id));
  if (findings.empty())
    text = fmt::format("Checked {} and found no problems.\n",
                       report.members.size() == 1 ? "1 member" : fmt::format("{} members", report.members.size()));
  return text + security_tables(report);
}

void print_runbook(const std::string& name) {
  const std::string_view runbook = app::find_runbook(name);
  if (runbook.empty())
    throw cli::Exit{cli::kExitError, fmt::format("there is no runbook for {}", quote_text(name)),
                    "Pass a finding ID such as member-down, or an alert name such as EtcdNoLeader."};
  write(std::string(runbook));
}

// A file in tar's format (POSIX ustar): a header of 512 bytes, and the content in blocks of that size.
void append_to_archive(std::string& archive, const std::string& path, std::string_view content) {
  constexpr size_t kBlock = 512;
  std::string header = path.substr(0, 100);
  header.resize(100);
  header += fmt::format("{:07o}", 0600) + '\0' + fmt::format("{:07o}", 0) + '\0' + fmt::format("{:07o}", 0) + '\0' +
            fmt::format("{:011o}", content.size()) + '\0' + fmt::format("{:011o}", std::time(nullptr)) + '\0' +
            std::string(8, ' ') + '0';
  header.resize(257);
  header += "ustar" + std::string(1, '\0') + "00";
  header.resize(kBlock);
  unsigned sum = 0;
  for (const char c : header) sum += static_cast<unsigned char>(c);
  header.replace(148, 8, fmt::format("{:06o}", sum) + '\0' + ' ');
  archive += header;
  archive += content;
  archive.resize((archive.size() + kBlock - 1) / kBlock * kBlock);
}

std::string versions_text(const doctor::ClusterReport& report) {
  std::string text = fmt::format("holdfastctl: {}\n", config::kHoldfastVersion);
  for (const doctor::MemberReport& member : report.members) {
    const std::string& own = member.inspection.version();
    text += fmt::format("{}: {}{}\n", member.name(), own.empty() ? "" : "Holdfast " + own + ", ",
                        member.responds() ? "API " + member.status.version() : "unknown");
  }
  return text;
}

std::string measurements_json(const doctor::MemberReport& member) {
  return fmt::format(R"({{"clock_ahead_seconds":{},"disk_sync_microseconds":[{}]}})",
                     member.clock_ahead ? fmt::format("{:.6f}", *member.clock_ahead) : "null",
                     fmt::join(member.inspection.sync_us(), ","));
}

// Writes everything that was collected into one archive for support. It has no values or secrets, but the server log
// and the counts name keys, users and addresses.
void write_bundle(const std::string& path, const doctor::ClusterReport& report,
                  const std::vector<doctor::Finding>& findings) {
  std::string archive;
  append_to_archive(archive, "report.txt", to_text(report, findings));
  append_to_archive(archive, "report.json", to_json(report, findings));
  append_to_archive(archive, "versions.txt", versions_text(report));
  for (const doctor::MemberReport& member : report.members) {
    const std::string directory = report.error.ok() ? fmt::format("{:x}/", member.member.id())
                                                    : fmt::format("endpoint-{}/", &member - report.members.data() + 1);
    append_to_archive(archive, directory + "member.json", json_text(member.member, true) + "\n");
    append_to_archive(archive, directory + "status.json", json_text(member.status, true) + "\n");
    append_to_archive(archive, directory + "metrics.txt", member.metrics_page);
    append_to_archive(archive, directory + "measurements.json", measurements_json(member) + "\n");
    if (member.inspection.version().empty()) continue;
    append_to_archive(archive, directory + "settings.txt", member.inspection.settings());
    append_to_archive(archive, directory + "log.txt", member.inspection.log());
    append_to_archive(archive, directory + "top.json", json_text(member.top, false) + "\n");
  }
  archive.append(1024, '\0');
  if (const absl::Status status = os::write_private_file(path, http::gzip(archive)); !status.ok())
    throw cli::Exit{cli::kExitError, fmt::format("can't write {} ({})", path, message(status)), ""};
}

doctor::AdviceCommand advice_command_of(CommandContext& session, const doctor::ClusterReport& report) {
  const std::vector<std::string> endpoints = doctor::endpoints_for_advice(report);
  return {session.program(), session.connection_flags(), fmt::format("{}", fmt::join(endpoints, ",")),
          !variable_for("endpoints").empty()};
}

void examine_cluster(CommandContext& session, const std::string& bundle, uint64_t flood_rate) {
  const Format format = session.format();
  if (format != Format::simple && format != Format::json) refuse_format(format);
  const doctor::ClusterReport report = collect_report(session);
  const std::vector<doctor::Finding> findings =
      doctor::diagnose(report, advice_command_of(session, report), flood_rate);
  write(format == Format::json ? to_json(report, findings) : to_text(report, findings));
  if (!bundle.empty()) write_bundle(bundle, report, findings);
  if (!findings.empty() && findings.front().severity <= doctor::Severity::warning)
    throw cli::Exit{cli::kExitError, "", ""};
}

}  // namespace

std::string quick_diagnosis_json(CommandContext& session) {
  const doctor::ClusterReport report = inspect_members(session);
  return to_json(report, doctor::diagnose(report, advice_command_of(session, report)));
}

cli::Command doctor_command(CommandContext& session) {
  const auto bundle = std::make_shared<std::string>();
  const auto explain = std::make_shared<std::string>();
  const auto flood_rate = std::make_shared<uint64_t>(doctor::kDefaultFloodRate);
  return {.usage = "doctor [options]",
          .summary = "Diagnose cluster problems and suggest fixes",
          .description =
              R"(Check all members, and list each finding with its impact and a fix, most severe first.
Doctor changes no data. Holdfast members measure fsync latency with an 80 KiB temporary file.
The exit status is 1 if there is a critical finding or a warning. For scripts, use --write-out=json.)",
          .group = kClusterGroup,
          .flags = {{"bundle", bundle.get(),
                     "also write versions, settings, metrics and logs to `FILE` (.tar.gz), for support"},
                    {"explain", explain.get(), "print the runbook for a finding or alert `NAME`, without connecting"},
                    {"flood-rate", flood_rate.get(),
                     "report a client that sends `N` requests per second and over half of all requests"}},
          .run = [&session, bundle, explain, flood_rate](const cli::Arguments&) {
            if (!explain->empty()) return print_runbook(*explain);
            examine_cluster(session, *bundle, *flood_rate);
          }};
}

}  // namespace holdfast::ctl
