holdfast_test(sim_disk_test SOURCES sim_disk_test.cc DEPENDS sim_disk)
holdfast_test(sim_kv_model_test SOURCES kv_model_test.cc DEPENDS sim_world)
holdfast_test(sim_linearizability_test SOURCES linearizability_test.cc DEPENDS sim_world)
holdfast_test(sim_checkers_test SOURCES checkers_test.cc DEPENDS sim_world)
holdfast_test(sim_world_test SOURCES world_test.cc DEPENDS sim_world)
holdfast_test(sim_cluster_parts_test SOURCES cluster_parts_test.cc mistakes_test.cc DEPENDS sim)
# Not a unit test, because its 100 simulations take minutes with sanitizers.
holdfast_test(sim_recovery_test SOURCES recovery_test.cc DEPENDS sim recovery LABELS system)
holdfast_test(sim_history_file_test SOURCES history_file_test.cc DEPENDS sim)

# Fault points are compiled out of releases. This test recompiles the WAL with them, overriding the library's objects.
file(GLOB wal_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/wal/*.cc)
add_library(wal_with_fault_points OBJECT ${wal_sources})
target_compile_definitions(wal_with_fault_points PRIVATE HOLDFAST_FAULT_POINTS=1)
target_link_libraries(wal_with_fault_points PRIVATE holdfast_flags holdfast_wal)
holdfast_test(sim_fault_points_test SOURCES fault_points_test.cc $<TARGET_OBJECTS:wal_with_fault_points> DEPENDS sim)

find_package(Python3 REQUIRED COMPONENTS Interpreter)
if(NOT HOLDFAST_ONLY)
  add_test(NAME holdfast_sim_test
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/holdfast_sim_test.py)
  set_tests_properties(holdfast_sim_test PROPERTIES LABELS system TIMEOUT 240
                       ENVIRONMENT "HOLDFAST_SIM=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/holdfast-sim")
endif()
