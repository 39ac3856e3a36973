holdfast_test(membership_test
  SOURCES cluster_test.cc lineage_test.cc member_test.cc v2_store_test.cc version_test.cc
  DEPENDS membership)
