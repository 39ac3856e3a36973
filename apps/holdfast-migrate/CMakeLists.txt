# The script looks for the binaries in its own directory.
add_custom_command(OUTPUT ${PROJECT_BINARY_DIR}/bin/holdfast-migrate DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/holdfast-migrate
                   COMMAND ${CMAKE_COMMAND} -E copy ${CMAKE_CURRENT_SOURCE_DIR}/holdfast-migrate ${PROJECT_BINARY_DIR}/bin/holdfast-migrate)
add_custom_target(migrate_script DEPENDS ${PROJECT_BINARY_DIR}/bin/holdfast-migrate)
add_dependencies(holdfastutl migrate_script)
install(PROGRAMS holdfast-migrate TYPE BIN)
