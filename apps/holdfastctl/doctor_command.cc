#include <algorithm>
#include <ctime>
#include <map>
#include <memory>
#include <set>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/url.h"
#include "config/settings_report.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"
#include "http/gzip.h"
#include "json/reader.h"
#include "os/posix_file_system.h"

namespace holdfast::ctl {

namespace {

// Returns what is protected and what is open: one line, unless the members differ. etcd members don't report this.
std::vector<std::string> protection_lines(const doctor::ClusterReport& report) {
  if (!report.error.ok()) return {};
  std::map<std::string, std::vector<std::string>> members;
  for (const doctor::MemberReport& member : report.members) {
    const auto is_plain = [](const std::string& url) { return split_url(url).scheme == "http"; };
    const std::string unknown = std::ranges::any_of(member.member.peerurls(), is_plain)
                                    ? "open: peer port (no TLS); not checked: the rest"
                                    : "not checked";
    const std::string& text = member.inspection.protection();
    members[text.empty() ? unknown : text].push_back(member.name());
  }
  std::vector<std::string> lines;
  lines.reserve(members.size());
  for (const auto& [text, names] : members)
    lines.push_back(fmt::format("Security of {}: {}", fmt::join(names, ", "), text));
  return lines;
}

std::string to_json(const doctor::ClusterReport& report, const std::vector<doctor::Finding>& findings) {
  std::string text = "{\"findings\":[";
  for (const doctor::Finding& finding : findings) {
    if (&finding != &findings.front()) text += ',';
    text += '{';
    for (const auto& [name, value] :
         {std::pair<std::string_view, std::string_view>{"severity", name_of(finding.severity)},
          {"id", finding.id},
          {"member", finding.member},
          {"problem", finding.problem},
          {"meaning", finding.meaning},
          {"advice", finding.advice}}) {
      if (text.back() != '{') text += ',';
      json::append_string(text, name);
      text += ':';
      json::append_string(text, value);
    }
    text += '}';
  }
  json::append_strings(text.append("],\"security\":"), protection_lines(report));
  return text + "}\n";
}

std::string to_text(const doctor::ClusterReport& report, const std::vector<doctor::Finding>& findings) {
  std::string text;
  std::set<std::string_view> shown;  // all members may have the same problem with a prefix
  for (const doctor::Finding& finding : findings)
    if (shown.insert(finding.problem).second)
      text += fmt::format("{}: {} [{}]\n  {}\n  {}\n", name_of(finding.severity), finding.problem, finding.id,
                          finding.meaning, finding.advice);
  if (findings.empty())
    text = fmt::format("Checked {} and found no problem.\n",
                       report.members.size() == 1 ? "1 member" : fmt::format("{} members", report.members.size()));
  for (const std::string& line : protection_lines(report)) text += line + "\n";
  return text;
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
  const bool has_service = std::ranges::any_of(report.members, &doctor::MemberReport::serves);
  std::vector<std::string> endpoints;
  for (const doctor::MemberReport& member : report.members)
    if (member.responds() && !member.member.islearner() && (member.serves() || !has_service))
      endpoints.push_back(member.endpoint);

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
  const auto flood_rate = std::make_shared<uint64_t>(doctor::kDefaultFloodRate);
  return {
      .usage = "doctor [options]",
      .summary = "Find out what is wrong with the cluster, and what helps",
      .description =
          R"(Ask all members for their state, and show what is wrong, what it means and what helps, the worst first.
This changes no data; members of Holdfast measure their disk with a temporary file of 80 KiB.
The exit code is 1 for a critical finding or a warning. --write-out=json serves scripts.)",
      .group = kClusterGroup,
      .flags = {{"bundle", bundle.get(),
                 "also write versions, settings, metrics and logs to `FILE` (.tar.gz), for support"},
                {"flood-rate", flood_rate.get(),
                 "report a client that sends `N` requests a second, and more than all others"}},
      .run = [&session, bundle, flood_rate](const cli::Arguments&) { examine_cluster(session, *bundle, *flood_rate); }};
}

}  // namespace holdfast::ctl
