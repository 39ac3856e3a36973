// Tests member::Boot on simulated machines (docs/decisions/0112).
#include "datadir/member_identity.h"
#include "sim_cluster.h"

namespace holdfast::sim {
namespace {

using BootState = member::Boot::State;

struct MarkerCase {
  const char* path;  // below /data/member
  BootState state;   // at which the member must stop while its peers are down
};

class BootMarkers : public testing::TestWithParam<MarkerCase> {};

// Fails each lookup, open and directory fsync of a start in turn. The member must either exit, or decide as it does without the error.
TEST_P(BootMarkers, AreNotHiddenByAnIoError) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.config.initial_cluster_state = cluster::ClusterState::automatic;
  SimCluster cluster(knobs);
  cluster.start();
  cluster.end();
  Machine& machine = cluster[0];
  machine.expects_corruption = true;
  Machine::Backup data = machine.back_up();
  if (std::string_view(GetParam().path).starts_with("snap/cluster-"))
    std::erase_if(data.files, [](const auto& file) { return file.first.find("/cluster-") != std::string::npos; });
  data.files[std::string("/data/member/") + GetParam().path] = "";
  for (int failing = 1, lookups = 1; failing <= lookups + 1; ++failing) {
    machine.restore(data);
    lookups = 0;
    machine.disk().set_hook([&](const DiskOperation& operation) {
      if (operation.action != DiskAction::list && operation.action != DiskAction::open &&
          operation.action != DiskAction::sync_directory)
        return absl::OkStatus();
      return ++lookups == failing ? absl::UnknownError("Input/output error") : absl::OkStatus();
    });
    machine.start();
    cluster.run(std::chrono::milliseconds(500));
    if (!machine.down() || lookups < failing) {
      EXPECT_EQ(machine.boot_state(), GetParam().state) << "lookup " << failing;
    }
    machine.crash(Machine::Loss::process);
    EXPECT_TRUE(machine.back_up().files.contains("/data/member/snap/db")) << "lookup " << failing;
  }
}

INSTANTIATE_TEST_SUITE_P(Boot, BootMarkers,
                         testing::Values(MarkerCase{"format-1", BootState::waiting_for_leader},
                                         MarkerCase{"format-3", BootState::failed},
                                         MarkerCase{"restoring", BootState::failed},
                                         MarkerCase{"retired", BootState::waiting_for_cluster},
                                         MarkerCase{"lacks-entries", BootState::waiting_for_leader},
                                         MarkerCase{"snap/cluster-1", BootState::waiting_for_cluster},
                                         MarkerCase{"snap/db.refused", BootState::repairing}));

}  // namespace
}  // namespace holdfast::sim
