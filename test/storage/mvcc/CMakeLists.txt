holdfast_test(mvcc_test
  SOURCES hash_etcd_test.cc key_index_test.cc key_tree_test.cc key_value_test.cc key_versions_test.cc
          store_cost_test.cc store_model_test.cc store_test.cc store_threads_test.cc usage_test.cc
  DEPENDS mvcc os proto)
