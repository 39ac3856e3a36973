// Tests what is read from the keys and values of stored Kubernetes objects, and the edits of those values.
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "kubernetes/kubernetes_object.h"
#include "kubernetes/object_keys.h"
#include "test/foundation/kubernetes/stored_objects.h"

namespace holdfast::kubernetes {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

TEST(KubernetesObject, ProtobufAndJsonHaveTheSameMetadata) {
  for (const std::string& value :
       {stored({"u", {"a", "b"}, true}),
        std::string(R"({"spec":{"uid":"x"},"metadata":{"uid":"u","deletionTimestamp":"2026",)"
                    R"("ownerReferences":[{"uid":"a"},{"name":"n","uid":"b"}]}})")}) {
    const ObjectMeta meta = parse_meta(value);
    EXPECT_EQ(meta.uid, "u");
    EXPECT_THAT(meta.owners, ElementsAre("a", "b"));
    EXPECT_TRUE(meta.is_terminating);
  }
  EXPECT_FALSE(parse_meta(stored({"u"})).is_terminating);
}

TEST(KubernetesObject, AnEncryptedValueHasNoFieldsAndIsNeverEdited) {
  const std::string value = "k8s:enc:aescbc:v1:" + stored({"u", {"a"}});
  EXPECT_EQ(parse_meta(value).uid, "");
  EXPECT_EQ(without_owners(value), value);
  EXPECT_EQ(with_node_port(value, 30000), value);
}

TEST(KubernetesObject, RemovingAndReturningOwnersChangesNothingElse) {
  const std::string claim = stored({"u", {"a", "b"}, false, claim_spec("disk")});
  EXPECT_EQ(without_owners(claim), stored({.uid = "u", .rest = claim_spec("disk")}));
  EXPECT_EQ(with_owners_of(without_owners(claim), claim), claim);
}

TEST(KubernetesObject, AHeadlessServiceAllocatesNothing) {
  EXPECT_THAT(allocations_of(stored({.uid = "u", .rest = service_spec("10.0.0.7", 30080)})),
              ElementsAre("node port 30080", "cluster IP 10.0.0.7"));
  EXPECT_THAT(allocations_of(stored({.uid = "u", .rest = service_spec("None", 0)})), IsEmpty());
}

TEST(KubernetesObject, TheNodePortBitmapGrowsAtItsFront) {
  EXPECT_EQ(with_node_port(port_allocator("\x01"), 30001), port_allocator("\x03"));
  EXPECT_EQ(with_node_port(port_allocator("\x01"), 30009), port_allocator("\x02\x01"));
  for (const uint64_t outside : {29999, 32768})
    EXPECT_EQ(with_node_port(port_allocator("\x01"), outside), port_allocator("\x01"));
}

TEST(KubernetesKeys, GroupsAndServicesHaveTwoSegments) {
  EXPECT_EQ(resource_prefix("pods/shop/web.1"), "pods/");
  EXPECT_EQ(resource_prefix("services/specs/shop/web"), "services/specs/");
  EXPECT_EQ(resource_prefix("example.com/cakes/shop/a"), "example.com/cakes/");
  EXPECT_EQ(resource_prefix("health"), "");
}

TEST(KubernetesKeys, SomeObjectsDependOnOneOutsideTheirNamespace) {
  EXPECT_EQ(outside_dependency("services/specs/shop/web", ""), kNodePortsKey);
  EXPECT_EQ(outside_dependency("persistentvolumeclaims/shop/a", stored({.uid = "u", .rest = claim_spec("disk")})),
            "persistentvolumes/disk");
  EXPECT_EQ(outside_dependency("persistentvolumeclaims/shop/a", stored({"u"})), "");
  EXPECT_EQ(outside_dependency("example.com/cakes/shop/a", ""),
            "apiextensions.k8s.io/customresourcedefinitions/cakes.example.com");
  EXPECT_EQ(outside_dependency("configmaps/shop/kube-root-ca.crt", ""), "");
}

TEST(KubernetesKeys, OnlyAPodWithAnOwnerIsDerived) {
  EXPECT_TRUE(is_derived("pods/shop/a", {"u", {"owner"}}));
  EXPECT_FALSE(is_derived("pods/shop/a", {"u", {}}));
  EXPECT_TRUE(is_recreated_by("pods/shop/a", "replicasets/shop/a"));
  EXPECT_FALSE(is_recreated_by("pods/shop/a", "jobs/shop/a"));
}

}  // namespace
}  // namespace holdfast::kubernetes
