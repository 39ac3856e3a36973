#include "apps/holdfast/inspection.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#include <algorithm>
#include <ctime>
#include <memory>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "base/text.h"
#include "config/flag_table.h"
#include "config/settings_report.h"
#include "fmt/format.h"
#include "monitor.pb.h"
#include "wal/wal.h"

namespace holdfast::app {

namespace {

// --discovery-user may be "user:password".
constexpr std::string_view kSecretFlags[] = {"discovery-password", "discovery-user", "discovery-token",
                                             "initial-cluster-token"};
// The server log repeats the command line, the environment and the settings. Lines with these words are left out.
constexpr std::string_view kSecretWords[] = {"password", "token", "discovery-user", "environment variable"};

constexpr size_t kMeasuredSyncs = 20;
constexpr env::Duration kMeasurementTime = std::chrono::milliseconds(500);
// A measurement is reused for this long, so that calls can't keep the disk busy.
constexpr env::Duration kMeasurementAgeMax = std::chrono::seconds(3);

bool holds_secret(const config::ServerFlag& flag, const std::string& value) {
  return !value.empty() && value != flag.default_text && std::ranges::count(kSecretFlags, flag.name) > 0;
}

std::string settings_without_secrets(const config::ServerConfig& config) {
  std::string text;
  for (const config::ServerFlag& flag : config::flag_table()) {
    const std::string value = config::value_text(flag, config);
    text += fmt::format("--{}={}\n", flag.name,
                        holds_secret(flag, value) ? "(secret)" : config::without_password(flag.name, value));
  }
  return text;
}

std::string log_without_secrets(const std::string& log, const config::ServerConfig& config) {
  std::vector<std::string> words(std::begin(kSecretWords), std::end(kSecretWords));
  if (!config.discovery.token.empty()) words.push_back(ascii_lower(config.discovery.token));  // is part of keys
  std::string text;
  for (const absl::string_view piece : absl::StrSplit(log, '\n', absl::SkipEmpty())) {
    const std::string_view line(piece.data(), piece.size());
    const std::string lower = ascii_lower(line);
    const bool secret =
        std::ranges::any_of(words, [&](const std::string& word) { return lower.find(word) != std::string::npos; });
    text += secret ? "(left out, because it may contain a secret)" : line;
    text += '\n';
  }
  return text;
}

// Returns when each certificate of a PEM file expires, in Unix seconds.
std::vector<int64_t> expiry_times(const std::string& path) {
  std::vector<int64_t> times;
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(path.c_str(), "r"), BIO_free);
  while (X509* certificate = file ? PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr) : nullptr) {
    std::tm time{};
    if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &time) == 1) times.push_back(timegm(&time));
    X509_free(certificate);
  }
  ERR_clear_error();
  return times;
}

}  // namespace

void Inspection::describe(holdfastpb::InspectResponse& response) {
  response.set_version(std::string(config::kHoldfastVersion));
  response.set_settings(settings_without_secrets(config_));
  response.set_log(log_without_secrets(log_.tail(), config_));
  add_certificates(response);
  if (!wal::exists(files_, wal_directory_).value_or(true)) response.add_missing_files(wal_directory_ + "/*.wal");
  if (!files_.exists(database_).value_or(true)) response.add_missing_files(database_);
  if (!measured_at_ || clock_.now() - *measured_at_ > kMeasurementAgeMax) {
    const std::string path = wal_directory_ + "/doctor.tmp";
    files_.remove(path).IgnoreError();  // a crash may have left it
    syncs_ = measure_syncs(files_, clock_, path, kMeasuredSyncs, kMeasurementTime);
    measured_at_ = clock_.now();
  }
  if (!syncs_.ok()) return response.set_sync_error(std::string(message(syncs_.status())));
  for (const env::Duration sync : *syncs_) response.add_sync_us(sync / std::chrono::microseconds(1));
}

void Inspection::add_certificates(holdfastpb::InspectResponse& response) const {
  for (const std::string_view flag : {"cert-file", "client-cert-file", "trusted-ca-file", "peer-cert-file",
                                      "peer-client-cert-file", "peer-trusted-ca-file"}) {
    const std::vector<int64_t> times = expiry_times(config::value_text(*config::find_flag(flag), config_));
    if (times.empty()) continue;
    // A chain needs all its certificates, but a CA bundle may keep an old CA along with its successor.
    const int64_t expiry = flag.ends_with("ca-file") ? std::ranges::max(times) : std::ranges::min(times);
    auto& certificate = *response.add_certificates();
    certificate.set_flag(std::string(flag));
    certificate.set_expires_in_s(expiry - clock_.unix_nanoseconds() / 1'000'000'000);
  }
}

absl::StatusOr<std::vector<env::Duration>> measure_syncs(env::FileSystem& files, const env::Clock& clock,
                                                         const std::string& path, size_t count, env::Duration limit) {
  const auto file = files.open(path, env::OpenMode::create);
  if (!file.ok()) return file.status();
  RETURN_IF_ERROR(files.remove(path));  // at once, so that nothing is left
  const std::string block(4096, 'x');
  const env::Instant end = clock.now() + limit;
  std::vector<env::Duration> syncs;
  do {
    const env::Instant start = clock.now();
    absl::Status status = (*file)->write_at(syncs.size() * block.size(), block);
    if (status.ok()) status = (*file)->sync_data();
    if (!status.ok()) return status;
    syncs.push_back(clock.now() - start);
  } while (syncs.size() < count && clock.now() < end);
  std::ranges::sort(syncs);
  return syncs;
}

}  // namespace holdfast::app
