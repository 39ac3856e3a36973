// CertificateDirectory manages a cluster's CAs and the certificates that they have issued (docs/certificates.md):
//   ca/clients-N.pem, ca/peers-N.pem     certificate and key of each CA; N grows with each rotation
//   ca/issued/, ca/revoked/              a copy of each certificate, as SERIAL.crt
//   members/NAME/                        server.crt, server.key, ca.crt, peer.crt, peer.key, peer-ca.crt, revoked.crl
//   clients/NAME/                        client.crt, client.key, ca.crt
// Peers have a CA of their own, so that no client's certificate opens the peer port. The files are the only state, and
// each is replaced atomically, so a command that was interrupted can be repeated. Each change is
// printed, and errors may carry advice.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "env/dialog.h"
#include "env/file_system.h"
#include "env/host_files.h"
#include "tls/certificate_issuer.h"

namespace holdfast::pki {

class CertificateDirectory {
 public:
  struct Parts {
    env::FileSystem& files;
    env::HostFiles& host;
    env::Dialog& dialog;
    const env::Clock& clock;
  };
  // Loads the CAs, if there are any. New certificates are valid for `days`.
  static absl::StatusOr<CertificateDirectory> open(const Parts& parts, std::string path, int64_t days);

  // Maps each member's name to the hosts that its certificates are valid for.
  using Members = std::map<std::string, std::vector<std::string>>;
  // Creates the CAs if the directory is new, and issues the certificates that are missing.
  absl::Status create(const Members& members, const std::vector<std::string>& clients);
  // Issues new keys and certificates for these members and clients; for all if `names` is empty.
  absl::Status renew(const std::vector<std::string>& names);
  // Revokes the certificates that were ever issued for these members and clients. A name can also be the path of a
  // certificate. All other commands treat a revoked certificate as absent.
  enum class Revoked : uint8_t { all, replaced };
  absl::Status revoke(const std::vector<std::string>& names, Revoked which);

  // The three steps of a rotation: create new CAs and trust them too, issue all certificates with them, and delete the
  // old ones.
  absl::Status trust_new_authorities();
  absl::Status switch_authorities();
  absl::Status drop_old_authorities();

  // Prints each certificate with its CA and its expiry date.
  absl::Status list();
  // Returns the names of the members and clients, with commas.
  absl::StatusOr<std::string> names();

 private:
  struct Authority {
    std::string path;
    int64_t generation;
    tls::PemPair pair;
  };
  // One certificate with its key, and the file of the CAs that its holder trusts.
  struct IssuedCertificate {
    std::string name;     // of the member or client
    std::string stem;     // path without ".crt" and ".key"
    std::string kind;     // of the CA: "clients" or "peers"
    std::string bundle;   // path
    std::string archive;  // the directory below path_ with copies of all its holder's certificates
  };

  CertificateDirectory(const Parts& parts, std::string path, int64_t days);

  std::vector<IssuedCertificate> certificates_of_member(const std::string& name) const;
  IssuedCertificate certificate_of_client(const std::string& name) const;
  absl::StatusOr<std::vector<IssuedCertificate>> issued_certificates();
  absl::StatusOr<std::string> read(const std::string& path);
  absl::StatusOr<tls::CertificateContent> content_of(const std::string& path);
  absl::StatusOr<const Authority*> issuer_of(const IssuedCertificate& issued_certificate);
  absl::StatusOr<const Authority*> signer(const std::string& kind);
  absl::Status load_authorities();
  absl::Status require_authorities() const;
  absl::Status add_authority(const std::string& kind);
  absl::Status issue(const IssuedCertificate& issued_certificate, tls::CertificateContent content,
                     const Authority& authority);
  absl::StatusOr<std::vector<std::string>> names_in(const std::string& directory);
  absl::StatusOr<std::shared_ptr<X509>> certificate_in(const std::string& path);  // shared like tls::Certificates
  absl::StatusOr<std::string> serial_in(const std::string& path);
  absl::Status archive(const std::string& path, const std::string& directory);
  absl::StatusOr<std::vector<std::string>> find_certificates(const std::string& name);
  absl::StatusOr<tls::Certificates> revoked_certificates();
  absl::Status write_revocation_list(const std::string& member);
  absl::Status write_bundle(const IssuedCertificate& issued_certificate);
  absl::Status write_for_holder(const std::string& path, std::string_view bytes);
  absl::Status reissue(const IssuedCertificate& issued_certificate, const Authority& authority);

  const Parts parts_;
  const std::string path_;
  const int64_t now_, days_;                                   // now_ in Unix seconds
  std::map<std::string, std::vector<Authority>> authorities_;  // by kind, the oldest first
};

}  // namespace holdfast::pki
