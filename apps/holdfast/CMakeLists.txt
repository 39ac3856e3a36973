add_library(holdfast_main OBJECT
  client_ports.cc discovery_client.cc inspection.cc limits.cc main.cc member_backup.cc member_settings.cc peer_check.cc peer_server.cc
  profile_endpoints.cc security_summary.cc proxy_command.cc running_server.cc self_restart.cc start_check.cc tcp_gateway.cc
  durable_paths.cc loaded_tls.cc settings_check.cc web_console.cc)
# Not `cold`: this object is linked first, so all libraries use its copies of shared inline functions.
holdfast_use_profile(holdfast_main)
set(libraries member backup s3 rpc gateway tracing proxy net http grpc peer os config cli doctor console)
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
