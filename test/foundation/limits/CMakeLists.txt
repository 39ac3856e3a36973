holdfast_test(limits_test SOURCES abandoned_charge_test.cc limits_test.cc prefix_rules_test.cc quotas_test.cc write_room_test.cc
  DEPENDS limits)
