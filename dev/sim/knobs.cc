#include "sim/knobs.h"

#include <algorithm>
#include <array>
#include <initializer_list>

#include "fmt/format.h"

namespace holdfast::sim {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr int kMachinesMax = 7;
// Few runs write more. A larger segment only takes longer to read at each start.
constexpr uint64_t kSegmentBytesMax = 5 << 20;

template <class T>
T pick(Random& random, std::initializer_list<T> choices) {
  return choices.begin()[random.below(choices.size())];
}

std::string machine_name(int machine) { return fmt::format("m{}", machine); }
std::string peer_url_of(int machine) { return fmt::format("http://10.0.0.{}:2380", machine + 1); }

void draw_settings(Random& random, Knobs& knobs) {
  cluster::MemberConfig& c = knobs.config;
  c.heartbeat_interval = milliseconds(pick(random, {50, 100, 100, 100, 200}));
  c.election_ticks = pick(random, {5, 10, 10, 10, 20});
  c.pre_vote = !random.chance(1, 5);
  c.initial_election_tick_advance = random.chance(1, 2);
  c.raft_max_size_per_message = pick<uint64_t>(random, {1, 1'000, 100'000, 1 << 20});
  c.raft_max_inflight_messages = pick(random, {1, 4, 64, 512});
  // In some runs members never take snapshots. In most, they take them so often that an isolated member needs one.
  c.snapshot_count = pick<uint64_t>(random, {5, 5, 10, 20, 50, 100, 1'000'000'000});
  c.snapshot_catchup_entries = pick<uint64_t>(random, {1, 5, 20, 100, 1'000});
  c.wal_segment_bytes = pick<uint64_t>(random, {28'672, 65'536, 1 << 20, kSegmentBytesMax});
  c.wal_zero_ahead_bytes = std::min<uint64_t>(c.wal_segment_bytes / 8, 16'384);
  c.max_wals = pick(random, {1, 5});
  c.max_snapshots = pick(random, {1, 5});
  c.backend_batch_interval = milliseconds(pick(random, {1, 10, 100, 100, 1000}));
  c.backend_batch_limit = pick<size_t>(random, {1, 10, 100, 10'000});
  c.compaction_batch_limit = pick(random, {1, 10, 1000});
  c.compaction_sleep_interval = milliseconds(pick(random, {0, 1, 10, 100}));
  c.priority_requests = random.chance(1, 2);
  c.catches_up_from_files = random.chance(1, 2);
  c.maintains_database = true;
  c.scrub_interval = seconds(pick(random, {2, 15}));
  c.learner_serves_clients = random.chance(1, 2);
  c.paces_compaction = random.chance(1, 4);
  c.backend_small_batch_bytes =
      c.backend_batch_limit >= 100 && c.backend_batch_interval <= milliseconds(100) ? 4096 : 0;
  knobs.database.reserve_bytes = pick<uint64_t>(random, {16 << 10, 64 << 10, 1 << 20});
  knobs.database.verified_bytes = pick<uint64_t>(random, {0, knobs.database.verified_bytes});
  c.limits.client_memory.value = pick<uint64_t>(random, {1, 10'000, 1 << 30});
  c.limits.compaction_delay_ms.value = pick<uint64_t>(random, {300, 3'000, 180'000});
  if (random.chance(4, 5)) c.thresholds = Thresholds::draw(random);
}

void draw_clients(Random& random, ClientKnobs& clients) {
  clients.clients = static_cast<int>(random.between(2, 8));
  clients.monitors = random.chance(1, 3);
  clients.keys = pick(random, {2, 5, 5, 10, 10, 30, 30, 200});
  clients.key_padding = pick<size_t>(random, {0, 0, 20, 400});
  clients.watchers = pick(random, {1, 2, 3, 8});
  clients.read_time_max = milliseconds(pick(random, {10, 300, 3'000}));
  clients.replacing_txn_ppm = pick<uint32_t>(random, {0, 20'000, 300'000});
  clients.think_max = milliseconds(pick(random, {50, 100, 500, 1'000}));
  clients.rest_max = seconds(pick(random, {0, 0, 10, 60}));
  // Clients with short timeouts send new requests while others still wait for a lost leader.
  clients.timeout_min = milliseconds(pick(random, {50, 500}));
  clients.timeout_max = milliseconds(pick(random, {500, 2'000, 9'000}));
  clients.value_bytes_max = pick<size_t>(random, {8, 64, 1'000});
  if (random.chance(1, 6)) clients.big_value_ppm = 50'000;
  if (random.chance(1, 2)) clients.lost_request_ppm = clients.lost_response_ppm = 20'000;
  if (random.chance(1, 4)) clients.txns = 100;
  if (random.chance(1, 4)) clients.compactions = 8;
  clients.leases = pick<uint32_t>(random, {0, 5, 20, 60});
}

void draw_corruption_checks(Random& random, Knobs& knobs) {
  cluster::CorruptionChecks& checks = knobs.config.corruption_checks;
  checks.initial = random.chance(1, 3);
  checks.interval = seconds(pick(random, {0, 0, 2, 10}));
  checks.compactions = random.chance(1, 2);
  checks.compaction_interval = seconds(pick(random, {1, 5, 60}));
  // Without live keys, etcd's hash includes records that a compaction hasn't deleted yet, so healthy members differ.
  knobs.clients.keeps_a_key = true;
}

}  // namespace

Knobs draw_knobs(Random& random, int members, env::Duration chaos) {
  Knobs knobs;
  constexpr std::array<int, 12> kSizes = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7};
  const int drawn = kSizes[random.below(kSizes.size())];
  knobs.members = members > 0 ? members : drawn;
  const env::Duration drawn_chaos = seconds(pick(random, {10, 20, 40, 120}));
  knobs.chaos = chaos.count() > 0 ? chaos : drawn_chaos;
  knobs.between_faults = milliseconds(pick(random, {300, 1'000, 3'000, 10'000}));
  knobs.wiring =
      pick(random, {Wiring::own_executors, Wiring::own_executors, Wiring::raft_and_log_share, Wiring::all_share});
  draw_settings(random, knobs);
  draw_clients(random, knobs.clients);
  knobs.snapshot_piece_bytes = pick<size_t>(random, {1'000, 10'000, 65'536, 1 << 20});
  knobs.machines = std::min(kMachinesMax, knobs.members + pick(random, {0, 1, 2}));
  knobs.members_max = knobs.machines;
  if (random.chance(1, 2)) knobs.between_changes = milliseconds(pick(random, {1'000, 3'000, 10'000}));
  knobs.config.strict_reconfig_check = !random.chance(1, 5);
  knobs.link.delay_max = milliseconds(pick(random, {1, 2, 10, 30}));
  // Uses a separate generator, so that these values don't change the others.
  Random more(Random(random).next() ^ 0x6d6f7265);
  knobs.refused_dials = more.chance(1, 2);
  if (more.chance(1, 3)) draw_corruption_checks(more, knobs);
  knobs.learners_stay = more.chance(1, 4);
  knobs.address_mistakes = more.chance(1, 4);
  knobs.process.inline_dispatch = more.chance(2, 3);
  // Long tasks let other things happen between the turns of one job.
  if (more.chance(1, 4)) knobs.process.task_time_max = milliseconds(1);
  knobs.detects_stalls = more.chance(1, 2);
  if (more.chance(1, 3))
    for (int i = 0; i < kMachinesMax; ++i) knobs.leader_priorities.push_back(pick<uint64_t>(more, {0, 1, 1, 2, 3}));
  return knobs;
}

void draw_quota(Random& random, Knobs& knobs) {
  knobs.clients.has_operator = true;
  if (random.chance(1, 2)) knobs.config.space_check_interval = milliseconds(200);
  if (random.chance(3, 4)) return;
  knobs.config.quota_backend_bytes = pick(random, {80'000, 200'000});
  knobs.config.quota_like_etcd = random.chance(1, 4);
  // etcd's quota counts free pages too, with which even an empty database reaches 82 kB.
  if (knobs.config.quota_like_etcd) knobs.config.quota_backend_bytes += 40'000;
  knobs.config.space_check_interval = milliseconds(pick(random, {200, 1'000}));
}

void draw_limits(Random& random, Knobs& knobs) {
  limits::Limits& limits = knobs.config.limits;
  const auto lower = [&](limits::Limit& limit, std::initializer_list<uint64_t> values) {
    if (random.chance(1, 4)) limit.value = pick(random, values);
  };
  lower(limits.index_memory, {40'000, 100'000});
  lower(limits.login_memory, {16 << 10, 64 << 10});
  lower(limits.auth_memory, {64 << 10});
  lower(limits.hashed_password_cost, {auth::kMinBcryptCost});
  lower(limits.value_copies, {1, 8});
  lower(limits.txn_copied_bytes, {1, 10'000});
  lower(limits.txn_repeated_keys, {1, 1'000});
  lower(limits.open_snapshots, {1});
  lower(limits.snapshot_pause_seconds, {1});
  lower(limits.alarms, {1, 8});
  if (!random.chance(1, 12)) return;
  ClientKnobs& clients = knobs.clients;
  clients.churn_rounds = 100;
  clients.keys = std::min(clients.keys, 30);
  clients.big_value_ppm = 0;
  clients.stalls_a_watcher = random.chance(1, 2);
  limits.compaction_delay_ms = limits::Limits().compaction_delay_ms;
  limits.index_memory.value = clients.stalls_a_watcher ? 150'000 : limits::Limits().index_memory.value;
  knobs.config.quota_backend_bytes = clients.stalls_a_watcher && random.chance(1, 2) ? 0 : 400'000;
  knobs.config.quota_like_etcd = false;
  knobs.config.space_check_interval = milliseconds(200);
  knobs.config.catches_up_from_files = true;
  knobs.between_faults = std::max<env::Duration>(knobs.between_faults, seconds(3));
  if (random.chance(1, 2)) return;
  // The leader keeps its entries in memory, so a follower that returns gets no snapshot.
  knobs.config.snapshot_count = 1'000'000'000;
  knobs.config.thresholds = {};
}

void draw_watches(Random& random, Knobs& knobs) {
  knobs.clients.fragment_bytes_max = pick<size_t>(random, {50, 200, 2'000, 200'000});
  if (!random.chance(1, 10)) return;
  knobs.clients.watchers = 24;
  knobs.busy_io_threads = true;
  Thresholds& thresholds = knobs.config.thresholds;
  thresholds.watch_inbox_bytes = pick<size_t>(random, {256, 4'096});
  thresholds.watch_response_revisions = pick<size_t>(random, {1, 4});
  thresholds.watch_turn_matches = pick<size_t>(random, {2, 16});
}

void draw_auto(Random& random, Knobs& knobs) {
  knobs.config.initial_cluster_state = cluster::ClusterState::automatic;
  knobs.config.max_learners = pick(random, {1, 1, 2});
  knobs.machines = std::clamp(knobs.members + pick(random, {0, 1, 2, 2}), 3, kMachinesMax);
  knobs.between_changes = milliseconds(pick(random, {500, 2'000, 5'000}));
}

void use_production_settings(Knobs& knobs) {
  knobs.config = cluster::default_server_config();
  knobs.config.scrub_interval = seconds(15);  // a run lasts minutes, not days
  knobs.config.wal_segment_bytes = kSegmentBytesMax;
  knobs.database.verified_bytes = backend::LmdbOptions().verified_bytes;
  knobs.wiring = Wiring::own_executors;
  knobs.process.inline_dispatch = knobs.detects_stalls = knobs.refused_dials = true;
}

void draw_tokens(Random& random, cluster::MemberConfig& config) {
  config.bcrypt_cost = auth::kMinBcryptCost;
  config.auth_token_ttl = seconds(pick(random, {3, 300, 300}));
  if (random.chance(2, 3)) return;
  config.auth_token_type = "jwt";
  config.jwt = {.sign_method = "HS256", .private_key = "secret", .ttl = seconds(pick(random, {10, 300}))};
}

cluster::MemberConfig config_of(const Knobs& knobs, int machine) {
  cluster::MemberConfig config = knobs.config;
  config.name = machine_name(machine);
  config.data_dir = "/data";
  config.advertise_peer_urls = {peer_url_of(machine)};
  config.advertise_client_urls = {fmt::format("http://10.0.0.{}:2379", machine + 1)};
  for (int i = 0; i < knobs.members; ++i) config.initial_cluster[machine_name(i)] = {peer_url_of(i)};
  if (!knobs.leader_priorities.empty()) config.leader_priority = knobs.leader_priorities[static_cast<size_t>(machine)];
  return config;
}

}  // namespace holdfast::sim
