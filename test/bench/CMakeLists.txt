if(TARGET holdfast_bench)
  holdfast_test(bench_test SOURCES event_check_test.cc latencies_test.cc options_test.cc report_test.cc
                          unary_pipe_test.cc DEPENDS bench)
endif()
find_package(Python3 REQUIRED COMPONENTS Interpreter)
add_test(NAME bench_tool_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/bench_tool_test.py)
set_tests_properties(bench_tool_test PROPERTIES LABELS house TIMEOUT 60)
if(TARGET holdfast-bench AND TARGET holdfast)
  # Smoke test: runs each measurement once, briefly, without checking performance.
  add_test(NAME bench_smoke COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tools/bench --smoke
           --bin $<TARGET_FILE_DIR:holdfast>)
  add_test(NAME bench_auth_smoke COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tools/bench --smoke --only auth
           --etcd none --bin $<TARGET_FILE_DIR:holdfast>)
  set_tests_properties(bench_smoke bench_auth_smoke PROPERTIES LABELS system TIMEOUT 600)
  add_test(NAME big_database COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tools/big --gigabytes=1 --seconds=0.5
           --bin $<TARGET_FILE_DIR:holdfast>)
  add_test(NAME big_cluster COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tools/big --gigabytes=0.05 --members=3
           --seconds=0.5 --bin $<TARGET_FILE_DIR:holdfast>)
  set_tests_properties(big_cluster PROPERTIES LABELS system TIMEOUT 900 SKIP_RETURN_CODE 77)
  # Runs serially, because it keeps the disk busy.
  set_tests_properties(big_database PROPERTIES LABELS system TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)
endif()
