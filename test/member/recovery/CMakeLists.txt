holdfast_test(offline_machine_test SOURCES offline_machine_test.cc DEPENDS sim_lmdb sim_disk recovery)
holdfast_test(recovery_tools_test SOURCES tools_test.cc DEPENDS os recovery)
# Not a unit test, because its 100 simulations are slow without optimization.
holdfast_test(recovery_test SOURCES recovery_test.cc DEPENDS sim recovery PARTS optimized coverage)
