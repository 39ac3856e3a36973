#include "apps/holdfastutl/certs_command.h"

#include <memory>

#include "base/text.h"
#include "fmt/format.h"
#include "pki/certificate_directory.h"
#include "pki/subject_names.h"

namespace holdfast::utl {

namespace {

using pki::CertificateDirectory;

struct CertsOptions {
  std::string directory = "certs";
  uint64_t days = 365;
  std::vector<std::string> members, clients;
  bool only_replaced = false;
};

void require(bool condition, std::string error) {
  if (!condition) throw cli::Exit{cli::kExitBadArguments, std::move(error), ""};
}

void create(CertificateDirectory dir, const CertsOptions& options) {
  require(!options.members.empty() || !options.clients.empty(), "certs create needs --members or --clients");
  const CertificateDirectory::Members members = expect_value(pki::parse_members(options.members));
  for (const std::string& name : options.clients) expect(pki::check_name(name));
  expect(dir.create(members, options.clients));
}

void revoke(CertificateDirectory dir, const cli::Arguments& names, const CertsOptions& options) {
  using enum CertificateDirectory::Revoked;
  require(!names.empty(), "certs revoke needs the name of a member or client, or the path of a certificate");
  expect(dir.revoke(names, options.only_replaced ? replaced : all));
  fmt::print(
      "Copy each member's directory to it. The revocation takes effect only where --client-crl-file and "
      "--peer-crl-file name revoked.crl.\n"
      "Restart etcd members one at a time, because they keep open connections.\n"
      "Holdfast 0.1.0 kept no copy of the certificates that it renewed. Revoke those by their paths, or rotate the "
      "CAs.\n");
}

void rotate(CertificateDirectory dir, const cli::Arguments& arguments) {
  const std::string step = arguments.size() == 1 ? arguments[0] : "";
  require(step == "trust" || step == "switch" || step == "finish",
          "certs rotate-ca takes one of trust, switch and finish");
  if (step == "trust") expect(dir.trust_new_authorities());
  if (step == "switch") expect(dir.switch_authorities());
  if (step == "finish") expect(dir.drop_old_authorities());
  fmt::print(
      "Copy the directories of {} to their machines. Any member or client without a directory here will be locked "
      "out.\n",
      expect_value(dir.names()));
  if (step != "switch")
    fmt::print("Restart processes that load their CAs only at startup: most clients, and etcd members.\n");
  if (step != "finish") fmt::print("Only then run `certs rotate-ca {}`.\n", step == "trust" ? "switch" : "finish");
}

}  // namespace

cli::Command certs_command(Console& console) {
  const auto options = std::make_shared<CertsOptions>();
  const auto open = [&console, options] {
    return expect_value(CertificateDirectory::open(
        {.files = console.files, .host = console.host, .dialog = console.dialog, .clock = console.clock},
        options->directory, static_cast<int64_t>(options->days)));
  };
  const auto refuse_arguments = [](const cli::Arguments& arguments) {
    if (!arguments.empty()) require(false, fmt::format("unexpected argument {}", go_quote(arguments[0])));
  };
  constexpr uint64_t kDaysMax = 36'500;
  return {
      .usage = "certs <subcommand>",
      .summary = "Create, renew and revoke the certificates of members and clients",
      .description =
          "Manage a cluster's certificate authorities (CAs), and issue a directory of certificates for each member and "
          "client. Anyone who can read the CA keys controls the cluster, so don't copy them to the members.",
      .family_flags = {{"dir", &options->directory, "`DIRECTORY` that contains the CAs and certificates"},
                       {"days", &options->days, 1, kDaysMax, "validity of new certificates in `DAYS`"}},
      .commands = {
          {.usage = "create",
           .summary = "Issue certificates for members and clients, and create the CAs if there are none",
           .flags = {{"members", &options->members,
                      "comma-separated `NAME=HOST` pairs; repeat a name for more hosts. Also accepts the "
                      "--initial-cluster format"},
                     {"clients", &options->clients, "comma-separated `USERS` to issue client certificates for"}},
           .run =
               [=](const cli::Arguments& arguments) {
                 refuse_arguments(arguments);
                 create(open(), *options);
               }},
          {.usage = "renew [name...]",
           .summary = "Renew the keys and certificates of the named members and clients (default: all)",
           .run =
               [=](const cli::Arguments& names) {
                 expect(open().renew(names));
                 fmt::print("Copy the directories to their members and clients. Members need no restart.\n");
               }},
          {.usage = "revoke <name|path>...",
           .summary = "Revoke all certificates of the named members and clients",
           .flags = {{"replaced", &options->only_replaced,
                      "keep the current certificates, and revoke only earlier ones"}},
           .run = [=](const cli::Arguments& names) { revoke(open(), names, *options); }},
          {.usage = "rotate-ca <trust|switch|finish>",
           .summary = "Replace the CAs without downtime, in three steps",
           .description =
               "Replace the CAs without downtime. Copy the directories to all members and clients after each step:\n"
               "  trust   creates new CAs, which are trusted in addition to the old ones\n"
               "  switch  issues all certificates with the new CAs\n"
               "  finish  deletes the old CAs, so that their certificates are refused",
           .run = [=](const cli::Arguments& arguments) { rotate(open(), arguments); },
           .choices = {"trust", "switch", "finish"}},
          {.usage = "list",
           .summary = "Show the certificates and when they expire",
           .run = [=](const cli::Arguments& arguments) {
             refuse_arguments(arguments);
             expect(open().list());
           }}}};
}

}  // namespace holdfast::utl
