holdfast_test(sim_test
  SOURCES admission_test.cc boot_test.cc checkers_test.cc cluster_parts_test.cc exhaustive_corruption_test.cc history_file_test.cc
          kv_model_test.cc linearizability_test.cc mistakes_test.cc sim_disk_test.cc world_test.cc
  DEPENDS sim_disk sim_world sim)

holdfast_command_test(exhaustive_corruption COMMAND sim_test --gtest_filter=*Exhaustive* NEEDS sim_test PARTS seeds BUSY
                      TIMEOUT 1800 ENVIRONMENT HOLDFAST_EXHAUSTIVE=1)

holdfast_python_test(holdfast_sim_test holdfast_sim_test.py SELECT "not ManySeeds" NEEDS holdfast-sim PARTS core BUSY)
holdfast_python_test(holdfast_sim_seeds_test holdfast_sim_test.py SELECT ManySeeds NEEDS holdfast-sim PARTS optimized BUSY
                     ENVIRONMENT HOLDFAST_DEV_SIM=${PROJECT_SOURCE_DIR}/build/dev/bin/holdfast-sim)

# Fixed seeds that every change must pass. The development build is ten times slower, so `make test` runs only a sample.
function(holdfast_simulation name seeds)
  math(EXPR sample "${seeds} / 25")
  set(options NEEDS holdfast-sim BUSY TIMEOUT 1800)
  holdfast_command_test(simulation_${name} COMMAND holdfast-sim --seeds=1..${seeds} ${ARGN} PARTS optimized ${options})
  holdfast_command_test(simulation_${name}_sample COMMAND holdfast-sim --seeds=1..${sample} ${ARGN} PARTS simulator ${options})
endfunction()
holdfast_simulation(direct 300 --direct)
holdfast_simulation(direct_leases 200 --direct --leases)
holdfast_simulation(library 100)
holdfast_simulation(library_leases 100 --leases)
holdfast_simulation(backup 100 --direct --backup)
holdfast_simulation(rules 50 --direct --rules)
holdfast_simulation(auth 100 --auth)
holdfast_simulation(production 100 --production)
holdfast_simulation(swarm 200 --all-modes)
holdfast_simulation(engine 50 --engine)
# A member whose writes are blocked by corruption misses changes of the voters.
holdfast_command_test(simulation_stale_voters COMMAND holdfast-sim --seed=17992454694745 --all-modes NEEDS holdfast-sim
                      PARTS simulator BUSY)
# LMDB must not meet a branch with one child, a corrupt page after two merges, or an empty leaf.
foreach(seed 1799500005202 1799500005993 700424)
  holdfast_command_test(simulation_${seed} COMMAND holdfast-sim --seed=${seed} --engine NEEDS holdfast-sim PARTS optimized BUSY)
endforeach()
