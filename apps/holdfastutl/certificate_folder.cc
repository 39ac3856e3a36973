#include "apps/holdfastutl/certificate_folder.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <set>
#include <utility>

#include "base/errors.h"
#include "base/text.h"
#include "cli/command_tree.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::utl {

namespace {

constexpr const char* kKinds[] = {"clients", "peers"};
constexpr int64_t kDaySeconds = 24 * 3600, kAuthorityDays = 3650;
constexpr int64_t kClockSkewSeconds = 3600;  // certificates begin this much earlier

[[noreturn]] void refuse(std::string error, std::string advice = "") {
  throw cli::Exit{cli::kExitError, std::move(error), std::move(advice)};
}

// A member may use the file where it is, so the file keeps its owner.
void write_for_holder(const std::string& path, std::string_view bytes) {
  struct stat before{};
  const bool existed = lstat(path.c_str(), &before) == 0;
  expect(os::write_private_file(path, bytes));
  if (existed && before.st_uid != geteuid() && lchown(path.c_str(), before.st_uid, before.st_gid) != 0)
    expect(os::errno_status(errno, "chown", path));
}

std::string day_of(int64_t unix_seconds) { return utc_text(unix_seconds * 1'000'000'000).substr(0, 10); }

}  // namespace

CertificateFolder::CertificateFolder(Console& console, std::string path, int64_t days)
    : console_(console), path_(std::move(path)), now_(console.clock.unix_nanoseconds() / 1'000'000'000), days_(days) {
  load_authorities();
}

std::string CertificateFolder::read(const std::string& path) {
  constexpr uint64_t kFileBytesMax = 1 << 20;
  auto text = env::read_file(console_.files, path, kFileBytesMax);
  expect(text.status());
  return *std::move(text);
}

tls::CertificateContent CertificateFolder::content_of(const std::string& path) {
  auto content = tls::read_certificate(read(path));
  if (!content.ok()) refuse(fmt::format("{}: {}", path, message(content.status())));
  return *std::move(content);
}

void CertificateFolder::load_authorities() {
  const auto names = console_.files.list(path_ + "/ca");
  if (!absl::IsNotFound(names.status())) expect(names.status());
  for (const std::string kind : kKinds) {
    std::vector<Authority>& found = authorities_[kind] = {};
    for (const std::string& name : names.value_or(std::vector<std::string>())) {
      if (!name.starts_with(kind + "-") || !name.ends_with(".pem")) continue;
      const auto generation = cli::parse_int(name.substr(kind.size() + 1, name.size() - kind.size() - 5), 10);
      if (!generation.ok()) continue;
      const std::string path = path_ + "/ca/" + name, text = read(path);
      // The certificate is handed out, so it must be cut off exactly.
      constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----", kEnd = "-----END CERTIFICATE-----";
      const size_t begin = std::min(text.find(kBegin), text.size());
      const tls::PemPair pair{text.substr(begin, text.find(kEnd, begin) - begin).append(kEnd) + "\n", text};
      if (!tls::is_issued_by(pair, pair.certificate)) refuse(fmt::format("{} has no CA with its key", path));
      found.push_back({path, *generation, pair});
    }
    std::ranges::sort(found, {}, &Authority::generation);
  }
}

void CertificateFolder::require_authorities() const {
  for (const auto& [kind, authorities] : authorities_)
    if (authorities.empty())
      refuse(fmt::format("{}/ca has no CA for {}", path_, kind),
             "Name the folder that `certs create` has made with --dir.");
}

void CertificateFolder::add_authority(const std::string& kind) {
  const int64_t generation = authorities_[kind].empty() ? 1 : authorities_[kind].back().generation + 1;
  // The time tells the CAs of different clusters apart in error messages.
  const auto pair = tls::make_authority({.common_name = fmt::format("{}-{} ({})", kind, generation, now_),
                                         .not_before = now_ - kClockSkewSeconds,
                                         .not_after = now_ + std::max(kAuthorityDays, days_) * kDaySeconds});
  expect(pair.status());
  expect(console_.files.create_directories(path_ + "/ca"));
  const std::string path = fmt::format("{}/ca/{}-{}.pem", path_, kind, generation);
  expect(os::write_private_file(path, pair->certificate + pair->key));
  authorities_[kind].push_back({path, generation, *pair});
  fmt::print("Created the CA {}\n", path);
}

std::vector<CertificateFolder::Holding> CertificateFolder::holdings_of_member(const std::string& name) const {
  const std::string folder = path_ + "/members/" + name;
  return {{name, folder + "/server", "clients", folder + "/ca.crt"},
          {name, folder + "/peer", "peers", folder + "/peer-ca.crt"}};
}

CertificateFolder::Holding CertificateFolder::holding_of_client(const std::string& name) const {
  const std::string folder = path_ + "/clients/" + name;
  return {name, folder + "/client", "clients", folder + "/ca.crt"};
}

// Returns those whose certificate exists.
std::vector<CertificateFolder::Holding> CertificateFolder::holdings() {
  const auto names_in = [&](const char* folder) {
    auto names = console_.files.list(path_ + folder);
    if (!absl::IsNotFound(names.status())) expect(names.status());
    return names.value_or(std::vector<std::string>());
  };
  std::vector<Holding> all;
  for (const std::string& name : names_in("/members"))
    std::ranges::copy(holdings_of_member(name), std::back_inserter(all));
  for (const std::string& name : names_in("/clients")) all.push_back(holding_of_client(name));
  std::erase_if(all, [&](const Holding& each) {
    const std::string folder = each.stem.substr(0, each.stem.rfind('/'));
    return !console_.files.is_directory(folder).value_or(true) ||
           !console_.files.exists(each.stem + ".crt").value_or(true);
  });
  return all;
}

// Returns null if no CA of the folder has issued it, or its key is another one.
const CertificateFolder::Authority* CertificateFolder::issuer_of(const Holding& holding) {
  const bool has_key = console_.files.exists(holding.stem + ".key").value_or(true);
  const tls::PemPair pair{read(holding.stem + ".crt"), has_key ? read(holding.stem + ".key") : ""};
  for (const Authority& authority : authorities_[holding.kind])
    if (tls::is_issued_by(pair, authority.pair.certificate)) return &authority;
  return nullptr;
}

// A new CA signs only from the second step of its rotation on, because not everybody may trust it before.
const CertificateFolder::Authority& CertificateFolder::signer(const std::string& kind) {
  const std::vector<Authority>& all = authorities_[kind];
  if (all.size() > 1)
    for (const Holding& holding : holdings())
      if (issuer_of(holding) == &all.back()) return all.back();
  return all.front();
}

void CertificateFolder::write_bundle(const Holding& holding) {
  std::string bundle;
  for (const Authority& authority : authorities_[holding.kind]) bundle += authority.pair.certificate;
  write_for_holder(holding.bundle, bundle);
}

// The certificate comes last, because it marks the holding as complete.
void CertificateFolder::issue(const Holding& holding, tls::CertificateContent content, const Authority& authority) {
  content.not_before = now_ - kClockSkewSeconds;
  content.not_after = now_ + days_ * kDaySeconds;
  const int64_t end_of_authority = content_of(authority.path).not_after;
  if (end_of_authority <= now_) refuse(fmt::format("{} has expired", authority.path), "Run `certs rotate-ca`.");
  const auto pair = tls::issue_certificate(content, authority.pair);
  expect(pair.status());
  expect(console_.files.create_directories(holding.stem.substr(0, holding.stem.rfind('/'))));
  write_bundle(holding);
  write_for_holder(holding.stem + ".key", pair->key);
  write_for_holder(holding.stem + ".crt", pair->certificate);
  fmt::print("Issued {}.crt, valid until {}{}\n", holding.stem, day_of(std::min(content.not_after, end_of_authority)),
             end_of_authority < content.not_after ? ", when its CA expires" : "");
}

void CertificateFolder::create(const Members& members, const std::vector<std::string>& clients) {
  std::vector<std::pair<Holding, tls::CertificateContent>> wanted;
  for (const auto& [name, hosts] : members) {
    std::vector<std::string> with_loopback = hosts;
    for (const char* host : {"localhost", "127.0.0.1", "::1"})
      if (std::ranges::count(hosts, host) == 0) with_loopback.emplace_back(host);
    const std::vector<Holding> both = holdings_of_member(name);
    // The server's has no common name, because that would be a user.
    wanted.push_back({both[0], {.hosts = with_loopback}});
    wanted.push_back({both[1], {.common_name = name, .hosts = with_loopback}});
  }
  for (const std::string& name : clients) wanted.push_back({holding_of_client(name), {.common_name = name}});

  const std::vector<Holding> existing = holdings();
  std::erase_if(wanted, [&](const auto& each) {
    const auto& [holding, content] = each;
    if (std::ranges::count(existing, holding.stem, &Holding::stem) == 0) return false;
    if (!std::ranges::is_permutation(content_of(holding.stem + ".crt").hosts, content.hosts))
      refuse(fmt::format("{}.crt exists, for other hosts", holding.stem), "Delete the member's folder to replace it.");
    fmt::print("Kept {}.crt\n", holding.stem);
    return true;
  });
  for (const char* kind : kKinds)
    if (authorities_[kind].empty() && existing.empty()) add_authority(kind);
  require_authorities();
  for (const auto& [holding, content] : wanted) issue(holding, content, signer(holding.kind));
}

void CertificateFolder::renew(const std::vector<std::string>& names) {
  require_authorities();
  const std::vector<Holding> all = holdings();
  for (const std::string& name : names)
    if (std::ranges::count(all, name, &Holding::name) == 0)
      refuse(fmt::format("{} has no member or client {}", path_, name));
  for (const Holding& holding : all)
    if (names.empty() || std::ranges::count(names, holding.name) > 0)
      issue(holding, content_of(holding.stem + ".crt"), signer(holding.kind));
}

void CertificateFolder::trust_new_authorities() {
  require_authorities();
  for (const char* kind : kKinds)
    if (authorities_[kind].size() == 1) add_authority(kind);
  for (const Holding& holding : holdings()) write_bundle(holding);
}

void CertificateFolder::switch_authorities() {
  require_authorities();
  const std::vector<Holding> all = holdings();
  for (const Holding& holding : all) {
    const std::vector<Authority>& authorities = authorities_[holding.kind];
    if (authorities.size() == 1 || read(holding.bundle).find(authorities.back().pair.certificate) == std::string::npos)
      refuse(fmt::format("{} trusts no new CA", holding.bundle),
             "Run `certs rotate-ca trust` first, and copy the folders.");
  }
  for (const Holding& holding : all)
    if (const Authority& newest = authorities_[holding.kind].back(); issuer_of(holding) != &newest)
      issue(holding, content_of(holding.stem + ".crt"), newest);
}

void CertificateFolder::drop_old_authorities() {
  require_authorities();
  const std::vector<Holding> all = holdings();
  for (const Holding& holding : all)
    if (issuer_of(holding) != &authorities_[holding.kind].back())
      refuse(fmt::format("{}.crt isn't from the new CA", holding.stem),
             "Run `certs rotate-ca switch` first, and copy the folders.");
  for (auto& [kind, authorities] : authorities_)
    for (; authorities.size() > 1; authorities.erase(authorities.begin())) {
      expect(console_.files.remove(authorities.front().path));
      fmt::print("Deleted the CA {}\n", authorities.front().path);
    }
  for (const Holding& holding : all) write_bundle(holding);
}

std::string CertificateFolder::names() {
  std::set<std::string> names;
  for (const Holding& holding : holdings()) names.insert(holding.name);
  return fmt::format("{}", fmt::join(names, ", "));
}

void CertificateFolder::list() {
  require_authorities();
  const auto last_day = [&](const tls::CertificateContent& content) {
    return fmt::format("{} {}", content.not_after > now_ ? "valid until" : "EXPIRED on", day_of(content.not_after));
  };
  for (const auto& [kind, authorities] : authorities_)
    for (const Authority& authority : authorities)
      fmt::print("{}: {}\n", authority.path, last_day(content_of(authority.path)));
  for (const Holding& holding : holdings()) {
    const tls::CertificateContent content = content_of(holding.stem + ".crt");
    const Authority* issuer = issuer_of(holding);
    fmt::print(
        "{}.crt: {}, {}, for {}\n", holding.stem, last_day(content),
        issuer != nullptr ? fmt::format("from {}-{}", holding.kind, issuer->generation) : "WITH ANOTHER KEY OR CA",
        content.hosts.empty() ? "the user " + content.common_name : fmt::format("{}", fmt::join(content.hosts, " ")));
  }
}

}  // namespace holdfast::utl
