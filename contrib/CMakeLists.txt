# What `cmake --install` adds to the binaries. The Debian and RPM packages are made from the same files.
include(GNUInstallDirs)

file(GLOB guides ${PROJECT_SOURCE_DIR}/docs/*.md)
install(FILES ${guides} ${PROJECT_SOURCE_DIR}/CHANGELOG.md ${PROJECT_SOURCE_DIR}/LICENSE helm/holdfast/alerts.yaml monitoring/dashboard.json
        TYPE DOC)
install(FILES systemd/holdfast.sysusers.conf DESTINATION lib/sysusers.d RENAME holdfast.conf)

# The other files depend on the prefix, which `cmake --install --prefix` can still change.
configure_file(install.cmake.in install.cmake @ONLY)
install(SCRIPT ${CMAKE_CURRENT_BINARY_DIR}/install.cmake)

# Dynamic binaries get a copy of the runtime of a GCC that isn't the system's (cmake/compiler.cmake), because that GCC may be
# deleted, or be hidden from the systemd units.
find_path(gcc_runtime libstdc++.so.6 PATHS ${CMAKE_BUILD_RPATH} NO_DEFAULT_PATH NO_CMAKE_FIND_ROOT_PATH NO_CACHE)
if(gcc_runtime AND NOT HOLDFAST_STATIC)
  foreach(library libstdc++.so.6 libgcc_s.so.1)
    file(REAL_PATH ${gcc_runtime}/${library} file)
    install(FILES ${file} DESTINATION ${CMAKE_INSTALL_LIBDIR}/holdfast RENAME ${library})
  endforeach()
  cmake_path(RELATIVE_PATH CMAKE_INSTALL_FULL_LIBDIR BASE_DIRECTORY ${CMAKE_INSTALL_FULL_BINDIR} OUTPUT_VARIABLE libraries)
  set_property(TARGET holdfast holdfastctl holdfastutl holdfast-bench APPEND PROPERTY INSTALL_RPATH $ORIGIN/${libraries}/holdfast)
  set_property(TARGET holdfast holdfastctl holdfastutl holdfast-bench PROPERTY INSTALL_REMOVE_ENVIRONMENT_RPATH ON)
endif()
