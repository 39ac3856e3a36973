holdfast_test(client_grpc_test SOURCES caching_test.cc client_test.cc concurrency_test.cc endpoint_test.cc
              DEPENDS client_grpc client_recipes LABELS system TIMEOUT 400)
if(TARGET client_grpc_test)
  set_tests_properties(client_grpc_test PROPERTIES
                       ENVIRONMENT "HOLDFAST_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/holdfast")
endif()
