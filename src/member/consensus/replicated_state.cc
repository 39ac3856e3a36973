#include "consensus/replicated_state.h"

#include <cmath>
#include <utility>

#include "api/quota.h"
#include "auth/tokens.h"
#include "base/errors.h"
#include "base/wire.h"

namespace holdfast::consensus {

namespace {

apply::StateMachine::Options machine_options(const cluster::MemberConfig& config, MemberId self) {
  apply::StateMachine::Options options;
  options.self = self;
  options.warning_apply_duration = config.warning_apply_duration;
  options.max_learners = config.max_learners;
  // LEA-02.
  const double election_seconds = env::in_seconds(config.election_timeout());
  options.lease.ttl_min = static_cast<int64_t>(std::ceil(1.5 * election_seconds));
  options.lease.expired_retry_interval = config.request_timeout();
  options.lease.checkpoints = config.lease_checkpoints;
  options.lease_checkpoint_persist = config.lease_checkpoint_persist;
  const int64_t quota = api::Quota(config.quota_backend_bytes).limit_bytes();
  options.store = {.compaction_batch_limit = config.compaction_batch_limit,
                   .compaction_sleep_interval = config.compaction_sleep_interval,
                   .thresholds = config.thresholds,
                   .response_memory = config.client_memory,
                   .compaction_delay_ms = config.limits.compaction_delay_ms,
                   .index_snapshot_interval = std::chrono::seconds(5),
                   .database_bytes_max = quota > 0 ? quota : INT64_MAX,
                   .index_bytes_max = static_cast<int64_t>(config.limits.index_memory.value),
                   .paces_compaction = config.paces_compaction};
  return options;
}

// The file of saved tokens begins with the auth revision.
std::string head_of_tokens(const auth::AuthStore& users) {
  std::string head;
  wire::append_be64(head, users.revision());
  return head;
}

absl::StatusOr<std::unique_ptr<auth::TokenProvider>> make_tokens(const cluster::MemberConfig& config,
                                                                 const cluster::Environment& environment) {
  if (config.auth_token_type == "jwt") return auth::JsonWebTokens::create(config.jwt, environment.clock);
  if (config.auth_token_type.empty()) return std::make_unique<auth::NoTokens>();
  return std::make_unique<auth::SimpleTokens>(environment.clock, environment.secrets, config.auth_token_ttl,
                                              environment.metrics);
}

}  // namespace

std::shared_ptr<backend::Backend> ReplicatedState::make_backend(std::unique_ptr<backend::Engine> engine) const {
  return backend::Backend::make_shared(
      std::move(engine),
      backend::BackendOptions{
          dependencies_.config.backend_batch_interval, dependencies_.config.backend_batch_limit,
          dependencies_.config.quota_like_etcd ? backend::QuotaSize::allocated : backend::QuotaSize::in_use,
          dependencies_.config.thresholds, dependencies_.config.maintains_database,
          dependencies_.config.backend_small_batch_bytes},
      backend::BackendEnvironment{dependencies_.executors.apply, dependencies_.executors.backend,
                                  dependencies_.environment.process, dependencies_.environment.metrics,
                                  dependencies_.environment.log, &dependencies_.executors.bulk});
}

absl::Status ReplicatedState::open(std::unique_ptr<backend::Engine> engine) {
  const cluster::Environment& environment = dependencies_.environment;
  auto provider = make_tokens(dependencies_.config, environment);
  if (!provider.ok()) return provider.status();
  tokens = *std::move(provider);
  const std::string saved_tokens = take_saved_tokens();
  backend = make_backend(std::move(engine));
  RETURN_IF_ERROR(StorageVersion::check(*backend));
  auto opened = apply::StateMachine::open(
      *backend, membership::RaftCluster::provisional(dependencies_.log.cluster, dependencies_.log.known_members),
      machine_options(dependencies_.config, dependencies_.log.member),
      {dependencies_.executors.apply, dependencies_.executors.bulk, environment.process, environment.metrics,
       environment.log, auth, *tokens, dependencies_.config.auditor});
  if (!opened.ok())
    return absl::IsDataLoss(opened.status()) ? backend::as_corruption(opened.status()) : opened.status();
  machine = *std::move(opened);
  // At another auth revision, passwords may have changed: by a snapshot, or before a power failure brought the file
  // back.
  if (const std::string head = head_of_tokens(auth); saved_tokens.starts_with(head))
    tokens->restore(std::string_view(saved_tokens).substr(head.size()));
  use_backend(backend);
  storage_version_ =
      std::make_unique<StorageVersion>(*machine, shared_.view, environment.log, [this] { version_lowered_(); });
  watch_feed = std::make_shared<watch::WatchFeed>(machine->store(), environment.metrics);  // shared with the hubs
  watch_publisher = std::make_unique<WatchPublisher>(watch_feed);
  auth.on_change(
      [feed = watch_feed](auto before, auto after) { feed->publish({std::move(before), std::move(after)}); });
  observers_.add(*storage_version_);
  observers_.add(*watch_publisher);
  machine->set_observer(&observers_);
  return absl::OkStatus();
}

void ReplicatedState::save_tokens() const {
  const std::string tokens_now = tokens->save();
  if (tokens_now.empty()) return;
  env::FileSystem& files = dependencies_.environment.files;
  const std::string path = dependencies_.config.tokens_path();
  absl::Status status = files.remove_all(path);
  if (status.ok()) {
    auto file = files.open(path, env::OpenMode::create);
    status = file.ok() ? (*file)->write_at(0, head_of_tokens(auth) + tokens_now) : file.status();
  }
  if (!status.ok())
    dependencies_.environment.log.warn("users must log in again: their tokens could not be saved",
                                       {{"path", path}, {"error", message(status)}});
}

// The file is deleted, because it is valid only for the start after the one stop that wrote it.
std::string ReplicatedState::take_saved_tokens() {
  constexpr uint64_t kBytesMax = 1 << 30;
  env::FileSystem& files = dependencies_.environment.files;
  const std::string path = dependencies_.config.tokens_path();
  auto saved = env::read_file(files, path, kBytesMax);
  const absl::Status removed = files.remove_all(path);
  if (removed.ok()) return std::move(saved).value_or("");
  dependencies_.environment.log.warn("users must log in again: their saved tokens could not be deleted",
                                     {{"path", path}, {"error", message(removed)}});
  return "";
}

void ReplicatedState::set_commit_barrier(backend::CommitBarrier barrier) {
  commit_barrier_ = std::move(barrier);
  backend->set_commit_barrier(commit_barrier_);
}

void ReplicatedState::use_backend(std::shared_ptr<backend::Backend> now) {
  backend = std::move(now);
  backend->set_commit_barrier(commit_barrier_);
  shared_.operations.use(backend);
  shared_.view.use_backend(*machine, backend);
}

}  // namespace holdfast::consensus
