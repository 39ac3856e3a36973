add_library(holdfast_console STATIC console_files.cc)
holdfast_use_profile(holdfast_console)
target_link_libraries(holdfast_console PUBLIC holdfast_http)

file(GLOB console_files CONFIGURE_DEPENDS page/*)
list(APPEND console_files ${PROJECT_SOURCE_DIR}/docs/runbooks.md)
add_custom_command(OUTPUT console_files.inc
  COMMAND ${CMAKE_COMMAND} "-DFILES=${console_files}" -DOUTPUT=console_files.inc
          -P ${PROJECT_SOURCE_DIR}/cmake/embed.cmake
  DEPENDS ${console_files} ${PROJECT_SOURCE_DIR}/cmake/embed.cmake VERBATIM)
add_custom_target(console_files DEPENDS console_files.inc)
add_dependencies(holdfast_console console_files)
add_dependencies(generated_sources console_files)
target_include_directories(holdfast_console PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
