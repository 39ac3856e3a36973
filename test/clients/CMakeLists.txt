# Tests with unmodified clients. Each runs twice: with large messages against the real thresholds, and with all thresholds lowered.
function(client_tests name)
  holdfast_python_test(client_${name} ${name}_test.py NEEDS programs PARTS clients ${ARGN})
  holdfast_python_test(client_${name}_small_thresholds ${name}_test.py NEEDS programs PARTS clients ${ARGN}
                       ENVIRONMENT HOLDFAST_TEST_THRESHOLDS=small)
  set_tests_properties(client_${name} client_${name}_small_thresholds PROPERTIES RESOURCE_LOCK ${name})  # they share downloads
endfunction()
client_tests(python_etcd3)
client_tests(python_etcd3gw)
client_tests(node_etcd3)
client_tests(go_etcd BUSY)
client_tests(java_jetcd BUSY)
holdfast_python_test(client_connect_guide connect_guide_test.py NEEDS programs PARTS clients BUSY TIMEOUT 1500)
set_tests_properties(client_connect_guide PROPERTIES RESOURCE_LOCK "go_etcd;java_jetcd")
holdfast_python_test(client_cpp_examples cpp_examples_test.py NEEDS programs holdfast-client PARTS clients BUSY)
holdfast_python_test(client_cpp_adoption cpp_adoption_test.py NEEDS holdfast-client PARTS clients BUSY TIMEOUT 1500)
# That test compiles it. This target only gives clang-tidy its compile command.
add_library(older_program OBJECT EXCLUDE_FROM_ALL older_program.cc)
target_link_libraries(older_program PRIVATE holdfast::client)

holdfast_app(failover-client SOURCES failover_client.cc DEPENDS client_grpc)
holdfast_python_test(client_failover failover_test.py NEEDS programs failover-client PARTS failover BUSY TIMEOUT 3000)

# The tests above build these programs as users do. The targets only give clang-tidy their compiler flags.
file(GLOB programs CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/examples/*.cc *.cc)
list(FILTER programs EXCLUDE REGEX failover_client)
foreach(program IN LISTS programs)
  cmake_path(GET program STEM name)
  add_library(client_program_${name} OBJECT EXCLUDE_FROM_ALL ${program})
  target_link_libraries(client_program_${name} PRIVATE holdfast::client)
endforeach()
