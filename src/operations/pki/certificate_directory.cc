#include "pki/certificate_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <set>
#include <utility>

#include "base/errors.h"
#include "base/text.h"
#include "cli/command_tree.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "tls/parsed_certificate.h"

namespace holdfast::utl {

namespace {

constexpr const char* kKinds[] = {"clients", "peers"};
constexpr const char *kIssued = "/ca/issued/", *kRevoked = "/ca/revoked";
constexpr int64_t kDaySeconds = 24 * 3600, kAuthorityDays = 3650;
constexpr int64_t kClockSkewSeconds = 3600;  // certificates are backdated by this much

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

CertificateDirectory::CertificateDirectory(Console& console, std::string path, int64_t days)
    : console_(console), path_(std::move(path)), now_(console.clock.unix_nanoseconds() / 1'000'000'000), days_(days) {
  load_authorities();
}

std::string CertificateDirectory::read(const std::string& path) {
  constexpr uint64_t kFileBytesMax = 1 << 20;
  auto text = env::read_file(console_.files, path, kFileBytesMax);
  expect(text.status());
  return *std::move(text);
}

tls::CertificateContent CertificateDirectory::content_of(const std::string& path) {
  auto content = tls::read_certificate(read(path));
  if (!content.ok()) refuse(fmt::format("{}: {}", path, message(content.status())));
  return *std::move(content);
}

void CertificateDirectory::load_authorities() {
  const auto names = console_.files.list(path_ + "/ca");
  if (!absl::IsNotFound(names.status())) expect(names.status());
  for (const std::string kind : kKinds) {
    std::vector<Authority>& found = authorities_[kind] = {};
    for (const std::string& name : names.value_or(std::vector<std::string>())) {
      if (!name.starts_with(kind + "-") || !name.ends_with(".pem")) continue;
      const auto generation = cli::parse_int(name.substr(kind.size() + 1, name.size() - kind.size() - 5), 10);
      if (!generation.ok()) continue;
      const std::string path = path_ + "/ca/" + name, text = read(path);
      // The certificate is distributed, so it must be extracted without the private key.
      constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----", kEnd = "-----END CERTIFICATE-----";
      const size_t begin = std::min(text.find(kBegin), text.size());
      const tls::PemPair pair{text.substr(begin, text.find(kEnd, begin) - begin).append(kEnd) + "\n", text};
      if (!tls::is_issued_by(pair, pair.certificate)) refuse(fmt::format("{} has no CA with its key", path));
      found.push_back({path, *generation, pair});
    }
    std::ranges::sort(found, {}, &Authority::generation);
  }
}

void CertificateDirectory::require_authorities() const {
  for (const auto& [kind, authorities] : authorities_)
    if (authorities.empty())
      refuse(fmt::format("{}/ca has no CA for {}", path_, kind),
             "Set --dir to the directory that `certs create` created.");
}

void CertificateDirectory::add_authority(const std::string& kind) {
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

std::vector<CertificateDirectory::IssuedCertificate> CertificateDirectory::certificates_of_member(
    const std::string& name) const {
  const std::string directory = path_ + "/members/" + name;
  return {{name, directory + "/server", "clients", directory + "/ca.crt", kIssued + ("members/" + name)},
          {name, directory + "/peer", "peers", directory + "/peer-ca.crt", kIssued + ("members/" + name)}};
}

CertificateDirectory::IssuedCertificate CertificateDirectory::certificate_of_client(const std::string& name) const {
  const std::string directory = path_ + "/clients/" + name;
  return {name, directory + "/client", "clients", directory + "/ca.crt", kIssued + ("clients/" + name)};
}

std::vector<std::string> CertificateDirectory::names_in(const std::string& directory) {
  auto names = console_.files.list(path_ + directory);
  if (!absl::IsNotFound(names.status())) expect(names.status());
  return names.value_or(std::vector<std::string>());
}

// Returns those whose certificate exists and isn't revoked.
std::vector<CertificateDirectory::IssuedCertificate> CertificateDirectory::issued_certificates() {
  std::vector<IssuedCertificate> all;
  for (const std::string& name : names_in("/members"))
    std::ranges::copy(certificates_of_member(name), std::back_inserter(all));
  for (const std::string& name : names_in("/clients")) all.push_back(certificate_of_client(name));
  const std::vector<std::string> revoked = names_in(kRevoked);
  std::erase_if(all, [&](const IssuedCertificate& each) {
    const std::string directory = each.stem.substr(0, each.stem.rfind('/'));
    return !console_.files.is_directory(directory).value_or(true) ||
           !console_.files.exists(each.stem + ".crt").value_or(true) ||
           std::ranges::count(revoked, serial_in(each.stem + ".crt") + ".crt") > 0;
  });
  return all;
}

// Returns null if no CA in the directory issued the certificate, or if its key doesn't match.
const CertificateDirectory::Authority* CertificateDirectory::issuer_of(const IssuedCertificate& issued_certificate) {
  const bool has_key = console_.files.exists(issued_certificate.stem + ".key").value_or(true);
  const tls::PemPair pair{read(issued_certificate.stem + ".crt"),
                          has_key ? read(issued_certificate.stem + ".key") : ""};
  for (const Authority& authority : authorities_[issued_certificate.kind])
    if (tls::is_issued_by(pair, authority.pair.certificate)) return &authority;
  return nullptr;
}

// A new CA signs only from the second step of its rotation on, because not everybody may trust it before.
const CertificateDirectory::Authority& CertificateDirectory::signer(const std::string& kind) {
  const std::vector<Authority>& all = authorities_[kind];
  if (all.size() > 1)
    for (const IssuedCertificate& issued_certificate : issued_certificates())
      if (issuer_of(issued_certificate) == &all.back()) return all.back();
  return all.front();
}

void CertificateDirectory::write_bundle(const IssuedCertificate& issued_certificate) {
  std::string bundle;
  for (const Authority& authority : authorities_[issued_certificate.kind]) bundle += authority.pair.certificate;
  write_for_holder(issued_certificate.bundle, bundle);
}

// The certificate is written last, because its presence marks the set of files as complete.
void CertificateDirectory::issue(const IssuedCertificate& issued_certificate, tls::CertificateContent content,
                                 const Authority& authority) {
  content.not_before = now_ - kClockSkewSeconds;
  content.not_after = now_ + days_ * kDaySeconds;
  const int64_t end_of_authority = content_of(authority.path).not_after;
  if (end_of_authority <= now_) refuse(fmt::format("{} has expired", authority.path), "Run `certs rotate-ca`.");
  const auto pair = tls::issue_certificate(content, authority.pair);
  expect(pair.status());
  expect(console_.files.create_directories(issued_certificate.stem.substr(0, issued_certificate.stem.rfind('/'))));
  write_bundle(issued_certificate);
  if (issued_certificate.kind == "peers") write_revocation_list(issued_certificate.name);
  const std::string path = issued_certificate.stem + ".crt";
  if (console_.files.exists(path).value_or(true)) archive(path, issued_certificate.archive);  // from 0.1.0
  write_for_holder(issued_certificate.stem + ".key", pair->key);
  write_for_holder(path, pair->certificate);
  archive(path, issued_certificate.archive);
  fmt::print("Issued {}.crt, valid until {}{}\n", issued_certificate.stem,
             day_of(std::min(content.not_after, end_of_authority)),
             end_of_authority < content.not_after ? ", when its CA expires" : "");
}

void CertificateDirectory::create(const Members& members, const std::vector<std::string>& clients) {
  std::vector<std::pair<IssuedCertificate, tls::CertificateContent>> wanted;
  for (const auto& [name, hosts] : members) {
    std::vector<std::string> with_loopback = hosts;
    for (const char* host : {"localhost", "127.0.0.1", "::1"})
      if (std::ranges::count(hosts, host) == 0) with_loopback.emplace_back(host);
    const std::vector<IssuedCertificate> both = certificates_of_member(name);
    // The server's has no common name, because that would be a user.
    wanted.push_back({both[0], {.hosts = with_loopback}});
    wanted.push_back({both[1], {.common_name = name, .hosts = with_loopback}});
  }
  for (const std::string& name : clients) wanted.push_back({certificate_of_client(name), {.common_name = name}});

  const std::vector<IssuedCertificate> existing = issued_certificates();
  std::erase_if(wanted, [&](const auto& each) {
    const auto& [issued_certificate, content] = each;
    if (std::ranges::count(existing, issued_certificate.stem, &IssuedCertificate::stem) == 0) return false;
    if (!std::ranges::is_permutation(content_of(issued_certificate.stem + ".crt").hosts, content.hosts))
      refuse(fmt::format("{}.crt already exists, and is for other hosts", issued_certificate.stem),
             "Delete the member's directory to replace it.");
    fmt::print("Kept {}.crt\n", issued_certificate.stem);
    return true;
  });
  for (const char* kind : kKinds)
    if (authorities_[kind].empty() && existing.empty()) add_authority(kind);
  require_authorities();
  for (const auto& [issued_certificate, content] : wanted)
    issue(issued_certificate, content, signer(issued_certificate.kind));
}

void CertificateDirectory::renew(const std::vector<std::string>& names) {
  require_authorities();
  const std::vector<IssuedCertificate> all = issued_certificates();
  for (const std::string& name : names)
    if (std::ranges::count(all, name, &IssuedCertificate::name) == 0)
      refuse(fmt::format("{} has no member or client {}", path_, name));
  for (const IssuedCertificate& issued_certificate : all)
    if (names.empty() || std::ranges::count(names, issued_certificate.name) > 0)
      issue(issued_certificate, content_of(issued_certificate.stem + ".crt"), signer(issued_certificate.kind));
}

std::shared_ptr<X509> CertificateDirectory::certificate_in(const std::string& path) {
  const auto certificates = tls::parse_certificates(read(path));
  if (!certificates.ok()) refuse(fmt::format("{}: {}", path, message(certificates.status())));
  return certificates->front();
}

// Returns "" for a corrupt file, which must not prevent the revocation of others.
std::string CertificateDirectory::serial_in(const std::string& path) {
  const auto certificates = tls::parse_certificates(read(path));
  return certificates.ok() ? tls::serial_number(certificates->front().get()) : "";
}

void CertificateDirectory::archive(const std::string& path, const std::string& directory) {
  expect(console_.files.create_directories(path_ + directory));
  if (const std::string serial = serial_in(path); !serial.empty())
    expect(os::write_private_file(fmt::format("{}{}/{}.crt", path_, directory, serial), read(path)));
}

tls::Certificates CertificateDirectory::revoked_certificates() {
  tls::Certificates revoked;
  for (const std::string& name : names_in(kRevoked))
    if (name.ends_with(".crt")) revoked.push_back(certificate_in(fmt::format("{}{}/{}", path_, kRevoked, name)));
  return revoked;
}

// One list serves both ports and all generations of CAs, because members compare only the serial numbers, which are random.
void CertificateDirectory::write_revocation_list(const std::string& member) {
  write_for_holder(fmt::format("{}/members/{}/revoked.crl", path_, member),
                   tls::issue_revocation_list(revoked_certificates(), signer("clients").pair, now_));
}

// Returns the paths of the certificates that an argument of revoke() stands for.
std::vector<std::string> CertificateDirectory::find_certificates(const std::string& name) {
  if (std::error_code ignored; name.contains('/') && std::filesystem::is_regular_file(name, ignored)) return {name};
  std::vector<std::string> paths;
  for (const std::string& holder : {"members/" + name, "clients/" + name, name}) {
    std::vector<std::string> files = names_in(kIssued + holder);
    std::erase_if(files, [](const std::string& file) { return !file.ends_with(".crt"); });
    if (!files.empty() && !paths.empty())
      refuse(fmt::format("{} is both a member and a client", name),
             fmt::format("Pass members/{0} or clients/{0}.", name));
    for (const std::string& file : files) paths.push_back(fmt::format("{}{}{}/{}", path_, kIssued, holder, file));
  }
  return paths;
}

void CertificateDirectory::revoke(const std::vector<std::string>& names, Revoked which) {
  require_authorities();
  std::set<std::string> current;  // serial numbers
  for (const IssuedCertificate& each : issued_certificates()) {
    archive(each.stem + ".crt", each.archive);
    current.insert(serial_in(each.stem + ".crt"));
  }
  std::map<std::string, std::string> paths;  // by serial number
  for (const std::string& name : names) {
    bool has_any = false;
    for (const std::string& path : find_certificates(name)) {
      const auto certificate = certificate_in(path);
      if (tls::ParsedCertificate(certificate.get()).is_ca)
        refuse(fmt::format("{} is a CA, which a revocation list can't withdraw", path), "Run `certs rotate-ca`.");
      const std::string serial = tls::serial_number(certificate.get());
      if (which == Revoked::replaced && current.contains(serial)) continue;
      paths[serial] = path;
      has_any = true;
    }
    if (!has_any)
      refuse(fmt::format("{} has no {}certificate of {}", path_, which == Revoked::replaced ? "replaced " : "", name),
             "To revoke a certificate that Holdfast 0.1.0 has replaced, pass the path of a copy, such as ./old.crt.");
  }
  for (const auto& [serial, path] : paths) {
    archive(path, kRevoked);
    fmt::print("Revoked {}\n", path);
  }
  for (const std::string& member : names_in("/members"))
    if (console_.files.is_directory(path_ + "/members/" + member).value_or(true)) write_revocation_list(member);
}

void CertificateDirectory::trust_new_authorities() {
  require_authorities();
  for (const char* kind : kKinds)
    if (authorities_[kind].size() == 1) add_authority(kind);
  for (const IssuedCertificate& issued_certificate : issued_certificates()) write_bundle(issued_certificate);
}

void CertificateDirectory::switch_authorities() {
  require_authorities();
  const std::vector<IssuedCertificate> all = issued_certificates();
  for (const IssuedCertificate& issued_certificate : all) {
    const std::vector<Authority>& authorities = authorities_[issued_certificate.kind];
    if (authorities.size() == 1 ||
        read(issued_certificate.bundle).find(authorities.back().pair.certificate) == std::string::npos)
      refuse(fmt::format("{} trusts no new CA", issued_certificate.bundle),
             "Run `certs rotate-ca trust` first, and copy the directories.");
  }
  for (const IssuedCertificate& issued_certificate : all)
    if (const Authority& newest = authorities_[issued_certificate.kind].back();
        issuer_of(issued_certificate) != &newest)
      issue(issued_certificate, content_of(issued_certificate.stem + ".crt"), newest);
}

void CertificateDirectory::drop_old_authorities() {
  require_authorities();
  const std::vector<IssuedCertificate> all = issued_certificates();
  for (const IssuedCertificate& issued_certificate : all)
    if (issuer_of(issued_certificate) != &authorities_[issued_certificate.kind].back())
      refuse(fmt::format("{}.crt isn't from the new CA", issued_certificate.stem),
             "Run `certs rotate-ca switch` first, and copy the directories.");
  for (auto& [kind, authorities] : authorities_)
    for (; authorities.size() > 1; authorities.erase(authorities.begin())) {
      expect(console_.files.remove(authorities.front().path));
      fmt::print("Deleted the CA {}\n", authorities.front().path);
    }
  for (const IssuedCertificate& issued_certificate : all) write_bundle(issued_certificate);
}

std::string CertificateDirectory::names() {
  std::set<std::string> names;
  for (const IssuedCertificate& issued_certificate : issued_certificates()) names.insert(issued_certificate.name);
  return fmt::format("{}", fmt::join(names, ", "));
}

void CertificateDirectory::list() {
  require_authorities();
  const auto last_day = [&](const tls::CertificateContent& content) {
    return fmt::format("{} {}", content.not_after > now_ ? "valid until" : "EXPIRED on", day_of(content.not_after));
  };
  for (const auto& [kind, authorities] : authorities_)
    for (const Authority& authority : authorities)
      fmt::print("{}: {}\n", authority.path, last_day(content_of(authority.path)));
  for (const IssuedCertificate& issued_certificate : issued_certificates()) {
    const tls::CertificateContent content = content_of(issued_certificate.stem + ".crt");
    const Authority* issuer = issuer_of(issued_certificate);
    fmt::print(
        "{}.crt: {}, {}, for {}\n", issued_certificate.stem, last_day(content),
        issuer != nullptr ? fmt::format("from {}-{}", issued_certificate.kind, issuer->generation)
                          : "WITH ANOTHER KEY OR CA",
        content.hosts.empty() ? "the user " + content.common_name : fmt::format("{}", fmt::join(content.hosts, " ")));
  }
}

}  // namespace holdfast::utl
