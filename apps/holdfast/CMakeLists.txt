add_library(holdfast_main OBJECT
  discovery_client.cc main.cc peer_server.cc process_resources.cc profile_endpoints.cc proxy_command.cc running_server.cc
  self_restart.cc stat_calls.cc tcp_gateway.cc web_console.cc)
# Not `cold`: this object is linked first, so all libraries use its copies of shared inline functions.
holdfast_use_profile(holdfast_main)
set(libraries member backup s3 rpc gateway tracing proxy net http grpc peer os config settings preflight doctor inspection cli console)
list(TRANSFORM libraries PREPEND holdfast_)
target_link_libraries(holdfast_main PUBLIC ${libraries})
# Sanitizers have their own malloc.
if(NOT HOLDFAST_SANITIZE AND NOT HOLDFAST_FUZZ)
  find_library(JEMALLOC jemalloc REQUIRED)
  target_link_libraries(holdfast_main PUBLIC ${JEMALLOC})
endif()

holdfast_app(holdfast DEPENDS main)
holdfast_ship(holdfast)
# The same binary with shared libraries, for the tests and benchmarks that simulate a disk or a clock with LD_PRELOAD.
if(HOLDFAST_BUILD_TESTS OR HOLDFAST_BUILD_MICROBENCHMARKS)
  holdfast_app(holdfast-dynamic DEPENDS main)
endif()
