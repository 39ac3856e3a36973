holdfast_test(sim_disk_test SOURCES sim_disk_test.cc DEPENDS sim_disk)
holdfast_test(sim_kv_model_test SOURCES kv_model_test.cc DEPENDS sim_world)
holdfast_test(sim_linearizability_test SOURCES linearizability_test.cc DEPENDS sim_world)
holdfast_test(sim_checkers_test SOURCES checkers_test.cc DEPENDS sim_world)
holdfast_test(sim_world_test SOURCES world_test.cc DEPENDS sim_world)
holdfast_test(sim_cluster_parts_test SOURCES cluster_parts_test.cc mistakes_test.cc DEPENDS sim)
# Not a unit test, because its 100 simulations take minutes with sanitizers.
holdfast_test(sim_recovery_test SOURCES recovery_test.cc DEPENDS sim recovery PARTS core)
holdfast_test(sim_history_file_test SOURCES history_file_test.cc DEPENDS sim)

# Fault points are compiled out of releases. This test recompiles the WAL with them, overriding the library's objects.
file(GLOB wal_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/wal/*.cc)
add_library(wal_with_fault_points OBJECT ${wal_sources})
target_compile_definitions(wal_with_fault_points PRIVATE HOLDFAST_FAULT_POINTS=1)
target_link_libraries(wal_with_fault_points PRIVATE holdfast_flags holdfast_wal)
holdfast_test(sim_fault_points_test SOURCES fault_points_test.cc $<TARGET_OBJECTS:wal_with_fault_points> DEPENDS sim)

holdfast_python_test(holdfast_sim_test holdfast_sim_test.py NEEDS holdfast-sim PARTS core BUSY)

# Fixed seeds that every change must pass.
function(holdfast_simulation name part)
  holdfast_command_test(simulation_${name} COMMAND holdfast-sim ${ARGN} NEEDS holdfast-sim PARTS ${part} BUSY TIMEOUT 1800)
endfunction()
holdfast_simulation(direct simulator --seeds=1..300 --direct)
holdfast_simulation(direct_leases simulator --seeds=1..200 --direct --leases)
holdfast_simulation(library simulator --seeds=1..100)
holdfast_simulation(library_leases simulator --seeds=1..100 --leases)
holdfast_simulation(backup simulator --seeds=1..100 --direct --backup)
holdfast_simulation(rules simulator --seeds=1..50 --direct --rules)
holdfast_simulation(auth simulator --seeds=1..100 --auth)
