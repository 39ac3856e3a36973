holdfast_test(apply_test
  SOURCES alarm_test.cc auth_test.cc cluster_test.cc commands_test.cc expected_key_test.cc lease_test.cc model_test.cc
          range_pieces_test.cc serialize_test.cc slow_apply_test.cc txn_test.cc
  DEPENDS apply)
