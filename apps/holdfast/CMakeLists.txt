holdfast_app(holdfast
  SOURCES client_ports.cc discovery_client.cc inspection.cc limits.cc main.cc member_settings.cc peer_check.cc peer_side.cc
          profile_endpoints.cc protection.cc proxy_command.cc running_server.cc self_restart.cc start_check.cc
          tcp_gateway.cc web_console.cc
  DEPENDS server rpc gateway tracing proxy net http grpc peer os config cli)
target_include_directories(holdfast PRIVATE ${CMAKE_SOURCE_DIR})
# Sanitizers have their own malloc. The library is named by its file, because libjemalloc-dev can't be installed for two
# architectures (docs/decisions/0078).
if(NOT HOLDFAST_SANITIZE AND NOT HOLDFAST_FUZZ)
  find_library(JEMALLOC_LIBRARY libjemalloc.so.2 REQUIRED)
  target_link_libraries(holdfast PRIVATE ${JEMALLOC_LIBRARY})
endif()

# The web console is compiled into the server.
file(GLOB console_files CONFIGURE_DEPENDS console/*)
add_custom_command(OUTPUT console_files.inc
  COMMAND ${CMAKE_COMMAND} -DFOLDER=${CMAKE_CURRENT_SOURCE_DIR}/console -DOUTPUT=console_files.inc
          -P ${CMAKE_SOURCE_DIR}/cmake/embed.cmake
  DEPENDS ${console_files} ${CMAKE_SOURCE_DIR}/cmake/embed.cmake VERBATIM)
add_custom_target(console_files DEPENDS console_files.inc)
add_dependencies(holdfast console_files)
add_dependencies(generated_sources console_files)
target_include_directories(holdfast PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
