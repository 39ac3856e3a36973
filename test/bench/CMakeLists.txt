holdfast_test(bench_test SOURCES event_check_test.cc latencies_test.cc options_test.cc report_test.cc unary_pipe_test.cc
              DEPENDS bench)
holdfast_python_test(bench_tool_test bench_tool_test.py PARTS core)

# Smoke tests: they run each measurement once, briefly, without checking performance.
function(holdfast_smoke_test name tool)
  holdfast_command_test(${name} COMMAND ${PYTHON} ${tool} ${ARGN} --bin ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
                        NEEDS programs PARTS benchmarks BUSY TIMEOUT 900)
endfunction()
holdfast_smoke_test(bench_smoke tools/benchmarks/bench --smoke)
holdfast_smoke_test(bench_auth_smoke tools/benchmarks/bench --smoke --only auth --etcd none)
holdfast_smoke_test(big_cluster tools/benchmarks/big --gigabytes=0.05 --members=3 --seconds=0.5)
holdfast_smoke_test(big_database tools/benchmarks/big --gigabytes=1 --seconds=0.5)
set_tests_properties(big_database PROPERTIES RUN_SERIAL ON)  # it keeps the disk busy
holdfast_smoke_test(prefixes_runaway tools/benchmarks/prefixes runaway --seconds=1)
holdfast_smoke_test(prefixes_du tools/benchmarks/prefixes du --seconds=1 --keys=10000)
