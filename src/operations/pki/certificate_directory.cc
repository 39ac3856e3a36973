#include "pki/certificate_directory.h"

#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "base/advice.h"
#include "base/errors.h"
#include "base/text.h"
#include "env/text_file.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "tls/parsed_certificate.h"

namespace holdfast::pki {

namespace {

constexpr const char* kKinds[] = {"clients", "peers"};
constexpr const char *kIssued = "/ca/issued/", *kRevoked = "/ca/revoked";
constexpr int64_t kDaySeconds = 24 * 3600, kAuthorityDays = 3650;
constexpr int64_t kClockSkewSeconds = 3600;  // certificates are backdated by this much

absl::Status refusal(std::string_view error, std::string_view advice = "") {
  return with_advice(failed_precondition(error), advice);
}

std::string day_of(int64_t unix_seconds) { return utc_text(unix_seconds * 1'000'000'000).substr(0, 10); }

}  // namespace

CertificateDirectory::CertificateDirectory(const Parts& parts, std::string path, int64_t days)
    : parts_(parts), path_(std::move(path)), now_(parts.clock.unix_nanoseconds() / 1'000'000'000), days_(days) {}

absl::StatusOr<CertificateDirectory> CertificateDirectory::open(const Parts& parts, std::string path, int64_t days) {
  CertificateDirectory directory(parts, std::move(path), days);
  RETURN_IF_ERROR(directory.load_authorities());
  return directory;
}

absl::StatusOr<std::string> CertificateDirectory::read(const std::string& path) {
  constexpr uint64_t kFileBytesMax = 1 << 20;
  return env::read_text_file(parts_.files, path, kFileBytesMax);
}

// A member may use the file where it is, so the file keeps its owner.
absl::Status CertificateDirectory::write_for_holder(const std::string& path, std::string_view bytes) {
  return parts_.host.write_private(path, bytes, env::HostFiles::Owner::unchanged);
}

absl::StatusOr<tls::CertificateContent> CertificateDirectory::content_of(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, read(path));
  auto content = tls::read_certificate(text);
  if (!content.ok()) return refusal(fmt::format("{}: {}", path, message(content.status())));
  return content;
}

absl::Status CertificateDirectory::load_authorities() {
  ASSIGN_OR_RETURN(const auto names, names_in("/ca"));
  for (const std::string kind : kKinds) {
    std::vector<Authority>& found = authorities_[kind] = {};
    for (const std::string& name : names) {
      if (!name.starts_with(kind + "-") || !name.ends_with(".pem")) continue;
      int64_t generation = 0;
      const char* const end = &name[name.size() - 4];
      if (std::from_chars(&name[kind.size() + 1], end, generation) != std::from_chars_result{end, {}}) continue;
      const std::string path = path_ + "/ca/" + name;
      ASSIGN_OR_RETURN(const std::string text, read(path));
      // The certificate is distributed, so it must be extracted without the private key.
      constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----", kEnd = "-----END CERTIFICATE-----";
      const size_t begin = std::min(text.find(kBegin), text.size());
      const tls::PemPair pair{text.substr(begin, text.find(kEnd, begin) - begin).append(kEnd) + "\n", text};
      if (!tls::is_issued_by(pair, pair.certificate)) return refusal(fmt::format("{} has no CA with its key", path));
      found.push_back({path, generation, pair});
    }
    std::ranges::sort(found, {}, &Authority::generation);
  }
  return absl::OkStatus();
}

absl::Status CertificateDirectory::require_authorities() const {
  for (const auto& [kind, authorities] : authorities_)
    if (authorities.empty())
      return refusal(fmt::format("{}/ca has no CA for {}", path_, kind),
                     "Set --dir to the directory that `certs create` created.");
  return absl::OkStatus();
}

absl::Status CertificateDirectory::add_authority(const std::string& kind) {
  const int64_t generation = authorities_[kind].empty() ? 1 : authorities_[kind].back().generation + 1;
  // The time tells the CAs of different clusters apart in error messages.
  ASSIGN_OR_RETURN(const tls::PemPair pair,
                   tls::make_authority({.common_name = fmt::format("{}-{} ({})", kind, generation, now_),
                                        .not_before = now_ - kClockSkewSeconds,
                                        .not_after = now_ + std::max(kAuthorityDays, days_) * kDaySeconds}));
  RETURN_IF_ERROR(parts_.files.create_directories(path_ + "/ca"));
  const std::string path = fmt::format("{}/ca/{}-{}.pem", path_, kind, generation);
  RETURN_IF_ERROR(parts_.host.write_private(path, pair.certificate + pair.key, env::HostFiles::Owner::this_process));
  authorities_[kind].push_back({path, generation, pair});
  parts_.dialog.print(fmt::format("Created the CA {}\n", path));
  return absl::OkStatus();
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

absl::StatusOr<std::vector<std::string>> CertificateDirectory::names_in(const std::string& directory) {
  return env::list_if_present(parts_.files, path_ + directory);
}

// Returns those whose certificate exists and isn't revoked.
absl::StatusOr<std::vector<CertificateDirectory::IssuedCertificate>> CertificateDirectory::issued_certificates() {
  ASSIGN_OR_RETURN(const auto members, names_in("/members"));
  ASSIGN_OR_RETURN(const auto clients, names_in("/clients"));
  ASSIGN_OR_RETURN(const auto revoked, names_in(kRevoked));
  std::vector<IssuedCertificate> all, issued;
  for (const std::string& name : members) all.append_range(certificates_of_member(name));
  for (const std::string& name : clients) all.push_back(certificate_of_client(name));
  for (IssuedCertificate& each : all) {
    const std::string directory = each.stem.substr(0, each.stem.rfind('/'));
    if (!parts_.files.is_directory(directory).value_or(true) || !parts_.files.exists(each.stem + ".crt").value_or(true))
      continue;
    ASSIGN_OR_RETURN(const std::string serial, serial_in(each.stem + ".crt"));
    if (!std::ranges::contains(revoked, serial + ".crt")) issued.push_back(std::move(each));
  }
  return issued;
}

// Returns null if no CA in the directory issued the certificate, or if its key doesn't match.
absl::StatusOr<const CertificateDirectory::Authority*> CertificateDirectory::issuer_of(
    const IssuedCertificate& issued_certificate) {
  tls::PemPair pair;
  ASSIGN_OR_RETURN(pair.certificate, read(issued_certificate.stem + ".crt"));
  if (parts_.files.exists(issued_certificate.stem + ".key").value_or(true)) {
    ASSIGN_OR_RETURN(pair.key, read(issued_certificate.stem + ".key"));
  }
  for (const Authority& authority : authorities_[issued_certificate.kind])
    if (tls::is_issued_by(pair, authority.pair.certificate)) return &authority;
  return nullptr;
}

// A new CA signs only from the second step of its rotation on, because not everybody may trust it before.
absl::StatusOr<const CertificateDirectory::Authority*> CertificateDirectory::signer(const std::string& kind) {
  const std::vector<Authority>& all = authorities_[kind];
  if (all.size() == 1) return &all.front();
  ASSIGN_OR_RETURN(const auto issued, issued_certificates());
  for (const IssuedCertificate& issued_certificate : issued) {
    ASSIGN_OR_RETURN(const Authority* issuer, issuer_of(issued_certificate));
    if (issuer == &all.back()) return issuer;
  }
  return &all.front();
}

absl::Status CertificateDirectory::write_bundle(const IssuedCertificate& issued_certificate) {
  std::string bundle;
  for (const Authority& authority : authorities_[issued_certificate.kind]) bundle += authority.pair.certificate;
  return write_for_holder(issued_certificate.bundle, bundle);
}

// The certificate is written last, because its presence marks the set of files as complete.
absl::Status CertificateDirectory::issue(const IssuedCertificate& issued_certificate, tls::CertificateContent content,
                                         const Authority& authority) {
  content.not_before = now_ - kClockSkewSeconds;
  content.not_after = now_ + days_ * kDaySeconds;
  ASSIGN_OR_RETURN(const auto of_authority, content_of(authority.path));
  const int64_t end_of_authority = of_authority.not_after;
  if (end_of_authority <= now_) return refusal(fmt::format("{} has expired", authority.path), "Run `certs rotate-ca`.");
  ASSIGN_OR_RETURN(const tls::PemPair pair, tls::issue_certificate(content, authority.pair));
  RETURN_IF_ERROR(
      parts_.files.create_directories(issued_certificate.stem.substr(0, issued_certificate.stem.rfind('/'))));
  RETURN_IF_ERROR(write_bundle(issued_certificate));
  if (issued_certificate.kind == "peers") RETURN_IF_ERROR(write_revocation_list(issued_certificate.name));
  const std::string path = issued_certificate.stem + ".crt";
  if (parts_.files.exists(path).value_or(true))
    RETURN_IF_ERROR(archive(path, issued_certificate.archive));  // from 0.1.0
  RETURN_IF_ERROR(write_for_holder(issued_certificate.stem + ".key", pair.key));
  RETURN_IF_ERROR(write_for_holder(path, pair.certificate));
  RETURN_IF_ERROR(archive(path, issued_certificate.archive));
  parts_.dialog.print(fmt::format("Issued {}.crt, valid until {}{}\n", issued_certificate.stem,
                                  day_of(std::min(content.not_after, end_of_authority)),
                                  end_of_authority < content.not_after ? ", when its CA expires" : ""));
  return absl::OkStatus();
}

absl::Status CertificateDirectory::reissue(const IssuedCertificate& issued_certificate, const Authority& authority) {
  ASSIGN_OR_RETURN(auto content, content_of(issued_certificate.stem + ".crt"));
  return issue(issued_certificate, std::move(content), authority);
}

absl::Status CertificateDirectory::create(const Members& members, const std::vector<std::string>& clients) {
  std::vector<std::pair<IssuedCertificate, tls::CertificateContent>> wanted, missing;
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

  ASSIGN_OR_RETURN(const auto existing, issued_certificates());
  for (const auto& [issued_certificate, content] : wanted) {
    if (!std::ranges::contains(existing, issued_certificate.stem, &IssuedCertificate::stem)) {
      missing.emplace_back(issued_certificate, content);
      continue;
    }
    ASSIGN_OR_RETURN(const auto stored, content_of(issued_certificate.stem + ".crt"));
    if (!std::ranges::is_permutation(stored.hosts, content.hosts))
      return refusal(fmt::format("{}.crt already exists, and is for other hosts", issued_certificate.stem),
                     "Delete the member's directory to replace it.");
    parts_.dialog.print(fmt::format("Kept {}.crt\n", issued_certificate.stem));
  }
  for (const char* kind : kKinds)
    if (authorities_[kind].empty() && existing.empty()) RETURN_IF_ERROR(add_authority(kind));
  RETURN_IF_ERROR(require_authorities());
  for (const auto& [issued_certificate, content] : missing) {
    ASSIGN_OR_RETURN(const Authority* authority, signer(issued_certificate.kind));
    RETURN_IF_ERROR(issue(issued_certificate, content, *authority));
  }
  return absl::OkStatus();
}

absl::Status CertificateDirectory::renew(const std::vector<std::string>& names) {
  RETURN_IF_ERROR(require_authorities());
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const std::string& name : names)
    if (std::ranges::count(all, name, &IssuedCertificate::name) == 0)
      return refusal(fmt::format("{} has no member or client {}", path_, name));
  for (const IssuedCertificate& issued_certificate : all)
    if (names.empty() || std::ranges::count(names, issued_certificate.name) > 0) {
      ASSIGN_OR_RETURN(const Authority* authority, signer(issued_certificate.kind));
      RETURN_IF_ERROR(reissue(issued_certificate, *authority));
    }
  return absl::OkStatus();
}

absl::StatusOr<std::shared_ptr<X509>> CertificateDirectory::certificate_in(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, read(path));
  const auto certificates = tls::parse_certificates(text);
  if (!certificates.ok()) return refusal(fmt::format("{}: {}", path, message(certificates.status())));
  return certificates->front();
}

// Returns "" for a corrupt file, which must not prevent the revocation of others.
absl::StatusOr<std::string> CertificateDirectory::serial_in(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, read(path));
  const auto certificates = tls::parse_certificates(text);
  return certificates.ok() ? tls::serial_number(certificates->front().get()) : "";
}

absl::Status CertificateDirectory::archive(const std::string& path, const std::string& directory) {
  RETURN_IF_ERROR(parts_.files.create_directories(path_ + directory));
  ASSIGN_OR_RETURN(const std::string serial, serial_in(path));
  if (serial.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::string text, read(path));
  return parts_.host.write_private(fmt::format("{}{}/{}.crt", path_, directory, serial), text,
                                   env::HostFiles::Owner::this_process);
}

absl::StatusOr<tls::Certificates> CertificateDirectory::revoked_certificates() {
  tls::Certificates revoked;
  ASSIGN_OR_RETURN(const auto names, names_in(kRevoked));
  for (const std::string& name : names)
    if (name.ends_with(".crt")) {
      ASSIGN_OR_RETURN(revoked.emplace_back(), certificate_in(fmt::format("{}{}/{}", path_, kRevoked, name)));
    }
  return revoked;
}

// One list serves both ports and all generations of CAs, because members compare only the serial numbers, which are random.
absl::Status CertificateDirectory::write_revocation_list(const std::string& member) {
  ASSIGN_OR_RETURN(const Authority* authority, signer("clients"));
  ASSIGN_OR_RETURN(const tls::Certificates revoked, revoked_certificates());
  return write_for_holder(fmt::format("{}/members/{}/revoked.crl", path_, member),
                          tls::issue_revocation_list(revoked, authority->pair, now_));
}

// Returns the paths of the certificates that an argument of revoke() stands for.
absl::StatusOr<std::vector<std::string>> CertificateDirectory::find_certificates(const std::string& name) {
  if (name.contains('/') && parts_.host.describe(name).value_or(env::FileFacts()).is_regular) return std::vector{name};
  std::vector<std::string> paths;
  for (const std::string& holder : {"members/" + name, "clients/" + name, name}) {
    ASSIGN_OR_RETURN(auto files, names_in(kIssued + holder));
    std::erase_if(files, [](const std::string& file) { return !file.ends_with(".crt"); });
    if (!files.empty() && !paths.empty())
      return refusal(fmt::format("{} is both a member and a client", name),
                     fmt::format("Pass members/{0} or clients/{0}.", name));
    for (const std::string& file : files) paths.push_back(fmt::format("{}{}{}/{}", path_, kIssued, holder, file));
  }
  return paths;
}

absl::Status CertificateDirectory::revoke(const std::vector<std::string>& names, Revoked which) {
  RETURN_IF_ERROR(require_authorities());
  std::set<std::string> current;  // serial numbers
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const IssuedCertificate& each : all) {
    RETURN_IF_ERROR(archive(each.stem + ".crt", each.archive));
    ASSIGN_OR_RETURN(std::string serial, serial_in(each.stem + ".crt"));
    current.insert(std::move(serial));
  }
  std::map<std::string, std::string> paths;  // by serial number
  for (const std::string& name : names) {
    bool has_any = false;
    ASSIGN_OR_RETURN(const auto found, find_certificates(name));
    for (const std::string& path : found) {
      ASSIGN_OR_RETURN(const auto certificate, certificate_in(path));
      if (tls::ParsedCertificate(certificate.get()).is_ca)
        return refusal(fmt::format("{} is a CA, which a revocation list can't withdraw", path),
                       "Run `certs rotate-ca`.");
      const std::string serial = tls::serial_number(certificate.get());
      if (which == Revoked::replaced && current.contains(serial)) continue;
      paths[serial] = path;
      has_any = true;
    }
    if (!has_any)
      return refusal(
          fmt::format("{} has no {}certificate of {}", path_, which == Revoked::replaced ? "replaced " : "", name),
          "To revoke a certificate that Holdfast 0.1.0 has replaced, pass the path of a copy, such as ./old.crt.");
  }
  for (const auto& [serial, path] : paths) {
    RETURN_IF_ERROR(archive(path, kRevoked));
    parts_.dialog.print(fmt::format("Revoked {}\n", path));
  }
  ASSIGN_OR_RETURN(const auto members, names_in("/members"));
  for (const std::string& member : members)
    if (parts_.files.is_directory(path_ + "/members/" + member).value_or(true))
      RETURN_IF_ERROR(write_revocation_list(member));
  return absl::OkStatus();
}

absl::Status CertificateDirectory::trust_new_authorities() {
  RETURN_IF_ERROR(require_authorities());
  for (const char* kind : kKinds)
    if (authorities_[kind].size() == 1) RETURN_IF_ERROR(add_authority(kind));
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const IssuedCertificate& issued_certificate : all) RETURN_IF_ERROR(write_bundle(issued_certificate));
  return absl::OkStatus();
}

absl::Status CertificateDirectory::switch_authorities() {
  RETURN_IF_ERROR(require_authorities());
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const IssuedCertificate& issued_certificate : all) {
    const std::vector<Authority>& authorities = authorities_[issued_certificate.kind];
    std::string bundle;
    if (authorities.size() > 1) {
      ASSIGN_OR_RETURN(bundle, read(issued_certificate.bundle));
    }
    if (!bundle.contains(authorities.back().pair.certificate))
      return refusal(fmt::format("{} trusts no new CA", issued_certificate.bundle),
                     "Run `certs rotate-ca trust` first, and copy the directories.");
  }
  for (const IssuedCertificate& issued_certificate : all) {
    ASSIGN_OR_RETURN(const Authority* issuer, issuer_of(issued_certificate));
    if (const Authority& newest = authorities_[issued_certificate.kind].back(); issuer != &newest)
      RETURN_IF_ERROR(reissue(issued_certificate, newest));
  }
  return absl::OkStatus();
}

absl::Status CertificateDirectory::drop_old_authorities() {
  RETURN_IF_ERROR(require_authorities());
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const IssuedCertificate& issued_certificate : all) {
    ASSIGN_OR_RETURN(const Authority* issuer, issuer_of(issued_certificate));
    if (issuer != &authorities_[issued_certificate.kind].back())
      return refusal(fmt::format("{}.crt isn't from the new CA", issued_certificate.stem),
                     "Run `certs rotate-ca switch` first, and copy the directories.");
  }
  for (auto& [kind, authorities] : authorities_)
    for (; authorities.size() > 1; authorities.erase(authorities.begin())) {
      RETURN_IF_ERROR(parts_.files.remove(authorities.front().path));
      parts_.dialog.print(fmt::format("Deleted the CA {}\n", authorities.front().path));
    }
  for (const IssuedCertificate& issued_certificate : all) RETURN_IF_ERROR(write_bundle(issued_certificate));
  return absl::OkStatus();
}

absl::StatusOr<std::string> CertificateDirectory::names() {
  std::set<std::string> names;
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const IssuedCertificate& issued_certificate : all) names.insert(issued_certificate.name);
  return fmt::format("{}", fmt::join(names, ", "));
}

absl::Status CertificateDirectory::list() {
  RETURN_IF_ERROR(require_authorities());
  const auto last_day = [&](const tls::CertificateContent& content) {
    return fmt::format("{} {}", content.not_after > now_ ? "valid until" : "EXPIRED on", day_of(content.not_after));
  };
  for (const auto& [kind, authorities] : authorities_)
    for (const Authority& authority : authorities) {
      ASSIGN_OR_RETURN(const auto content, content_of(authority.path));
      parts_.dialog.print(fmt::format("{}: {}\n", authority.path, last_day(content)));
    }
  ASSIGN_OR_RETURN(const auto all, issued_certificates());
  for (const IssuedCertificate& issued_certificate : all) {
    ASSIGN_OR_RETURN(const auto content, content_of(issued_certificate.stem + ".crt"));
    ASSIGN_OR_RETURN(const Authority* issuer, issuer_of(issued_certificate));
    parts_.dialog.print(fmt::format(
        "{}.crt: {}, {}, for {}\n", issued_certificate.stem, last_day(content),
        issuer != nullptr ? fmt::format("from {}-{}", issued_certificate.kind, issuer->generation)
                          : "WITH ANOTHER KEY OR CA",
        content.hosts.empty() ? "the user " + content.common_name : fmt::format("{}", fmt::join(content.hosts, " "))));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::pki
