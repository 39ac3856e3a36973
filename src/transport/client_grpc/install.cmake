# Installs the component "client": the archive, `headers`, and files for CMake and pkg-config that require `modules`.
# Both files find the prefix from their own location, so the installation can be moved.
include(CMakePackageConfigHelpers)

set(pkgconfig_directory ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
set(package_directory ${CMAKE_INSTALL_LIBDIR}/cmake/holdfast-client)

if(IS_ABSOLUTE ${CMAKE_INSTALL_LIBDIR})
  string(REPLACE " " "\\ " pc_prefix "${CMAKE_INSTALL_PREFIX}")
  # Their location says nothing about the prefix, so they name the one that was configured.
  if(NOT IS_ABSOLUTE ${CMAKE_INSTALL_INCLUDEDIR})
    install(CODE "
      cmake_path(COMPARE \"\${CMAKE_INSTALL_PREFIX}/include\" EQUAL [[${CMAKE_INSTALL_PREFIX}/include]] same)
      if(NOT same)
        message(FATAL_ERROR \"--prefix can't be used with an absolute CMAKE_INSTALL_LIBDIR, because programs wouldn't find \"
                            \"the headers. Configure with CMAKE_INSTALL_PREFIX instead.\")
      endif()" COMPONENT client)
  endif()
else()
  file(RELATIVE_PATH up /prefix/${pkgconfig_directory} /prefix)
  string(REGEX REPLACE "/$" "" pc_prefix "\${pcfiledir}/${up}")
endif()
foreach(kind LIBDIR INCLUDEDIR)
  cmake_path(APPEND pc_${kind} "\${prefix}" ${CMAKE_INSTALL_${kind}})  # an absolute directory replaces the prefix
  string(REPLACE " " "\\ " pc_${kind} "${pc_${kind}}")
endforeach()
configure_file(holdfast-client.pc.in holdfast-client.pc @ONLY)

configure_package_config_file(holdfast-client-config.cmake.in holdfast-client-config.cmake INSTALL_DESTINATION ${package_directory}
                              PATH_VARS CMAKE_INSTALL_LIBDIR CMAKE_INSTALL_INCLUDEDIR NO_SET_AND_CHECK_MACRO)
write_basic_package_version_file(holdfast-client-config-version.cmake COMPATIBILITY SameMajorVersion)

install(TARGETS holdfast-client ARCHIVE COMPONENT client)
install(FILES ${headers} DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/holdfast COMPONENT client)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/holdfast-client.pc DESTINATION ${pkgconfig_directory} COMPONENT client)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/holdfast-client-config.cmake ${CMAKE_CURRENT_BINARY_DIR}/holdfast-client-config-version.cmake
        DESTINATION ${package_directory} COMPONENT client)
