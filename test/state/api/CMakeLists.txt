holdfast_test(api_test
  SOURCES checks_test.cc etcd_rules_test.cc go_protobuf_test.cc raft_request_test.cc request_views_test.cc routes_test.cc
  DEPENDS api)
