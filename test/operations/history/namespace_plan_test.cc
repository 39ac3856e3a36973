// Tests which objects of a deleted Kubernetes namespace are restored, and in which order.
#include "history/namespace_plan.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "kubernetes/object_keys.h"
#include "test/foundation/kubernetes/stored_objects.h"

namespace holdfast::history {
namespace {

using kubernetes::TestObject;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Pair;

struct DeletedNamespace : testing::Test {
  DeletedNamespace() { add(state.past, state.key, {"ns"}); }

  void add(StoredObjects& to, const std::string& key, const TestObject& object) {
    const Revision created(++revision);
    to[key] = {key, kubernetes::stored(object), created, created, 1, {}};
  }
  // Returns "STAGE ACTION KEY" for each write.
  std::vector<std::string> steps() const {
    std::vector<std::string> all;
    for (const UndoWrite& each : plan_namespace(state).writes)
      all.push_back(fmt::format("{} {} {}", each.stage, each.action, each.key));
    return all;
  }

  NamespaceState state{"namespaces/s", {}};
  int64_t revision = 1;
};

TEST_F(DeletedNamespace, OwnersComeFirstAndControllersCreateTheirPods) {
  add(state.past, "secrets/s/grandchild", {"g", {"r"}});
  add(state.past, "replicasets/s/web", {"r", {"d"}});
  add(state.past, "deployments/s/web", {"d"});
  add(state.past, "pods/s/web", {"p", {"r"}});
  add(state.past, "secrets/s/going", {.uid = "t", .is_terminating = true});
  EXPECT_THAT(steps(), ElementsAre("0 restore namespaces/s", "0 restore deployments/s/web",
                                   "0 restore replicasets/s/web", "1 restore secrets/s/grandchild"));
  EXPECT_THAT(plan_namespace(state).omitted, ElementsAre("pods/s/web", "secrets/s/going"));
}

TEST_F(DeletedNamespace, AClaimPrecedesItsOwnerAndIsAdoptedLast) {
  const std::string claim = "persistentvolumeclaims/s/data", volume = "persistentvolumes/disk";
  add(state.past, "statefulsets/s/db", {"set"});
  add(state.past, claim, {"c", {"set"}, false, kubernetes::claim_spec("disk")});
  EXPECT_THAT(steps(), ElementsAre("0 restore namespaces/s", "0 restore " + claim, "0 restore statefulsets/s/db",
                                   "1 adopt " + claim));
  EXPECT_TRUE(kubernetes::parse_meta(plan_namespace(state).writes[1].value.value_or("")).owners.empty());

  EXPECT_THAT(plan_namespace(state).problems, ElementsAre(Pair(claim, HasSubstr("was deleted"))));
  add(state.present, volume, {.uid = "v", .rest = kubernetes::volume_spec("other", "Retain", "Bound")});
  EXPECT_THAT(plan_namespace(state).problems, ElementsAre(Pair(claim, HasSubstr("another claim"))));
  add(state.present, volume, {.uid = "v", .rest = kubernetes::volume_spec("c", "Delete", "Released")});
  EXPECT_THAT(plan_namespace(state).problems, ElementsAre(Pair(claim, HasSubstr("may have been erased"))));
  add(state.present, volume, {.uid = "v", .rest = kubernetes::volume_spec("c", "Retain", "Released")});
  EXPECT_TRUE(plan_namespace(state).problems.empty());
  EXPECT_THAT(plan_namespace(state).unbound, ElementsAre(claim));
}

TEST_F(DeletedNamespace, AServiceReservesItsPortUnlessAnotherHasIt) {
  add(state.past, "services/specs/s/web", {.uid = "w", .rest = kubernetes::service_spec("10.0.0.1", 30001)});
  state.present[kubernetes::kNodePortsKey].value = kubernetes::port_allocator("");
  EXPECT_THAT(steps(), ElementsAre("0 update ranges/servicenodeports", "0 restore namespaces/s",
                                   "0 restore services/specs/s/web"));
  add(state.present, "services/specs/t/new", {.uid = "n", .rest = kubernetes::service_spec("10.0.0.2", 30001)});
  EXPECT_THAT(steps(), ElementsAre("0 restore namespaces/s"));
  EXPECT_EQ(plan_namespace(state).problems.at("services/specs/s/web"),
            "its node port 30001 now belongs to services/specs/t/new");
}

TEST_F(DeletedNamespace, AnObjectIsLostWithItsDefinitionOrItsOnlyOwner) {
  add(state.past, "example.com/cakes/s/a", {"cake"});
  add(state.past, "secrets/s/recipe", {"r", {"cake"}});
  EXPECT_THAT(plan_namespace(state).problems,
              ElementsAre(Pair("example.com/cakes/s/a", HasSubstr("first restore apiextensions")),
                          Pair("secrets/s/recipe", HasSubstr("garbage collector"))));
}

TEST_F(DeletedNamespace, ANewerOrTerminatingNamespaceIsRefused) {
  EXPECT_EQ(namespace_refusal(state, false), "");
  add(state.present, state.key, {"newer"});
  EXPECT_THAT(namespace_refusal(state, false), HasSubstr("created again"));
  EXPECT_EQ(namespace_refusal(state, true), "");
  add(state.present, state.key, {.uid = "ns", .is_terminating = true});
  EXPECT_THAT(namespace_refusal(state, true), HasSubstr("still Terminating"));
  state.past.clear();
  EXPECT_THAT(namespace_refusal(state, true), HasSubstr("didn't exist then"));
}

}  // namespace
}  // namespace holdfast::history
