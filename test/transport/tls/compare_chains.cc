// Reads chains with Go's verdicts from test/etcd-programs/random-chains, and prints the differences and the totals. Fails if
// Holdfast accepts what Go refuses, or refuses a realistic chain that Go accepts. docs/decisions/0088 explains the
// exceptions.
#include <openssl/err.h>

#include <iostream>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_split.h"
#include "base/text.h"
#include "test/transport/tls/trust_store.h"
#include "tls/certificate_names.h"

namespace holdfast::tls {
namespace {

struct Decoded {
  Certificates certificates;
  bool is_complete = true;  // OpenSSL can parse all of them
};

Decoded decode(const std::string& field) {
  Decoded out;
  for (const std::string& word : std::vector<std::string>(absl::StrSplit(field, ' '))) {
    const std::string der = decode_base64(word).value_or("");
    const auto *const begin = reinterpret_cast<const unsigned char*>(der.data()), *end = begin;
    const Certificates::value_type certificate(d2i_X509(nullptr, &end, std::ssize(der)), X509_free);
    if (std::string_view rest = der;
        certificate == nullptr || end != begin + der.size() || !skip_encoding(certificate.get(), rest)) {
      out.is_complete = false;
      continue;
    }
    out.certificates.push_back(certificate);
  }
  ERR_clear_error();
  return out;
}

std::string verdict(const Decoded& trusted, const Decoded& sent, CertificateUse use, const std::string& host) {
  if (!sent.is_complete) return "OpenSSL can't parse it";
  TrustStore store;
  for (const auto& each : trusted.certificates) store.add(each.get());
  if (const int code = store.verify(sent.certificates, use); code != X509_V_OK)
    return trusted.is_complete ? X509_verify_cert_error_string(code) : "OpenSSL can't parse it";
  return use == CertificateUse::client || carries_name(sent.certificates[0].get(), host) ? "ok" : "wrong host name";
}

void compare(const std::vector<std::string>& fields, std::map<std::string, int>& totals) {
  const std::string &seed = fields.at(0), &host = fields.at(1), &excuses = fields.at(6);
  const Decoded trusted = decode(fields[2]), sent = decode(fields[3]);
  for (const CertificateUse use : {CertificateUse::client, CertificateUse::server}) {
    const std::string ours = verdict(trusted, sent, use, host), &go = fields[use == CertificateUse::client ? 4 : 5];
    if ((ours == "ok") == (go == "ok")) {
      ++totals[go == "ok" ? "both accept" : "both refuse"];
      continue;
    }
    std::string outcome = excuses.empty() ? "WRONGLY REFUSED" : "only Holdfast refuses: " + ours;
    if (ours == "ok") outcome = "WRONGLY ACCEPTED";
    ++totals[outcome];
    std::cout << "seed " << seed << ": " << outcome << "; Go: " << go << "; Holdfast: " << ours << "; " << excuses
              << '\n';
  }
}

}  // namespace
}  // namespace holdfast::tls

int main() {
  std::ios::sync_with_stdio(false);
  std::map<std::string, int> totals;
  for (std::string line; std::getline(std::cin, line);) holdfast::tls::compare(absl::StrSplit(line, '\t'), totals);
  for (const auto& [outcome, count] : totals) std::cout << count << ' ' << outcome << '\n';
  return totals.contains("WRONGLY ACCEPTED") || totals.contains("WRONGLY REFUSED") ? 1 : 0;
}
